//! The frames between a client and a node.
#![no_main]

use chainfire::rpc::api::{StoreRequest, StoreResponse};
use chainfire::rpc::transport::{decode_call, decode_response};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    // Any result is acceptable, but a panic or an allocation beyond the frame's size is not.
    let _ = decode_call::<StoreRequest>(bytes);
    let _ = decode_response::<StoreResponse>(bytes);
});
