//! Incremental writeback of a large file while it is being written.
//!
//! Left alone, the kernel keeps gigabytes of a new file in memory. Its final sync then takes
//! seconds, and so does every sync of the log on the same disk.

#![cfg_attr(target_os = "linux", expect(unsafe_code, reason = "sync_file_range"))]

use std::fs::File;

/// The number of bytes whose writeback is started at a time.
const WINDOW_BYTES: u64 = 8 << 20;

/// Starts writing each window of `file` that an append of `bytes` at `offset` has completed. Does
/// not wait, and makes nothing durable.
pub(crate) fn after_append(file: &File, offset: u64, bytes: usize) {
    let [from, to] = [offset, offset + bytes as u64].map(|at| at - at % WINDOW_BYTES);
    if from < to {
        start(file, from.cast_signed(), (to - from).cast_signed());
    }
}

#[cfg(target_os = "linux")]
fn start(file: &File, offset: i64, bytes: i64) {
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(file);
    // SAFETY: the call takes no pointer, and the descriptor is open. Without a WAIT flag it leaves
    // write errors to the final sync.
    let _ =
        unsafe { libc::sync_file_range(descriptor, offset, bytes, libc::SYNC_FILE_RANGE_WRITE) };
}

#[cfg(not(target_os = "linux"))]
fn start(_file: &File, _offset: i64, _bytes: i64) {}
