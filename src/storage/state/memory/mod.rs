//! What is in memory: the changes that are not flushed yet, and what apply looks up.

pub(crate) mod change_hash;
pub(crate) mod deletes;
pub(crate) mod key_counts;
pub(crate) mod leases;
pub(crate) mod memtable;
pub(crate) mod recent_keys;
pub(crate) mod session_delta;
pub(crate) mod sessions;
pub(crate) mod signatures;
