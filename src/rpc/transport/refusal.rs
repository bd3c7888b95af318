//! The reasons for which a node refuses a connection. Each message includes the remedy.

use serde::{Deserialize, Serialize};

use crate::advice::Advice;
use crate::types::error::stale_start;
use crate::types::{ClusterId, NodeId};

/// Why a connection was refused. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum HandshakeRefusal {
    /// The node belongs to another cluster.
    #[error(
        "the node belongs to cluster {actual}, not {asked}; check the address, and that all members \
         were created or restored with the same member list, token and snapshot"
    )]
    WrongCluster {
        /// The cluster that the caller expected.
        asked: ClusterId,
        /// The node's cluster.
        actual: ClusterId,
    },
    /// The client's release is newer.
    #[error("the node speaks protocol version {newest} at most; upgrade the node")]
    NewerProtocol {
        /// The newest version the node speaks.
        newest: u16,
    },
    /// Another node is at this address.
    #[error("node {actual} is at this address, not node {expected}; check the members' addresses")]
    WrongNode {
        /// The node that the caller expected.
        expected: NodeId,
        /// The node at this address.
        actual: NodeId,
    },
    /// The connecting node has another data directory than the one known under its ID.
    #[error(
        "node {node_id} is known with another data directory; a node that lost its data must join \
         as a new one: if a healthy majority has the data, remove it with {}, move its directory \
         aside and {}",
        Advice::RemoveMember(Some(*node_id)),
        Advice::StartJoining
    )]
    OtherIncarnation {
        /// The node ID.
        node_id: NodeId,
    },
    /// A client connected to the port for peers.
    #[error("this is the port for peers; use the node's client address")]
    PeersOnly,
    /// A peer connected to the port for clients.
    #[error("this is the port for clients; use the node's peer address")]
    ClientsOnly,
    /// The caller has reached its share of the node's connections.
    #[error(
        "this caller has reached its limit of {held} connections to the node; close some or use \
         another node"
    )]
    Full {
        /// The number of connections that it has.
        held: u64,
    },
    /// The hello was not understood.
    #[error("the node did not understand the handshake")]
    Malformed,
    /// The hello is unsigned, but the node requires authentication.
    #[error("the node requires signed requests; specify credentials (--credentials FILE)")]
    SignatureRequired,
    /// The hello is signed, but the node checks no signatures.
    #[error(
        "the node runs without authentication (--insecure-no-auth) and cannot prove its identity; connect without credentials if you trust it"
    )]
    NotAuthenticated,
    /// The key is unknown or inactive, or its secret is wrong.
    #[error(
        "SignatureDoesNotMatch: the node does not accept this key; check the credentials, or whether the key was deactivated"
    )]
    SignatureDoesNotMatch,
    /// The clocks are too far apart.
    #[error(
        "RequestTimeTooSkewed: this machine's clock and the node's are {skew_seconds} s apart, at most 900 s are allowed; correct the clock"
    )]
    RequestTimeTooSkewed {
        /// The difference, in seconds.
        skew_seconds: u64,
    },
    /// The credentials belong to a cluster with another name.
    #[error("the credentials are for a cluster named {}, the node's is named {}", asked.escape_debug(), actual.escape_debug())]
    WrongClusterName {
        /// The name in the credentials.
        asked: String,
        /// The name of the node's cluster.
        actual: String,
    },
    /// The port requires TLS.
    #[error(
        "the node requires TLS; specify its CA certificate with --tls-ca FILE (for a node, \
         configure [tls.client] and [tls.peer])"
    )]
    TlsRequired,
    /// The node knows no user yet.
    #[error(
        "the node is not ready yet: it is joining, or its cluster is being bootstrapped; try again"
    )]
    NotReady,
    /// The cluster accepted another start of the node's data directory, which this start does not
    /// continue.
    #[error("{}", stale_start(*node_id, *counter))]
    StaleStart {
        /// The node ID.
        node_id: NodeId,
        /// The counter of the start that was accepted last.
        counter: u64,
    },
    /// The caller's certificate is not valid for the node that it claims to be.
    #[error(
        "node {node_id} is known at {address}, and its certificate is not valid for that host; \
         give the node a certificate with that subjectAltName"
    )]
    OtherCertificate {
        /// The node ID.
        node_id: NodeId,
        /// The node's address in the membership.
        address: String,
    },
    /// The other node's release is older than the previous one.
    #[error(
        "the peer runs release 0.6 or older, which cannot be in one cluster with this release; \
         upgrade one release at a time and run 0.7 on every member first, this one included, or \
         stop all members and start this release on each"
    )]
    OutdatedPeer,
    /// The node is replacing its corrupt or diverged state with that of a peer.
    #[error(
        "the node does not trust its data, and is repairing it from its peers; use another node"
    )]
    Repairing,
}

impl HandshakeRefusal {
    /// Returns whether the refusal is transient, so that the same hello may be accepted later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Full { .. } | Self::NotReady | Self::Repairing => true,
            Self::WrongCluster { .. }
            | Self::NewerProtocol { .. }
            | Self::WrongNode { .. }
            | Self::OtherIncarnation { .. }
            | Self::StaleStart { .. }
            | Self::OtherCertificate { .. }
            | Self::OutdatedPeer
            | Self::PeersOnly
            | Self::ClientsOnly
            | Self::Malformed
            | Self::SignatureRequired
            | Self::NotAuthenticated
            | Self::SignatureDoesNotMatch
            | Self::RequestTimeTooSkewed { .. }
            | Self::WrongClusterName { .. }
            | Self::TlsRequired => false,
        }
    }

    /// Returns its name in metrics and the audit log.
    pub fn name(&self) -> &'static str {
        match self {
            Self::WrongCluster { .. } | Self::WrongClusterName { .. } => "wrong_cluster",
            Self::NewerProtocol { .. } => "newer_protocol",
            Self::WrongNode { .. } => "not_that_node",
            Self::OtherIncarnation { .. } => "other_incarnation",
            Self::PeersOnly | Self::ClientsOnly => "wrong_port",
            Self::Full { .. } => "full",
            Self::Malformed => "malformed",
            Self::SignatureRequired => "unsigned",
            Self::NotAuthenticated => "not_authenticated",
            Self::SignatureDoesNotMatch => "signature_does_not_match",
            Self::RequestTimeTooSkewed { .. } => "time_too_skewed",
            Self::TlsRequired => "no_tls",
            Self::NotReady | Self::Repairing => "not_ready",
            Self::StaleStart { .. } => "stale_start",
            Self::OtherCertificate { .. } => "other_certificate",
            Self::OutdatedPeer => "outdated_peer",
        }
    }
}
