//! The commands and records of release 0.1, which the migration converts.
#![no_main]

use chainfire::storage::migrate::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(seeds()),
    |bytes: &[u8]| fuzzing::old_formats(bytes)
);

/// A put, the header of a journal record, and records of zeros and ones.
fn seeds() -> Vec<Vec<u8>> {
    let put = b"\x01\0\x04root\0\x09\0\x01k\x01v\0\0\0\0".to_vec();
    vec![put, [&b"CFJ1"[..], &[0; 24]].concat(), vec![0; 16], vec![1; 64]]
}
