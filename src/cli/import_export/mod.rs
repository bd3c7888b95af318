//! `export` and `import`: every pair as a line of JSON.
//!
//! A line is `{"key": BASE64, "value": BASE64, "lease": N, "version": N}`. The lines are in key
//! order, and all are read at one revision. An import stores only the key and the value, so versions
//! restart. It skips the keys that have a lease, which belongs to the cluster that granted it.

mod document;
#[cfg(feature = "etcd")]
pub(super) mod etcd;
mod export;
mod import;
pub(super) mod line;

#[cfg(all(fuzzing, feature = "etcd"))]
pub(super) use document::Document;
pub(super) use export::{ExportArguments, run as export};
pub(super) use import::{ImportArguments, run as import};
