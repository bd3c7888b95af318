//! Joins, removals and replacements under faults.

use std::time::{Duration, Instant};

use chainfire::client::{ChangeMember, Cluster as Members};
use chainfire::types::MemberRole;

use super::operator::{has_role, join_new_node};
use super::snapshots::compact_to;
use crate::cluster::{Cluster, Disk, ExitOutcome, Loss};
use crate::random::Rng;

const JOIN_MAX: Duration = Duration::from_secs(40);
const LEAVE_ATTEMPTS: u32 = 40;
/// The exit code of a node that was removed.
const REMOVED: ExitOutcome = ExitOutcome::Code(13);

/// The fault that accompanies a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    Nothing,
    /// A node is killed.
    Kill,
    /// Like `Kill`, and the new node reuses the name of an earlier member.
    SameName,
    /// A node is isolated.
    Cut,
    /// The power fails during the join and again after it.
    Power,
    /// The new node is killed soon after the join.
    Afterwards,
}

/// Adds a member and then removes one, or replaces one member with a new one.
pub async fn join_and_leave(c: &mut Cluster, rng: &mut Rng, disruption: Disruption) {
    c.wait_between(rng, 300, 1_000).await;
    let Some(empty) = (0..c.slots.len()).find(|slot| !c.slots[*slot].should_run) else { return };
    let replace = rng.chance(50);
    let same_name = (disruption == Disruption::SameName).then(|| format!("n{empty}"));
    join_new_node(c, empty, replace, same_name);
    let name = c.slots[empty].name.clone();
    let why = if replace { " to replace" } else { "" };
    c.fault(format!("{name} joins in slot {empty}{why}"));
    await_join(c, rng, empty, replace, disruption).await;
    match disruption {
        Disruption::Power => power_after_join(c, rng, empty).await,
        Disruption::Afterwards => kill_after_join(c, rng, empty).await,
        _ => {}
    }
    let others: Vec<usize> =
        (0..c.slots.len()).filter(|s| *s != empty && c.slots[*s].should_run).collect();
    let leading = rng.chance(50);
    let any = *rng.one_of(&others);
    let leaving = match c.leader().await {
        Some(leader) if leader != empty && leading => leader,
        _ => any,
    };
    let successor = replace.then_some(name);
    leave(c, leaving, successor).await;
}

/// Like [`join_and_leave`], followed by a compaction.
pub async fn join_and_compact(c: &mut Cluster, rng: &mut Rng) {
    join_and_leave(c, rng, Disruption::Afterwards).await;
    compact_to(c, 100).await;
}

pub async fn await_join(
    c: &mut Cluster,
    rng: &mut Rng,
    slot: usize,
    learner: bool,
    disruption: Disruption,
) {
    let begun = Instant::now();
    let name = c.slots[slot].name.clone();
    let wanted = if learner { MemberRole::Learner } else { MemberRole::Voter };
    let amid = !matches!(disruption, Disruption::Nothing | Disruption::Afterwards);
    let mut due = amid.then(|| Duration::from_millis(rng.between(0, 1_200)));
    while !has_role(c, &name, wanted).await {
        if begun.elapsed() > JOIN_MAX {
            let tail = c.log_tail(slot, 3);
            c.record_failure(format!("join of {name} took more than {JOIN_MAX:?}: {tail}"));
            break;
        }
        if due.is_some_and(|due| begun.elapsed() > due) {
            due = None;
            disrupt_join(c, rng, slot, disruption).await;
        }
        c.wait(50).await;
    }
    c.record_outcome(format!("join:{}ms", begun.elapsed().as_millis()));
}

async fn disrupt_join(c: &mut Cluster, rng: &mut Rng, newcomer: usize, disruption: Disruption) {
    let victim = match rng.below(3) {
        0 => newcomer,
        1 => c.leader_or_any(rng).await,
        _ => c.any(rng),
    };
    match disruption {
        Disruption::Power => {
            let victims = if rng.chance(70) { vec![newcomer] } else { c.live() };
            cut_power(c, rng, victims, "during the join");
        }
        Disruption::Cut => {
            c.fault(format!("isolate {victim} during the join"));
            let network = c.network.clone().expect("a switch");
            network.isolate(victim, c.slots.len());
            c.wait_between(rng, 500, 3_000).await;
            network.heal();
        }
        _ => {
            c.fault(format!("kill -9 {victim} during the join"));
            c.kill(victim);
            c.wait_between(rng, 10, 500).await;
            c.start(victim);
        }
    }
}

