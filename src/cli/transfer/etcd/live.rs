//! A running etcd cluster, asked at whichever member replies.

use std::mem;
use std::time::Duration;

use futures_util::stream;
use prost::Message;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, Streaming};

use super::arguments::EtcdArguments;
use super::grpc::Connection;
use crate::cli::failure::CommandError;
use crate::client::{IdentityFiles, TlsClient};
use crate::etcd::wire::etcdserverpb::{
    AuthStatusRequest, AuthStatusResponse, AuthenticateRequest, AuthenticateResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    RangeRequest, RangeResponse, SnapshotRequest, SnapshotResponse, WatchRequest, WatchResponse,
};
use crate::etcd::wire::mvccpb::KeyValue;
use crate::net::tls::EtcdPeerFiles;
use crate::types::KeyRange;

/// The pause before another member is asked.
const PAUSE: Duration = Duration::from_millis(200);

/// What a page of pairs should take, about.
const PAGE_BYTES: usize = 4 * 1_024 * 1_024;

/// Most pairs in a page.
const PAGE_PAIRS_MAX: i64 = 10_000;

/// See the module.
pub(super) struct Etcd {
    /// Each `HOST:PORT`.
    members: Vec<String>,
    /// Which of them is asked.
    turn: usize,
    tls: Option<TlsClient>,
    login: Option<(String, String)>,
    connection: Option<Connection>,
    timeout: Duration,
    /// The first key to import, which the user may read.
    first_key: bytes::Bytes,
}

/// A watch, and the way to ask something of it.
pub(super) struct Watch {
    first: Option<WatchResponse>,
    responses: Streaming<WatchResponse>,
    pub(super) requests: Sender<WatchRequest>,
}

impl Watch {
    /// Returns the next response. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<WatchResponse>, Status> {
        match self.first.take() {
            None => self.responses.message().await,
            first => Ok(first),
        }
    }
}

impl Etcd {
    pub(super) fn new(arguments: EtcdArguments, timeout: Duration) -> Result<Self, CommandError> {
        let first_key = KeyRange::prefix(arguments.prefix.as_encoded_bytes().to_vec()).key;
        let EtcdArguments { from_etcd, etcd_user, etcd_ca, etcd_cert, etcd_key, .. } = arguments;
        let wrong = |text: String| CommandError::Usage(text);
        let is_encrypted = from_etcd.iter().any(|url| url.starts_with("https://"));
        let mut members = Vec::new();
        for url in from_etcd {
            let scheme = if is_encrypted { "https://" } else { "http://" };
            let address = url.strip_prefix(scheme).unwrap_or(&url).trim_end_matches('/');
            if address.contains('/') || !address.contains(':') {
                return Err(wrong(format!("{url:?} is not {scheme}HOST:PORT, like the others")));
            }
            members.push(address.to_owned());
        }
        let tls = match (is_encrypted, etcd_ca) {
            (false, _) => None,
            (true, None) => return Err(wrong("https:// requires --etcd-ca FILE".into())),
            (true, Some(ca)) => {
                let identity = match (etcd_cert, etcd_key) {
                    (None, None) => None,
                    (Some(certificate), Some(key)) => Some(IdentityFiles { certificate, key }),
                    _ => {
                        return Err(wrong(
                            "--etcd-cert and --etcd-key must be used together".into(),
                        ));
                    }
                };
                let tls = TlsClient::for_etcd_peers(
                    EtcdPeerFiles { ca: Some(ca), identity, policy: Default::default() },
                    Some([].into()),
                );
                Some(tls.map_err(|error| wrong(error.to_string()))?.with_protocols(&["h2"]))
            }
        };
        let login = match etcd_user.as_deref().map(|user| user.split_once(':')) {
            None => None,
            Some(Some((name, password))) => Some((name.to_owned(), password.to_owned())),
            Some(None) => return Err(wrong("--etcd-user must be NAME:PASSWORD".into())),
        };
        Ok(Self { members, turn: 0, tls, login, connection: None, timeout, first_key })
    }

