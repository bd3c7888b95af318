//! The steps of an exact import from etcd.

use chainfire::machine::{ApplyLimits, StateView, StoredResponse, apply_in};
use chainfire::types::import::{CLOSED, KeyChange, Mark, Step};
use chainfire::types::legacy::operations::envelope;
use chainfire::types::{Command, Operation, OperationError, Principal, Revision};

use crate::machine::{read_all, store_of};
use crate::support::memory_view::MemoryView;
use crate::support::requests::put;

fn apply(store: &mut MemoryView, format: u8, now_ms: u64, operation: Operation) -> StoredResponse {
    let command = Command {
        request_id: None,
        principal: Principal::anyone(),
        auth_revision: store.access().revision,
        leader_time_ms: now_ms,
        operation,
    };
    let Ok(applied) = apply_in(format, store, &command, &ApplyLimits::default());
    store.commit(&command, &applied.changes);
    applied.response
}

fn step(store: &mut MemoryView, step: &Step) -> Result<(), String> {
    apply(store, 2, 0, Operation::Put(step.to_put())).map(drop).map_err(|error| error.to_string())
}

fn begin(revision: u64) -> Step {
    Step::Begin { revision, source: vec![1] }
}

fn next(store: &MemoryView) -> Revision {
    Mark::of(&store.access()).unwrap().next
}

fn pair(key: &'static str, [create_revision, mod_revision, version]: [u64; 3]) -> KeyChange {
    KeyChange { key: key.into(), create_revision, mod_revision, version, ..KeyChange::default() }
}

fn append(store: &mut MemoryView, has_gaps: bool, changes: &[KeyChange]) -> Result<(), String> {
    step(store, &Step::Changes { next: next(store), has_gaps, changes: changes.to_vec() })
}

fn importing() -> MemoryView {
    let mut store = MemoryView::new();
    step(&mut store, &begin(1)).unwrap();
    store
}

#[test]
fn pairs_keep_their_revisions_and_a_transaction_may_span_steps() {
    let mut store = importing();
    append(&mut store, true, &[pair("b", [3, 40, 7]), pair("a", [90, 90, 1])]).unwrap();
    append(&mut store, true, &[pair("c", [5, 90, 2])]).unwrap();
    let advance = Step::Advance { next: Revision::new(90, 2), revision: 100 };
    step(&mut store, &advance).unwrap();
    append(&mut store, false, &[pair("b", [3, 101, 8]), pair("a", [0, 102, 0])]).unwrap();
    let finish = Step::Finish { next: next(&store), leases: Vec::new() };
    step(&mut store, &finish).unwrap();
    store.execute(put("c", "")).unwrap();
    let pairs = read_all(&store).kvs.into_iter();
    let found: Vec<_> = pairs.map(|it| [it.create_revision, it.mod_revision, it.version]).collect();
    assert_eq!(found, [[3, 101, 8], [5, 103, 3]]);
    assert_eq!(store.compact_revision(), 100);
}

#[test]
fn a_step_that_would_break_the_history_changes_nothing() {
    let mut store = importing();
    assert!(append(&mut store, true, &[pair("a", [1, 1, 1])]).unwrap_err().contains("older"));
    append(&mut store, true, &[pair("a", [2, 10, 3])]).unwrap();
    for (has_gaps, change, reason) in [
        (true, pair("b", [9, 9, 1]), "older than the store"),
        (true, pair("b", [13, 12, 1]), "impossible"),
        (true, pair("b", [2, u64::MAX, 1]), "impossible"),
        (true, pair("", [12, 12, 1]), "empty"),
        (true, KeyChange { lease: 4, ..pair("b", [12, 12, 1]) }, "lease 4"),
        (false, pair("a", [2, 12, 5]), "does not follow"),
        (false, pair("b", [2, 12, 2]), "does not follow"),
        (false, pair("b", [0, 12, 0]), "does not follow"),
    ] {
        let refusal = append(&mut store, has_gaps, &[pair("z", [11, 11, 1]), change]).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    let stale = Step::Finish { next: Revision::new(1, CLOSED), leases: Vec::new() };
    assert!(step(&mut store, &stale).unwrap_err().contains("another import"));
    assert!(apply(&mut store, 2, 0, Operation::Put(envelope("junk".into()))).is_err());
    assert_eq!((next(&store), read_all(&store).count), (Revision::new(10, 1), 1));
}

#[test]
fn an_import_begins_only_in_format_2_and_in_a_store_without_other_writes() {
    let first = apply(&mut MemoryView::new(), 1, 0, Operation::Put(begin(1).to_put()));
    assert_eq!(first, Err(OperationError::EmptyKey));
    assert!(step(&mut store_of(&[("a", "")]), &begin(2)).unwrap_err().contains("in use"));
    assert!(step(&mut store_of(&[("a", "")]), &Step::Abandon).unwrap_err().contains("no import"));

    let mut store = importing();
    append(&mut store, true, &[pair("a", [5, 5, 1])]).unwrap();
    let finish = Step::Finish { next: Revision::new(5, 1), leases: Vec::new() };
    step(&mut store, &finish).unwrap();
    step(&mut store, &begin(5)).unwrap();
    let finish = Step::Finish { next: Revision::new(5, CLOSED), leases: Vec::new() };
    step(&mut store, &finish).unwrap();
    store.execute(put("b", "")).unwrap();
    assert!(step(&mut store, &begin(6)).unwrap_err().contains("in use"));
}

#[test]
fn an_import_blocks_writes_and_expiry_and_renews_every_lease_when_it_finishes() {
    let mut store = importing();
    step(&mut store, &Step::Leases { granted: vec![(-7, 10)], removed: Vec::new() }).unwrap();
    append(&mut store, true, &[KeyChange { lease: -7, ..pair("a", [5, 5, 1]) }]).unwrap();
    step(&mut store, &Step::Leases { granted: Vec::new(), removed: vec![-7] }).unwrap();
    for operation in [put("b", ""), Operation::ExpireLease { id: -7, deadline_ms: 10_000 }] {
        let refusal = apply(&mut store, 2, 60_000, operation).unwrap_err();
        assert!(refusal.to_string().contains("import from etcd"), "{refusal}");
    }
    let finish = Step::Finish { next: next(&store), leases: vec![-7, 8] };
    step(&mut store, &finish).unwrap();
    assert_eq!(store.lease(-7).unwrap().deadline_ms, 70_000);
    assert_eq!(store.leased_keys(-7, &[], 9), ["a"]);
}

#[test]
fn the_bytes_of_a_step_are_fixed() {
    let changes = vec![KeyChange { value: "v".into(), lease: -1, ..pair("k", [2, 3, 4]) }];
    let step = Step::Changes { next: Revision::new(5, 6), has_gaps: true, changes };
    assert_eq!(step.to_put().value[..], [1, 2, 5, 6, 1, 1, 1, b'k', 1, b'v', 3, 2, 4, 1]);
}
