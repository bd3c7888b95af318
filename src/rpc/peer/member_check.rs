//! Decides whether a caller on the peer port is a member, before it has the cluster key.
//!
//! A certificate of the peer CA is not enough, because that CA often signs clients' certificates
//! too. The certificate must have an allowed name, or be valid for the host of a listed peer URL.
//!
//! A member may connect with a certificate that names no host (`--peer-client-cert-file`). The
//! certificate of its listener always does, so the two ends then swap roles:
//!
//! ```text
//!   member   length: u16 BE | the listed addresses in postcard
//!   caller   the index of its own: u16 BE
//!   both     a TLS handshake inside the connection, in which the caller is the server
//!   caller   8 bytes
//! ```
//!
//! # Invariants
//! - The secret travels inside that second session. A caller that relays the handshake to a real
//!   member therefore cannot read it.
//! - The caller speaks first in that session, so no other server ever receives the secret.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::net::Stream;
use crate::net::tls::{TlsServer, is_for_host_of};

/// Shows that the other end of the second session has asked for it.
const READY: [u8; 8] = *b"\x96CHFOWN\n";

/// Recognizes the members of this node's cluster by their certificates.
#[derive(Clone)]
pub struct MemberCheck {
    /// Returns the peer addresses of the other members, including those that were only added.
    pub listed: Arc<dyn Fn() -> Vec<String> + Send + Sync>,
    /// Whether the peer listener accepts only certificates with an allowed name or host.
    pub has_allowed_names: bool,
    /// The listener for peers, with this member's certificate and the CA of the others.
    pub peers: Option<TlsServer>,
    /// The listener for clients. A certificate that it has revoked is not a member's.
    pub clients: Option<TlsServer>,
}

impl MemberCheck {
    /// Returns whether the certificate with which the caller has connected is a member's.
    pub(super) fn is_member(&self, stream: &Stream) -> bool {
        let Some(certificate) = stream.peer_certificate() else { return false };
        let is_listed = || (self.listed)().iter().any(|it| is_for_host_of(it, certificate));
        self.has_allowed_names || is_listed() && !self.is_revoked(stream.peer_chain())
    }

    /// Asks a caller with a verified certificate for that of its listener. Returns a session that
    /// only a listed member can read.
    pub(super) async fn challenge<'a>(
        &self,
        stream: &'a mut Stream,
    ) -> io::Result<impl AsyncWrite + Unpin + Send + use<'a>> {
        let tls = self.peers.as_ref().ok_or_else(not_listed)?;
        let listed = (self.listed)();
        let body = postcard::to_vec(&listed).map_err(io::Error::other)?;
        let length = u16::try_from(body.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &body].concat()).await?;
        stream.flush().await?;
        let index = usize::from(stream.read_u16().await?);
        let address = listed.get(index).ok_or_else(not_listed)?;
        let mut session = Box::pin(tls.connect_inside(stream, address)).await?;
        let mut ready = [0; READY.len()];
        session.read_exact(&mut ready).await?;
        let chain = session.get_ref().1.peer_certificates().unwrap_or_default();
        if ready != READY || self.is_revoked(chain) {
            return Err(not_listed());
        }
        Ok(session)
    }

    fn is_revoked(&self, chain: &[rustls::pki_types::CertificateDer<'_>]) -> bool {
        self.clients.as_ref().is_some_and(|clients| clients.has_revoked(chain))
    }
}

/// Responds to [`MemberCheck::challenge`] with the certificate of this node's peer listener.
pub(super) async fn prove<'a>(
    stream: &'a mut Stream,
    listener: Option<&TlsServer>,
) -> io::Result<impl AsyncRead + Unpin + Send + use<'a>> {
    let listener = listener.ok_or_else(not_listed)?;
    let mut body = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut body).await?;
    let listed: Vec<String> = postcard::from_bytes(&body).map_err(io::Error::other)?;
    let own = listed.iter().position(|address| listener.is_for_host_of(address));
    let index = u16::try_from(own.ok_or_else(not_listed)?).map_err(io::Error::other)?;
    stream.write_u16(index).await?;
    stream.flush().await?;
    let mut session = Box::pin(listener.accept_inside(stream)).await?;
    session.write_all(&READY).await?;
    session.flush().await?;
    Ok(session)
}

fn not_listed() -> io::Error {
    let reason = "the certificate is not valid for the peer URL of a listed member";
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}
