//! Executes the individual operations of a benchmark.

use bytes::Bytes;

use super::driver::{Driver, Fault};
use super::leases::Leases;
use super::plan::{Plan, Workload};
use super::tally::Tally;
use super::watches::{Observer, Watches};

/// The number of key-value pairs that one range request reads.
const RANGE_PAIRS: u64 = 100;

/// On average, one in this many operations of the mixed workload is a put.
const MIXED_PUT_EVERY: u32 = 5;

/// The size of the random buffer. It far exceeds a compressor's window, so that values do not
/// compress against each other.
const NOISE_BYTES: usize = 8 << 20;

/// Executes the operations of the plan's workload.
pub(super) struct Executor<D: Driver> {
    pub(super) driver: D,
    pub(super) plan: Plan,
    /// Random bytes. Each value is a slice of them.
    noise: Bytes,
    fixtures: Fixtures<D>,
}

/// The watches or leases that a workload needs. They are created before the measurement starts.
enum Fixtures<D: Driver> {
    None,
    Watches(Watches),
    Leases(Leases<D>),
}

impl<D: Driver> Executor<D> {
    pub(super) fn new(driver: D, plan: &Plan) -> Self {
        let mut noise = vec![0_u8; NOISE_BYTES + plan.value_bytes];
        rand::fill(&mut noise[..]);
        Self { driver, plan: plan.clone(), noise: noise.into(), fixtures: Fixtures::None }
    }

    fn random_value(&self) -> Bytes {
        let start = rand::random_range(0..NOISE_BYTES);
        self.noise.slice(start..start + self.plan.value_bytes)
    }

    /// The value by which the watches recognize the puts of this run.
    fn watched_value(&self) -> Bytes {
        self.noise.slice(..self.plan.value_bytes)
    }

    /// Creates the workload's watches or leases.
    pub(super) async fn prepare(&mut self) -> Result<(), D::Error> {
        let value = &self.watched_value();
        let Self { driver, plan, fixtures, .. } = self;
        *fixtures = match plan.workload {
            Workload::Watch => {
                let observer = Observer::new(value.clone());
                let readers = driver.watch(plan, &observer).await?;
                Fixtures::Watches(Watches::new(plan, observer, readers))
            }
            Workload::Lease => Fixtures::Leases(Leases::grant(driver, plan, value).await?),
            _ => Fixtures::None,
        };
        Ok(())
    }

    /// Returns the tally of the delivered events, if the workload has watches.
    pub(super) fn into_events(self) -> Option<Tally> {
        match self.fixtures {
            Fixtures::Watches(watches) => Some(watches.into_events()),
            Fixtures::None | Fixtures::Leases(_) => None,
        }
    }

    /// Executes the `number`th operation.
    pub(super) async fn execute(&self, number: u64) -> Result<(), D::Error> {
        let Self { driver, plan, fixtures, .. } = self;
        let keys = &plan.keys;
        match (plan.workload, fixtures) {
            (_, Fixtures::Watches(watches)) => {
                let revision = driver.put(plan.watched_key(number), self.watched_value()).await?;
                let arrived = watches.wait(number, revision).await;
                if arrived { Ok(()) } else { Err(D::error(Fault::NoEvent)) }
            }
            (_, Fixtures::Leases(leases)) => leases.keep_alive(driver).await,
            (Workload::Mixed, _) if !rand::random_ratio(1, MIXED_PUT_EVERY) => {
                driver.get(keys.random(), plan.serializable).await
            }
            (Workload::Put | Workload::Mixed, _) => {
                driver.put(keys.random(), self.random_value()).await.map(|_| ())
            }
            (Workload::Get, _) => driver.get(keys.random(), plan.serializable).await,
            (Workload::Range, _) => {
                driver.range(keys.random(), RANGE_PAIRS, plan.serializable).await
            }
            (Workload::Txn, _) => driver.txn(keys.random(), self.random_value()).await,
            (Workload::Load, _) => self.create(number).await,
            (Workload::Watch | Workload::Lease | Workload::Replay, Fixtures::None) => {
                Err(D::error(Fault::Unsupported))
            }
        }
    }

    /// Stores the key of `number`.
    pub(super) async fn create(&self, number: u64) -> Result<(), D::Error> {
        self.driver.create(self.plan.keys.key(number), self.random_value()).await
    }
}
