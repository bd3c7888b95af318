//! What the handlers of all methods share.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::context::Context;
use super::failure::Failure;
use super::maintenance::PortableSnapshots;
use super::received::{Arrivals, SMALL_MESSAGE_BYTES};
use super::tokens::Tokens;
use super::wire::etcdserverpb::ResponseHeader;
use crate::actors::{Keyring, SnapshotHandle};
use crate::auth::{CLIENT_SERVICE, VerifyRules};
use crate::config::{EtcdApiConfig, EtcdMode};
use crate::machine::Rules;
use crate::service::FrontEnd;
use crate::telemetry::{LogLimit, NodeMetrics};
use crate::types::limits::ANSWER_BYTES_MAX;
use crate::types::{NodeId, Operation, OperationResponse, RequestError};

/// The release of etcd whose API this is. Clients choose by it what they may ask.
pub const ETCD_VERSION: &str = "3.6.14";

/// Its minor release, which etcd calls the cluster version and the storage version.
pub const ETCD_CLUSTER_VERSION: &str = "3.6.0";

/// Most passwords that are checked at the same time.
const LOGINS_MAX: usize = 2;

/// Most logins by password under way. Each takes some tens of milliseconds.
const WAITING_LOGINS_MAX: usize = 4_096;

/// Most bytes in memory of responses that take more than a page.
const LARGE_RESPONSE_BYTES_MAX: usize = 64 * 1_024 * 1_024;

/// Bytes that one of them has in memory: three pages, and one of them twice while it is encoded.
const LARGE_RESPONSE_BYTES: usize = 4 * ANSWER_BYTES_MAX;

/// Most such responses at the same time.
const LARGE_RESPONSES_MAX: usize = LARGE_RESPONSE_BYTES_MAX / LARGE_RESPONSE_BYTES;

/// The share of `range_bytes_max` for a response that is in memory as a whole.
const HELD_PARTS: u64 = 8;
/// The limit of such a response, however low `range_bytes_max` is.
const HELD_BYTES_MIN: u64 = 32 * 1_024 * 1_024;
/// Most such responses to unary calls at the same time.
const HELD_RESPONSES_MAX: usize = 2;

/// What a message may have beyond the largest request. Such a message is refused as too large, in
/// etcd's words.
const MESSAGE_OVERHEAD_BYTES: usize = 512 * 1_024;

/// Who has full rights under `chainfire etcd` until `auth enable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trusted {
    /// Callers on this machine.
    Loopback,
    /// Those, and callers with a verified certificate.
    Certificates,
    /// Everybody.
    Network,
}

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
    /// The section `[etcd_api]`.
    pub config: EtcdApiConfig,
    /// Who has full rights until `auth enable`; none = authentication is always on.
    pub trusted: Option<Trusted>,
    /// The snapshots that clients have opened.
    pub snapshots: SnapshotHandle,
    /// Makes snapshots in etcd's format; none = they have ours.
    pub portable_snapshots: Option<PortableSnapshots>,
    /// How many revisions automatic compaction keeps; none = it is off.
    pub kept_revisions: Option<u64>,
    /// The scheme of the members' peer URLs.
    pub peer_scheme: &'static str,
    /// What etcd's flags say; the default under `chainfire serve`.
    pub mode: EtcdMode,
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
    pub(super) config: EtcdApiConfig,
    pub(super) trusted: Option<Trusted>,
    pub(super) snapshots: SnapshotHandle,
    pub(super) portable_snapshots: Option<PortableSnapshots>,
    pub(super) kept_revisions: Option<u64>,
    pub(super) peer_scheme: &'static str,
    pub(super) mode: EtcdMode,
    pub(super) tokens: Tokens,
    /// Limits how many responses of more than a page are in memory as a whole. Others wait.
    pub(super) held_responses: Arc<Semaphore>,
    /// Limits how many responses are sent at the same time that take more than a page. Others wait.
    pub(super) large_responses: Arc<Semaphore>,
    pub(super) metrics: NodeMetrics,
    /// Limits the memory of requests.
    pub(super) arrivals: Arrivals,
    /// Limits how many passwords are checked at the same time: each takes memory and a processor.
    pub(super) logins: Arc<Semaphore>,
    /// Limits how many wait for that, or are checked.
    pub(super) waiting_logins: Semaphore,
    /// When a refused client was last logged.
    refusal_logged: LogLimit,
}

