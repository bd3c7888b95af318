//! Tests of listeners and connections, on loopback with stub services.

mod echo_peer;
mod echo_store;
mod hostile;
mod load;
mod peers;
mod refusals;
mod signing;
mod stopping;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::rpc::server::REFUSAL_REASONS;
use crate::rpc::transport::Identity;
use crate::service::{CallerRefused, RequestObserver};
use crate::types::{ClusterId, StartClaim};
use crate::wait::{WAIT_MAX, eventually, soon};

/// Nothing in these tests takes longer than this unless it is broken.
const TIMEOUT: Duration = WAIT_MAX;

const CLUSTER: ClusterId = ClusterId(0xC1);
const IDENTITY: Identity =
    Identity { cluster_id: CLUSTER, node_id: 1, incarnation: 11, claim: StartClaim::NONE };

/// Counts the events that an observer receives.
#[derive(Debug)]
struct Counts(watch::Sender<HashMap<String, usize>>);

impl Counts {
    fn new() -> Arc<Self> {
        Arc::new(Self(watch::Sender::new(HashMap::new())))
    }

    fn count(&self, what: String) {
        self.count_many(what, 1);
    }

    fn count_many(&self, what: String, times: usize) {
        self.0.send_modify(|counts| *counts.entry(what).or_default() += times);
    }

    fn of(&self, what: &str) -> usize {
        self.0.borrow().get(what).copied().unwrap_or(0)
    }

    /// Waits until `what` has been counted `times` times.
    async fn reaches(&self, what: &str, times: usize) {
        let mut counts = self.0.subscribe();
        let reached = counts.wait_for(|counts| counts.get(what).is_some_and(|n| *n >= times));
        soon(reached).await.expect("the sender is here");
    }
}

impl RequestObserver for Counts {
    fn completed(&self, method: &'static str, result: &'static str, count: usize, _: Duration) {
        self.count_many(format!("{method} {result}"), count);
    }

    fn connection_refused(&self, listener: &'static str, reason: &'static str) {
        assert!(REFUSAL_REASONS.contains(&reason), "{reason} is not listed");
        self.count(format!("{listener} {reason}"));
    }

    fn caller_refused(&self, refused: &CallerRefused<'_>) {
        let key = refused.access_key_id.unwrap_or("nobody");
        self.count(format!("{key}: {}", refused.reason));
    }
}
