//! Snapshots of etcd, which `import --from-etcd-snapshot` reads.
#![no_main]

use chainfire::cli::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: chainfire_fuzz::plant(seeds()), |bytes: &[u8]| fuzzing::etcd_snapshot(bytes));

/// The start of a snapshot, which has its header and pages that refer to missing pages.
fn seeds() -> Vec<Vec<u8>> {
    let snapshot = include_bytes!("../../tests/data/etcd.snapshot");
    [8_192, 16_384, 65_536].map(|bytes| snapshot[..bytes].to_vec()).into()
}
