//! The connecting side.

use std::fmt;
use std::io;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::Resumption;
use rustls::{ClientConfig, SupportedProtocolVersion};
use tokio_rustls::TlsConnector;

use super::files::{TlsClientFiles, TlsFileError, authorities};
use super::{TlsStream, for_versions, name_at, provider, reason, tls_error};
use crate::net::socket::TcpStream;
use crate::net::tls_error::TlsError;

/// The way to nodes that speak TLS. Clones share what was loaded last.
#[derive(Clone)]
pub struct TlsClient {
    shared: Arc<Shared>,
    /// The protocols above TLS that are offered, the preferred one first. None = nothing is said.
    protocols: &'static [&'static str],
}

struct Shared {
    files: TlsClientFiles,
    configs: RwLock<[Arc<ClientConfig>; 2]>,
}

impl TlsClient {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsFileError`]: one of them is missing, or is not what it should be.
    pub fn load(files: TlsClientFiles) -> Result<Self, TlsFileError> {
        let configs = RwLock::new(for_versions(|versions| read(&files, versions))?);
        Ok(Self { shared: Arc::new(Shared { files, configs }), protocols: &[] })
    }

    /// Offers these protocols to each server (ALPN, RFC 7301), and TLS 1.2 too.
    #[must_use]
    pub fn with_protocols(self, protocols: &'static [&'static str]) -> Self {
        Self { protocols, ..self }
    }

    /// Reads the files again; connections to come use what is in them.
    ///
    /// # Errors
    /// As [`load`](Self::load); what was loaded before stays in use.
    pub fn reload(&self) -> Result<(), TlsFileError> {
        let configs = for_versions(|versions| read(&self.shared.files, versions))?;
        *self.shared.configs.write().unwrap_or_else(PoisonError::into_inner) = configs;
        Ok(())
    }

    /// TLS over `socket`, with whoever is at `address` (`HOST:PORT`): its certificate must be for
    /// that host.
    pub async fn connect(&self, socket: TcpStream, address: &str) -> Result<TlsStream, TlsError> {
        let name = name_at(address)?;
        let host = name.to_str().into_owned();
        let mut config = {
            let configs = self.shared.configs.read().unwrap_or_else(PoisonError::into_inner);
            configs[usize::from(!self.protocols.is_empty())].clone()
        };
        if !self.protocols.is_empty() {
            let protocols = self.protocols.iter().map(|protocol| protocol.as_bytes().to_vec());
            Arc::make_mut(&mut config).alpn_protocols = protocols.collect();
        }
        match TlsConnector::from(config).connect(name, socket).await {
            Ok(stream) => Ok(stream.into()),
            Err(error) => Err(match (reason(&error), error.kind()) {
                (Some(reason), _) => tls_error(reason, &host),
                // What does not understand our first words closes the connection over them.
                (None, io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                    TlsError::NotTls
                }
                (None, _) => TlsError::Socket(error),
            }),
        }
    }
}

impl fmt::Debug for TlsClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsClient").field("files", &self.shared.files).finish_non_exhaustive()
    }
}

fn read(
    files: &TlsClientFiles,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ClientConfig, TlsFileError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .expect("the provider has what these versions need")
        .with_root_certificates(authorities(&files.ca)?);
    let mut config = match &files.identity {
        None => builder.with_no_client_auth(),
        Some(identity) => {
            let (chain, key) = identity.read()?;
            let config = builder.with_client_auth_cert(chain, key);
            config.map_err(|error| identity.refused(&error))?
        }
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}