impl Api {
    /// Creates the API.
    pub fn new(parts: ApiParts) -> Arc<Self> {
        let ApiParts {
            service,
            keyring,
            authorities,
            timeout,
            range_bytes_max,
            config,
            metrics,
            ..
        } = parts;
        let rules = Rules {
            request_bytes: to_usize(config.request_bytes_max),
            txn_operations: to_usize(config.txn_operations_max),
            ..Rules::DEFAULT
        };
        let region = keyring.as_ref().map_or_else(String::new, |keys| keys.cluster_name().into());
        let service_name = CLIENT_SERVICE.to_owned();
        let signature_rules = VerifyRules { region, service: service_name, authorities };
        let large_responses = Arc::new(Semaphore::new(LARGE_RESPONSES_MAX));
        let logins = Arc::new(Semaphore::new(LOGINS_MAX));
        let arrivals = Arrivals::new(to_usize(config.pending_bytes_max), timeout);
        Arc::new(Self {
            service: Arc::new(service.with_rules(rules)),
            keyring,
            signature_rules,
            timeout,
            range_bytes_max,
            tokens: Tokens::new(Duration::from_secs(config.token_ttl_s)),
            config,
            trusted: parts.trusted,
            snapshots: parts.snapshots,
            portable_snapshots: parts.portable_snapshots,
            kept_revisions: parts.kept_revisions,
            peer_scheme: parts.peer_scheme,
            mode: parts.mode,
            held_responses: Arc::new(Semaphore::new(HELD_RESPONSES_MAX)),
            large_responses,
            metrics,
            arrivals,
            logins,
            waiting_logins: Semaphore::new(WAITING_LOGINS_MAX),
            refusal_logged: LogLimit::default(),
        })
    }

    /// Returns whether a refused client may be logged now. Anybody can cause refusals.
    pub(super) fn may_log_refusal(&self) -> bool {
        self.refusal_logged.allows()
    }

    /// Counts and logs a request that is not valid HTTP.
    pub(super) fn note_protocol_error(&self, remote: SocketAddr, error: &dyn Display) {
        self.metrics.etcd_protocol_error();
        if self.may_log_refusal() {
            tracing::warn!(%remote, %error, "protocol error on an etcd client connection");
        }
    }

    /// Counts and logs a failure if it is that of a limit.
    pub(super) fn note_limit(&self, failure: &Failure) {
        let Some(limit) = failure.limit() else { return };
        self.metrics.etcd_limit_exceeded(limit);
        if self.may_log_refusal() {
            let error = failure.text();
            tracing::warn!(limit, error, "an etcd request exceeded a limit; see docs/limits.md");
        }
    }

    /// Returns the longest message that the caller may send, in bytes. One that is not known can only
    /// log in.
    pub(super) fn message_bytes_max(&self, context: &Context) -> usize {
        match context.caller {
            Ok(_) => to_usize(self.config.request_bytes_max) + MESSAGE_OVERHEAD_BYTES,
            Err(_) => SMALL_MESSAGE_BYTES,
        }
    }

    /// Returns the limit of a response that is in memory as a whole, in bytes.
    pub(super) fn held_bytes_max(&self) -> usize {
        to_usize((self.range_bytes_max / HELD_PARTS).max(HELD_BYTES_MIN))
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

    /// Waits until this node has applied everything that was acknowledged.
    pub(super) async fn catch_up(&self, context: &Context) -> Result<(), Failure> {
        self.service.catch_up(context.within).await.then_some(()).ok_or(Failure::TIMED_OUT)
    }

    /// The same for a call that is also served without a quorum.
    pub(super) async fn try_to_catch_up(&self, context: &Context) {
        if self.service.has_leader() {
            self.service.catch_up((context.within / 2).min(super::health::READ_MAX)).await;
        }
    }

    /// Returns the ID by which clients know a node.
    pub(super) fn member_id(&self, node: NodeId) -> u64 {
        self.service.node_registry().etcd.member_id(self.service.header().cluster_id, node)
    }

    /// Returns the header of a response at `revision`.
    pub(super) fn header(&self, revision: u64) -> Option<ResponseHeader> {
        let node = self.service.header();
        Some(ResponseHeader {
            cluster_id: node.cluster_id.etcd_id(),
            member_id: self.service.node_registry().etcd.member_id(node.cluster_id, node.node_id),
            revision: to_i64(revision),
            raft_term: node.term,
        })
    }

    /// Returns the header of a response that is about no revision: that of the present one.
    pub(super) fn header_now(&self) -> Option<ResponseHeader> {
        self.header(self.service.revision())
    }

    /// Converts the error with which a watcher ends its stream, by the state that this node is in.
    pub(super) fn watcher_failure(&self, error: RequestError) -> Failure {
        Failure::of_watcher(error, *self.service.troubles().borrow())
    }
}

/// Converts a number that is never negative. None comes near the limit.
pub(super) fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Converts a configured limit.
pub(super) fn to_usize(limit: u64) -> usize {
    usize::try_from(limit).unwrap_or(usize::MAX)
}
