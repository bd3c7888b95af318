//! The credentials of a console session, which are derived from an access key.
//!
//! ```text
//!   ID       ACCESS_KEY_ID.END.NONCE       the end is a Unix time in seconds
//!   secret   hex(HMAC-SHA256(secret of the access key, "chainfire console session\n" + ID))
//! ```
//!
//! Whoever has an access key can derive them, without a quorum. Nobody can change the end without
//! that key. A session has the permissions and restrictions of its access key, and only the HTTP
//! gateway accepts it. `console/src/api/signer.ts` derives the same secret.

use std::fmt;

use super::signing_key::hmac_sha256;
use super::{SecretKey, hex};

const LABEL: &str = "chainfire console session\n";

/// The ID of a console session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleSession {
    /// The access key from which it is derived.
    pub access_key_id: String,
    /// When it expires, as a Unix time in seconds.
    pub ends_seconds: u64,
    /// Distinguishes sessions that expire at the same time.
    pub nonce: u64,
}

impl ConsoleSession {
    /// Parses an ID. Its secret and its sign-out do not depend on how its numbers are spelled.
    pub fn parse(id: &str) -> Option<Self> {
        let (rest, nonce) = id.rsplit_once('.')?;
        let (access_key_id, ends_seconds) = rest.rsplit_once('.')?;
        Some(Self {
            access_key_id: access_key_id.to_owned(),
            ends_seconds: ends_seconds.parse().ok()?,
            nonce: nonce.parse().ok()?,
        })
    }

    /// Derives the session's secret from that of its access key.
    pub fn secret(&self, of_access_key: &SecretKey) -> SecretKey {
        let message = format!("{LABEL}{self}");
        let derived = hmac_sha256(of_access_key.expose().as_bytes(), message.as_bytes());
        SecretKey::new(hex::encode(&derived[..]))
    }
}

impl fmt::Display for ConsoleSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.access_key_id, self.ends_seconds, self.nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_an_access_key_an_end_and_a_nonce() {
        let session = ConsoleSession { access_key_id: "CF1".into(), ends_seconds: 9, nonce: 7 };
        assert_eq!(ConsoleSession::parse("CF1.9.7"), Some(session));
        for id in ["CF1", "CF1.9", "CF1.9.", "CF1.9.x", "CF1.-9.7"] {
            assert_eq!(ConsoleSession::parse(id), None, "{id}");
        }
    }

    /// The console's tests have the same example.
    #[test]
    fn the_secret_is_the_same_in_every_release() {
        let session = ConsoleSession::parse("CF1.9.7").expect("an ID");
        assert_eq!(
            session.secret(&SecretKey::new("secret")).expose(),
            "558994dbbcbc0683e70af6a66ab205c86c90b5f0f5d704e33bf13c0aa75c9a0d"
        );
    }
}
