//! Encryption of frames, for connections that are not under verified TLS.
//!
//! Each end sends a new X25519 share with its first handshake message. The channel covers both
//! shares, so the signatures of the handshake authenticate them. Each direction then has its own
//! ChaCha20-Poly1305 key, and a frame's sequence number is its nonce.
//!
//! The keys derive from the shared secret and from the signing key. A secret that leaks later
//! therefore decrypts no recorded traffic, and neither does breaking X25519 alone. Without
//! authentication there is no signing key, and only an eavesdropper is kept out.
//!
//! The cipher has no practical limit on the bytes under one key, so a connection never rekeys.

use std::fmt;

use x25519_dalek::{EphemeralSecret, PublicKey};

use crate::auth::SigningKey;
use crate::auth::session::Channel;
use crate::auth::signing_key::hmac_sha256;
use crate::entropy;

/// The length of the tag before the ciphertext of a frame, in bytes.
pub(super) const CIPHER_TAG_BYTES: usize = 16;

/// The label for deriving the secret that the signing key contributes.
const SIGNING_KEY_LABEL: &[u8] = b"chainfire encryption v1\0";
/// The labels for deriving the key of each direction.
const CALLS_LABEL: &[u8] = b"calls";
const RESPONSES_LABEL: &[u8] = b"responses";

/// The public half of one end's X25519 key.
pub(super) type KeyShare = [u8; 32];

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    Caller,
    Responder,
}

/// One end's X25519 key, which is used for one connection.
pub(super) struct KeyExchange(EphemeralSecret);

impl KeyExchange {
    pub(super) fn new() -> Self {
        Self(EphemeralSecret::random_from_rng(&mut entropy::source()))
    }

    pub(super) fn share(&self) -> KeyShare {
        PublicKey::from(&self.0).to_bytes()
    }

    /// Derives the cipher of `side` from the other end's share.
    pub(super) fn finish(
        self,
        side: Side,
        theirs: KeyShare,
        channel: &Channel,
        signing_key: Option<&SigningKey>,
    ) -> FrameCipher {
        let shared = self.0.diffie_hellman(&theirs.into());
        let salt = match signing_key {
            Some(key) => key.sign(&[SIGNING_KEY_LABEL, &channel.0]).0,
            None => channel.0,
        };
        let secret = hmac_sha256(&salt, shared.as_bytes());
        let calls = Key::new(&hmac_sha256(&secret[..], CALLS_LABEL));
        let responses = Key::new(&hmac_sha256(&secret[..], RESPONSES_LABEL));
        match side {
            Side::Caller => FrameCipher { sending: calls, receiving: responses },
            Side::Responder => FrameCipher { sending: responses, receiving: calls },
        }
    }
}

/// Encrypts the frames that one end sends, and decrypts those that it receives, in place.
pub(super) struct FrameCipher {
    sending: Key,
    receiving: Key,
}

impl FrameCipher {
    /// Encrypts `body`, and returns its tag. No sequence number may be used twice.
    pub(super) fn encrypt(&self, sequence: u64, body: &mut [u8]) -> Tag {
        self.sending.encrypt(nonce(sequence), body)
    }

    /// Decrypts `body`, and returns whether its tag is valid. If not, `body` is garbage.
    #[must_use]
    pub(super) fn decrypt(&self, sequence: u64, body: &mut [u8], tag: &Tag) -> bool {
        self.receiving.decrypt(nonce(sequence), body, tag)
    }
}

impl fmt::Debug for FrameCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FrameCipher(..)")
    }
}

type Tag = [u8; CIPHER_TAG_BYTES];
type Nonce = [u8; 12];

fn nonce(sequence: u64) -> Nonce {
    let mut nonce = Nonce::default();
    nonce[4..].copy_from_slice(&sequence.to_be_bytes());
    nonce
}

#[cfg(feature = "tls")]
use assembly::Key;
#[cfg(not(feature = "tls"))]
use portable::Key;

