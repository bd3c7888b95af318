//! Replacing a state that must not be trusted, in a directory that no node uses meanwhile.
//!
//! ```text
//! DISTRUSTED   why the state in the directory must not be trusted    mark
//! PEERS        where the other members were last reached             peer_book
//! ```
//!
//! A node that finds its state damaged, or different from the others', writes `DISTRUSTED`. From
//! then on no start opens that state. `replace` builds a new state from a snapshot of a healthy
//! member and removes the mark last. The state contains the peers' addresses too; `PEERS` is for
//! when it cannot be read.
//!
//! # What must stay true
//! - A distrusted state is never served again, whenever the process crashes.
//! - The log keeps what it acknowledged. Only entries that contradict what the cluster committed
//!   are cut off.

mod mark;
mod peer_book;
mod replace;

pub use mark::DistrustMark;
pub(super) use mark::MARK_VERSION;
pub(super) use peer_book::PEERS_VERSION;
pub use peer_book::PeerBook;
pub use replace::{
    applied_on_disk, discard_if_unused, least_index, remove_unused_states, replace_state,
};
