//! What the handlers of all methods share.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::context::Context;
use super::failure::Failure;
use super::received::Arrivals;
use super::wire::etcdserverpb::ResponseHeader;
use crate::actors::Keyring;
use crate::auth::{CLIENT_SERVICE, VerifyRules};
use crate::service::FrontEnd;
use crate::telemetry::NodeMetrics;
use crate::types::limits::ANSWER_BYTES_MAX;
use crate::types::{Operation, OperationResponse};

/// The release of etcd whose API this is. Clients choose by it what they may ask.
pub(super) const ETCD_VERSION: &str = "3.5.30";

/// The shortest time between two log lines about refused clients.
const REFUSAL_LOG_EVERY: Duration = Duration::from_secs(5);

/// Most passwords that are checked at the same time.
const LOGINS_MAX: usize = 2;

/// Most logins by password under way. Each takes some tens of milliseconds.
const WAITING_LOGINS_MAX: usize = 4_096;

/// Most bytes in memory of responses that take more than a page.
const LARGE_RESPONSE_BYTES_MAX: usize = 64 * 1_024 * 1_024;

/// Bytes that one of them has in memory: three pages, and one of them twice while it is encoded.
pub(super) const LARGE_RESPONSE_BYTES: usize = 4 * ANSWER_BYTES_MAX;

/// Most such responses at the same time.
const LARGE_RESPONSES_MAX: usize = LARGE_RESPONSE_BYTES_MAX / LARGE_RESPONSE_BYTES;

/// What an [`Api`] is made of.
pub struct ApiParts {
    /// What stands behind it.
    pub service: FrontEnd,
    /// The keys with which tokens are issued and verified. None = whoever connects may do
    /// everything, on a loopback listener only.
    pub keyring: Option<Arc<Keyring>>,
    /// What the `host` header of a signed request may be.
    pub authorities: Vec<String>,
    /// How long a call may take whose client names no deadline.
    pub timeout: Duration,
    /// Most bytes in the response to a range.
    pub range_bytes_max: u64,
    /// What `/metrics` shows.
    pub metrics: NodeMetrics,
}

/// See the module.
pub struct Api {
    pub(super) service: Arc<FrontEnd>,
    pub(super) keyring: Option<Arc<Keyring>>,
    /// What requests must be signed for, when they are.
    pub(super) signature_rules: VerifyRules,
    pub(super) timeout: Duration,
    pub(super) range_bytes_max: u64,
    /// Limits how many responses are sent at the same time that take more than a page. Others wait.
    pub(super) large_responses: Arc<Semaphore>,
    pub(super) metrics: NodeMetrics,
    /// Limits what requests take that have not arrived whole.
    pub(super) arrivals: Arrivals,
    /// Limits how many passwords are checked at the same time: each takes memory and a processor.
    pub(super) logins: Arc<Semaphore>,
    /// Limits how many wait for that, or are checked.
    pub(super) waiting_logins: Semaphore,
    /// When a refused client was last logged.
    refusal_logged: Mutex<Option<Instant>>,
}

impl Api {
    /// Creates the API.
    pub fn new(parts: ApiParts) -> Arc<Self> {
        let ApiParts { service, keyring, authorities, timeout, range_bytes_max, metrics } = parts;
        let region = keyring.as_ref().map_or_else(String::new, |keys| keys.cluster_name().into());
        let service_name = CLIENT_SERVICE.to_owned();
        let signature_rules = VerifyRules { region, service: service_name, authorities };
        let large_responses = Arc::new(Semaphore::new(LARGE_RESPONSES_MAX));
        let logins = Arc::new(Semaphore::new(LOGINS_MAX));
        let arrivals = Arrivals::new(timeout);
        Arc::new(Self {
            service: Arc::new(service),
            keyring,
            signature_rules,
            timeout,
            range_bytes_max,
            large_responses,
            metrics,
            arrivals,
            logins,
            waiting_logins: Semaphore::new(WAITING_LOGINS_MAX),
            refusal_logged: Mutex::default(),
        })
    }

    /// Returns whether a refused client may be logged now. Anybody can cause refusals.
    pub(super) fn may_log_refusal(&self) -> bool {
        let mut logged = self.refusal_logged.lock();
        let may = logged.is_none_or(|at| at.elapsed() >= REFUSAL_LOG_EVERY);
        if may {
            *logged = Some(Instant::now());
        }
        may
    }

    /// Applies a write once, and tries again while its outcome is not known.
    ///
    /// # Errors
    /// It was refused, or its outcome is still unknown when the time is up.
    pub(super) async fn write(
        &self,
        context: &Context,
        operation: Operation,
    ) -> Result<OperationResponse, Failure> {
        let caller = context.caller()?;
        if caller.signed.is_some() {
            // Its signature is its name.
            return Ok(self.service.write(caller, operation, context.within).await?.outcome?);
        }
        Ok(self.service.write_until_known(caller, operation, context.within).await?)
    }

    /// Checks that the caller may administer the cluster.
    ///
    /// # Errors
    /// It may not, or is not known.
    pub(super) fn administer(&self, context: &Context) -> Result<(), Failure> {
        Ok(self.service.check_administers(context.caller()?)?)
    }

    /// Returns the header of a response at `revision`.
    pub(super) fn header(&self, revision: u64) -> Option<ResponseHeader> {
        let node = self.service.header();
        Some(ResponseHeader {
            // etcd's ids have 64 bits: the first half tells clusters apart well enough.
            cluster_id: u64::try_from(node.cluster_id.0 >> 64).unwrap_or(u64::MAX),
            member_id: node.node_id,
            revision: to_i64(revision),
            raft_term: node.term,
        })
    }

    /// Returns the header of a response that is about no revision: that of the present one.
    pub(super) fn header_now(&self) -> Option<ResponseHeader> {
        self.header(self.service.revision())
    }
}

/// Converts a number that is never negative. None comes near the limit.
pub(super) fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
