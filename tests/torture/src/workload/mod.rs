//! The workloads. They use the real client library and record every operation.

mod bank;
mod lease;
mod lock;
mod register;
mod requests;
mod roster;
mod set;
mod skew;
mod watcher;

use std::sync::Arc;
use std::time::Duration;

use chainfire::Client;
use tokio::runtime;
use tokio::task::JoinHandle;

use crate::history::{Op, Workload};
use crate::random::Rng;
use crate::world::SharedWorld;

pub use bank::{ACCOUNTS, ACCOUNTS_TOTAL};
pub use lease::LEASED;
pub use lock::{GUARDED, LOCKED};
pub use roster::create_workers;
pub use watcher::{WatchLog, Watchers};

/// Registers and lists move to new keys at this interval, which keeps searches and values small.
const EPOCH_MS: u64 = 4_000;

/// One client and the operations that it has recorded.
pub struct Worker {
    pub world: SharedWorld,
    pub client: Client,
    pub id: u32,
    pub pin: Option<usize>,
    pub workload: Workload,
    pub rng: Rng,
    pub timeout: Duration,
    /// The mean pause between two requests.
    pub think_us: u64,
    /// Clients pinned to each slot, for planted stale reads.
    pub others: Vec<Client>,
    pub log: Vec<Op>,
    pub next_element: u64,
    /// Creates a new client, and thus a new session, for every unconditional put.
    pub fresh: Option<Arc<dyn Fn() -> Client + Send + Sync>>,
    /// Whether it cancels puts that are in flight.
    pub cancels: bool,
}

impl Worker {
    /// Starts the worker. A lock worker gets its own thread, so that it can be frozen completely.
    pub fn start(self) -> JoinHandle<()> {
        if self.workload != Workload::Lock {
            return tokio::spawn(self.run());
        }
        tokio::task::spawn_blocking(|| {
            let own = runtime::Builder::new_current_thread().enable_all().build();
            own.expect("a runtime").block_on(self.run());
        })
    }

    /// Works until the run stops, and then adds its operations to the history.
    pub async fn run(mut self) {
        // Spread the starts.
        let first = self.rng.below(200);
        tokio::time::sleep(Duration::from_millis(first)).await;
        while !self.world.stopped() {
            match self.workload {
                Workload::Register => self.register().await,
                Workload::Set => self.set().await,
                Workload::Bank => self.bank().await,
                Workload::Skew => self.skew().await,
                Workload::Lease => self.lease().await,
                Workload::Lock => self.lock().await,
            }
            let think = self.rng.between(self.think_us / 2, self.think_us * 3 / 2);
            tokio::time::sleep(Duration::from_micros(think)).await;
        }
        self.world.history.lock().unwrap().append(&mut self.log);
    }

    /// The epoch of the keys in use now.
    fn epoch(&self) -> u64 {
        self.world.now() / 1_000_000 / EPOCH_MS
    }
}
