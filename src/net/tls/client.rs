//! The connecting side.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use tokio_rustls::TlsConnector;

use super::files::{IdentityFiles, TlsClientFiles, TlsFileError, authorities, unfit};
use super::{TlsStream, for_versions, name_at, provider, reason, tls_error};
use crate::auth::IfExposed;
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
    source: Source,
    configs: RwLock<[Arc<ClientConfig>; 2]>,
    /// The addresses that may be reached without TLS; none = all.
    plain_addresses: Option<RwLock<BTreeSet<String>>>,
}

#[derive(Debug)]
enum Source {
    Files(TlsClientFiles),
    #[cfg(feature = "server")]
    EtcdPeer(EtcdPeerFiles),
}

/// What a member connects to its peers with under `chainfire etcd`.
#[cfg(feature = "server")]
#[derive(Debug)]
pub(crate) struct EtcdPeerFiles {
    /// None: peers are not verified, as with `--peer-auto-tls`.
    pub(crate) ca: Option<std::path::PathBuf>,
    pub(crate) identity: Option<IdentityFiles>,
    pub(crate) policy: crate::types::tls_policy::TlsPolicy,
}

impl TlsClient {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsFileError`]: one of them is missing, or is not what it should be.
    pub fn load(files: TlsClientFiles) -> Result<Self, TlsFileError> {
        Self::new(Source::Files(files), Some(BTreeSet::new()))
    }

    /// Reads a member's files. `plain_addresses` may be reached without TLS; none = all.
    #[cfg(feature = "server")]
    pub(crate) fn for_etcd_peers(
        files: EtcdPeerFiles,
        plain_addresses: Option<BTreeSet<String>>,
    ) -> Result<Self, TlsFileError> {
        Self::new(Source::EtcdPeer(files), plain_addresses)
    }

    fn new(
        source: Source,
        plain_addresses: Option<BTreeSet<String>>,
    ) -> Result<Self, TlsFileError> {
        let (configs, plain_addresses) =
            (RwLock::new(source.read()?), plain_addresses.map(RwLock::new));
        Ok(Self { shared: Arc::new(Shared { source, configs, plain_addresses }), protocols: &[] })
    }

    /// Returns whether `address` may be reached without TLS, as a member's whose URL is still http.
    pub(crate) fn allows_plain(&self, address: &str) -> bool {
        let addresses = self.shared.plain_addresses.as_ref();
        addresses
            .is_none_or(|it| it.read().unwrap_or_else(PoisonError::into_inner).contains(address))
    }

    /// Changes that for one address, unless it holds for all.
    #[cfg(feature = "server")]
    pub(crate) fn set_plain(&self, address: &str, is_allowed: bool) {
        let Some(addresses) = &self.shared.plain_addresses else { return };
        let mut addresses = addresses.write().unwrap_or_else(PoisonError::into_inner);
        addresses.remove(address);
        addresses.extend(is_allowed.then(|| address.to_owned()));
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
        let configs = self.shared.source.read()?;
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
        f.debug_struct("TlsClient").field("files", &self.shared.source).finish_non_exhaustive()
    }
}

impl Source {
    fn read(&self) -> Result<[Arc<ClientConfig>; 2], TlsFileError> {
        match self {
            Self::Files(TlsClientFiles { ca, identity }) => {
                let roots = Arc::new(authorities(ca)?);
                let verifier =
                    WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
                configs(
                    verifier.map_err(|error| unfit(ca, &error))?,
                    identity.as_ref(),
                    IfExposed::Refuse,
                )
            }
            #[cfg(feature = "server")]
            Self::EtcdPeer(EtcdPeerFiles { ca, identity, policy }) => {
                let verifier = super::verifier::Verifier::load(ca.as_deref(), policy)?;
                configs(verifier, identity.as_ref(), IfExposed::Warn)
            }
        }
    }
}

fn configs(
    verifier: Arc<dyn ServerCertVerifier>,
    files: Option<&IdentityFiles>,
    exposed: IfExposed,
) -> Result<[Arc<ClientConfig>; 2], TlsFileError> {
    let identity = files.map(|files| files.read(exposed)).transpose()?;
    for_versions(|versions| {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .expect("the provider has what these versions need")
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone());
        let mut config = match files.zip(identity.as_ref()) {
            None => builder.with_no_client_auth(),
            Some((files, (chain, key))) => {
                let config = builder.with_client_auth_cert(chain.clone(), key.clone_key());
                config.map_err(|error| files.refused(&error))?
            }
        };
        config.resumption = Resumption::disabled();
        Ok(config)
    })
}

/// Returns the system's CA bundle: `SSL_CERT_FILE`, or else that of Debian, Red Hat or macOS.
pub fn system_ca() -> Option<std::path::PathBuf> {
    let usual = [
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/cert.pem",
    ];
    let found = usual.into_iter().map(std::path::PathBuf::from).find(|path| path.exists());
    std::env::var_os("SSL_CERT_FILE").map(std::path::PathBuf::from).or(found)
}
