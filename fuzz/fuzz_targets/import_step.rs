//! The steps of an import from etcd and its progress record: what decodes encodes to the same.
#![no_main]

use chainfire::types::Revision;
use chainfire::types::import::{KeyChange, Mark, Step};
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(seeds()),
    |bytes: &[u8]| {
        if let Some(step) = Step::decode(bytes) {
            assert_eq!(Step::decode(&step.to_put().value), Some(step));
        }
        if let Some(mark) = Mark::decode(bytes) {
            assert_eq!(Mark::decode(&mark.encode()), Some(mark));
        }
    }
);

fn seeds() -> Vec<Vec<u8>> {
    let next = Revision::new(2, 1);
    let change = KeyChange { key: "key".into(), value: "value".into(), ..KeyChange::default() };
    let steps = [
        Step::Begin { revision: 1, source: vec![7, u64::MAX] },
        Step::Leases { granted: vec![(7, 60)], removed: vec![8] },
        Step::Changes { next, has_gaps: true, changes: vec![change] },
        Step::Finish { next, leases: vec![7] },
    ];
    let mark = Mark { is_importing: true, next, source: vec![7] }.encode();
    steps.iter().map(|step| step.to_put().value).chain([mark]).map(Vec::from).collect()
}
