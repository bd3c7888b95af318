//! Authenticates callers, and handles logins.
//!
//! etcd's clients send a name and a password once, and then a token with each request. These are
//! either the ID and secret of an access key, or the name and password of a user. A client may
//! instead present a certificate that names a user. Under `chainfire etcd`, callers on this machine
//! and those with a verified certificate need no user until `auth enable`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::header::ORIGIN;
use http::{HeaderMap, HeaderValue};
use tokio::time::sleep;

use super::context::Context;
use super::failure::Failure;
use super::methods::Method;
use super::stall::Progress;
use super::websocket::WebSocketCall;
use super::wire::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use super::{Api, Trusted, jwt};
use crate::actors::Keyring;
use crate::advice::Advice;
use crate::auth::password::{self, PASSWORD_BYTES_MAX};
use crate::auth::web_page::is_foreign;
use crate::auth::{JWT_ID, TRUSTED_ID};
use crate::net::Stream;
use crate::net::listener::ConnectionSlot;
use crate::net::tls::common_name;
use crate::rpc::transport::SessionUser;
use crate::runtime::blocking;
use crate::service::{Caller, CallerRefused};
use crate::sync::Mutex;
use crate::types::Principal;
use crate::{clock, entropy};

/// How long a connection may stay open without an authenticated request, under `chainfire serve`.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The headers that may contain a token, in this order.
const TOKEN_HEADERS: [&str; 3] = ["token", "authorization", "grpc-metadata-token"];

/// What is known about the client of a connection.
pub(super) struct Peer {
    /// The address from which it came.
    pub(super) remote: SocketAddr,
    pub(super) has_tls: bool,
    /// The certificate that it presented, if any.
    certificate: Option<PeerCertificate>,
    /// Whether the connection has been authenticated, by a certificate or by any request.
    is_known: AtomicBool,
    slot: Arc<ConnectionSlot>,
    pub(super) progress: Progress,
    /// The call that takes the connection over after a WebSocket handshake.
    pub(super) websocket: Mutex<Option<Box<WebSocketCall>>>,
}

/// A certificate that TLS has verified.
struct PeerCertificate {
    /// Its common name, or `None` unless it has exactly one.
    name: Option<String>,
}

impl Peer {
    /// Returns what is known of the client at the other end of `stream`.
    pub(super) fn new(remote: SocketAddr, slot: Arc<ConnectionSlot>, stream: &Stream) -> Self {
        let certificate = stream.peer_certificate();
        let certificate =
            certificate.map(|presented| PeerCertificate { name: common_name(presented) });
        let has_tls = matches!(stream, Stream::Tls(_));
        Self {
            remote,
            has_tls,
            certificate,
            is_known: AtomicBool::new(false),
            slot,
            progress: Progress::default(),
            websocket: Mutex::default(),
        }
    }

    /// Completes if the connection is still unauthenticated after [`AUTHENTICATION_TIMEOUT`], and otherwise
    /// never.
    pub(super) async fn authentication_timeout(&self) {
        sleep(AUTHENTICATION_TIMEOUT).await;
        if self.is_known.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }

    /// Returns the certificate that authenticates a request with these headers. A browser presents
    /// its certificate regardless of which page makes the request, so it is ignored for requests
    /// from web pages.
    fn certificate_for(&self, headers: &HeaderMap) -> Option<&PeerCertificate> {
        self.certificate.as_ref().filter(|_| !headers.contains_key(ORIGIN))
    }
}

impl Api {
    /// Admits a connection at once if it has a verified certificate or needs no credentials.
    /// Kubernetes opens hundreds, and may not use them for minutes.
    pub(super) fn admit_trusted(&self, peer: &Peer) {
        let address = || peer.remote.ip().to_string();
        if let Some(certificate) = &peer.certificate {
            self.admit(peer, &certificate.name.clone().unwrap_or_else(address));
        } else if self.keyring.is_none() || self.trusted_user(&HeaderMap::new(), peer).is_some() {
            self.admit(peer, &address());
        }
    }

    /// Admits the connection on which a request of `caller` has arrived.
    pub(super) fn admit_caller(&self, peer: &Peer, caller: &Caller) {
        self.admit(peer, &caller.quota_owner());
    }

    /// Counts the connection toward a holder's quota. Beyond that quota, it stays in the pool for
    /// unknown callers, and is served while that pool has capacity.
    fn admit(&self, peer: &Peer, quota_owner: &str) {
        if !peer.is_known.swap(true, Ordering::Relaxed)
            && let Err(error) = peer.slot.admit(quota_owner)
            && self.may_log_refusal()
        {
            tracing::warn!(
                user = ?quota_owner, %error,
                "further connections of this etcd client may be closed; raise etcd_api.connections_max"
            );
        }
    }

