//! The settings of the state's storage.

use std::time::Duration;

use crate::machine::ApplyLimits;

/// How a [`StateStore`](super::StateStore) is opened.
#[derive(Clone, Debug)]
pub struct StateOptions {
    /// The maximum size of each environment, in bytes of address space. The file grows only with
    /// its contents.
    pub map_bytes: u64,
    /// The size of the state beyond which writes are rejected. A small map or disk lowers the
    /// limit.
    pub quota_bytes: u64,
    /// The maximum size of the log. A small disk lowers the limit.
    pub log_bytes_max: u64,
    /// The longest time that changes stay unflushed. A flush rewrites every page that it touches,
    /// so fewer flushes write less in total.
    pub flush_interval: Duration,
    /// Changes are flushed early once they take this many bytes of memory.
    pub flush_bytes: usize,
    /// Apply waits for the flusher while unflushed changes take more than this many bytes of
    /// memory.
    pub unflushed_bytes_max: usize,
    /// Whether versions are packed even before the cluster uses data format 6. It is for a state
    /// that no earlier release will open.
    pub always_packs: bool,

    /// The limits on one command. They must be the same on every member, so only tests change them.
    pub apply_limits: ApplyLimits,
    /// The scrub's rate limit, in bytes per second. 0 disables the scrub.
    pub scrub_bytes_per_second: u64,
    /// The pause between passes of the scrub.
    pub scrub_pause: Duration,
    /// Whether entries must be applied without gaps. It is disabled only for openraft's conformance
    /// suite, which skips indexes.
    pub consecutive_entries: bool,
}

impl Default for StateOptions {
    fn default() -> Self {
        Self {
            map_bytes: 64 << 30,
            quota_bytes: 8 << 30,
            log_bytes_max: 2 << 30,
            flush_interval: Duration::from_secs(5),
            flush_bytes: 8 << 20,
            unflushed_bytes_max: 32 << 20,
            always_packs: false,

            apply_limits: ApplyLimits::default(),
            scrub_bytes_per_second: 8 << 20,
            scrub_pause: Duration::from_secs(3_600),
            consecutive_entries: true,
        }
    }
}
