//! Read-ahead for scans of a memory-mapped file.
//!
//! LMDB's file is mapped without read-ahead, which suits point reads. A scan of an uncached table
//! would then wait for the disk at each 4 KiB page, and a snapshot of 1.4 GB would take half a
//! minute. So a scan prefetches the region around each record that it reaches.

#![expect(unsafe_code, reason = "madvise")]

use std::collections::HashSet;

/// The size of one prefetch. It is large enough to reach a disk's sequential throughput.
const WINDOW_BYTES: usize = 1 << 20;

/// The windows that a scan has prefetched.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    /// The current window of the scan: its address divided by the window size.
    window: usize,
    /// At most one entry for each MiB of the file.
    prefetched: HashSet<usize>,
}

impl ReadAhead {
    /// Prefetches the window of the mapped file that contains `record`, and the next one. The next
    /// window is then read while the scan is still in this one.
    pub(crate) fn reached(&mut self, record: &[u8]) {
        let window = record.as_ptr().addr() / WINDOW_BYTES;
        if window == self.window {
            return;
        }
        self.window = window;
        for window in [window, window + 1] {
            if self.prefetched.insert(window) {
                will_need(window * WINDOW_BYTES);
            }
        }
    }
}

/// Prefetches the window that starts at this address, as far as a file is mapped there.
fn will_need(address: usize) {
    #[cfg(test)]
    tests::REQUESTS.set(tests::REQUESTS.get() + 1);
    let start = std::ptr::without_provenance_mut(address);
    // SAFETY: `MADV_WILLNEED` changes neither the mappings nor their contents, whatever the
    // address. It is only a hint, so a failure does not matter.
    let _ = unsafe { libc::madvise(start, WINDOW_BYTES, libc::MADV_WILLNEED) };
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    thread_local!(pub(crate) static REQUESTS: std::cell::Cell<usize> = Default::default());

    #[test]
    fn each_window_is_prefetched_once_before_the_scan_reaches_it() {
        let mut ahead = ReadAhead::default();
        let file = vec![7_u8; 4 * WINDOW_BYTES];
        let first = file.as_ptr().addr() / WINDOW_BYTES;
        for record in file[..2 * WINDOW_BYTES].chunks(1_000) {
            ahead.reached(record);
            assert!(ahead.prefetched.contains(&(ahead.window + 1)));
        }
        ahead.reached(&file);
        let last = file[2 * WINDOW_BYTES - 1..].as_ptr().addr() / WINDOW_BYTES;
        assert_eq!(ahead.prefetched.len(), last - first + 2);
        assert!(file.iter().all(|byte| *byte == 7));
    }
}
