//! One operation of a benchmark.

use bytes::Bytes;

use super::driver::{Driver, Fault};
use super::leases::Leases;
use super::plan::{Plan, Workload};
use super::tally::Tally;
use super::watches::{Observer, Watches};

/// Pairs that one range reads.
const RANGE_PAIRS: u64 = 100;

/// One put to so many operations of the mixed load.
const MIXED_PUT_EVERY: u32 = 5;

/// Far more than a compressor looks back, so that values do not compress against each other.
const NOISE_BYTES: usize = 8 << 20;

/// Performs operations by the plan.
pub(super) struct Performer<D: Driver> {
    pub(super) driver: D,
    pub(super) plan: Plan,
    /// Random bytes, of which each value is a part.
    noise: Bytes,
    companions: Companions<D>,
}

/// What the operations need beside the driver, made before the clock starts.
enum Companions<D: Driver> {
    None,
    Watches(Watches),
    Leases(Leases<D>),
}

impl<D: Driver> Performer<D> {
    pub(super) fn new(driver: D, plan: &Plan) -> Self {
        let mut noise = vec![0_u8; NOISE_BYTES + plan.value_bytes];
        rand::fill(&mut noise[..]);
        Self { driver, plan: plan.clone(), noise: noise.into(), companions: Companions::None }
    }

    fn random_value(&self) -> Bytes {
        let start = rand::random_range(0..NOISE_BYTES);
        self.noise.slice(start..start + self.plan.value_bytes)
    }

    /// The value by which the watches recognize the puts of this run.
    fn watched_value(&self) -> Bytes {
        self.noise.slice(..self.plan.value_bytes)
    }

    /// Makes what the operations need.
    pub(super) async fn prepare(&mut self) -> Result<(), D::Error> {
        let value = &self.watched_value();
        let Self { driver, plan, companions, .. } = self;
        *companions = match plan.workload {
            Workload::Watch => {
                let observer = Observer::new(value.clone());
                let readers = driver.watch(plan, &observer).await?;
                Companions::Watches(Watches::new(plan, observer, readers))
            }
            Workload::Lease => Companions::Leases(Leases::grant(driver, plan, value).await?),
            _ => Companions::None,
        };
        Ok(())
    }

    /// The events that watches told of, if there were any watches.
    pub(super) fn into_events(self) -> Option<Tally> {
        match self.companions {
            Companions::Watches(watches) => Some(watches.into_events()),
            Companions::None | Companions::Leases(_) => None,
        }
    }

    /// The `number`th operation.
    pub(super) async fn perform(&self, number: u64) -> Result<(), D::Error> {
        let Self { driver, plan, companions, .. } = self;
        let keys = &plan.keys;
        match (plan.workload, companions) {
            (_, Companions::Watches(watches)) => {
                let revision = driver.put(plan.watched_key(number), self.watched_value()).await?;
                let came = watches.wait(number, revision).await;
                if came { Ok(()) } else { Err(D::error(Fault::NoEvent)) }
            }
            (_, Companions::Leases(leases)) => leases.keep_alive(driver).await,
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
            (Workload::Watch | Workload::Lease | Workload::Replay, Companions::None) => {
                Err(D::error(Fault::Unsupported))
            }
        }
    }

    /// Stores the key of `number`.
    pub(super) async fn create(&self, number: u64) -> Result<(), D::Error> {
        self.driver.create(self.plan.keys.key(number), self.random_value()).await
    }
}
