//! The frames between two nodes.
#![no_main]

use chainfire::rpc::peer::{PeerRequest, PeerResponse};
use chainfire::rpc::transport::{decode_call, decode_response};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    // Any result is acceptable, but a panic or an allocation beyond the frame's size is not.
    let _ = decode_call::<PeerRequest>(bytes);
    let _ = decode_response::<PeerResponse>(bytes);
});