    /// Counts, audits and logs a request whose certificate names no user.
    fn refuse_certificate(&self, certificate: &PeerCertificate, remote: SocketAddr) {
        let name = certificate.name.as_deref();
        let (listener, reason) = ("etcd", "unknown_certificate_user");
        self.service.caller_refused(&CallerRefused {
            listener,
            reason,
            access_key_id: name,
            remote,
        });
        if self.may_log_refusal() {
            tracing::warn!(
                %remote, common_name = ?name.unwrap_or_default(),
                "the certificate of an etcd client names no active user; create it with \
                 {} and grant it a role",
                Advice::AddUser
            );
        }
    }

    /// Returns whether a request comes from a foreign web page while authentication is off. It must
    /// be refused, because anyone who reaches this address then has full access.
    pub(super) fn is_foreign_page(&self, headers: &HeaderMap) -> bool {
        self.keyring.is_none() && self.is_foreign(headers)
    }

    fn is_foreign(&self, headers: &HeaderMap) -> bool {
        let header = |name| headers.get(name).map(HeaderValue::as_bytes);
        is_foreign(header, &self.signature_rules.authorities)
    }

    /// Returns whether this is `chainfire etcd` before `auth enable`.
    pub(super) fn is_open(&self) -> bool {
        let is_open = |keyring: &Arc<Keyring>| !keyring.view().tables().is_etcd_auth_enabled();
        self.trusted.is_some() && self.keyring.as_ref().is_some_and(is_open)
    }

    /// Returns a caller with full access, named for the audit log, if the request needs no user.
    fn trusted_user(&self, headers: &HeaderMap, peer: &Peer) -> Option<SessionUser> {
        if !self.is_open() || self.is_foreign(headers) && self.listed_origin(headers).is_none() {
            return None;
        }
        let certificate = peer.certificate_for(headers);
        let is_trusted = peer.remote.ip().to_canonical().is_loopback()
            || self.trusted == Some(Trusted::Network)
            || certificate.is_some() && self.trusted == Some(Trusted::Certificates);
        let name = certificate.and_then(|it| it.name.as_deref()).unwrap_or("@anonymous");
        let access_key_id = format!("{TRUSTED_ID}{name}");
        is_trusted.then(|| SessionUser { principal: Principal::anyone(), access_key_id })
    }

    /// Returns whether the caller's credential is no longer valid, but reconnecting can replace it.
    /// That applies to an old password, and to the trusted access that `auth enable` has ended.
    pub(super) fn must_log_in_again(&self, caller: &Caller) -> bool {
        let (Some(keyring), Some(user)) = (&self.keyring, &caller.user) else { return false };
        let (view, id) = (keyring.view(), &user.access_key_id);
        let has_new_password =
            password::version_in(id).is_some() && view.password(&user.principal.0).is_some();
        (has_new_password || id.starts_with(TRUSTED_ID)) && !view.is_active(id, &user.principal)
    }

    /// Counts and logs a request without valid credentials.
    pub(super) fn note_unauthenticated(&self, peer: &Peer, failure: &Failure) {
        let reason = match failure {
            failure if [Failure::NO_USER, Failure::UNTRUSTED].contains(failure) => "no_credentials",
            failure if *failure == Failure::INVALID_TOKEN => "invalid_token",
            _ => return,
        };
        self.refuse(reason, None, peer.remote);
    }

    fn refuse(&self, reason: &'static str, access_key_id: Option<&str>, remote: SocketAddr) {
        self.service.caller_refused(&CallerRefused {
            listener: "etcd",
            reason,
            access_key_id,
            remote,
        });
        if self.may_log_refusal() {
            let or =
                if self.is_open() { "; ETCD_TRUST_NETWORK=true serves all clients" } else { "" };
            tracing::warn!(
                %remote, reason,
                "refused an etcd client; it needs a user name and password, or a client certificate{or}"
            );
        }
    }

    /// Authenticates a request by its token, or else by the client's certificate.
    ///
    /// # Errors
    /// The request has neither token nor certificate, the token is invalid, or the certificate
    /// names no active user. An invalid token is never treated as a missing one.
    pub(super) fn caller(
        &self,
        headers: &HeaderMap,
        peer: &Peer,
        method: &Method,
    ) -> Result<Caller, Failure> {
        let token = TOKEN_HEADERS.iter().find_map(|name| headers.get(*name));
        let user = match (&self.keyring, token) {
            (None, _) => None,
            _ if let Some(trusted) = self.trusted_user(headers, peer) => Some(trusted),
            (Some(keyring), None) => {
                let is_remote = self.is_open() && !self.is_foreign(headers);
                let missing = if is_remote { Failure::UNTRUSTED } else { Failure::NO_USER };
                let certificate = peer.certificate_for(headers).ok_or(missing)?;
                let user = certificate.name.as_ref().and_then(|name| keyring.certified(name));
                if user.is_none() && !method.needs_no_user() {
                    self.refuse_certificate(certificate, peer.remote);
                }
                let is_nameless = certificate.name.is_none() && self.trusted.is_some();
                Some(user.ok_or(if is_nameless {
                    Failure::NO_USER
                } else {
                    Failure::PERMISSION_DENIED
                })?)
            }
            (Some(keyring), Some(token)) => Some(self.bearer(keyring, token, method)?),
        };
        let caller =
            Caller { user, remote: peer.remote, request_id: entropy::draw(), signed: None };
        self.admit_caller(peer, &caller);
        Ok(caller)
    }

