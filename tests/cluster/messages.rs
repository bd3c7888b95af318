//! What a person is told who types something else than the program expects, or what etcdctl expects.

use std::fs;
use std::os::unix::fs::symlink;

use crate::cluster::harness::{Cluster, chainfire_with_input};

/// What was typed with which standard input, the exit code, and a part of what was said.
type Typed<'a> = (&'a str, &'a str, i32, &'a str);

/// Types each line after the other. Words are parted by spaces.
fn type_all(cluster: &Cluster, typed: &[Typed<'_>]) {
    for (line, input, code, said) in typed {
        let endpoints = cluster.endpoints();
        let words = ["--endpoints", &endpoints].into_iter().chain(line.split(' '));
        let output = chainfire_with_input(&words.collect::<Vec<_>>(), input.as_bytes());
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        assert_eq!(output.status.code(), Some(*code), "{line}: {text}");
        assert!(text.contains(said), "{line}: {text}");
    }
}

#[test]
fn missing_credentials_are_not_blamed_on_stopped_nodes() {
    let cluster = Cluster::start(1);
    type_all(
        &cluster,
        &[
            ("--credentials none get k", "", 1, "chainfire: authentication failed: "),
            ("--credentials none status", "", 1, "1 endpoints failed: authentication failed: "),
            ("--credentials none doctor", "", 1, "check --credentials"),
        ],
    );
}

#[test]
fn habits_of_etcdctl_do_no_harm() {
    let cluster = Cluster::start(3);
    type_all(
        &cluster,
        &[
            ("put k", "", 2, "standard input is empty, so nothing was stored"),
            ("put k -value", "", 2, "follows '--'"),
            ("put -- k -value", "", 0, "OK"),
            ("get k --prefix=true", "", 0, "k\n-value\n"),
            ("get k -w simple", "", 0, "k\n-value\n"),
            ("get k -w json", "", 0, r#""key":"aw==""#),
            ("get k -w fields", "", 0, "\"Value\" : \"-value\"\n"),
            ("get k --hex", "", 0, r"\x6b"),
            ("get k --consistency=s --command-timeout=5s", "", 0, "k\n-value\n"),
            ("endpoint health", "", 0, "is healthy"),
            ("endpoint status -w table", "", 0, "leader"),
            ("endpoint hashkv", "", 0, "at revision 2"),
            ("version", "", 0, "chainfire "),
            ("role add r", "", 0, "r"),
            ("role grant r read z a", "", 1, "it ends before it begins"),
            ("role grant-permission r read web/ --prefix=true", "", 0, "read"),
            ("role get r", "", 0, r#"read ["web/", "web0"), the prefix "web/""#),
            ("role delete r", "", 0, "r"),
            ("compact 999", "", 1, "999"),
        ],
    );
}

#[test]
fn an_export_replaces_nothing_unasked() {
    let cluster = Cluster::start(1);
    let (there, link) = (cluster.directory().join("there"), cluster.directory().join("link"));
    fs::write(&there, "old").expect("written");
    symlink(&there, &link).expect("made");
    let to_link = format!("export {}", link.display());
    type_all(
        &cluster,
        &[
            (&to_link, "", 1, "--force"),
            ("export /dev/null", "", 0, "exported"),
            // A pipe, which has no path of its own.
            ("export /dev/stdout", "", 0, "exported"),
        ],
    );
    assert_eq!(fs::read_to_string(&there).expect("there"), "old");
    type_all(&cluster, &[(&format!("{to_link} --force"), "", 0, "exported")]);
    assert!(fs::symlink_metadata(&link).expect("there").is_symlink());
}
