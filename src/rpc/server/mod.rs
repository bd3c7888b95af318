//! The front end for RPC: it decodes calls, passes them to the service and encodes the responses.
//!
//! ```text
//!   listener       the handshake on each connection of a port
//!   acceptors      who may connect as a client, and who as a peer
//!   connection     one task each: frames in, admission, handlers, frames out
//!   store_service  the calls of clients -> service::Session
//!   peer_service   the calls of peers   -> service::PeerCalls
//!   repairing      the refusal of clients while the state is repaired
//! ```
//!
//! Every queue here is bounded, and a client affects others only through its share of the budgets
//! in [`limits`].

mod acceptors;
mod connection;
pub mod limits;
mod listener;
mod peer_port;
mod peer_service;
mod repairing;
mod service;
mod store_service;
#[cfg(test)]
mod tests;

pub use acceptors::{PeerAcceptor, StoreAcceptor};
pub use limits::ListenerLimits;
pub use listener::{REFUSAL_REASONS, RpcProtocol, serve};
pub use peer_port::{SharedPort, serve_peers};
pub use peer_service::PeerService;
pub use repairing::refuse_while_repairing;
pub use service::{Acceptor, ResponseOf, Service};
pub use store_service::StoreService;
