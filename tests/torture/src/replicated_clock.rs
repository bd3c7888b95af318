//! Checks the rate of the replicated clock from outside. Every node reports its applied time in the
//! handshake. Whatever the nodes' own clocks do, replicated time must not advance faster than the
//! fastest of them, and a jump may add only one step.

use std::sync::Arc;
use std::time::{Duration, Instant};

use chainfire::auth::CLIENT_SERVICE;
use chainfire::rpc::transport::{ConnectOptions, connect_store};
use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use crate::world::World;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The highest clock rate that a nemesis sets, plus a margin.
const RATE_MAX: f64 = 2.2;
/// Each fault may add one step, for a jump or a leader change.
const STEP: Duration = Duration::from_secs(2);
const MARGIN: Duration = Duration::from_secs(3);

/// A task that returns the first and the latest replicated time, and the real time between them.
pub struct Watch {
    task: JoinHandle<Option<(u64, u64, Duration)>>,
}

/// Samples the replicated clock until the clients stop.
pub fn watch(c: &Cluster) -> Watch {
    let addresses: Vec<String> = (0..c.slots.len()).map(|slot| c.client_addr(slot)).collect();
    let credentials = Some(Arc::new(c.credentials.signer(CLIENT_SERVICE)));
    let options = ConnectOptions { credentials, ..ConnectOptions::default() };
    let world = Arc::clone(&c.world);
    Watch { task: tokio::spawn(sample(world, addresses, options)) }
}

async fn sample(
    world: Arc<World>,
    addresses: Vec<String>,
    options: ConnectOptions,
) -> Option<(u64, u64, Duration)> {
    let mut first: Option<(u64, Instant)> = None;
    let mut latest = 0;
    let mut last = Instant::now();
    while !world.stopped() {
        for address in &addresses {
            let connected = tokio::time::timeout(POLL_INTERVAL, connect_store(address, &options));
            // Skip a node that is down.
            let Ok(Ok(connection)) = connected.await else { continue };
            first.get_or_insert((connection.time_ms, Instant::now()));
            latest = latest.max(connection.time_ms);
            last = Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    first.map(|(time_ms, at)| (time_ms, latest, last - at))
}

impl Watch {
    /// Records how far the clock advanced, and reports a violation if that was too far.
    pub async fn end(self, c: &mut Cluster) {
        let Some((first, latest, elapsed)) = self.task.await.expect("the watch") else {
            return c.record_failure("no node told the replicated time");
        };
        let advanced = Duration::from_millis(latest.saturating_sub(first));
        let faults = u32::try_from(c.faults.len()).unwrap_or(u32::MAX);
        let most = elapsed.mul_f64(RATE_MAX) + STEP * faults + MARGIN;
        let text = format!("replicated time went on by {advanced:.1?} in {elapsed:.1?}");
        c.log_event(text.clone());
        if advanced > most {
            c.world.report_broken(format!("{text}, at most {most:.1?}"));
        }
    }
}
