//! What accounting and the limits need to know about a request.

use super::prefix::prefix_of;
use crate::rpc::api::{LeaseRequest, StoreRequest};
use crate::rpc::message::ServiceRequest as _;
use crate::rpc::sizes::{MESSAGE_BYTES, WireSize};
use crate::types::load::Counts;
use crate::types::{KeyRange, Operation, TxnOperation, TxnRequest};

/// The levels under which Kubernetes keeps the leases that it renews with ordinary writes.
const LEASE_LEVELS: [&[u8]; 2] = [b"/leases/", b"/masterleases/"];

/// The largest request that counts as the renewal of such a lease.
const LEASE_OBJECT_BYTES_MAX: u64 = 16 * 1_024;

/// A request, or a batch of them.
#[derive(Debug, Default)]
pub(in crate::service) struct Subject {
    /// Its name in the log of slow requests, or `None` if it is expected to be slow.
    pub(super) name: Option<&'static str>,
    /// Its first range, or `None` if it is no request for keys.
    pub(super) range: Option<KeyRange>,
    /// Whether it has other ranges too.
    has_more_ranges: bool,
    pub(super) counts: Counts,
    /// The requests of a batch. Consecutive ones with the same prefix may be merged.
    pub(super) batch: Vec<(KeyRange, Counts)>,
}

impl Subject {
    /// Describes a request that is not for keys.
    pub(in crate::service) fn other(bytes: usize) -> Self {
        let counts = Counts { requests: 1, received_bytes: bytes as u64, ..Counts::default() };
        Self { counts, ..Self::default() }
    }

    /// Describes the creation of a watch, which its watcher counts as a request.
    pub(in crate::service) fn watch(bytes: usize) -> Self {
        let mut subject = Self::other(bytes);
        subject.counts.requests = 0;
        subject
    }

    pub(in crate::service) fn range(range: &KeyRange) -> Self {
        Self { name: Some("range"), range: Some(range.clone()), ..Self::other(range.wire_bytes()) }
    }

    pub(in crate::service) fn txn(txn: &TxnRequest) -> Self {
        let mut subject = Self { name: Some("txn"), ..Self::other(txn.wire_bytes()) };
        subject.add_txn(txn, true);
        subject
    }

    pub(in crate::service) fn write(operation: &Operation) -> Self {
        let (name, range, leases) = match operation {
            Operation::Txn(txn) => return Self::txn(txn),
            Operation::Put(put) => ("put", Some(KeyRange::single(put.key.clone())), put.lease != 0),
            Operation::DeleteRange(delete) => ("delete_range", Some(delete.range.clone()), false),
            other => ("write", None, matches!(other, Operation::GrantLease(_))),
        };
        let mut subject = Self { name: Some(name), range, ..Self::other(operation.wire_bytes()) };
        subject.counts.leases = leases.into();
        subject
    }

    pub(in crate::service) fn lease(request: &LeaseRequest) -> Self {
        let mut subject = Self { name: Some("lease"), ..Self::other(request.wire_bytes()) };
        if let LeaseRequest::KeepAlive { ids } = request {
            (subject.name, subject.counts.leases) = (Some("lease_renew"), ids.len() as u64);
        }
        subject
    }

    /// Describes a native call, or returns `None` if a watcher counts it. A batch keeps each of its
    /// ranges unless it `may_merge` them.
    pub(super) fn call(call: &StoreRequest, may_merge: bool) -> Option<Self> {
        Some(match call {
            StoreRequest::Watch { .. } => return None,
            StoreRequest::Write { request } => Self::write(&request.operation),
            StoreRequest::Range { request } => Self::range(&request.range),
            StoreRequest::ReadTxn { request, .. } => Self::txn(request),
            StoreRequest::Lease { request } => Self::lease(request),
            StoreRequest::Ranges { requests } => {
                let part = |range: &KeyRange| Self::other(range.wire_bytes()).counts;
                let mut batch = Self { name: Some("ranges"), ..Self::default() };
                for request in requests {
                    batch.add_to_batch(Some(&request.range), part(&request.range), may_merge);
                }
                batch
            }
            StoreRequest::Writes { requests } => {
                let mut batch = Self { name: Some("writes"), ..Self::default() };
                for write in requests.iter().map(|request| Self::write(&request.operation)) {
                    batch.add_to_batch(write.range.as_ref(), write.counts, may_merge);
                }
                batch
            }
            other => Self::other(other.bytes().saturating_sub(MESSAGE_BYTES)),
        })
    }

