//! etcd's API, for clients that were written for etcd: gRPC, and the same calls as JSON.
//!
//! ```text
//!   hyper -> server (who asks? how long?) -> methods (find the handler)
//!         -> grpc | gateway (frames | JSON) -> kv, watch, lease, ... -> service::FrontEnd
//! ```
//!
//! Both ways in share one port and one table of methods. A handler takes a message and returns one;
//! it does not know how they travel. So gRPC and JSON cannot differ.
//!
//! # What must stay true
//! - The code and the text of an error are part of the API: clients look the text up. Every refusal
//!   is a `Failure`, and the table is in `failure.rs`.
//! - A call is made for a [`Caller`](crate::service::Caller). Only `identity` creates one, from a
//!   token or a client's certificate or, where no authentication is asked, for anybody; and `signed`,
//!   from a signature.
//! - `wire` is generated from the definitions in `proto/`; names and numbers there are etcd's.

mod access;
mod alarms;
mod api;
mod cluster;
mod context;
mod convert;
pub mod database;
mod failure;
#[cfg(fuzzing)]
pub mod fuzzing;
mod gateway;
mod gathered;
mod grpc;
mod health;
mod http2;
mod identity;
mod interruption;
mod json;
mod kv;
mod lease;
mod maintenance;
mod message;
mod methods;
mod peer_routes;
mod probes;
mod received;
mod recipes;
mod reflection;
mod routes;
mod server;
mod signed;
mod tokens;
mod unary;
mod watch;
mod web;
#[rustfmt::skip]
#[allow(missing_docs, clippy::all, clippy::pedantic, clippy::unwrap_used)]
pub mod wire;

pub use api::{Api, ApiParts, ETCD_CLUSTER_VERSION, ETCD_VERSION, Trusted};
pub use maintenance::PortableSnapshots;
pub use server::EtcdServer;
