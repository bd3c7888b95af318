//! The layers between a socket and tarpc.
//!
//! ```text
//!   tarpc                calls, responses and cancellations, matched by ID
//!   MessageTransport     one message <-> one frame body, in postcard     (messages, codec)
//!   AuthenticatedFrames  length, limit, signature, cipher, buffers       (frames)
//!   handshake            who is at the other end, before the first frame (handshake)
//!   net::Stream          a socket, or TLS over one
//! ```
//!
//! All of this must withstand a hostile client. Until the handshake has succeeded, the client can
//! make the node read [`limits::HANDSHAKE_BYTES_MAX`] bytes and wait for
//! [`limits::HANDSHAKE_TIMEOUT`]. Afterwards a frame may be as long as the limit of its connection.
//! Memory grows with the bytes that arrive, never with an announced length, and a message that
//! cannot be decoded closes only its own connection. Neither tarpc's codec nor its context is used
//! on the wire. The bodies of frames are our own types, pinned by golden tests, so no library
//! determines the wire format, and no number from the wire reaches a timer unchecked.
//!
//! The client and the node share this module. It compiles without the node.

mod accept;
mod codec;
mod connect;
mod deadline;
mod encryption;
mod frame_authenticator;
mod frame_budget;
mod frames;
mod greet;
mod handshake;
pub mod limits;
mod messages;
mod refusal;
pub(crate) mod rejection;
#[cfg(test)]
mod relay_tests;

pub use accept::{
    AcceptError, Accepted, Greeting, Guard, HandshakePolicy, SessionUser, accept, accept_greeted,
    refuse,
};
pub use codec::CodecError;
#[cfg(feature = "server")]
pub(crate) use connect::open;
pub use connect::{ConnectError, ConnectOptions, StoreConnection, connect_store};
#[cfg(feature = "server")]
pub(in crate::rpc) use connect::{client_config, dial, is_refused};
pub use deadline::{call_context, remaining, shorten};
pub use frame_authenticator::{FrameAuthError, FrameAuthenticator, SessionKeys};
pub use frame_budget::FrameBudget;
#[cfg(test)]
pub(in crate::rpc) use frames::frame_of;
pub use frames::{AuthenticatedFrames, FrameError, FrameLimits};
pub use greet::greet;
pub use handshake::{
    HandshakeError, HandshakeResponse, Hello, Identity, Lane, NodeInfo, PROTOCOL_VERSION,
    PeerHello, Proof, decode_handshake_response, decode_hello, decode_proof,
    encode_handshake_response, encode_hello, encode_proof,
};
pub use messages::{
    ClientTransport, MessageTransport, ServerTransport, decode_call, decode_response, encode_call,
};
pub use refusal::HandshakeRefusal;
