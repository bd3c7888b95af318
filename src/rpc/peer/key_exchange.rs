//! Sends a shared cluster key to a member that has none.
//!
//! ```text
//!   request    8 bytes
//!   response   length: u16 BE | the text of the key file; length 0 is a refusal
//! ```
//!
//! If the caller's certificate does not show that it is a member, the refusal is followed by one
//! byte and a challenge (see `member_check`). A caller that meets it gets a second response.
//!
//! The protocol is not HTTP, so that neither a web page nor a server-side request forgery can fetch
//! the key.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::member_check::{MemberCheck, prove};
use crate::auth::ClusterKey;
use crate::net::tls::TlsServer;
use crate::net::{Stream, TlsClient};
use crate::rpc::transport::{ConnectError, HandshakeError, open};

pub(in crate::rpc) const REQUEST: [u8; 8] = *b"\x94CHFKEY\n";
/// Announces a challenge after a refusal.
const CHALLENGE: u8 = 1;

/// How long a member may take to respond, and then to challenge: five round trips of 600 ms each.
const FETCH_TIMEOUT: Duration = Duration::from_millis(3_500);

/// The key that this member hands out, and to whom.
pub struct KeyOffer {
    /// `None` if the operator distributes the key.
    pub key: Option<ClusterKey>,
    /// Whether every caller gets it.
    pub trusts_network: bool,
    /// Otherwise, only members do.
    pub members: MemberCheck,
}

/// A member's response to a request for the key.
pub enum KeyResponse {
    Key(Box<ClusterKey>),
    /// The member does not share its key with this node.
    Refused,
    /// It shares its key only with members, and does not list this node, at least not yet.
    NotListed,
}

impl KeyOffer {
    /// Responds to a request whose first byte has been read. Calls `on_send` just before the key
    /// leaves, if it does.
    pub(in crate::rpc) async fn serve(
        &self,
        stream: &mut Stream,
        on_send: impl FnOnce(),
    ) -> io::Result<()> {
        let mut request = REQUEST;
        stream.read_exact(&mut request[1..]).await?;
        if request != REQUEST {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let is_verified = self.trusts_network || stream.peer_certificate().is_some();
        let Some(key) = self.key.as_ref().filter(|_| is_verified) else {
            return send(stream, "").await;
        };
        if self.trusts_network || self.members.is_member(stream) {
            on_send();
            return send(stream, &key.text()).await;
        }
        stream.write_all(&[0, 0, CHALLENGE]).await?;
        let mut session = self.members.challenge(stream).await?;
        on_send();
        send(&mut session, &key.text()).await
    }
}

/// Requests the key from the member at `address`. `listener` is the TLS of this node's peer port.
///
/// # Errors
/// Fails if the member is unreachable, or its response is not a shared key. A member that is known to
/// have a key never causes an error, because the caller might then generate another.
pub async fn fetch(
    address: &str,
    tls: Option<&TlsClient>,
    listener: Option<&TlsServer>,
) -> Result<KeyResponse, ConnectError> {
    let requested = async {
        let mut stream = open(address, tls, None, FETCH_TIMEOUT).await?;
        match request_key(&mut stream).await {
            Ok(key) => Ok((stream, key)),
            Err(source) => Err(ConnectError::Handshake { address: address.to_owned(), source }),
        }
    };
    let (mut stream, key) = timeout(FETCH_TIMEOUT, requested)
        .await
        .map_err(|_| ConnectError::Timeout { address: address.to_owned() })??;
    if let Some(key) = key {
        return Ok(KeyResponse::Key(key));
    }
    let challenged = timeout(FETCH_TIMEOUT, meet_challenge(&mut stream, listener)).await;
    Ok(challenged.unwrap_or(KeyResponse::NotListed))
}

async fn request_key(stream: &mut Stream) -> Result<Option<Box<ClusterKey>>, HandshakeError> {
    stream.write_all(&REQUEST).await?;
    stream.flush().await?;
    receive(stream).await
}

async fn meet_challenge(stream: &mut Stream, listener: Option<&TlsServer>) -> KeyResponse {
    if !matches!(stream.read_u8().await, Ok(CHALLENGE)) {
        return KeyResponse::Refused;
    }
    let received = async { receive(&mut prove(stream, listener).await?).await };
    match received.await {
        Ok(Some(key)) => KeyResponse::Key(key),
        Ok(None) | Err(_) => KeyResponse::NotListed,
    }
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), text: &str) -> io::Result<()> {
    stream.write_u16(u16::try_from(text.len()).map_err(io::Error::other)?).await?;
    stream.write_all(text.as_bytes()).await?;
    stream.flush().await
}

async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<Option<Box<ClusterKey>>, HandshakeError> {
    let mut text = Zeroizing::new(vec![0; stream.read_u16().await?.into()]);
    if stream.read_exact(&mut text).await? == 0 {
        return Ok(None);
    }
    let key = str::from_utf8(&text).ok().and_then(|text| ClusterKey::parse(text).ok());
    let key = key.filter(ClusterKey::is_shared).ok_or(HandshakeError::NotChainfire)?;
    Ok(Some(Box::new(key)))
}