/// The cipher from the library that TLS uses, which is faster.
#[cfg(feature = "tls")]
mod assembly {
    use aws_lc_rs::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, UnboundKey};

    use super::{Nonce, Tag};

    pub(super) struct Key(LessSafeKey);

    impl Key {
        pub(super) fn new(bytes: &[u8; 32]) -> Self {
            let key = UnboundKey::new(&CHACHA20_POLY1305, bytes).expect("the key has 32 bytes");
            Self(LessSafeKey::new(key))
        }

        pub(super) fn encrypt(&self, nonce: Nonce, body: &mut [u8]) -> Tag {
            let nonce = aead::Nonce::assume_unique_for_key(nonce);
            let tag = self.0.seal_in_place_separate_tag(nonce, Aad::empty(), body);
            let tag = tag.expect("a frame is far below the cipher's limit");
            tag.as_ref().try_into().expect("a tag has 16 bytes")
        }

        pub(super) fn decrypt(&self, nonce: Nonce, body: &mut [u8], tag: &Tag) -> bool {
            let nonce = aead::Nonce::assume_unique_for_key(nonce);
            self.0.open_in_place_separate_tag(nonce, Aad::empty(), tag, body).is_ok()
        }
    }
}

/// The same cipher in pure Rust, for a client that is built without a C compiler.
#[cfg(any(test, not(feature = "tls")))]
mod portable {
    use chacha20poly1305::{AeadInOut as _, ChaCha20Poly1305, KeyInit as _};

    use super::{Nonce, Tag};

    pub(super) struct Key(ChaCha20Poly1305);

    impl Key {
        pub(super) fn new(bytes: &[u8; 32]) -> Self {
            Self(ChaCha20Poly1305::new(bytes.into()))
        }

        pub(super) fn encrypt(&self, nonce: Nonce, body: &mut [u8]) -> Tag {
            let tag = self.0.encrypt_inout_detached(&nonce.into(), &[], body.into());
            tag.expect("a frame is far below the cipher's limit").into()
        }

        pub(super) fn decrypt(&self, nonce: Nonce, body: &mut [u8], tag: &Tag) -> bool {
            self.0.decrypt_inout_detached(&nonce.into(), &[], body.into(), tag.into()).is_ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::{AmzDate, CLIENT_SERVICE, Scope, SecretKey};

    fn signing_key(secret: &str) -> SigningKey {
        let date = AmzDate::parse(b"20261124T041500Z").expect("a date");
        SigningKey::derive(&SecretKey::new(secret), &Scope::new(date, "c", CLIENT_SERVICE))
    }

    /// Returns the ciphers of both ends, each of which has its own idea of the signing key.
    fn ends(secrets: [Option<&str>; 2]) -> (FrameCipher, FrameCipher) {
        let [caller_key, responder_key] = secrets.map(|secret| secret.map(signing_key));
        let caller = KeyExchange::new();
        let responder = KeyExchange::new();
        let caller_share = caller.share();
        let channel = Channel([1; 32]);
        (
            caller.finish(Side::Caller, responder.share(), &channel, caller_key.as_ref()),
            responder.finish(Side::Responder, caller_share, &channel, responder_key.as_ref()),
        )
    }

    fn is_readable(from: &FrameCipher, to: &FrameCipher, sequence: u64) -> bool {
        let mut body = *b"a value";
        let tag = from.encrypt(1, &mut body);
        to.decrypt(sequence, &mut body, &tag) && body == *b"a value"
    }

    #[test]
    fn a_frame_is_readable_only_by_the_other_end_and_only_under_its_number() {
        for secret in [Some("secret"), None] {
            let (caller, responder) = ends([secret; 2]);
            assert!(is_readable(&caller, &responder, 1));
            assert!(is_readable(&responder, &caller, 1));
            assert!(!is_readable(&caller, &responder, 2));
            assert!(!is_readable(&caller, &caller, 1), "the directions share a key");
            let (_, eavesdropper) = ends([secret; 2]);
            assert!(!is_readable(&caller, &eavesdropper, 1), "the secret and the channel suffice");
        }
        let (caller, responder) = ends([Some("secret"), Some("guessed")]);
        assert!(!is_readable(&caller, &responder, 1), "the shared secret suffices");
    }

    #[test]
    fn a_client_without_tls_has_the_same_cipher() {
        let fast = assembly::Key::new(&[7; 32]);
        let portable = portable::Key::new(&[7; 32]);
        for length in [0, 1, 64, 65, 5_000] {
            let plain = vec![9; length];
            let mut body = plain.clone();
            let tag = fast.encrypt(nonce(3), &mut body);
            assert!(!portable.decrypt(nonce(4), &mut body.clone(), &tag));
            assert!(portable.decrypt(nonce(3), &mut body, &tag));
            assert_eq!(body, plain);
            let tag = portable.encrypt(nonce(4), &mut body);
            assert!(fast.decrypt(nonce(4), &mut body, &tag));
            assert_eq!(body, plain);
        }
    }
}