    /// Returns a client with the same settings that opens its own connection.
    pub(super) fn disconnected(&self) -> Self {
        Self {
            members: self.members.clone(),
            tls: self.tls.clone(),
            login: self.login.clone(),
            first_key: self.first_key.clone(),
            connection: None,
            ..*self
        }
    }

    /// Asks something that changes nothing, of one member after the other while they are not there.
    pub(super) async fn ask<M: Message + Default + 'static>(
        &mut self,
        method: &str,
        request: &(impl Message + Clone + 'static),
    ) -> Result<M, Status> {
        let (start, limit) = ((Instant::now(), self.turn), self.timeout);
        loop {
            let asked = async { self.connect().await?.call(method, request.clone()).await };
            let asked = timeout(limit, asked).await;
            let asked = asked.unwrap_or_else(|_elapsed| Err(Status::unavailable("no response")));
            match asked {
                Err(status) if self.should_retry(&status, start) => {
                    self.try_another().await;
                }
                asked => return asked,
            }
        }
    }

    /// A request is retried until the timeout, and at least once on every member.
    fn should_retry(&self, status: &Status, (started, first_turn): (Instant, usize)) -> bool {
        let has_untried = self.turn + 1 < first_turn + self.members.len();
        may_pass(status) && (has_untried || started.elapsed() + PAUSE < self.timeout)
    }

    pub(super) async fn try_another(&mut self) {
        self.connection = None;
        self.turn += 1;
        sleep(PAUSE).await;
    }

    async fn connect(&mut self) -> Result<&mut Connection, Status> {
        if self.connection.is_none() {
            let address = &self.members[self.turn % self.members.len()];
            let mut connection = Connection::open(address, self.tls.as_ref()).await?;
            if let Some((name, password)) = self.login.clone() {
                let login = AuthenticateRequest { name, password };
                let method = "etcdserverpb.Auth/Authenticate";
                let response: AuthenticateResponse = connection.call(method, login).await?;
                let token = response.token.parse();
                connection.token =
                    Some(token.map_err(|_| Status::internal("the token is not valid text"))?);
            }
            self.connection = Some(connection);
        }
        Ok(self.connection.as_mut().expect("it was just made"))
    }

    /// Returns the current revision.
    pub(super) async fn revision(&mut self) -> Result<u64, CommandError> {
        let request =
            RangeRequest { key: self.first_key.clone(), count_only: true, ..Default::default() };
        let response: RangeResponse = self.ask("etcdserverpb.KV/Range", &request).await?;
        Ok(response.header.map_or(0, |header| header.revision.unsigned_abs()))
    }

    /// Returns the TTL in seconds that a lease was granted for, also in its last second.
    pub(super) async fn granted_ttl(&mut self, id: i64) -> Result<Option<i64>, Status> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let response: LeaseTimeToLiveResponse =
            self.ask("etcdserverpb.Lease/LeaseTimeToLive", &request).await?;
        Ok(Some(response.granted_ttl).filter(|ttl| *ttl > 0))
    }

    pub(super) async fn lease_ids(&mut self) -> Result<Vec<i64>, Status> {
        let listed: LeaseLeasesResponse =
            self.ask("etcdserverpb.Lease/LeaseLeases", &LeaseLeasesRequest {}).await?;
        Ok(listed.leases.iter().map(|lease| lease.id).collect())
    }

    /// Returns none before etcd 3.5, and when this user may not ask.
    pub(super) async fn auth_status(&mut self) -> Result<Option<AuthStatusResponse>, Status> {
        match self.ask("etcdserverpb.Auth/AuthStatus", &AuthStatusRequest {}).await {
            Err(status)
                if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) =>
            {
                Ok(None)
            }
            status => status.map(Some),
        }
    }

    /// Begins a snapshot at the member that was asked last.
    pub(super) async fn snapshot(&mut self) -> Result<Streaming<SnapshotResponse>, Status> {
        let request = stream::iter([SnapshotRequest {}]);
        self.connect().await?.stream("etcdserverpb.Maintenance/Snapshot", request).await
    }

    /// Creates a watch, and waits for its first response.
    pub(super) async fn watch(&mut self, request: &WatchRequest) -> Result<Watch, Status> {
        let (start, limit) = ((Instant::now(), self.turn), self.timeout);
        loop {
            let (requests, mut sent) = mpsc::channel(4);
            let first = stream::iter([request.clone()]);
            let sent = stream::poll_fn(move |context| sent.poll_recv(context));
            let begun = async {
                let requests = futures_util::StreamExt::chain(first, sent);
                let mut responses =
                    self.connect().await?.stream("etcdserverpb.Watch/Watch", requests).await?;
                Ok((responses.message().await?, responses))
            };
            let begun = timeout(limit, begun).await;
            match begun.unwrap_or_else(|_elapsed| Err(Status::unavailable("no response"))) {
                Ok((first, responses)) => return Ok(Watch { first, responses, requests }),
                Err(status) if self.should_retry(&status, start) => {
                    self.try_another().await;
                }
                Err(status) => return Err(status),
            }
        }
    }
}

