//! Authentication of frames: each frame is proven to come from the other end, to be unchanged, and
//! to be the next one.
//!
//! ```text
//! from the client:  [sequence: u64][date: u64][signature: 32][cipher's tag: 16][body]
//! from the server:  [mac: 32][cipher's tag: 16][body]
//! ```
//!
//! The client signs each frame as a request of AWS Signature Version 4 ([`session`]). The server
//! adds a MAC with a key that is used in this direction only. Both number their frames from 1, and
//! a frame is valid only with its own number. A frame is verified **before** anything in it is
//! decoded. The head is written in place, so authentication copies no body.
//!
//! The body is [encrypted](super::encryption), except under verified TLS and with an older release;
//! the cipher's tag is then absent. A node that runs without authentication has no signatures and no
//! MACs.
//!
//! An invalid frame closes the connection, because no later frame could be trusted.
//!
//! [`session`]: crate::auth::session

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::encryption::{CIPHER_TAG_BYTES, FrameCipher};
use crate::auth::session::{FrameFields, FrameSigner, ResponseMac, SESSION_SKEW_SECONDS_MAX};
use crate::auth::{AmzDate, Scope, Signature, Signer, SigningKey};
use crate::types::Principal;

/// The length of a signature or MAC, in bytes.
const TAG_BYTES: usize = 32;
/// Length of the head before the body of a client's frame, in bytes.
const CALL_HEAD_BYTES: usize = 8 + 8 + TAG_BYTES;

/// Why a frame failed authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameAuthError {
    /// All sequence numbers are used up. A new connection is needed.
    #[error("the connection has exhausted its sequence numbers; connect again")]
    SequenceExhausted,
    /// The frame is too short to contain a signature or MAC.
    #[error("a frame of {bytes} bytes is too short to be signed")]
    TooShort {
        /// The frame's length.
        bytes: usize,
    },
    /// A frame was replayed, dropped or reordered.
    #[error("received frame {found}, expected frame {expected}")]
    Sequence {
        /// The expected sequence number.
        expected: u64,
        /// The received sequence number.
        found: u64,
    },
    /// The frame's date is too far from this node's clock.
    #[error(
        "a frame is dated {skew_seconds} s away from this node's clock, at most {SESSION_SKEW_SECONDS_MAX} s are allowed; correct the clock"
    )]
    Skewed {
        /// The difference, in seconds.
        skew_seconds: u64,
    },
    /// The signature or MAC is wrong, or its key is no longer active.
    #[error("a frame's signature does not match")]
    Signature,
}

impl FrameAuthError {
    /// Returns its name in metrics and the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Self::SequenceExhausted => "sequence_exhausted",
            Self::TooShort { .. } => "unsigned",
            Self::Sequence { .. } => "sequence",
            Self::Skewed { .. } => "time_too_skewed",
            Self::Signature => "signature_does_not_match",
        }
    }
}

/// Provides the server with the keys that are active at the moment.
pub trait SessionKeys: Send + Sync + 'static {
    /// Returns the signing key of an access key for a scope, and its user. For an access key that
    /// is not active, it returns a key derived from a secret that nobody has, without a user, and
    /// takes the same time.
    fn signing_key(&self, access_key_id: &str, scope: &Scope) -> (Option<Principal>, SigningKey);

    /// Returns whether the node already knows which keys are active. A node that is joining, or
    /// whose cluster is being bootstrapped, knows no user yet. It must not report a caller's key as
    /// invalid for that reason.
    fn knows_keys(&self, _access_key_id: &str) -> bool {
        true
    }
}

/// Authenticates and encrypts the frames that one end of a connection sends, and verifies and decrypts
/// those that it receives.
#[derive(Debug)]
pub struct FrameAuthenticator {
    signatures: Signatures,
    cipher: Option<Box<FrameCipher>>,
    version: u16,
    /// The sequence number of the last frame that was sent.
    sealed: u64,
    /// The sequence number of the last frame that was received.
    opened: u64,
}

/// How one end signs and verifies.
pub(super) enum Signatures {
    /// The node runs without authentication.
    None,
    /// The client's end.
    Caller(Box<Caller>),
    /// The server's end.
    Responder(Box<Responder>),
}

