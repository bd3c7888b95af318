//! Leadership transfers, also to nodes that are dead or frozen, and demotions.

use std::time::{Duration, Instant};

use super::operator::error_summary;
use crate::cluster::Cluster;
use crate::random::{Rng, Stream};

/// The number of the random stream for background transfers. No strike uses it.
const MOVER: u64 = u64::MAX;

pub async fn transfer(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 200, 900).await;
    let named = rng.chance(70);
    let target = rng.index(c.initial_members);
    let to = named.then(|| format!("n{target}"));
    c.fault(format!("move-leader {to:?}"));
    c.world.leadership_moves();
    let client = c.client_of_all(5_000, 2_000, true);
    match client.cluster().move_leader(to).await {
        Ok(_) => c.record_outcome("move:ok"),
        Err(error) => {
            c.log_event(format!("move-leader: {error}"));
            c.record_outcome(format!("move:{}", error_summary(&error)));
        }
    }
}

pub async fn to_unavailable(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 1_500, 2_500).await;
    let leader = c.leader_or_any(rng).await;
    let target = (leader + 1 + rng.index(c.initial_members - 1)) % c.initial_members;
    let dead = rng.chance(40);
    if dead {
        c.kill(target)
    } else {
        c.freeze(target)
    }
    if rng.chance(50) {
        c.wait_between(rng, 100, 1_500).await;
    }
    let state = if dead { "dead" } else { "frozen" };
    c.fault(format!("move-leader to {target}, which is {state}"));
    c.world.leadership_moves();
    let client = c.client(&[leader], 6_000, 6_000, false);
    let asked = Instant::now();
    let to = Some(c.slots[target].name.clone());
    let result = client.cluster().move_leader(to).await;
    let text = match &result {
        Ok(response) => format!("done: {response}"),
        Err(error) => error_summary(error),
    };
    let ms = asked.elapsed().as_millis();
    c.log_event(format!("move-leader answered after {ms} ms: {text}"));
    c.record_outcome(format!("move-frozen:{}:{ms}ms", text.replace(':', "")));
    c.wait_between(rng, 1_500, 3_500).await;
    if dead { c.start(target) } else { c.thaw(target) }
}

pub async fn demote(c: &mut Cluster, rng: &mut Rng) {
    c.wait_between(rng, 300, 1_500).await;
    let client = c.client_of_all(8_000, 3_000, true);
    let slot = rng.index(c.initial_members);
    let node = c.slots[slot].name.clone();
    c.fault(format!("demote {node}"));
    let result = client.cluster().demote(&node).await;
    c.record_outcome(format!(
        "demote:{}",
        result.map_or_else(|e| error_summary(&e), |_| "ok".into())
    ));
    c.wait_between(rng, 0, 800).await;
    for _ in 0..40 {
        match client.cluster().promote(&node).await {
            Ok(_) => return c.record_outcome("promote:ok"),
            Err(error) => c.record_outcome(format!("promote:{}", error_summary(&error))),
        }
        c.wait(150).await;
    }
}

/// Transfers leadership repeatedly in the background until the deadline.
pub fn transfer_repeatedly(c: &Cluster, seed: u64, until: Instant) {
    let client = c.client_of_all(2_000, 800, false);
    let mut rng = Rng::stream(seed, Stream::Strikes, MOVER);
    let world = c.world.clone();
    tokio::spawn(async move {
        while Instant::now() < until {
            tokio::time::sleep(Duration::from_millis(rng.between(150, 1_200))).await;
            world.leadership_moves();
            // A failed transfer is ignored, because another one follows.
            let _ = client.cluster().move_leader(None).await;
        }
    });
}
