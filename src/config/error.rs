//! What can be wrong with a configuration.

use std::net::SocketAddr;
use std::path::PathBuf;

/// Why a configuration cannot be used. Each is one line that says what to change.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// An address that no other machine can connect to.
    #[error(
        "{field} is {value}, which is not routable; set it to an address at which other machines \
         reach this node"
    )]
    UnspecifiedAddress {
        /// The field.
        field: &'static str,
        /// What it says, or what follows from the listener.
        value: String,
    },
    /// Backups that go nowhere.
    #[error("backup.every_seconds requires backup.directory; set it to the directory for backups")]
    NoBackupDirectory,
    /// Backups that cannot be sealed.
    #[error("backup.seal requires a cluster key; remove --insecure-no-auth")]
    NoKeysToSeal,
    /// A learner that founds a cluster.
    #[error("--learner requires --join; a learner cannot bootstrap a cluster")]
    LearnerOfNothing,
    /// The file could not be read.
    #[error("cannot read the configuration file {}: {source}; check the path given to --config", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The file is far too large to be a configuration.
    #[error(
        "the configuration file {} exceeds {max} bytes; check the path given to --config",
        path.display()
    )]
    FileTooLarge {
        /// The file.
        path: PathBuf,
        /// The limit.
        max: u64,
    },
    /// The file is not TOML, or has a key or value that does not belong there.
    #[error("{}:{line}: {reason}; correct or remove that line", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The line, from 1; 0 = not known.
        line: usize,
        /// What is wrong.
        reason: String,
    },
    /// A listener that strangers can reach while everybody is allowed everything.
    #[error(
        "{field} is {address}, which other machines can reach, and authentication is disabled; \
         remove --insecure-no-auth, or listen on a loopback address such as 127.0.0.1:{}",
        address.port()
    )]
    OpenToTheNetwork {
        /// The configuration key.
        field: &'static str,
        /// Its value.
        address: SocketAddr,
    },
    /// A cluster of several nodes without keys.
    #[error(
        "a multi-node cluster requires a cluster key; generate it once with 'chainfire keygen \
         --out DIR' and start every node with --cluster-key DIR/cluster-key.toml"
    )]
    NoClusterKey,
    /// Keys that would not be used.
    #[error("--insecure-no-auth and --cluster-key are mutually exclusive; remove one of them")]
    KeyWithoutUse,
    /// Peers that could not verify each other.
    #[error(
        "tls.peer has no ca, so this node cannot verify its peers; set it to the CA that signed \
         the certificates of all nodes"
    )]
    NoPeerCa,
    /// Nothing that could be bound.
    #[error("tls.bind_peers requires the section tls.peer; add it, or remove bind_peers")]
    BindWithoutTls,
    /// Members that could not be verified.
    #[error(
        "tls.client has no ca, so a joining node cannot verify the members; set it, or add the \
         section tls.peer, whose ca is used instead"
    )]
    NoMemberCa,
    /// Two listeners on one address.
    #[error("{first} and {second} are both {address}; give each listener its own port")]
    ListenersCollide {
        /// One configuration key.
        first: &'static str,
        /// The other.
        second: &'static str,
        /// The address.
        address: SocketAddr,
    },
    /// The node's own name is not usable.
    #[error("name is {name:?}: {reason}; use 1 to 128 letters, digits, '-', '_' or '.'")]
    InvalidName {
        /// The name.
        name: String,
        /// What is wrong.
        reason: &'static str,
    },
    /// An address to be told to others is not one.
    #[error("{field} is {value:?}, which is not HOST:PORT; use for example 127.0.0.1:4602")]
    InvalidAddress {
        /// The configuration key.
        field: &'static str,
        /// Its value.
        value: String,
    },
    /// The node is not among the members it should found a cluster with.
    #[error("initial_cluster has no member named {name:?}; add {name}={address}, or correct name")]
    NotAnInitialMember {
        /// The node's name.
        name: String,
        /// Its peer address.
        address: String,
    },
    /// The others would look for the node elsewhere.
    #[error(
        "initial_cluster lists {name:?} at {said}, but this node's peer address is {address}; \
         make advertise_peer (or listen_peer) match initial_cluster, or omit initial_cluster if \
         the node is a member already and has moved"
    )]
    InitialMemberElsewhere {
        /// The node's name.
        name: String,
        /// The address in the initial cluster.
        said: String,
        /// The address it would advertise.
        address: String,
    },
    /// A number out of its bounds.
    #[error("{field} is {value}; it must be {bounds}")]
    OutOfBounds {
        /// The configuration key.
        field: &'static str,
        /// Its value.
        value: u64,
        /// What it must be.
        bounds: String,
    },
    /// A node founds a cluster, or joins one, or takes a snapshot of one and waits.
    #[error("bootstrap_from cannot be combined with initial_cluster or join")]
    SeveralWaysIn,
}