impl FrameAuthenticator {
    pub(super) fn new(version: u16, signatures: Signatures, cipher: Option<FrameCipher>) -> Self {
        Self { signatures, cipher: cipher.map(Box::new), version, sealed: 0, opened: 0 }
    }

    /// Returns an authenticator that leaves frames as they are.
    #[cfg(test)]
    pub(super) fn plain() -> Self {
        Self::new(super::PROTOCOL_VERSION, Signatures::None, None)
    }

    /// Returns the length of the head before the body of a frame that this end sends.
    pub fn head_bytes(&self) -> usize {
        self.signatures.sent_bytes() + self.cipher_tag_bytes()
    }

    /// Encrypts a frame's body, and writes its head into the space of
    /// [`head_bytes`](Self::head_bytes) before it. `now` is the time since 1970. Returns the frame's
    /// sequence number.
    pub fn seal(&mut self, frame: &mut [u8], now: Duration) -> Result<u64, FrameAuthError> {
        let sequence = next(&mut self.sealed)?;
        let (head, rest) = frame.split_at_mut(self.signatures.sent_bytes());
        let (tag, body) = rest.split_at_mut(self.cipher_tag_bytes());
        if let Some(cipher) = &self.cipher {
            tag.copy_from_slice(&cipher.encrypt(sequence, body));
        }
        let payload = || payload(self.version, tag, body);
        match &mut self.signatures {
            Signatures::None => {}
            Signatures::Caller(caller) => caller.sign(head, sequence, &payload(), now),
            Signatures::Responder(responder) => responder.sign(head, sequence, &payload()),
        }
        Ok(sequence)
    }

    /// Verifies a frame and decrypts it in place. Returns its body, which follows the head.
    pub fn open<'frame>(
        &mut self,
        frame: &'frame mut [u8],
        now: Duration,
    ) -> Result<&'frame [u8], FrameAuthError> {
        if frame.len() < self.signatures.received_bytes() + self.cipher_tag_bytes() {
            return Err(FrameAuthError::TooShort { bytes: frame.len() });
        }
        let sequence = next(&mut self.opened)?;
        let (head, rest) = frame.split_at_mut(self.signatures.received_bytes());
        let (tag, body) = rest.split_at_mut(self.cipher_tag_bytes());
        let payload = || payload(self.version, tag, body);
        match &mut self.signatures {
            Signatures::None => {}
            Signatures::Caller(caller) => caller.verify(head, sequence, &payload())?,
            Signatures::Responder(responder) => {
                responder.verify(head, sequence, &payload(), now)?
            }
        }
        if let Some(cipher) = &self.cipher
            && !cipher.decrypt(sequence, body, field(tag, 0))
        {
            return Err(FrameAuthError::Signature);
        }
        Ok(body)
    }

    fn cipher_tag_bytes(&self) -> usize {
        if self.cipher.is_some() { CIPHER_TAG_BYTES } else { 0 }
    }
}

impl Signatures {
    /// Returns the bytes that they add to a frame that this end sends.
    fn sent_bytes(&self) -> usize {
        match self {
            Self::None => 0,
            Self::Caller(_) => CALL_HEAD_BYTES,
            Self::Responder(_) => TAG_BYTES,
        }
    }

    /// Returns the bytes that they add to a frame that this end receives.
    fn received_bytes(&self) -> usize {
        match self {
            Self::None => 0,
            Self::Caller(_) => TAG_BYTES,
            Self::Responder(_) => CALL_HEAD_BYTES,
        }
    }
}

/// Returns what the signature or MAC of a frame covers.
///
/// For an encrypted frame it is the cipher's tag, which only the two ends can compute, so the body is
/// read once. Otherwise it is the body's BLAKE3 digest from protocol version 4 on, because SHA-256 is
/// slow without processor support. That goes for small frames too, or a digest could be passed off as
/// a body. The version and the key shares are part of the channel, which is signed.
fn payload<'frame>(version: u16, tag: &'frame [u8], body: &'frame [u8]) -> Cow<'frame, [u8]> {
    if !tag.is_empty() {
        return tag.into();
    }
    #[cfg(feature = "tls")]
    if version >= 4 {
        return blake3::hash(body).as_bytes().to_vec().into();
    }
    debug_assert!(version < 4, "a build without TLS encrypts, or speaks version 3");
    body.into()
}

