//! The client's side of the handshake.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::encryption::{KeyExchange, Side};
use super::frame_authenticator::{Caller, FrameAuthenticator, Signatures};
use super::handshake::{
    DOWNGRADE_MARK, ENCRYPTION_VERSION, HandshakeError, HandshakeResponse, Hello, NodeInfo,
    PROTOCOL_VERSION, Proof, body_of, decode_handshake_response, encode, encode_with_share,
    receive, send,
};
use crate::auth::session::{Channel, FrameSigner, ResponseMac, Transcript, verify_server_proof};
use crate::auth::{AmzDate, Signature, Signer, SigningKey};
use crate::clock;

/// What a caller asks of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer {
    pub(super) version: u16,
    /// Whether frames are to be encrypted if the node can do that.
    pub(super) wants_encryption: bool,
}

/// Sends `hello` and sets up encryption. With `credentials` the hello must be a signed one, and both
/// ends authenticate. Returns the node's identity and replicated time, and the authenticator for the
/// frames.
pub async fn greet<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut S,
    hello: &Hello,
    credentials: Option<Arc<Signer>>,
    wait: Duration,
) -> Result<(NodeInfo, FrameAuthenticator), HandshakeError> {
    let offer = Offer { version: PROTOCOL_VERSION, wants_encryption: true };
    greet_with(offer, socket, hello, credentials, wait).await
}

/// Like [`greet`], with another offer.
pub(super) async fn greet_with<S: AsyncRead + AsyncWrite + Unpin>(
    offer: Offer,
    socket: &mut S,
    hello: &Hello,
    credentials: Option<Arc<Signer>>,
    wait: Duration,
) -> Result<(NodeInfo, FrameAuthenticator), HandshakeError> {
    let greeted = timeout(wait, exchange(offer, socket, hello, credentials)).await;
    greeted.unwrap_or(Err(HandshakeError::Timeout))
}

async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    Offer { version, wants_encryption }: Offer,
    socket: &mut S,
    hello: &Hello,
    credentials: Option<Arc<Signer>>,
) -> Result<(NodeInfo, FrameAuthenticator), HandshakeError> {
    let ours = (wants_encryption && version >= ENCRYPTION_VERSION).then(KeyExchange::new);
    let hello = encode_with_share(version, hello, ours.as_ref().map(KeyExchange::share));
    send(socket, &hello).await?;
    let reply = receive(socket).await?;
    if reply.version > version {
        return Err(HandshakeError::UnknownVersion { version: reply.version });
    }
    let (response, theirs) = reply.decode_with_share()?;
    let node_info = match (response, &credentials) {
        (HandshakeResponse::Refused(refusal), _) => return Err(HandshakeError::Refused(refusal)),
        (HandshakeResponse::Welcome(node_info), None) => node_info,
        (HandshakeResponse::Challenge { node_info, nonce }, Some(_))
            if reply.version == version =>
        {
            if wants_encryption && nonce.ends_with(&DOWNGRADE_MARK) {
                return Err(HandshakeError::Downgraded);
            }
            node_info
        }
        // A node that accepts the connection without a proof must not receive the requests.
        (_, Some(_)) => return Err(HandshakeError::Unproven),
        (_, None) => return Err(HandshakeError::UnexpectedMessage),
    };
    if ours.is_some() != theirs.is_some() {
        return Err(HandshakeError::UnexpectedMessage);
    }
    let cluster_name = credentials.as_ref().map_or("", |signer| signer.region());
    let transcript =
        Transcript { version, cluster_name, client: body_of(&hello), server: &reply.body };
    let channel = transcript.channel();
    let (signatures, key) = match credentials {
        None => (Signatures::None, None),
        Some(credentials) => {
            let (caller, key) = prove(socket, version, channel, credentials).await?;
            (Signatures::Caller(Box::new(caller)), Some(key))
        }
    };
    let cipher = ours
        .zip(theirs)
        .map(|(ours, theirs)| ours.finish(Side::Caller, theirs, &channel, key.as_ref()));
    Ok((node_info, FrameAuthenticator::new(version, signatures, cipher)))
}

/// Proves that this end has the secret, and checks that the node has it too. Returns the signing key
/// with which both did so.
async fn prove<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut S,
    version: u16,
    channel: Channel,
    credentials: Arc<Signer>,
) -> Result<(Caller, SigningKey), HandshakeError> {
    let date = AmzDate::from_unix(clock::wall());
    let key = credentials.signing_key(date);
    let mut signer = FrameSigner::new(channel, credentials.scope(date), key.clone(), date);
    let Signature(signature) = signer.sign_session(date);
    let proof = Proof { unix_seconds: date.unix_seconds(), signature };
    send(socket, &encode(version, &proof)).await?;
    let confirmation = receive(socket).await?;
    match decode_handshake_response(&confirmation.body)? {
        HandshakeResponse::Confirmed { mac }
            if confirmation.version == version
                && verify_server_proof(&key, &channel, &Signature(mac)) => {}
        HandshakeResponse::Refused(refusal) => return Err(HandshakeError::Refused(refusal)),
        _ => return Err(HandshakeError::Unproven),
    }
    let responses = ResponseMac::new(&key, &channel);
    Ok((Caller { credentials, signer, responses }, key))
}
