//! Chainfire: a strongly consistent, replicated key-value store for small control planes.
//!
//! This crate is a typed client of the store and a node that can run inside a program of your own.
//! What it promises:
//!
//! | module | what it is for |
//! |---|---|
//! | [`client`] | [`Client`]: reads, writes, transactions, and the cluster's management |
//! | [`types`] | what requests and responses are made of |
//! | [`auth`] | credentials, and signing requests with them |
//! | `config` | `NodeConfig`: how a node runs (feature `server`) |
//! | `node` | `Node`: one member of a cluster (feature `server`) |
//! | `testing` | `Cluster`: several nodes inside a test (feature `server`) |
//!
//! Everything else is public for the crate's own tests and may change in any release.
//!
//! # A client
//!
//! A program that only needs the client takes the crate without its default features.
//!
//! ```no_run
//! use chainfire::Client;
//! use chainfire::auth::Credentials;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::builder()
//!     .endpoints(["10.0.0.1:4601", "10.0.0.2:4601"])
//!     .credentials(&Credentials::load("credentials.toml".as_ref())?)
//!     .connect()
//!     .await?;
//! client.put("config/color", "blue").await?;
//! for pair in client.prefix("config/").await?.kvs {
//!     println!("{:?} = {:?}", pair.key, pair.value);
//! }
//! for member in client.cluster().members().await? {
//!     println!("{} at {}", member.name, member.client_addr);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # A node inside a program
//!
//! ```no_run
//! # #[cfg(feature = "server")]
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use chainfire::{Node, NodeConfig};
//!
//! let node = Node::start(NodeConfig { data_dir: "data".into(), ..NodeConfig::default() }).await?;
//! node.ready().await?;
//! let client = node.client().await?;
//! client.put("key", "value").await?;
//! node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # How it is built
//!
//! ```text
//! floor 7   cli, main, embed, testing
//!                              arguments in, exit code out; a node together with its client
//! floor 6   node               assembles one node; ordered shutdown; what embedders call
//! floor 5   rpc::server, http, etcd
//!                              front ends: who asks? decode, call the service, encode
//! floor 4   service            what a caller may ask, once for every front end
//! floor 3   actors             supervisor, raft, snapshot, auth, membership, lease, watch,
//!                              compaction, backup, certificates
//! floor 2   storage, rpc       LMDB layouts and snapshot files; service traits, connections
//! floor 1   access, machine, auth, consensus, config, telemetry, net, json
//!                              who may do what; the pure state machine; signatures; sockets and TLS
//! floor 0   types, clock, entropy, sha256, runtime, failpoint, input, bounded, budget
//!                              plain data; the only doors to clocks, randomness, SHA-256 and new tasks;
//!                              places at which a test makes the process fail
//! side      client             sees only floor 0, auth, net and the rpc api and transport
//! ```
//!
//! Imports only go down; `tests/floors.rs` checks it.

// These macros panic when the stream cannot be written.
#![cfg_attr(not(test), deny(clippy::print_stderr, clippy::print_stdout))]
// The limit is in clippy.toml. A test may be a longer script.
#![cfg_attr(not(test), deny(clippy::too_many_lines))]

// The crate's promise.
pub mod auth;
pub mod client;
#[cfg(feature = "server")]
pub mod config;
#[cfg(feature = "server")]
pub mod node;
#[cfg(feature = "server")]
pub mod testing;
pub mod types;

#[cfg(feature = "server")]
mod embed;

pub use client::Client;
#[cfg(feature = "server")]
pub use config::NodeConfig;
#[cfg(feature = "server")]
pub use node::Node;

// Open to the crate's own tests, benches and fuzz targets, and promised to nobody.
#[doc(hidden)]
pub mod access;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod actors;
mod bounded;
#[cfg(feature = "server")]
mod budget;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod clock;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod consensus;
#[doc(hidden)]
pub mod entropy;
#[cfg(feature = "etcd")]
#[doc(hidden)]
pub mod etcd;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod failpoint;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod http;
#[cfg(any(feature = "cli", feature = "server"))]
mod input;
#[cfg(any(feature = "cli", feature = "server"))]
#[doc(hidden)]
pub mod json;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod machine;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod rpc;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod runtime;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod service;
#[doc(hidden)]
pub mod sha256;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod storage;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod telemetry;
#[doc(hidden)]
pub mod wait;

/// The examples in the guide to the Rust client compile.
#[cfg(doctest)]
#[doc = include_str!("../docs/rust-client.md")]
struct ClientGuide;
