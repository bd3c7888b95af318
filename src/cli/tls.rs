//! The TLS options of the commands that connect to nodes.

use std::path::PathBuf;

use clap::Args;

use crate::client::{IdentityFiles, TlsClient, TlsClientFiles, TlsFileError};

/// The `--tls-*` options.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct TlsArguments {
    /// Connect with TLS, and verify server certificates against this CA bundle
    #[arg(long, global = true, alias = "cacert", env = "CHAINFIRE_TLS_CA", value_name = "FILE")]
    pub(super) tls_ca: Option<PathBuf>,
    /// Client certificate, for nodes that require one
    #[arg(long, global = true, alias = "cert", env = "CHAINFIRE_TLS_CERT", value_name = "FILE")]
    pub(super) tls_cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long, global = true, alias = "key", env = "CHAINFIRE_TLS_KEY", value_name = "FILE")]
    pub(super) tls_key: Option<PathBuf>,
}

/// Why the TLS options are invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum TlsArgumentsError {
    /// Only some of the options for a client certificate were given.
    #[error("a client certificate requires all of --tls-cert, --tls-key and --tls-ca")]
    Incomplete,
    /// A certificate or key file cannot be used.
    #[error(transparent)]
    File(#[from] TlsFileError),
}

impl TlsArguments {
    /// Loads the TLS configuration. Returns `None` if TLS is not used.
    pub(super) fn client(&self) -> Result<Option<TlsClient>, TlsArgumentsError> {
        let identity = match (&self.tls_cert, &self.tls_key) {
            (None, None) => None,
            (Some(certificate), Some(key)) => {
                Some(IdentityFiles { certificate: certificate.clone(), key: key.clone() })
            }
            _ => return Err(TlsArgumentsError::Incomplete),
        };
        match (&self.tls_ca, identity) {
            (Some(ca), identity) => {
                let files = TlsClientFiles { ca: ca.clone(), identity };
                Ok(Some(TlsClient::load(files)?))
            }
            (None, None) => Ok(None),
            (None, Some(_)) => Err(TlsArgumentsError::Incomplete),
        }
    }
}
