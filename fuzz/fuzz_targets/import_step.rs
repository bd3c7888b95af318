//! The requests of an import from etcd. Whatever decodes must survive a round trip.
#![no_main]

use chainfire::types::Operation;
use chainfire::types::Revision;
use chainfire::types::import::{ImportRequest, KeyChange, Step};
use chainfire::types::legacy::operations::envelope;
use libfuzzer_sys::fuzz_target;

fuzz_target!(
    init: chainfire_fuzz::plant(seeds()),
    |bytes: &[u8]| {
        if let Some(step) = Step::decode(bytes) {
            assert_eq!(Step::decode(&step.to_put().value), Some(step));
        }
        let put = Operation::Put(envelope(bytes.to_vec().into()));
        if let Some(request) = ImportRequest::from_put(&put) {
            let put = request.to_put().map(Operation::Put);
            assert_eq!(put.as_ref().and_then(ImportRequest::from_put), Some(request));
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
    let piece = ImportRequest::Piece { offset: 1, is_last: true, bytes: "piece".into() };
    let password = ImportRequest::Password { user: "user".into(), hash: Some("hash".into()) };
    let requests = steps.into_iter().map(ImportRequest::Step).chain([piece, password]);
    requests.filter_map(|request| Some(request.to_put()?.value.into())).collect()
}
