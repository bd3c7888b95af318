//! The YAML configuration file of `chainfire etcd`, and the URLs in it.
#![no_main]

use chainfire::cli::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(SEEDS.map(Vec::from)),
    |bytes: &[u8]| {
        if let Ok(text) = std::str::from_utf8(bytes) {
            fuzzing::etcd_configuration(text);
        }
    }
);

const SEEDS: [&str; 3] = [
    "name: 'a' # a comment\ndata-dir:\nquota-backend-bytes: 8589934592\nenable-pprof: true\n\
     listen-client-urls: http://localhost:2379,https://[::1]:2379\n",
    "client-transport-security: &tls\n  cert-file: \"a\\tb\"\n  client-cert-auth: !!bool false\n\
     peer-transport-security: *tls\nlog-outputs: [stderr, {a: 1.5}]\n",
    "---\ncipher-suites:\n  - &a [x, x]\n  - &b [*a, *a]\n  - [*b, *b]\nname: >-\n  a\n  b\n...\n",
];