    /// Returns the user of one of our tokens, or of a JWT.
    fn bearer(
        &self,
        keyring: &Keyring,
        token: &HeaderValue,
        method: &Method,
    ) -> Result<SessionUser, Failure> {
        let token = token.to_str().map_err(|_| Failure::INVALID_TOKEN)?;
        // etcd accepts this prefix since 3.6.
        let token =
            token.strip_prefix("Bearer ").filter(|_| self.trusted.is_some()).unwrap_or(token);
        let now = clock::wall().as_secs();
        if let Some(user) = self.tokens.bearer(token, now, |at| keyring.bearer(token, at)) {
            return Ok(user);
        }
        let claims = self.mode.jwt.as_ref().and_then(|key| jwt::verify(key, token, now));
        let (claims, view) = (claims.ok_or(Failure::INVALID_TOKEN)?, keyring.view());
        if method.uses_keys() && (claims.revision as u64) < view.revision() {
            return Err(Failure::OLD_AUTH_REVISION);
        }
        if !view.is_active_user(&claims.username) {
            return Err(Failure::PERMISSION_DENIED);
        }
        Ok(SessionUser { principal: Principal(claims.username), access_key_id: JWT_ID.to_owned() })
    }
}

/// Exchanges a name and a password for a token.
pub(super) async fn authenticate(
    api: &Api,
    context: &Context,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Failure> {
    let keyring = api.keyring.as_ref().ok_or(Failure::NOT_ENABLED)?;
    // The user, its password or `auth enable` may just have been written through another member.
    api.try_to_catch_up(context).await;
    if api.is_open() && context.caller.as_ref().is_ok_and(is_trusted) {
        return Err(Failure::NOT_ENABLED);
    }
    if api.mode.jwt.as_ref().is_some_and(|key| !key.allows_logins) {
        return Err(Failure::VERIFY_ONLY);
    }
    let expires = api.tokens.expiry(clock::wall().as_secs());
    let AuthenticateRequest { name, password } = request;
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(Failure::WRONG_PASSWORD);
    }
    // Access keys are cheap to verify, so they do not queue behind password logins.
    let token = match keyring.log_in_with_key(&name, &password, expires) {
        Some(token) => token,
        None => log_in(api, keyring, name, password, expires).await.inspect_err(|failure| {
            if *failure == Failure::WRONG_PASSWORD {
                api.refuse("wrong_password", None, context.remote);
            }
        })?,
    };
    Ok(AuthenticateResponse { header: api.header_now(), token })
}

fn is_trusted(caller: &Caller) -> bool {
    caller.user.as_ref().is_some_and(|user| user.access_key_id.starts_with(TRUSTED_ID))
}

async fn log_in(
    api: &Api,
    keyring: &Arc<Keyring>,
    user: String,
    password: String,
    expires: u64,
) -> Result<String, Failure> {
    let _waiting = api.waiting_logins.try_acquire().map_err(|_| Failure::TOO_MANY_LOGINS)?;
    let permit = Arc::clone(&api.logins).acquire_owned().await.map_err(|_| Failure::NO_LEADER)?;
    let keyring = Arc::clone(keyring);
    let log_in = move || {
        let _permit = permit;
        keyring.log_in(&user, &password, expires)
    };
    let token = blocking(log_in).await;
    token.ok_or(Failure::WRONG_PASSWORD)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_does_not_count_for_a_web_page() {
        let certificate = Some(PeerCertificate { name: Some("ann".to_owned()) });
        let (remote, is_known) = (([127, 0, 0, 1], 1).into(), AtomicBool::new(false));
        let peer = Peer {
            remote,
            has_tls: true,
            certificate,
            is_known,
            slot: Arc::new(ConnectionSlot::alone()),
            progress: Progress::default(),
            websocket: Mutex::default(),
        };
        let mut headers = HeaderMap::new();
        assert!(peer.certificate_for(&headers).is_some());
        headers.insert(ORIGIN, HeaderValue::from_static("https://example.org"));
        assert!(peer.certificate_for(&headers).is_none());
    }
}
