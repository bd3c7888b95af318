//! Replaces an untrusted state, while no node is running on the directory.
//!
//! ```text
//! DISTRUSTED   why the state in the directory is untrusted    mark
//! PEERS        the last known addresses of the members        peer_book
//! ```
//!
//! A node that finds its state corrupt or diverged writes `DISTRUSTED`. From then on no start opens
//! that state. `replace` builds a new state from a snapshot of a healthy member, and removes the
//! mark last. The peers' addresses are in the state too, and `PEERS` is the fallback for when it is
//! unreadable.
//!
//! # Invariants
//! - An untrusted state is never served again, at whatever point the process crashes.
//! - The log keeps what it acknowledged. Only entries that conflict with committed ones are
//!   truncated.

mod mark;
mod peer_book;
mod replace;

pub use mark::DistrustMark;
pub(super) use mark::MARK_VERSION;
pub(super) use peer_book::PEERS_VERSION;
pub use peer_book::PeerBook;
pub use replace::{applied_on_disk, least_index, remove_unused_states, replace_state};
