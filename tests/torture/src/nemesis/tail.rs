//! Corrupts acknowledged log entries while their only other copy is unavailable.

use super::damage::{BLOCK_BYTES, flip_bit, newest_blocks};
use super::operator::await_recovery;
use crate::cluster::Cluster;
use crate::random::Rng;

/// One follower is down while the leader and the other follower acknowledge writes. Both are then
/// killed, the last log blocks of that follower are corrupted, and the two followers start. They
/// must not elect a leader, because only the old leader has the acknowledged entries. Finally the
/// old leader returns, and the cluster must recover.
pub async fn lost(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 800, 2_000).await;
    let leader = c.leader_or_any(rng).await;
    let first = (leader + 1 + rng.index(c.initial_members - 1)) % c.initial_members;
    let other =
        (0..c.initial_members).find(|slot| *slot != leader && *slot != first).expect("three");
    c.fault(format!("slot {first} is down"));
    c.kill(first);
    c.wait_between(rng, 1_000, 2_000).await;
    c.fault(format!(
        "leader {leader} and {other} are killed; the log tail of {other} is corrupted"
    ));
    c.kill(leader);
    c.kill(other);
    c.slots[other].damaged = Some("a corrupted journal tail".into());
    c.slots[other].expected_exits = 0;
    let blocks = rng.between(4, 40) as usize;
    for (path, block) in newest_blocks(&c.slots[other].dir.clone()).into_iter().take(blocks) {
        if let Err(error) = flip_bit(&path, block * BLOCK_BYTES + BLOCK_BYTES / 4, 3) {
            c.record_failure(format!("{}: {error}", path.display()));
        }
    }
    c.start(other);
    c.start(first);
    c.wait(4_000).await;
    c.log_event(format!("slot {leader} returns"));
    c.start(leader);
    await_recovery(c, rng, other).await;
}
