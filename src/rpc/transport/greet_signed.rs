//! The client's side of the handshake, with authentication.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::frame_authenticator::{CallerAuthenticator, FrameAuthenticator};
use super::handshake::{
    HandshakeError, HandshakeResponse, Hello, NodeInfo, PROTOCOL_VERSION, Proof, body_of,
    decode_handshake_response, encode, receive,
};
use crate::auth::session::{FrameSigner, ResponseMac, Transcript, verify_server_proof};
use crate::auth::{AmzDate, Signature, Signer};
use crate::clock;

/// Sends `hello`, which must be a signed one, and performs mutual authentication. Returns the
/// node's identity and replicated time, and the authenticator for the frames.
pub async fn greet_signed<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut S,
    hello: &Hello,
    credentials: Arc<Signer>,
    wait: Duration,
) -> Result<(NodeInfo, FrameAuthenticator), HandshakeError> {
    greet_signed_in(PROTOCOL_VERSION, socket, hello, credentials, wait).await
}

/// Like [`greet_signed`], in a given version of the protocol.
pub(super) async fn greet_signed_in<S: AsyncRead + AsyncWrite + Unpin>(
    version: u16,
    socket: &mut S,
    hello: &Hello,
    credentials: Arc<Signer>,
    wait: Duration,
) -> Result<(NodeInfo, FrameAuthenticator), HandshakeError> {
    let exchange = async {
        let hello = encode(version, hello);
        socket.write_all(&hello).await?;
        socket.flush().await?;
        let challenge = receive(socket).await?;
        if challenge.version > version {
            return Err(HandshakeError::UnknownVersion { version: challenge.version });
        }
        let node_info = match decode_handshake_response(&challenge.body)? {
            HandshakeResponse::Challenge { node_info, .. } if challenge.version == version => {
                node_info
            }
            HandshakeResponse::Refused(refusal) => return Err(HandshakeError::Refused(refusal)),
            // A node that accepts the connection without a proof must not receive the requests.
            HandshakeResponse::Welcome(_)
            | HandshakeResponse::Challenge { .. }
            | HandshakeResponse::Confirmed { .. } => return Err(HandshakeError::Unproven),
        };
        let date = AmzDate::from_unix(clock::wall());
        let key = credentials.signing_key(date);
        let transcript = Transcript {
            version,
            cluster_name: credentials.region(),
            client: body_of(&hello),
            server: &challenge.body,
        };
        let channel = transcript.channel();
        let mut signer = FrameSigner::new(channel, credentials.scope(date), key.clone(), date);
        let Signature(signature) = signer.sign_session(date);
        let proof = Proof { unix_seconds: date.unix_seconds(), signature };
        socket.write_all(&encode(version, &proof)).await?;
        socket.flush().await?;
        let confirmation = receive(socket).await?;
        match decode_handshake_response(&confirmation.body)? {
            HandshakeResponse::Confirmed { mac }
                if confirmation.version == version
                    && verify_server_proof(&key, &channel, &Signature(mac)) => {}
            HandshakeResponse::Refused(refusal) => return Err(HandshakeError::Refused(refusal)),
            _ => return Err(HandshakeError::Unproven),
        }
        let responses = ResponseMac::new(&key, &channel);
        let authenticator = CallerAuthenticator::new(credentials, signer, responses, version);
        Ok((node_info, FrameAuthenticator::Caller(Box::new(authenticator))))
    };
    timeout(wait, exchange).await.unwrap_or(Err(HandshakeError::Timeout))
}
