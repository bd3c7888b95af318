//! Clock faults: offsets, rate changes and jumps.

use crate::cluster::Cluster;
use crate::random::Rng;

const NEAR_S: [i64; 8] = [1, -1, 5, -5, 60, -60, 400, -400];
const FAR_S: [i64; 6] = [3_000, -3_000, 7_300, -7_300, 90_000, -90_000];
/// These rates far exceed real drift, so that a short run has the effect of a month.
const RATES: [f64; 6] = [0.5, 0.7, 0.9, 1.1, 1.5, 2.0];
/// From a long pause to two hours.
const JUMPS_MS: [u64; 5] = [900, 5_000, 60_000, 1_800_000, 7_200_000];

/// Offsets a node's wall clock. With `far`, the offset is hours, and only one node has it at a
/// time.
pub async fn wall(c: &mut Cluster, rng: &mut Rng, far: bool) {
    c.wait_between(rng, 1_000, 3_000).await;
    let slot = c.mostly_leader(rng, 50).await;
    let by = if far { *rng.one_of(&FAR_S) } else { *rng.one_of(&NEAR_S) };
    let right = rng.chance(if far { 50 } else { 20 });
    let by = if right { 0 } else { by };
    if far {
        for other in 0..c.initial_members {
            c.set_wall_offset(other, 0);
        }
    }
    c.fault(format!("clock of {slot} to {by:+} s"));
    c.set_wall_offset(slot, by);
    if rng.chance(15) {
        c.kill(slot);
        c.wait(200).await;
        c.start(slot);
    }
}

/// Gives every node its own clock rate. Sometimes kills the leader, so that another node's clock
/// drives replicated time.
pub async fn rate(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 800, 2_500).await;
    let rates: Vec<f64> = (0..c.initial_members)
        .map(|_| if rng.chance(30) { 1.0 } else { *rng.one_of(&RATES) })
        .collect();
    c.fault(format!("clocks run at {rates:?}"));
    for (slot, rate) in rates.into_iter().enumerate() {
        c.set_clock_rate(slot, rate);
    }
    c.wait_between(rng, 1_500, 4_000).await;
    if rng.chance(50) {
        let slot = c.leader_or_any(rng).await;
        c.fault(format!("kill -9 leader {slot}"));
        c.kill(slot);
        c.wait_between(rng, 10, 1_500).await;
        c.start(slot);
    }
}

/// Advances all clocks of one node or of every node, as after a suspend. Sometimes the nodes are
/// frozen during the jump.
pub async fn jump(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 1_000, 2_500).await;
    let slot = c.mostly_leader(rng, 60).await;
    let ms = *rng.one_of(&JUMPS_MS);
    let frozen = rng.chance(40);
    let everyone = rng.chance(25);
    c.fault(format!("clocks of {slot} jump {ms} ms, frozen {frozen}, all {everyone}"));
    let slots = if everyone { (0..c.initial_members).collect() } else { vec![slot] };
    for slot in &slots {
        if frozen {
            c.freeze(*slot);
        }
        c.jump_clock(*slot, ms);
    }
    if frozen {
        c.wait_between(rng, 200, 2_500).await;
        for slot in slots {
            c.thaw(slot);
        }
    }
}
