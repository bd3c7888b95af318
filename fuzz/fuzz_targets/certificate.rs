//! The fields that Chainfire parses from certificates itself: the client's name and the expiry
//! date.
#![no_main]

use chainfire::etcd::fuzzing::common_name;
use chainfire::net::tls::fuzzing::not_after;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    // Any result is acceptable, but a panic is not.
    not_after(bytes);
    common_name(bytes);
});
