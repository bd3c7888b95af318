//! Reads the certificates of the listeners at the start. An actor follows their files from then on.

use super::error::StartError;
use crate::actors::TlsListener;
use crate::config::{NodeConfig, TlsSection};
use crate::net::tls::{IdentityFiles, TlsClient, TlsClientFiles, TlsServer, TlsServerFiles};

/// The TLS configuration of one node; none where TLS is not configured.
pub(super) struct Certificates {
    pub(super) client: Option<TlsServer>,
    pub(super) peer: Option<TlsServer>,
    pub(super) http: Option<TlsServer>,
    /// For connections to peers.
    pub(super) to_peers: Option<TlsClient>,
    /// For connections to the client listeners of members, which a joining node asks.
    pub(super) to_members: Option<TlsClient>,
}

impl Certificates {
    /// Reads every file.
    pub(super) fn load(node: &NodeConfig) -> Result<Self, StartError> {
        let (config, mode) = (&node.tls, node.etcd_mode.as_ref());
        let suites = mode.and_then(|mode| mode.tls12_suites.clone());
        let http =
            config.http.as_ref().map(|it| TlsServer::load_with_suites(server_files(it), suites));
        let server = |section: &Option<TlsSection>| {
            section.as_ref().map(|section| TlsServer::load(server_files(section))).transpose()
        };
        let to_peers = config.peer.as_ref().and_then(|peer| client_files(peer, &peer.ca));
        // The members have client certificates from the same CA as this node.
        let to_members = config.client.as_ref().and_then(|client| {
            let peers_ca = config.peer.as_ref().and_then(|peer| peer.ca.as_ref());
            client_files(client, &client.ca.as_ref().or(peers_ca).cloned())
        });
        // In that mode members are asked on their peer ports.
        let to_members = if mode.is_some() { to_peers.clone() } else { to_members };
        Ok(Self {
            client: server(&config.client)?,
            peer: server(&config.peer)?,
            http: http.transpose()?,
            to_peers: to_peers.map(TlsClient::load).transpose()?,
            to_members: to_members.map(TlsClient::load).transpose()?,
        })
    }

    /// Returns the listeners that speak TLS.
    pub(super) fn listeners(&self) -> Vec<TlsListener> {
        let listeners = [
            ("client", &self.client, &self.to_members),
            ("peer", &self.peer, &self.to_peers),
            ("http", &self.http, &None),
        ];
        let with_tls = listeners.into_iter().filter_map(|(name, server, dialer)| {
            Some(TlsListener::new(name, server.clone()?, dialer.clone()))
        });
        with_tls.collect()
    }
}

fn identity(section: &TlsSection) -> IdentityFiles {
    IdentityFiles { certificate: section.certificate.clone(), key: section.key.clone() }
}

fn server_files(section: &TlsSection) -> TlsServerFiles {
    TlsServerFiles { identity: identity(section), client_ca: section.ca.clone() }
}

fn client_files(section: &TlsSection, ca: &Option<std::path::PathBuf>) -> Option<TlsClientFiles> {
    let ca = ca.clone()?;
    Some(TlsClientFiles { ca, identity: Some(identity(section)) })
}
