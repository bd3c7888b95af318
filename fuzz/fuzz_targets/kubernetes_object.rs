//! The values of a Kubernetes API server, which `get` and `watch` decode.
#![no_main]

use chainfire::cli::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(SEEDS.map(Vec::from)),
    |bytes: &[u8]| fuzzing::kubernetes_object(bytes)
);

/// `fuzz/seeds` has values that a real API server stored.
const SEEDS: [&[u8]; 4] = [
    b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x05\x0a\x03\x0a\x01a",
    b"k8s:enc:kms:v2:name:ciphertext",
    b"\xd9\xd9\xf7\xa3\x4aapiVersion\x42v1\x44kind\x41A\x41a\x82\xf9\x3e\x00\xd6\x41\xff",
    br#"{"apiVersion":"v1","kind":"A","fieldsV1":{"a":[1.5,"\u001b"]}}"#,
];
