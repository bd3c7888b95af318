//! Settings of the configuration file, from the names that the error for an unknown one lists.

use crate::interface::Entries;
use crate::interface::program::{Program, text};

pub async fn observe(program: &Program) -> Entries {
    let mut found = Entries::new();
    let mut prefixes = vec![String::new()];
    while let Some(prefix) = prefixes.pop() {
        std::fs::write(program.path("probe.toml"), format!("{prefix}probe = 1")).expect("a file");
        // The empty name keeps a node from starting even if the file is accepted.
        let error = text(&program.run("serve --config probe.toml --name=").await.stderr);
        let Some((_, expected)) = error.split_once("unknown field `probe`") else { continue };
        for name in expected.split('`').skip(1).step_by(2) {
            found.insert(format!("setting {prefix}{name}"));
            prefixes.push(format!("{prefix}{name}."));
        }
    }
    found
}
