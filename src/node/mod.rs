//! Assembles one node from top to bottom, and takes it down in order.
//!
//! ```no_run
//! use chainfire::config::NodeConfig;
//! use chainfire::node::Node;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::start(NodeConfig::default()).await?;
//! node.ready().await?;
//! node.client().await?.put("key", "value").await?;
//! node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # The way up
//! Listeners are bound, the data directory is locked and opened, consensus starts over the storage,
//! the actors start over consensus, and last the listeners serve: peers first, then clients. The
//! stages are types (`start`).
//!
//! # The way down
//! The other way round: the node says that it is not ready, gives leadership away, stops taking
//! requests and answers those in flight, stops the actors (consensus with them), and brings the
//! storage to the disk. Each step has a time limit (`instance`). A repair is a stop and a start (`life`).

mod claims;
mod counters;
mod discovery;
mod error;
mod etcd_mode;
mod faults;
mod founding;
mod gauges;
mod handle;
mod heal;
mod home;
mod instance;
mod joining;
mod keys;
mod life;
mod limits;
mod listeners;
mod observer;
mod origin;
mod process;
mod registry;
mod restore;
mod run;
mod shared_key;
mod start;
mod storage;
#[cfg(test)]
mod tests;
mod tls;

pub use error::{HealError, JoinError, StartError};
pub use handle::Node;
pub use restore::{
    REVISION_STEP, RestoreError, Restored, detach_copy, restore_new_cluster, restore_new_member,
    save_from_data_dir,
};
#[cfg(feature = "cli")]
pub(crate) use restore::{new_cluster_from, new_member_from};
pub use run::run;

#[doc(inline)]
pub use crate::actors::ExitReason;
#[doc(inline)]
pub use crate::storage::Identity;
#[doc(inline)]
pub use crate::telemetry::NodeMetrics;
