//! Sockets, TLS and listeners: what every connection stands on, whatever its protocol.
//!
//! ```text
//!   listener  a port: accepts, limits, stops in order    (listener; nodes only)
//!   Stream    a socket, or TLS over one                  (stream, tls)
//!   socket    TCP: no delay, keepalive, user timeout     (socket)
//!   gather    waits for what comes at the same time      (gather)
//! ```
//!
//! The client and the node share this room. In a build without the feature `tls`, the types of TLS
//! exist and have no values.

mod gather;
#[cfg(feature = "server")]
pub mod listener;
#[cfg_attr(simulation, path = "simulated_socket.rs")]
pub(crate) mod socket;
mod stream;
#[cfg(feature = "tls")]
pub mod tls;
#[cfg(not(feature = "tls"))]
#[path = "no_tls.rs"]
pub mod tls;
mod tls_error;

pub(crate) use gather::gather;
#[cfg(feature = "server")]
pub use listener::{ListenError, Listener, ListenerHandle};
pub use socket::{KEEPALIVE_IDLE, configure as configure_socket};
pub use stream::{Stream, Traffic};
pub use tls::TlsClient;
pub use tls_error::TlsError;
