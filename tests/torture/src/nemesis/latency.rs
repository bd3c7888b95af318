//! Measurements under network latency and outages. These nemeses print a table as well as a
//! verdict.

use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::network::Link;
use crate::random::Rng;

const OUTAGES_S: [u64; 4] = [3, 8, 20, 40];
const ONE_WAY_MS: [u64; 8] = [5, 20, 35, 45, 55, 75, 110, 125];
/// How long each latency is applied.
const PHASE_MS: u64 = 9_000;
const RECOVERY_MAX: Duration = Duration::from_secs(90);

/// Applies a series of constant latencies between the nodes, without loss or reordering.
pub async fn round_trips(c: &mut Cluster, _: &mut Rng) {
    let network = c.network.clone().expect("a switch");
    for one_way_ms in ONE_WAY_MS {
        network.set_all(c.initial_members, Link::slow(one_way_ms * 1_000, 0));
        c.fault(format!("round trip {} ms", one_way_ms * 2));
        c.wait(PHASE_MS).await;
    }
    network.heal();
    c.fault("healed");
    c.wait(3_000).await;
}

/// Cuts all links between nodes, and measures how soon writes resume after they heal.
pub async fn blackout(c: &mut Cluster, _: &mut Rng) {
    let network = c.network.clone().expect("a switch");
    for seconds in OUTAGES_S {
        for slot in 0..c.initial_members {
            network.isolate(slot, c.initial_members);
        }
        c.log_event(format!("blackout of {seconds} s"));
        c.wait(seconds * 1_000).await;
        network.heal();
        c.fault(format!("healed after a blackout of {seconds} s"));
        let begun = Instant::now();
        let before = c.world.last_revision();
        while c.world.last_revision() <= before && begun.elapsed() < RECOVERY_MAX {
            c.wait(50).await;
        }
        let ms = begun.elapsed().as_millis();
        c.record_outcome(format!("blackout {seconds}s, writes again after:{ms}ms"));
        c.wait(6_000).await;
    }
}

/// Isolates one follower, and measures how soon it catches up after its links heal.
pub async fn cut_off(c: &mut Cluster, rng: &mut Rng) {
    let network = c.network.clone().expect("a switch");
    for seconds in OUTAGES_S {
        let slot = c.follower(rng).await;
        network.isolate(slot, c.initial_members);
        c.fault(format!("follower {slot} cut off for {seconds} s"));
        c.wait(seconds * 1_000).await;
        let want = c.statuses().await.iter().map(|(_, s)| s.applied_index).max().unwrap_or(0);
        network.heal();
        c.log_event("healed");
        let begun = Instant::now();
        while begun.elapsed() < RECOVERY_MAX {
            let statuses = c.statuses().await;
            if statuses.iter().any(|(s, status)| *s == slot && status.applied_index >= want) {
                break;
            }
            c.wait(50).await;
        }
        let ms = begun.elapsed().as_millis();
        c.record_outcome(format!("cutoff {seconds}s, caught up after:{ms}ms"));
        c.wait(4_000).await;
    }
}