fn cut_power(c: &mut Cluster, rng: &mut Rng, victims: Vec<usize>, when: &str) {
    let loss = if rng.chance(50) { Loss::All } else { Loss::Some };
    c.fault(format!("power cut at {victims:?} {when}, {loss:?}"));
    c.power_cut(&victims, loss);
    for slot in victims {
        c.start(slot);
    }
}

/// Cuts the power after a join. The new member may vote now, so what it acknowledged must be
/// durable.
async fn power_after_join(c: &mut Cluster, rng: &mut Rng, newcomer: usize) {
    c.wait_between(rng, 0, 300).await;
    let victims = if rng.chance(60) { vec![newcomer] } else { c.live() };
    debug_assert_ne!(c.slots[newcomer].disk, Disk::Plain);
    cut_power(c, rng, victims, "after the join");
    c.wait(1_500).await;
}

/// Kills members, mostly the newcomer, right after a join.
async fn kill_after_join(c: &mut Cluster, rng: &mut Rng, newcomer: usize) {
    for _ in 0..rng.between(1, 3) {
        c.wait_between(rng, 20, 900).await;
        let any = c.any(rng);
        let victim = if rng.chance(75) { newcomer } else { any };
        c.fault(format!("kill -9 {victim} after the join"));
        c.kill(victim);
        c.wait_between(rng, 10, 400).await;
        c.start(victim);
    }
}

/// Removes a member, or replaces it with `successor`, and waits for its process to exit.
pub async fn leave(c: &mut Cluster, slot: usize, successor: Option<String>) {
    let old = c.slots[slot].name.clone();
    let why = successor.as_ref().map_or(String::new(), |new| format!(" for {new}"));
    c.fault(format!("{old} in slot {slot} leaves{why}"));
    let begun = Instant::now();
    let cluster = c.client_of_all(20_000, 5_000, true).cluster();
    let change = match successor {
        Some(new) => cluster.replace(&old, new),
        None => cluster.remove(&old),
    };
    if !take_out(c, &cluster, &old, &change).await {
        return;
    }
    let end = c.wait_exit(slot, Duration::from_secs(15)).await;
    c.record_outcome(format!("leave:{end:?}:{}ms", begun.elapsed().as_millis()));
    if end != REMOVED {
        let tail = c.log_tail(slot, 3);
        c.record_failure(format!("{old} in slot {slot} left and exited with {end:?}: {tail}"));
        c.kill(slot);
    }
    c.slots[slot].should_run = false;
    c.slots[slot].down_since = None;
}

async fn take_out(c: &mut Cluster, members: &Members, old: &str, change: &ChangeMember) -> bool {
    let mut last = String::new();
    for _ in 0..LEAVE_ATTEMPTS {
        match change.clone().await {
            Ok(_) => return true,
            Err(error) => last = error.to_string(),
        }
        c.log_event(last.clone());
        if members.members().await.is_ok_and(|m| m.iter().all(|m| m.name != old)) {
            return true;
        }
        c.wait(300).await;
    }
    c.record_failure(format!("{old} could not be removed: {last}"));
    false
}

/// Joins two nodes concurrently while one node is killed, and then removes two members.
pub async fn two(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 300, 1_000).await;
    let empty: Vec<usize> = (0..c.slots.len()).filter(|slot| !c.slots[*slot].should_run).collect();
    for slot in &empty {
        join_new_node(c, *slot, false, None);
    }
    let names: Vec<String> = empty.iter().map(|slot| c.slots[*slot].name.clone()).collect();
    c.fault(format!("{names:?} join"));
    let begun = Instant::now();
    c.wait_between(rng, 0, 1_000).await;
    let victim = c.any(rng);
    c.fault(format!("kill -9 {victim} during the joins"));
    c.kill(victim);
    c.wait_between(rng, 10, 500).await;
    c.start(victim);
    for name in &names {
        while !has_role(c, name, MemberRole::Voter).await {
            if begun.elapsed() > JOIN_MAX {
                let joins = c.client_of_all(3_000, 1_000, true).cluster().joins().await;
                return c
                    .record_failure(format!("two joins took more than {JOIN_MAX:?}: {joins:?}"));
            }
            c.wait(50).await;
        }
    }
    c.record_outcome(format!("two-joined:{}ms", begun.elapsed().as_millis()));
    for _ in 0..2 {
        let live: Vec<usize> =
            (0..c.slots.len()).filter(|slot| c.slots[*slot].should_run).collect();
        let any = *rng.one_of(&live);
        let leaving = if rng.chance(40) { c.leader_or_any(rng).await } else { any };
        leave(c, leaving, None).await;
    }
}
