//! Having the system read ahead of a walk through a mapped file.
//!
//! LMDB's file is mapped without reading ahead, which is right for single keys. A walk through a table
//! that is not in memory would then wait for the disk at each page of 4 KiB: a snapshot of 1.4 GB took
//! half a minute. So the walk asks for what is near the records that it comes to.

#![expect(unsafe_code, reason = "madvise")]

use std::collections::HashSet;

/// What is asked for at a time: enough for the speed of a disk that reads in order.
const WINDOW_BYTES: usize = 1 << 20;

/// What a walk has asked for.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    /// Where the walk is, by address.
    window: usize,
    /// One entry for each MiB of the file at most.
    asked: HashSet<usize>,
}

impl ReadAhead {
    /// The walk has come to `record`, in the mapped file. The part after the one with the record is read
    /// while that one is walked through.
    pub(crate) fn reached(&mut self, record: &[u8]) {
        let window = record.as_ptr().addr() / WINDOW_BYTES;
        if window == self.window {
            return;
        }
        self.window = window;
        for window in [window, window + 1] {
            if self.asked.insert(window) {
                will_need(window * WINDOW_BYTES);
            }
        }
    }
}

/// Asks for the window that begins at this address, as far as a file is mapped there.
fn will_need(address: usize) {
    #[cfg(test)]
    tests::REQUESTS.set(tests::REQUESTS.get() + 1);
    let start = std::ptr::without_provenance_mut(address);
    // SAFETY: this advice changes neither what is mapped nor what is in it, whatever the address is.
    // It is no more than advice, so a refusal does not matter.
    let _ = unsafe { libc::madvise(start, WINDOW_BYTES, libc::MADV_WILLNEED) };
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    thread_local!(pub(crate) static REQUESTS: std::cell::Cell<usize> = Default::default());

    #[test]
    fn each_part_is_asked_for_once_and_before_the_walk_comes_to_it() {
        let mut ahead = ReadAhead::default();
        let file = vec![7_u8; 4 * WINDOW_BYTES];
        let first = file.as_ptr().addr() / WINDOW_BYTES;
        for record in file[..2 * WINDOW_BYTES].chunks(1_000) {
            ahead.reached(record);
            assert!(ahead.asked.contains(&(ahead.window + 1)));
        }
        ahead.reached(&file);
        let last = file[2 * WINDOW_BYTES - 1..].as_ptr().addr() / WINDOW_BYTES;
        assert_eq!(ahead.asked.len(), last - first + 2);
        assert!(file.iter().all(|byte| *byte == 7));
    }
}
