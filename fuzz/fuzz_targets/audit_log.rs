//! An audit log file.
#![no_main]

use chainfire::service::audit::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(fuzzing::seeds()),
    |bytes: &[u8]| chainfire_fuzz::with_file(b"", |path| fuzzing::audit_log(bytes, path))
);
