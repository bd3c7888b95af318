//! The prefix of a scoped client: added to the keys of requests, and removed from those of responses.

use bytes::Bytes;

use crate::types::{
    KeyRange, KeyValue, TxnOperation, TxnOperationResponse, TxnRequest, TxnResponse,
};

/// A prefix; empty for a client that sees every key.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope(Bytes);

impl Scope {
    pub(super) fn within(&self, prefix: &[u8]) -> Self {
        Self([&self.0, prefix].concat().into())
    }

    /// Adds the prefix. An empty key stays empty, so that it is rejected as it is without a scope.
    pub(super) fn prefix_key(&self, key: &mut Bytes) {
        if !self.0.is_empty() && !key.is_empty() {
            *key = [&self.0[..], key].concat().into();
        }
    }

    pub(super) fn prefix_range(&self, range: &mut KeyRange) {
        if self.0.is_empty() {
            return;
        }
        if range.key.is_empty() && !range.is_single() {
            range.key = KeyRange::all().key;
        }
        self.prefix_key(&mut range.key);
        if range.range_end == KeyRange::all().range_end {
            range.range_end = KeyRange::prefix(self.0.clone()).range_end;
        } else {
            self.prefix_key(&mut range.range_end);
        }
    }

    pub(super) fn prefix_txn(&self, txn: &mut TxnRequest) {
        txn.compares.iter_mut().for_each(|compare| self.prefix_range(&mut compare.range));
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            match operation {
                TxnOperation::Range(request) => self.prefix_range(&mut request.range),
                TxnOperation::Put(request) => self.prefix_key(&mut request.key),
                TxnOperation::DeleteRange(request) => self.prefix_range(&mut request.range),
                TxnOperation::Txn(nested) => self.prefix_txn(nested),
            }
        }
    }

    /// Removes the prefix. Returns whether the key had it.
    pub(super) fn strip_key(&self, key: &mut Bytes) -> bool {
        let is_inside = key.len() > self.0.len() && key.starts_with(&self.0);
        if is_inside {
            bytes::Buf::advance(key, self.0.len());
        }
        is_inside
    }

    pub(super) fn strip_pairs<'a>(&self, pairs: impl IntoIterator<Item = &'a mut KeyValue>) {
        if !self.0.is_empty() {
            for pair in pairs {
                self.strip_key(&mut pair.key);
            }
        }
    }

    pub(super) fn strip_txn(&self, txn: &mut TxnResponse) {
        for response in &mut txn.responses {
            match response {
                TxnOperationResponse::Range(range) => self.strip_pairs(&mut range.kvs),
                TxnOperationResponse::Put(put) => self.strip_pairs(&mut put.prev_kv),
                TxnOperationResponse::DeleteRange(delete) => self.strip_pairs(&mut delete.prev_kvs),
                TxnOperationResponse::Txn(nested) => self.strip_txn(nested),
            }
        }
    }
}