/// Returns whether another attempt may succeed. Tokens run out, and then a new one is taken.
pub(super) fn may_pass(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unauthenticated)
}

/// The code alone can also mean a future revision.
pub(super) fn is_compacted(status: &Status) -> bool {
    status.code() == Code::OutOfRange && status.message().contains("compacted")
}

impl From<Status> for CommandError {
    fn from(status: Status) -> Self {
        let next = match status.code() {
            Code::Unavailable => "; check that etcd is running and --from-etcd is correct",
            Code::PermissionDenied | Code::InvalidArgument => {
                "; check --etcd-user, or --etcd-cert and --etcd-key: the keys need read \
                 permission, and a snapshot needs the role root"
            }
            _ => "",
        };
        Self::Etcd(format!("{}{next}", status.message()))
    }
}

/// The pairs of a range at one revision, in the order of their keys. If etcd compacts that revision,
/// the remaining pages are read at its current one.
pub(super) struct Pages {
    rest: Option<KeyRange>,
    /// The revision of the last page.
    pub(super) revision: u64,
    pairs: i64,
    is_first: bool,
}

pub(super) struct Page {
    pub(super) pairs: Vec<KeyValue>,
    /// How many pairs all pages have; told with the first alone.
    pub(super) total: Option<u64>,
}

impl Pages {
    pub(super) fn new(range: &KeyRange, revision: u64) -> Self {
        Self { rest: Some(range.clone()), revision, pairs: 100, is_first: true }
    }

    /// Reads the next page; none after the last.
    pub(super) async fn next(&mut self, etcd: &mut Etcd) -> Result<Option<Page>, CommandError> {
        let Some(KeyRange { key, range_end }) = self.rest.take() else { return Ok(None) };
        let revision = i64::try_from(self.revision).unwrap_or(i64::MAX);
        let mut request =
            RangeRequest { key, range_end, revision, limit: self.pairs, ..Default::default() };
        let method = "etcdserverpb.KV/Range";
        let response = match etcd.ask(method, &request).await {
            Err(status) if is_compacted(&status) => {
                request.revision = 0;
                let response: RangeResponse = etcd.ask(method, &request).await?;
                self.revision = response.header.map_or(0, |header| header.revision.unsigned_abs());
                response
            }
            response => response?,
        };
        // Large values make short pages.
        let bytes = response.encoded_len().max(1);
        let fits = PAGE_BYTES.saturating_mul(response.kvs.len()) / bytes;
        self.pairs = i64::try_from(fits).unwrap_or(i64::MAX).clamp(1, PAGE_PAIRS_MAX);
        if let Some(last) = response.kvs.last().filter(|_| response.more) {
            self.rest = Some(KeyRange::between(request.key, request.range_end).after(&last.key));
        }
        let is_first = mem::take(&mut self.is_first);
        let total = is_first.then(|| response.count.unsigned_abs());
        Ok(Some(Page { pairs: response.kvs, total }))
    }
}
