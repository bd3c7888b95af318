//! Power failures, in which unsynced data is lost.

use crate::cluster::{Cluster, Disk, Loss};
use crate::random::Rng;

fn loss(rng: &mut Rng) -> Loss {
    if rng.chance(40) { Loss::All } else { Loss::Some }
}

pub async fn cut(c: &mut Cluster, rng: &mut Rng, all: bool) {
    c.wait_between(rng, 1_500, 4_000).await;
    let one = c.any(rng);
    let victims: Vec<usize> = if all { (0..c.initial_members).collect() } else { vec![one] };
    let loss = loss(rng);
    c.fault(format!("power cut at {victims:?}, {loss:?}"));
    c.power_cut(&victims, loss);
    c.wait_between(rng, 0, 300).await;
    for slot in victims {
        c.start(slot);
        c.wait_between(rng, 0, 200).await;
    }
}

pub async fn during_snapshot(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 300, 1_200).await;
    let slot = c.follower(rng).await;
    c.fault(format!("SIGSTOP {slot}, to fall behind"));
    c.freeze(slot);
    c.wait_between(rng, 2_000, 4_000).await;
    c.thaw(slot);
    c.wait_between(rng, 10, 1_000).await;
    let victims: Vec<usize> =
        if rng.chance(50) { vec![slot] } else { (0..c.initial_members).collect() };
    let loss = loss(rng);
    c.fault(format!("power cut at {victims:?} during the snapshot, {loss:?}"));
    c.power_cut(&victims, loss);
    for slot in victims {
        c.start(slot);
    }
    c.wait(1_000).await;
}

/// Makes one node's disk acknowledge syncs without persisting anything, and then cuts its power.
/// The node may exit with a documented error or repair itself, but no client may see wrong data.
pub async fn liar(c: &mut Cluster, rng: &mut Rng) {
    let slot = rng.index(c.initial_members);
    c.log_event(format!("the disk of {slot} starts ignoring fsync"));
    c.stop(slot).await;
    c.clear_disk_log(slot);
    c.slots[slot].disk = Disk::Lying;
    c.start(slot);
    c.wait_between(rng, 2_000, 5_000).await;
    let loss = loss(rng);
    c.fault(format!("power cut at {slot}, whose disk ignores fsync, {loss:?}"));
    c.slots[slot].damaged = Some("a disk ignoring fsync".into());
    c.power_cut(&[slot], loss);
    c.slots[slot].disk = Disk::Tracked;
    super::operator::start_damaged(c, rng, slot).await;
}
