//! The leases of a benchmark. Every client has as many, and keeps all of its own alive at once.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::driver::{Driver, Fault, Progress};
use super::plan::Plan;

/// Leases granted at the same time.
const GRANTED_AT_ONCE: usize = 1_024;

/// Leases by client. What waits longest is renewed next, so that an open loop renews each in time.
pub(super) struct Leases<D: Driver> {
    by_client: Mutex<VecDeque<D::Holder>>,
}

impl<D: Driver> Leases<D> {
    /// Grants all leases, and attaches a key to each if that is planned.
    pub(super) async fn grant(driver: &D, plan: &Plan, value: &Bytes) -> Result<Self, D::Error> {
        let count = plan.clients * plan.leases;
        let mut progress = D::Progress::start("leases prepared", Some(count));
        let pair = |number| (plan.keys.key(number % plan.keys.count()), value.clone());
        let mut granting = stream::iter(0..count)
            .map(|number| driver.grant(plan.ttl, plan.attach.then(|| pair(number))))
            .buffer_unordered(GRANTED_AT_ONCE);
        let (mut by_client, mut of_one) = (VecDeque::new(), Vec::new());
        while let Some(id) = granting.next().await {
            of_one.push(id?);
            if of_one.len() as u64 == plan.leases {
                by_client.push_back(driver.hold(std::mem::take(&mut of_one)).await?);
            }
            progress.advance(1);
        }
        drop(granting);
        progress.finish();
        Ok(Self { by_client: Mutex::new(by_client) })
    }

    /// Renews the leases of the client whose turn it is.
    pub(super) async fn keep_alive(&self, driver: &D) -> Result<(), D::Error> {
        let lock = || self.by_client.lock().unwrap_or_else(PoisonError::into_inner);
        let taken = lock().pop_front();
        let Some(mut holder) = taken else { return Err(D::error(Fault::Busy)) };
        let renewed = driver.keep_alive(&mut holder).await;
        lock().push_back(holder);
        renewed
    }
}
