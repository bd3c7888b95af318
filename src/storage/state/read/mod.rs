//! Consistent reads across the memtable and LMDB.

mod count;
pub(crate) mod events;
pub(crate) mod scan;
pub(crate) mod view;
