//! A log entry, a record, and the metadata and the journal of log format 2.
#![no_main]

use chainfire::storage::log::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(fuzzing::seeds()),
    |bytes: &[u8]| {
        fuzzing::entry(bytes);
        fuzzing::record(bytes);
        chainfire::storage::migrate::fuzzing::log_database(bytes);
    }
);
