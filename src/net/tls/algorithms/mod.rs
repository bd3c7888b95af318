//! The algorithms that Go's TLS has, and therefore etcd, but that ring lacks.
//!
//! ring does whatever it can. Our own clients prefer its key exchanges.

mod ecdsa;
mod key_exchange;
mod rsa;

use std::fmt;
use std::sync::Arc;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::crypto::{CryptoProvider, KeyProvider};
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

/// Adds them to ring's provider.
pub(super) fn add_to(mut ring: CryptoProvider) -> CryptoProvider {
    ring.kx_groups.push(&key_exchange::P521);
    let signature_verification_algorithms = *ecdsa::ALGORITHMS;
    CryptoProvider { signature_verification_algorithms, key_provider: &Keys, ..ring }
}

/// Signs a message under a scheme.
type Sign = Arc<dyn Fn(SignatureScheme, &[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// A private key.
struct Key {
    algorithm: SignatureAlgorithm,
    public: SubjectPublicKeyInfoDer<'static>,
    /// The schemes of `sign`, in order of preference.
    schemes: &'static [SignatureScheme],
    sign: Sign,
    /// The same key, if ring can use it.
    in_ring: Option<Arc<dyn SigningKey>>,
}

struct SchemeSigner(SignatureScheme, Sign);

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        match (ecdsa::load(der.secret_der()), any_supported_type(&der)) {
            (Some(key), in_ring) => Ok(Arc::new(Key { in_ring: in_ring.ok(), ..key })),
            (None, Ok(in_ring)) => Ok(in_ring),
            (None, Err(unsupported)) => {
                Ok(Arc::new(rsa::load(der.secret_der()).ok_or(unsupported)?))
            }
        }
    }
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        if let Some(signer) = self.in_ring.as_ref().and_then(|key| key.choose_scheme(offered)) {
            return Some(signer);
        }
        let scheme = self.schemes.iter().find(|scheme| offered.contains(scheme))?;
        Some(Box::new(SchemeSigner(*scheme, Arc::clone(&self.sign))))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.algorithm
    }
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        (self.1)(self.0, message).ok_or_else(|| Error::General("signing failed".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.0
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.algorithm.fmt(f)
    }
}

impl fmt::Debug for SchemeSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
