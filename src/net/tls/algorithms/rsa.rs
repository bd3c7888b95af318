//! RSA keys that ring verifies but does not sign with: those of other sizes than 2,048, 3,072 and
//! 4,096 bits, and those with a small exponent.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rsa::PrivateKey;
use rsa::pkcs1::DecodeRsaPrivateKey as _;
use rsa::pkcs8::{DecodePrivateKey as _, EncodePublicKey as _};
use rsa::traits::PublicKeyParts as _;
use rustls::SignatureAlgorithm;
use rustls::SignatureScheme::{
    self, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384,
    RSA_PSS_SHA512,
};
use sha2::{Sha256, Sha384, Sha512};

use super::Key;

/// A smaller key is unsafe, and Go refuses a larger one too.
const MODULUS_BITS: RangeInclusive<u32> = 2_048..=8_192;

const SCHEMES: [SignatureScheme; 6] = [
    RSA_PSS_SHA256,
    RSA_PSS_SHA384,
    RSA_PSS_SHA512,
    RSA_PKCS1_SHA256,
    RSA_PKCS1_SHA384,
    RSA_PKCS1_SHA512,
];

/// Reads a key in PKCS #8 or PKCS #1.
pub(super) fn load(der: &[u8]) -> Option<Key> {
    let key = PrivateKey::from_pkcs8_der(der).or_else(|_| PrivateKey::from_pkcs1_der(der));
    let key = key.ok().filter(|key| MODULUS_BITS.contains(&key.n().bit_width()))?;
    Some(Key {
        algorithm: SignatureAlgorithm::RSA,
        public: key.to_public_key().to_public_key_der().ok()?.into_vec().into(),
        schemes: &SCHEMES,
        sign: Arc::new(move |scheme, message| match scheme {
            RSA_PSS_SHA256 => key.pss_sign::<Sha256>(message).ok(),
            RSA_PSS_SHA384 => key.pss_sign::<Sha384>(message).ok(),
            RSA_PSS_SHA512 => key.pss_sign::<Sha512>(message).ok(),
            RSA_PKCS1_SHA256 => key.pkcs1v15_sign::<Sha256>(message).ok(),
            RSA_PKCS1_SHA384 => key.pkcs1v15_sign::<Sha384>(message).ok(),
            RSA_PKCS1_SHA512 => key.pkcs1v15_sign::<Sha512>(message).ok(),
            _ => None,
        }),
        in_ring: None,
    })
}