/// Returns the next sequence number, from 1.
fn next(last: &mut u64) -> Result<u64, FrameAuthError> {
    *last = last.checked_add(1).ok_or(FrameAuthError::SequenceExhausted)?;
    Ok(*last)
}

/// Returns the field of a head that begins at `start`.
fn field<const BYTES: usize>(head: &[u8], start: usize) -> &[u8; BYTES] {
    head[start..].first_chunk().expect("every field lies inside the head")
}

/// The client's end: it signs calls and checks the MACs of responses.
pub(super) struct Caller {
    pub(super) credentials: Arc<Signer>,
    /// The signer that opened the session with `credentials`.
    pub(super) signer: FrameSigner,
    pub(super) responses: ResponseMac,
}

impl Caller {
    fn sign(&mut self, head: &mut [u8], sequence: u64, payload: &[u8], now: Duration) {
        let date = AmzDate::from_unix(now);
        if let Some(scope) = self.signer.other_scope(date) {
            let key = self.credentials.signing_key(date);
            self.signer.rekey(scope, key);
        }
        let Signature(signature) = self.signer.sign(FrameFields { sequence, date }, payload);
        head[..8].copy_from_slice(&sequence.to_be_bytes());
        head[8..16].copy_from_slice(&date.unix_seconds().to_be_bytes());
        head[16..].copy_from_slice(&signature);
    }

    fn verify(&self, head: &[u8], sequence: u64, payload: &[u8]) -> Result<(), FrameAuthError> {
        let mac = Signature(*field(head, 0));
        self.responses.verify(sequence, payload, &mac).ok_or(FrameAuthError::Signature)
    }
}

/// The server's end: it checks the signatures of calls and adds MACs to responses.
pub(super) struct Responder {
    pub(super) keys: Arc<dyn SessionKeys>,
    /// The key with which the session was opened.
    pub(super) access_key_id: String,
    pub(super) signer: FrameSigner,
    pub(super) responses: ResponseMac,
    pub(super) dates: Dates,
}

impl Responder {
    fn sign(&self, head: &mut [u8], sequence: u64, payload: &[u8]) {
        head.copy_from_slice(&self.responses.sign(sequence, payload).0);
    }

    fn verify(
        &mut self,
        head: &[u8],
        sequence: u64,
        payload: &[u8],
        now: Duration,
    ) -> Result<(), FrameAuthError> {
        let found = u64::from_be_bytes(*field(head, 0));
        if found != sequence {
            return Err(FrameAuthError::Sequence { expected: sequence, found });
        }
        let date = self.dates.check(u64::from_be_bytes(*field(head, 8)), now)?;
        if let Some(scope) = self.signer.other_scope(date) {
            let (principal, key) = self.keys.signing_key(&self.access_key_id, &scope);
            principal.ok_or(FrameAuthError::Signature)?;
            self.signer.rekey(scope, key);
        }
        let signature = Signature(*field(head, 16));
        let fields = FrameFields { sequence, date };
        self.signer.verify(fields, payload, &signature).ok_or(FrameAuthError::Signature)
    }
}

/// Which dates a caller may sign with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dates {
    /// Dates close to this node's clock. A client may hold only the signing key of one day, which
    /// expires by this rule.
    Current,
    /// Any date. This is for members, so that one with a wrong clock keeps serving. They hold the
    /// cluster key, and nonces and sequence numbers prevent replays.
    Any,
}

impl Dates {
    /// Returns the date `seconds` after 1970, if it is allowed at the time `now`.
    pub(super) fn check(self, seconds: u64, now: Duration) -> Result<AmzDate, FrameAuthError> {
        let skew_seconds = seconds.abs_diff(now.as_secs());
        if self == Self::Current && skew_seconds > SESSION_SKEW_SECONDS_MAX {
            return Err(FrameAuthError::Skewed { skew_seconds });
        }
        Ok(AmzDate::from_unix(Duration::from_secs(seconds)))
    }
}

impl fmt::Debug for Signatures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "None",
            Self::Caller(_) => "Caller(..)",
            Self::Responder(_) => "Responder(..)",
        })
    }
}

#[cfg(test)]
#[path = "frame_authenticator_tests.rs"]
mod tests;
