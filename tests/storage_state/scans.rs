//! Transactions whose ranges the leader has scanned at an earlier revision.

use chainfire::machine::{ApplyLimits, RequestRules, StoredResponse, apply_logged, scan_txn};
use chainfire::storage::StateStore;
use chainfire::types::command_format::COMMAND_FORMAT_4;
use chainfire::types::scanned::Scanned;
use chainfire::types::{
    CompactRequest, Compare, CompareOperator, CompareTarget, DeleteRangeRequest, KeyRange,
    LogCommand, LogOperation, Operation, OperationError, PutRequest, RangeRequest, TxnOperation,
    TxnRequest,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::storage_state::support::{command, execute, manual_flush, open};

const RULES: RequestRules = RequestRules::of_format(COMMAND_FORMAT_4);

fn put(key: String, value: u8) -> PutRequest {
    PutRequest { key: key.into(), value: vec![value].into(), ..PutRequest::default() }
}

fn key(random: &mut StdRng) -> String {
    format!("k{:02}", random.random_range(0..12))
}

fn range(random: &mut StdRng) -> KeyRange {
    let (one, other) = (key(random), key(random));
    match one.cmp(&other) {
        std::cmp::Ordering::Less => KeyRange::between(one, other),
        std::cmp::Ordering::Equal => KeyRange::single(one),
        std::cmp::Ordering::Greater => KeyRange::between(other, one),
    }
}

fn txn(random: &mut StdRng, revision: u64, depth: u32) -> TxnRequest {
    let compare = |random: &mut StdRng| {
        let (target, operator) = match random.random_range(0..4) {
            0 => (CompareTarget::Value(vec![0].into()), CompareOperator::Greater),
            1 => (CompareTarget::Version(0), CompareOperator::Greater),
            2 => (CompareTarget::CreateRevision(0), CompareOperator::Equal),
            _ => (CompareTarget::ModRevision(revision + 1), CompareOperator::Less),
        };
        Compare { range: range(random), target, operator }
    };
    let operation = |random: &mut StdRng| match random.random_range(0..8) {
        0 => TxnOperation::Put(put(key(random), 1)),
        1 => TxnOperation::DeleteRange(DeleteRangeRequest { range: range(random), prev_kv: false }),
        2 if depth > 0 => TxnOperation::Txn(txn(random, revision, depth - 1)),
        _ => TxnOperation::Range(RangeRequest {
            limit: random.random_range(0..3),
            count_only: random.random(),
            skip_count: random.random_ratio(1, 4),
            revision: if random.random_ratio(1, 5) { revision } else { 0 },
            ..RangeRequest::new(range(random))
        }),
    };
    TxnRequest {
        compares: (0..random.random_range(0..3)).map(|_| compare(random)).collect(),
        success: (0..3).map(|_| operation(random)).collect(),
        failure: (0..3).map(|_| operation(random)).collect(),
    }
}

fn scan(store: &StateStore, request: &TxnRequest, limits: &ApplyLimits) -> Scanned {
    scan_txn(&store.view().expect("read"), request, limits, RULES).expect("read")
}

/// Returns the responses with and without the results of the scan, and checks that equal responses
/// come with equal changes.
fn responses(
    store: &StateStore,
    (request, scanned): (TxnRequest, Scanned),
    limits: &ApplyLimits,
) -> [StoredResponse; 2] {
    let plain = LogCommand::from(command(Operation::Txn(request.clone())));
    let operation = LogOperation::ScannedTxn(Box::new((request, scanned)));
    let encoded = LogCommand { operation, ..plain.clone() }.encode_in(COMMAND_FORMAT_4);
    let view = store.view().expect("read");
    let [with, without] = [LogCommand::decode(&encoded).expect("decoded").0, plain]
        .map(|command| apply_logged(COMMAND_FORMAT_4, &view, &command, limits).expect("read"));
    assert!(with.response != without.response || with.changes == without.changes);
    [with.response, without.response]
}

#[tokio::test]
async fn a_scan_changes_no_outcome_whatever_is_written_after_it() {
    let directory = tempfile::tempdir().expect("created");
    let (store, _fatal) = open(directory.path(), manual_flush()).expect("opened");
    let (mut random, limits) = (StdRng::seed_from_u64(1), ApplyLimits::default());
    for round in 0..3_000 {
        let revision = store.applied().borrow().revision;
        let request = txn(&mut random, revision, 2);
        let scanned = scan(&store, &request, &limits);
        for _ in 0..random.random_range(0..4) {
            let range = range(&mut random);
            let operation = match random.random_range(0..20) {
                0..3 => Operation::DeleteRange(DeleteRangeRequest { range, prev_kv: false }),
                3 => Operation::Compact(CompactRequest { revision: revision + 1 }),
                _ => Operation::Put(put(key(&mut random), random.random_range(0..8))),
            };
            execute(&store, operation).await;
        }
        if round % 100 == 0 {
            store.flush().await.expect("written");
        }
        let [with, without] = responses(&store, (request.clone(), scanned), &limits);
        assert_eq!(with, without, "round {round}: {request:?}");
    }
}

#[tokio::test]
async fn apply_does_not_repeat_the_scans_of_the_leader() {
    let directory = tempfile::tempdir().expect("created");
    let (store, _fatal) = open(directory.path(), manual_flush()).expect("opened");
    for number in 0..500 {
        execute(&store, Operation::Put(put(format!("k{number}"), 1))).await;
    }
    let (range, target) = (KeyRange::prefix("k"), CompareTarget::Version(0));
    let page = RangeRequest { limit: 1, ..RangeRequest::new(range.clone()) };
    let request = TxnRequest {
        compares: vec![Compare { range, target, operator: CompareOperator::Greater }; 16],
        success: vec![TxnOperation::Put(put("k-new".into(), 1)), TxnOperation::Range(page)],
        failure: Vec::new(),
    };
    // 32 visits are fewer than one scan takes.
    let (all, few) =
        (ApplyLimits::default(), ApplyLimits { keys_visited_max: 1, ..Default::default() });
    let (scanned, too_long) = (scan(&store, &request, &all), scan(&store, &request, &few));
    execute(&store, Operation::Put(put("k-meanwhile".into(), 1))).await;
    let [_, expected] = responses(&store, (request.clone(), scanned.clone()), &all);
    let refused = Err(OperationError::TooManyKeysVisited { max: 32 });
    assert_eq!(responses(&store, (request.clone(), scanned), &few), [expected, refused]);
    let [with, _] = responses(&store, (request, too_long), &all);
    assert!(matches!(with, Err(OperationError::TooManyKeysVisited { .. })), "{with:?}");
}
