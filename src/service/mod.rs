//! What a caller may ask of a node, implemented once for all front ends.
//!
//! ```text
//!   rpc::server  --a connection-->  Session: authorise -> do -> audit  --> the actors' handles
//!   http         --a request----->  FrontEnd: admit, bound, count  --> Session
//!   rpc::server  --a peer-------->  PeerCalls
//! ```
//!
//! A front end decodes a request, finds out who sent it, calls this module and encodes the
//! response. Nothing here depends on a front end.
//!
//! # What must stay true
//! - A call is first checked as far as possible without the state, then authorised, then done. The
//!   deadline that came with the call limits its time.
//! - Every queue is bounded, and no caller uses more than its share of the budgets.
//! - Every refusal and every change is recorded in the audit log, whatever happens to the request.

mod access;
mod administration;
mod admission;
mod asker;
mod attempts;
pub mod audit;
mod backend;
mod caller;
mod checks;
mod front_end;
mod health;
mod import;
mod inspection;
mod lease;
pub mod limits;
mod naming;
mod observer;
mod pace;
mod pages;
mod peers;
mod reads;
mod root_recovery;
mod running;
mod session;
mod sharing;
mod trouble;
mod watch;
mod whole_txn;

pub use admission::{Admission, Cost, Share};
pub(crate) use admission::{ConnectionAdmission, Permit};
pub use audit::{AuditCaller, AuditLog, AuditRecord, Decision};
pub use backend::Backend;
pub use caller::Caller;
pub use front_end::{FrontEnd, FrontEndCalls, NodeHeader};
pub use health::Condition;
pub use observer::{CallerRefused, NoRequestObserver, RefusedRequest, RequestLog, RequestObserver};
pub use pace::Pace;
pub use pages::{Pages, at};
pub use peers::{CallingPeer, PeerCalls};
pub use reads::{RangeSizeRequest, SortedRangeRequest};
pub use session::Session;
pub use trouble::EndsOn;
pub use watch::Watcher;
pub use whole_txn::WholeTxn;
