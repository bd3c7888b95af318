//! The JSON documents of `consul kv export` and `etcdctl get -w json`, which `import` reads.
#![no_main]

use chainfire::cli::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(SEEDS.map(Vec::from)),
    |bytes: &[u8]| fuzzing::import_document(bytes)
);

const SEEDS: [&str; 3] = [
    "[\n{\"key\": \"a\\u00e4\", \"flags\": 7, \"value\": \"MQ==\"},\n{\"key\": \"b/\", \"value\": null}\n]",
    "{\"header\":{\"revision\":3},\"kvs\":[{\"key\":\"Yg==\"},{\"key\":\"YQ==\",\"create_revision\":2,\
     \"mod_revision\":2,\"version\":1,\"value\":\"MQ==\",\"lease\":7}],\"count\":2}",
    "{\"count\":1,\"kvs\":[{\"key\":\"YQ==\"}],\"more\":false}",
];
