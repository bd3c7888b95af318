//! ECDSA on the curve P-521, which ring lacks. etcd's `--auto-tls` generates such keys.

use std::sync::{Arc, LazyLock};

use p521::SecretKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::{self, Signature, VerifyingKey};
use p521::pkcs8::DecodePrivateKey as _;
use ring::digest;
use rustls::crypto::ring::{default_provider, sign::any_supported_type};
use rustls::crypto::{CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

/// In TLS 1.2 a scheme names only the hash, so a P-521 key may sign under each of these.
static VERIFIERS: [(SignatureScheme, Verifier); 3] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, Verifier(alg_id::ECDSA_SHA256, &digest::SHA256)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Verifier(alg_id::ECDSA_SHA384, &digest::SHA384)),
    (SCHEME, Verifier(alg_id::ECDSA_SHA512, &digest::SHA512)),
];

/// ring's algorithms, followed by ours. TLS 1.3 uses only the first algorithm of a scheme.
static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let rings = default_provider().signature_verification_algorithms;
    let (mut all, mut mapping) = (rings.all.to_vec(), rings.mapping.to_vec());
    mapping.push((SCHEME, &[]));
    for (scheme, verifier) in &VERIFIERS {
        let verifier: &'static dyn SignatureVerificationAlgorithm = verifier;
        all.push(verifier);
        for (_, algorithms) in mapping.iter_mut().filter(|(known, _)| known == scheme) {
            *algorithms = [*algorithms, &[verifier][..]].concat().leak();
        }
    }
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

/// Adds P-521 keys and signatures to ring's provider.
pub(super) fn add_to(ring: CryptoProvider) -> CryptoProvider {
    CryptoProvider { signature_verification_algorithms: *ALGORITHMS, key_provider: &Keys, ..ring }
}

/// A signature algorithm and its hash.
#[derive(Debug)]
struct Verifier(AlgorithmIdentifier, &'static digest::Algorithm);

impl SignatureVerificationAlgorithm for Verifier {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.1, message);
        VerifyingKey::from_sec1_bytes(public_key)
            .and_then(|key| key.verify_prehash(hash.as_ref(), &Signature::from_der(signature)?))
            .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }
}

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        any_supported_type(&der).or_else(|unsupported| {
            let der = der.secret_der();
            let key = SecretKey::from_pkcs8_der(der).or_else(|_| SecretKey::from_sec1_der(der));
            Ok(Arc::new(Key(key.map_err(|_| unsupported)?.into())) as Arc<dyn SigningKey>)
        })
    }
}

#[derive(Clone, Debug)]
struct Key(ecdsa::SigningKey);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SCHEME).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Signature =
            self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
