//! Incremental writeback of a large file while it is being written.
//!
//! Left alone, the kernel keeps gigabytes of a new file in memory. Its final sync then takes
//! seconds, and so does every sync of the log on the same disk.

#![cfg_attr(target_os = "linux", expect(unsafe_code, reason = "sync_file_range"))]

use std::fs::File;
use std::io::{self, Write as _};

/// The number of bytes whose writeback is started at a time.
const WINDOW_BYTES: u64 = 8 << 20;

/// The most that [`write_in_steps`] has on its way to the disk.
const STEP_BYTES: usize = 256 << 10;

/// Appends to a file, and waits for the disk between small steps, so that writes of the log can pass.
/// Makes nothing durable.
pub(crate) fn write_in_steps(mut file: &File, contents: &[u8]) -> io::Result<()> {
    for (number, step) in contents.chunks(STEP_BYTES).enumerate() {
        if number > 0 {
            write_back(file)?;
        }
        file.write_all(step)?;
    }
    Ok(())
}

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

/// Waits until the disk has received all changed pages. A later sync does not repeat an error.
#[cfg(target_os = "linux")]
fn write_back(file: &File) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the call takes no pointer, and the descriptor is open.
    if unsafe { libc::sync_file_range(std::os::fd::AsRawFd::as_raw_fd(file), 0, 0, flags) } == 0 {
        return Ok(());
    }
    match io::Error::last_os_error() {
        // A sandbox may lack the call.
        error if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => Ok(()),
        error => Err(error),
    }
}

#[cfg(not(target_os = "linux"))]
fn write_back(_file: &File) -> io::Result<()> {
    Ok(())
}
