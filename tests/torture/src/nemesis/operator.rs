//! Operator actions: restart a damaged node, and replace it if it refuses to start.

use std::fs;
use std::time::{Duration, Instant};

use chainfire::client::Error;
use chainfire::types::MemberRole;

use crate::cluster::Cluster;
use crate::random::Rng;

/// How long a damaged node may take to serve again or to refuse to start.
const RECOVERY_MAX: Duration = Duration::from_secs(20);
/// The operator replaces a node after it has exited this many times with a documented error.
const EXPECTED_EXITS_MAX: u32 = 2;

/// Returns the start of an error message without digits, so that similar errors are counted
/// together.
pub fn error_summary(error: &Error) -> String {
    error.to_string().chars().filter(|c| !c.is_ascii_digit()).take(60).collect()
}

/// How a damaged node recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// It serves again without intervention.
    Healed,
    /// It refused to start, and a new node replaced it.
    Replaced,
}

/// Starts a damaged node. It must either catch up and serve, or exit with a documented error, in
/// which case it is replaced. Anything else fails the run.
pub async fn start_damaged(c: &mut Cluster, rng: &mut Rng, slot: usize) -> Recovery {
    c.slots[slot].expected_exits = 0;
    if c.slots[slot].child.is_none() {
        c.start(slot);
    }
    await_recovery(c, rng, slot).await
}

/// Waits until a damaged node has recovered or has been replaced.
pub async fn await_recovery(c: &mut Cluster, rng: &mut Rng, slot: usize) -> Recovery {
    let what = c.slots[slot].damaged.clone().unwrap_or_default();
    let begun = Instant::now();
    // The node has caught up once it has applied everything that the others have applied by now.
    let want = c.statuses().await.iter().map(|(_, s)| s.applied_index).max().unwrap_or(0);
    let mut recovery = None;
    while begun.elapsed() < RECOVERY_MAX && recovery.is_none() {
        if c.slots[slot].expected_exits >= EXPECTED_EXITS_MAX {
            recovery = Some(Recovery::Replaced);
        } else if caught_up(c, slot, want).await {
            recovery = Some(Recovery::Healed);
        } else {
            c.wait(100).await;
        }
    }
    let ms = begun.elapsed().as_millis();
    let recovery = recovery.unwrap_or_else(|| {
        let tail = c.log_tail(slot, 4);
        c.record_failure(format!(
            "slot {slot} after {what}: neither serves nor refuses to start: {tail}"
        ));
        Recovery::Replaced
    });
    c.record_outcome(format!("after {}:{recovery:?}:{ms}ms", kind_of(&what)));
    c.log_event(format!("slot {slot} after {what}: {recovery:?}"));
    if recovery == Recovery::Replaced {
        replace_machine(c, slot).await;
    }
    // Let the node run for a while. After that, the damage no longer excuses an exit.
    c.wait_between(rng, 1_000, 2_500).await;
    c.slots[slot].damaged = None;
    recovery
}

/// Returns the first words of a damage description, under which outcomes are counted.
fn kind_of(what: &str) -> String {
    what.split_whitespace().take(4).collect::<Vec<_>>().join(" ")
}

async fn caught_up(c: &Cluster, slot: usize, want: u64) -> bool {
    let statuses = c.statuses().await;
    statuses
        .iter()
        .any(|(s, status)| *s == slot && status.applied_index >= want && status.leader_id.is_some())
}

/// Removes the member in a slot, and joins a node with a new name in its place.
pub async fn replace_machine(c: &mut Cluster, slot: usize) {
    c.kill(slot);
    c.slots[slot].should_run = false;
    c.slots[slot].down_since = None;
    let old = c.slots[slot].name.clone();
    let client = c.client_of_all(20_000, 5_000, true);
    let begun = Instant::now();
    loop {
        let result = client.cluster().remove(&old).force(true).await;
        let gone = client.cluster().members().await.is_ok_and(|m| m.iter().all(|m| m.name != old));
        if gone {
            break;
        }
        if begun.elapsed() > Duration::from_secs(30) {
            let text = format!("{old} could not be removed: {result:?}");
            return c.record_failure(text);
        }
        c.wait(300).await;
    }
    join_new_node(c, slot, false, None);
    let name = c.slots[slot].name.clone();
    while begun.elapsed() < Duration::from_secs(70) {
        if has_role(c, &name, MemberRole::Voter).await {
            c.record_outcome(format!("replaced:{}ms", begun.elapsed().as_millis()));
            return;
        }
        c.wait(100).await;
    }
    let tail = c.log_tail(slot, 3);
    c.record_failure(format!("join of {name} in place of {old} took more than 70 s: {tail}"));
}

pub async fn has_role(c: &Cluster, name: &str, role: MemberRole) -> bool {
    let client = c.admin.clone().unwrap_or_else(|| c.client_of_all(2_000, 800, true));
    let members = client.cluster().members().await;
    members.is_ok_and(|members| members.iter().any(|m| m.name == name && m.role == role))
}

/// Starts a joining node in an empty slot. It gets a new directory, and a new name unless one is
/// given.
pub fn join_new_node(c: &mut Cluster, slot: usize, learner: bool, name: Option<String>) {
    let contacts: Vec<String> = (0..c.slots.len())
        .filter(|other| *other != slot && c.slots[*other].should_run)
        .map(|other| c.client_addr(other))
        .collect();
    let node = &mut c.slots[slot];
    node.generation += 1;
    let new = format!("n{slot}g{}", node.generation);
    // The disk may be small, so delete the old node's directory.
    let _ = fs::remove_dir_all(&node.dir);
    node.dir.set_file_name(&new);
    node.log.set_file_name(format!("{new}.log"));
    node.name = name.unwrap_or(new);
    let mut join = vec!["--join".to_owned(), contacts.join(",")];
    if learner {
        join.push("--learner".into());
    }
    node.join = Some(join);
    c.clear_disk_log(slot);
    c.start(slot);
}
