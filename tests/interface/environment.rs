//! Environment variables that belong to no flag, each observed by its effect.

use std::fs;

use crate::interface::program::{CREDENTIALS, Program, finish, text};
use crate::interface::{Entries, read_all};

pub async fn observe(program: &Program) -> Entries {
    let mut found = credentials(program).await;
    // `watch` runs until it is stopped, which its child does.
    for (line, script) in [("lock env", "env"), ("watch folder/k --rev 1", "env; kill $PPID")] {
        let output = finish(program.command(line).args(["--", "sh", "-c", script]), "").await;
        let printed = text(&output.stdout);
        let names = printed.lines().filter_map(|it| it.split('=').next());
        let names = names.filter(|name| name.starts_with("CHAINFIRE_"));
        found.extend(names.map(|name| format!("env {name} in the child of {line}")));
    }
    if read_all(&program.path("a.log")).contains("DEBUG") {
        found.insert("env CHAINFIRE_LOG".to_owned());
    }
    found
}

/// The variables through which `presign` finds an access key.
async fn credentials(program: &Program) -> Entries {
    let directory = program.path(".config/chainfire");
    fs::create_dir_all(&directory).expect("a directory");
    fs::copy(program.path(CREDENTIALS), directory.join("credentials.toml")).expect("a copy");
    let [home, config] = ["", ".config"].map(|name| program.path(name).display().to_string());
    let id = program.credentials().access_key_id;
    let secret = "s".repeat(40);
    let direct = vec![
        ("CHAINFIRE_ACCESS_KEY_ID", &id[..]),
        ("CHAINFIRE_SECRET_ACCESS_KEY", &secret),
        ("CHAINFIRE_CLUSTER_NAME", "elsewhere"),
    ];
    let mut found = Entries::new();
    for (variables, expected) in [
        (direct, "elsewhere"),
        (vec![("HOME", &home[..])], &id),
        (vec![("XDG_CONFIG_HOME", &config[..])], &id),
    ] {
        let mut command = program.command("presign k");
        let output = finish(command.env_clear().envs(variables.clone()), "").await;
        if text(&output.stdout).contains(expected) {
            found.extend(variables.iter().map(|(name, _)| format!("env {name}")));
        }
    }
    found
}
