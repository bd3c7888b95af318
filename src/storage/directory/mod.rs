//! The data directory of a node, and the small files that describe it.
//!
//! | file | records | module |
//! |---|---|---|
//! | `LOCK` | that a process uses the directory | `data_dir` |
//! | `FORMAT` | the version of everything in it | `format` |
//! | `IDENTITY` | which node of which cluster it belongs to | `identity` |
//! | `CLAIM` | the claims of the node's recent starts | `claim` |
//! | `JOINING` | that the node is not a member yet | `joining` |
//! | `RESTORED` | the initial cluster that it was restored with | `restored` |
//! | `RUNNING` | how commands reach the node, while it runs | `running` |
//! | `FAULT` | one byte for each crash by a fault signal | `fault_mark` |
//! | `member` | that etcd must not use the directory | `etcd_guard`, `member_links`, `two_stores` |

pub mod claim;
mod contents;
pub mod data_dir;
mod etcd_guard;
pub(super) mod fault_mark;
pub(super) mod format;
pub mod identity;
pub mod joining;
pub mod log_link;
pub mod member_links;
pub mod restored;
pub(crate) mod running;
pub mod takeover;
mod two_stores;

pub use claim::StartedClaim;
#[cfg(all(feature = "cli", feature = "etcd"))]
pub(crate) use contents::REMOVED;
pub(super) use contents::remove_contents;
pub use contents::{
    check_empty, check_no_foreign_files, check_usable, create_directories, holds_data,
};
pub use data_dir::DataDir;
pub use etcd_guard::fence_etcd_wal;
pub use format::is_initialized;
pub use identity::Identity;
pub use joining::Joining;
pub use two_stores::{check_member, check_one_store};
