//! Certificates and private keys in PEM files.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{Error, InconsistentKeys, RootCertStore};

use crate::auth::{IfExposed, KeyFileError, read_private_file};
use crate::bounded::Bounded;

/// Some editors begin a file with it. The PEM parser would skip the block that follows.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Maximum size of a certificate file, in bytes. A larger file indicates a wrong path.
const CERTIFICATES_BYTES_MAX: u64 = 16 * 1_024 * 1_024;

/// The PEM files of a certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityFiles {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key. Only the file's owner may have read permission.
    pub key: PathBuf,
}

/// The PEM files that a TLS client needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsClientFiles {
    /// The trusted CAs. One of them must have signed the server's certificate.
    pub ca: PathBuf,
    /// The client certificate, for servers that require one.
    pub identity: Option<IdentityFiles>,
}

/// The PEM files that a TLS server needs.
#[cfg(feature = "server")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsServerFiles {
    /// The server's certificate and private key.
    pub identity: IdentityFiles,
    /// The CAs, one of which must have signed each client's certificate. With `None`, no client
    /// certificate is requested.
    pub client_ca: Option<PathBuf>,
}

/// Why a certificate or private key cannot be used. Each message is one line that includes the
/// remedy.
#[derive(Debug, thiserror::Error)]
pub enum TlsFileError {
    /// The file cannot be read.
    #[error("cannot read {}: {source}; check the path and its permissions", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The private key cannot be read, or other users can read it.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// The file contains no certificate.
    #[error(
        "{} holds no certificate in PEM (-----BEGIN CERTIFICATE-----); convert it, or check the \
         path", path.display()
    )]
    NoCertificate {
        /// The file.
        path: PathBuf,
    },
    /// The file contains no unencrypted private key.
    #[error(
        "{} holds no unencrypted private key in PEM (-----BEGIN PRIVATE KEY-----); convert it, or \
         check the path", path.display()
    )]
    NoKey {
        /// The file.
        path: PathBuf,
    },
    /// The private key does not match the certificate.
    #[error(
        "the private key {} does not match the certificate {}; specify a matching pair",
        key.display(), certificate.display()
    )]
    OtherKey {
        /// The private key file.
        key: PathBuf,
        /// The certificate file.
        certificate: PathBuf,
    },
    /// The contents of the file are invalid or unsupported.
    #[error("{} cannot be used: {reason}; generate it again", path.display())]
    Unfit {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
}

/// Reads a file that holds no secret.
pub(super) fn read_public(path: &Path) -> Result<Vec<u8>, TlsFileError> {
    let unreadable = |source| TlsFileError::Unreadable { path: path.to_owned(), source };
    let mut text = Vec::new();
    let file = File::open(path).map_err(unreadable)?;
    Bounded::new(file, CERTIFICATES_BYTES_MAX).read_to_end(&mut text).map_err(unreadable)?;
    Ok(text)
}

/// Reads the certificates in a file. There must be at least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    let text = read_public(path)?;
    // Concatenated files each bring their own byte order mark.
    let text = String::from_utf8_lossy(&text).replace(BYTE_ORDER_MARK, "");
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|error| unfit(path, &error))?;
    if found.is_empty() {
        return Err(TlsFileError::NoCertificate { path: path.to_owned() });
    }
    Ok(found)
}

/// Reads the CAs in a file.
pub(super) fn authorities(path: &Path) -> Result<RootCertStore, TlsFileError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| unfit(path, &error))?;
    }
    Ok(roots)
}

/// A certificate chain and its private key.
pub(super) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

impl IdentityFiles {
    /// Reads both files. Whether they match is checked when they are used.
    pub(super) fn read(&self, exposed: IfExposed) -> Result<Identity, TlsFileError> {
        let chain = certificates(&self.certificate)?;
        let text = read_private_file(&self.key, exposed)?;
        let key =
            PrivateKeyDer::from_pem_slice(text.trim_start_matches(BYTE_ORDER_MARK).as_bytes());
        let key = key.map_err(|_| TlsFileError::NoKey { path: self.key.clone() })?;
        Ok((chain, key))
    }

    /// Converts the error with which rustls rejected this certificate and private key.
    pub(super) fn refused(&self, error: &Error) -> TlsFileError {
        match error {
            Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => TlsFileError::OtherKey {
                key: self.key.clone(),
                certificate: self.certificate.clone(),
            },
            Error::InvalidCertificate(_) => TlsFileError::Unfit {
                path: self.certificate.clone(),
                reason: format!("{error} (it must be X.509 version 3, with a subjectAltName)"),
            },
            _ => TlsFileError::Unfit {
                path: self.key.clone(),
                reason: format!("{error} ({})", super::ALGORITHMS),
            },
        }
    }
}

/// Returns the error for a file with invalid contents.
pub(super) fn unfit(path: &Path, reason: &dyn std::error::Error) -> TlsFileError {
    TlsFileError::Unfit { path: path.to_owned(), reason: reason.to_string() }
}
