//! The JSON that commands print. A command that a release lacks contributes no entries.

use serde_json::Value;

use crate::interface::program::{Program, finish, text};
use crate::interface::{Entries, json};

/// `LEASE` and `ACCESS_KEY` stand for the IDs that were printed last.
const SINGLE_NODE: &str = "\
    put k 1
    import --from-etcd-snapshot etcd.snapshot
    put k 2 --prev-kv
    put folder/k 1
    get k
    get k --count-only
    txn
    del k --prev-kv
    put k 3
    du
    search k
    rollback k --rev 2 --dry-run
    rollback k --rev 2 --yes
    import --from-etcd-snapshot etcd.snapshot --dry-run
    export
    export pairs.jsonl
    import pairs.jsonl
    lease grant 3600
    put leased 1 --lease LEASE
    lease timetolive LEASE --keys
    lease keep-alive LEASE --once
    lease list
    lease revoke LEASE
    user add u
    role add r
    role grant r read k --prefix
    user grant-role u r
    key create u
    key rotate u
    key deactivate ACCESS_KEY
    key activate ACCESS_KEY
    key remove ACCESS_KEY
    key list
    user disable u
    user enable u
    user list
    user show u
    role list
    role show r
    whoami
    ui --print
    status
    endpoint health
    endpoint status
    endpoint hashkv
    alarm list
    doctor
    defragment
    upgrade finish
    snapshot save backup
    snapshot status backup
    snapshot rehearse backup
    snapshot convert backup converted --cluster-key a/cluster-key.toml
    snapshot save for-etcd --format etcd --cluster-key a/cluster-key.toml
    key recover-root --cluster-key a/cluster-key.toml --out recovered.toml
    snapshot restore backup --data-dir restored --new-cluster
    bench put --total 8 --clients 1
    bench watch --total 8 --clients 1 --key-space 1";

/// Commands that run until they are stopped.
const STREAMS: [&str; 3] = ["watch k --rev 1 --prev-kv", "lock l", "elect e me"];

const TWO_NODES: &str = "member list\njoin status\nmove-leader a\ncompact 2";

pub async fn of_single_node(program: &Program) -> Entries {
    let snapshot = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/etcd.snapshot");
    std::fs::copy(snapshot, program.path("etcd.snapshot")).expect("a copy");
    let mut found = run(program, SINGLE_NODE).await;
    for line in STREAMS {
        let running = program.start("stream", &mut program.command(&format!("{line} -o json")));
        let first = running.line("").expect("a line");
        found.extend(json::fields(&format!("output {line}:"), &first));
    }
    found
}

pub async fn of_two_nodes(program: &Program) -> Entries {
    run(program, TWO_NODES).await
}

async fn run(program: &Program, script: &str) -> Entries {
    let mut found = Entries::new();
    let mut lease = String::new();
    let mut key = String::new();
    for line in script.lines().map(str::trim) {
        let typed = line.replace("LEASE", &lease).replace("ACCESS_KEY", &key);
        // The store has keys, so an import must ask for a plain copy, in a way that each release has.
        let typed = typed.replace("--from-etcd-snapshot", "--prefix k --from-etcd-snapshot");
        let input = if line == "txn" { "\nget k\nput t 1\ndel absent\n\n\n" } else { "" };
        let mut command = program.command(&format!("{typed} -o json --timeout 60s"));
        let output = finish(&mut command, input).await;
        if !output.status.success() {
            println!("{line}: {}", text(&output.stderr).trim());
        }
        found.extend(json::fields(&format!("output {line}:"), &text(&output.stdout)));
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        lease = printed["lease"].as_str().map_or(lease, str::to_owned);
        key = printed["access_key_id"].as_str().map_or(key, str::to_owned);
    }
    // The fields of this object are named after access keys.
    found.retain(|entry| !entry.contains(".omitted.access_keys."));
    found
}
