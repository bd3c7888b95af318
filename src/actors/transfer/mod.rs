//! Sending a snapshot file to another node: consensus does it, and so does a join.

mod rate_limiter;
mod send;

pub use rate_limiter::RateLimiter;
pub(super) use send::{INSTALL_MAX, PIECE_MAX, SendError, offer, read_piece, send};