    fn add_to_batch(&mut self, range: Option<&KeyRange>, counts: Counts, may_merge: bool) {
        self.counts += counts;
        let Some(range) = range else { return };
        match self.batch.last_mut() {
            Some((last, sum)) if may_merge && prefix_of(&last.key) == prefix_of(&range.key) => {
                *sum += counts;
            }
            _ => {
                self.add_range(range);
                self.batch.push((range.clone(), counts));
            }
        }
    }

    fn add_range(&mut self, range: &KeyRange) {
        self.has_more_ranges |= self.range.get_or_insert_with(|| range.clone()) != range;
    }

    /// The request is not validated yet, so only one level of nested transactions is examined.
    fn add_txn(&mut self, txn: &TxnRequest, is_outermost: bool) {
        for operation in txn.success.iter().chain(&txn.failure) {
            match operation {
                TxnOperation::Range(read) => self.add_range(&read.range),
                TxnOperation::DeleteRange(delete) => self.add_range(&delete.range),
                TxnOperation::Put(put) => {
                    self.counts.leases += u64::from(put.lease != 0);
                    self.add_range(&KeyRange::single(put.key.clone()));
                }
                TxnOperation::Txn(nested) if is_outermost => self.add_txn(nested, false),
                TxnOperation::Txn(_) => self.add_range(&KeyRange::all()),
            }
        }
        for compare in &txn.compares {
            self.add_range(&compare.range);
        }
    }

    pub(in crate::service) fn bytes(&self) -> usize {
        usize::try_from(self.counts.received_bytes).unwrap_or(usize::MAX)
    }

    /// Returns whether limits apply: it is a request for keys, and not for one lease of Kubernetes.
    pub(super) fn is_limited(&self) -> bool {
        let Some(range) = &self.range else { return false };
        let is_below = |level: &&[u8]| range.key.windows(level.len()).any(|part| part == *level);
        let is_lease = range.is_single()
            && !self.has_more_ranges
            && self.counts.received_bytes <= LEASE_OBJECT_BYTES_MAX
            && LEASE_LEVELS.iter().any(is_below);
        !is_lease
    }

    /// Returns whether its first range, or that of a request in its batch, overlaps `keys`.
    pub(super) fn overlaps(&self, keys: &KeyRange) -> bool {
        let mut ranges = self.range.iter().chain(self.batch.iter().map(|(range, _)| range));
        ranges.any(|range| range.overlaps(keys))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::PutRequest;

    #[test]
    fn leases_are_never_limited_and_hide_nothing_else() {
        let put = |key: &'static str, bytes| {
            let (key, value) = (key.into(), vec![0; bytes].into());
            TxnOperation::Put(PutRequest { key, value, ..PutRequest::default() })
        };
        let is_limited =
            |success| Subject::txn(&TxnRequest { success, ..TxnRequest::default() }).is_limited();
        let lease = "/registry/leases/kube-system/kube-scheduler";
        assert!(!is_limited(vec![put(lease, 500)]));
        assert!(!is_limited(vec![put("/registry/masterleases/10.0.0.1", 500)]));
        assert!(is_limited(vec![put(lease, 500_000)]));
        assert!(is_limited(vec![put(lease, 500), put("/registry/pods/a/b", 1)]));
        assert!(Subject::range(&KeyRange::prefix("/registry/leases/")).is_limited());
        assert!(!Subject::lease(&LeaseRequest::KeepAlive { ids: vec![1] }).is_limited());
    }
}
