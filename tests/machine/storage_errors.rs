//! A storage error at any read aborts the evaluation without a response.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use chainfire::machine::{
    Forgotten, KeptSignature, LeaseTotals, Session, SessionTotals, SignatureTotals, StateView,
    VersionVisitor, Visits, apply, range, read_txn,
};
use chainfire::types::{
    AccessTables, ClientId, CompareOperator, CompareTarget, DeleteRangeRequest, KeyRange, Lease,
    LeaseId, Operation, Principal, PutRequest, RangeRequest, Revision, SignatureKey, SortOrder,
    SortTarget, StagedDelete, StoreRegistry, TxnOperation, TxnRequest, VersionMeta,
};

use crate::machine::store_of;
use crate::support::memory_view::MemoryView;
use crate::support::requests::{all_of, command, compare, put_request, sorted, txn_range};

/// A view whose reads all fail after the first `reads_left`.
struct FailingView<'a> {
    inner: &'a MemoryView,
    reads_left: Cell<usize>,
}

#[derive(Debug, PartialEq, Eq)]
struct ReadFailed;

impl FailingView<'_> {
    fn read(&self) -> Result<(), ReadFailed> {
        let left = self.reads_left.get().checked_sub(1).ok_or(ReadFailed)?;
        self.reads_left.set(left);
        Ok(())
    }
}

impl StateView for FailingView<'_> {
    type Error = ReadFailed;

    fn revision(&self) -> u64 {
        self.inner.revision
    }

    fn compact_revision(&self) -> u64 {
        self.inner.compact_revision
    }

    fn staged_deletes(&self) -> &[StagedDelete] {
        self.inner.staged_deletes()
    }

    fn written(&self, key: &[u8]) -> Result<Option<VersionMeta>, ReadFailed> {
        self.read()?;
        let Ok(found) = self.inner.written(key);
        Ok(found)
    }

    /// A scan can also fail between keys.
    fn scan(
        &self,
        range: &KeyRange,
        at: u64,
        visits: &Visits<'_>,
        visit: &mut VersionVisitor<'_>,
    ) -> Result<(), ReadFailed> {
        self.read()?;
        let mut outcome = Ok(());
        let Ok(()) = self.inner.scan(range, at, visits, &mut |key, meta| {
            outcome = self.read();
            if outcome.is_err() { ControlFlow::Break(()) } else { visit(key, meta) }
        });
        outcome
    }

    fn value(&self, revision: Revision) -> Result<Bytes, ReadFailed> {
        self.read()?;
        let Ok(value) = self.inner.value(revision);
        Ok(value)
    }

    fn session(&self, client: ClientId) -> Result<Option<Session>, ReadFailed> {
        self.read()?;
        let Ok(session) = self.inner.session(client);
        Ok(session)
    }

    fn session_totals(&self, user: &Principal) -> SessionTotals {
        self.inner.session_totals(user)
    }

    fn overdue_sessions(
        &self,
        user: Option<&Principal>,
        before_ms: u64,
        limit: usize,
    ) -> Result<Vec<(ClientId, u64)>, ReadFailed> {
        self.read()?;
        let Ok(overdue) = self.inner.overdue_sessions(user, before_ms, limit);
        Ok(overdue)
    }

    fn signature(&self, key: &SignatureKey) -> Result<Option<KeptSignature>, ReadFailed> {
        self.read()?;
        let Ok(kept) = self.inner.signature(key);
        Ok(kept)
    }

    fn signature_totals(&self, user: &Principal) -> SignatureTotals {
        self.inner.signature_totals(user)
    }

    fn oldest_signatures(&self, limit: usize) -> Result<Vec<(SignatureKey, u64)>, ReadFailed> {
        self.read()?;
        let Ok(oldest) = self.inner.oldest_signatures(limit);
        Ok(oldest)
    }

    fn forgotten(&self) -> Forgotten {
        self.inner.forgotten()
    }

    fn lease(&self, id: LeaseId) -> Option<Lease> {
        self.inner.lease(id)
    }

    fn lease_totals(&self, user: &Principal) -> LeaseTotals {
        self.inner.lease_totals(user)
    }

    fn leased_keys(&self, id: LeaseId, from: &[u8], limit: usize) -> Vec<Bytes> {
        self.inner.leased_keys(id, from, limit)
    }

    fn leader_time_ms(&self) -> u64 {
        self.inner.leader_time_ms()
    }

    fn node_registry(&self) -> Arc<StoreRegistry> {
        self.inner.node_registry()
    }

    fn access(&self) -> Arc<AccessTables> {
        self.inner.access()
    }
}

/// Evaluates with 0 successful reads, then 1, and so on. Returns the number of reads that the
/// evaluation needs.
fn count_reads<T>(
    store: &MemoryView,
    evaluate: impl Fn(&FailingView<'_>) -> Result<T, ReadFailed>,
) -> usize {
    (0..1_000)
        .find(|reads| {
            let view = FailingView { inner: store, reads_left: Cell::new(*reads) };
            evaluate(&view).is_ok()
        })
        .expect("a thousand reads are enough")
}

#[test]
fn a_storage_error_anywhere_in_a_read_is_propagated() {
    let store = store_of(&[("a", "1"), ("b", "2"), ("c", "3")]);
    let by_key = RangeRequest::new(KeyRange::all());
    let by_value = sorted(KeyRange::all(), SortTarget::Value, SortOrder::Descending);
    let by_version = sorted(KeyRange::all(), SortTarget::Version, SortOrder::Ascending);
    let count = RangeRequest { count_only: true, ..by_key.clone() };
    let one = RangeRequest::new(KeyRange::single("a"));
    for (request, expected) in [(by_key, 7), (by_value, 7), (by_version, 7), (count, 4), (one, 2)] {
        let reads = count_reads(&store, |view| range(view, &request));
        assert_eq!(reads, expected, "{request:?}");
    }
    let value =
        compare(KeyRange::all(), CompareTarget::Value("0".into()), CompareOperator::Greater);
    let request = TxnRequest { compares: vec![value], ..all_of(vec![txn_range(KeyRange::all())]) };
    assert_eq!(count_reads(&store, |view| read_txn(view, &request)), 14);
}

#[test]
fn a_storage_error_anywhere_in_a_command_is_propagated() {
    let store = store_of(&[("a", "1"), ("b", "2"), ("c", "3")]);
    let put = PutRequest { prev_kv: true, ..put_request("a", "2") };
    let delete = DeleteRangeRequest { range: KeyRange::between("b", "d"), prev_kv: true };
    // Every command reads its own session and the oldest one. A put reads its key once.
    let plain = Operation::Put(put_request("a", "2"));
    assert_eq!(count_reads(&store, |view| apply(view, &command(1, 1, 1, 0, plain.clone()))), 3);
    let operations = vec![
        TxnOperation::Put(put),
        txn_range(KeyRange::all()),
        TxnOperation::DeleteRange(delete),
        txn_range(KeyRange::all()),
    ];
    let write = command(1, 1, 1, 0, Operation::Txn(all_of(operations)));
    // A scan of n keys takes n + 1 reads. The sessions take 2 and the put takes 2. The first range
    // takes 4, plus 2 for the values that the put did not write. The delete takes 3, plus 2 for
    // values. The last range takes 4, and its only value comes from the put.
    assert_eq!(count_reads(&store, |view| apply(view, &write)), 2 + 2 + 6 + 5 + 4);
}
