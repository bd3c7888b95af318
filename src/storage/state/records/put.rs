//! Inserts and removes records while keeping a table's links consistent.
//!
//! In a linked table, a new record takes over the link of its successor, and the successor then
//! links to the new record. A removed record passes its link to its successor. The link to the last
//! record is written at commit ([`WriteBuffers::keys_end`]).

use heed::{PutFlags, RoTxn, RwTxn};

use super::checked::CheckedTable;
use crate::storage::StorageError;
use crate::storage::layout::sealed_record::link_to;

/// Where a record is put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    /// At the position of its key.
    ByKey,
    /// At the end of the table. It is an error unless its key is the greatest.
    End,
    /// Over an existing record with this link, which this transaction has just read.
    Over(u32),
}

/// The buffers and state that a writer keeps between records.
#[derive(Debug, Default)]
pub(crate) struct WriteBuffers {
    sealed: Vec<u8>,
    /// A copy of the successor that is being relinked.
    next_key: Vec<u8>,
    next_body: Vec<u8>,
    /// The link to the last record of `keys`, if this transaction has changed it. It is written at
    /// commit.
    pub(crate) keys_end: Option<u32>,
}

impl CheckedTable {
    /// Puts a record whose body is given in parts. After an error the transaction must be dropped.
    pub(crate) fn put(
        &self,
        txn: &mut RwTxn<'_>,
        slot: Slot,
        (key, body): (&[u8], &[&[u8]]),
        buffers: &mut WriteBuffers,
    ) -> Result<(), StorageError> {
        let link = match slot {
            _ if !self.is_linked() => None,
            Slot::ByKey => Some(self.link_at(txn, key, buffers)?),
            Slot::End => {
                let before = self.end(txn, buffers)?;
                buffers.keys_end = Some(link_to(key));
                Some(before)
            }
            Slot::Over(link) => Some(link),
        };
        let flags = if slot == Slot::End { PutFlags::APPEND } else { PutFlags::empty() };
        self.store(txn, flags, (key, link, body), &mut buffers.sealed)
    }

    /// Removes a record, and returns whether it existed.
    pub(crate) fn delete(
        &self,
        txn: &mut RwTxn<'_>,
        key: &[u8],
        buffers: &mut WriteBuffers,
    ) -> Result<bool, StorageError> {
        if self.is_linked() {
            let Some((link, _)) = self.peek_linked(txn, key)? else { return Ok(false) };
            self.relink_after(txn, key, link, buffers)?;
        }
        self.remove(txn, key)
    }

    /// Returns the link for a record at `key`. An existing record keeps its link, and a new one
    /// takes over that of its successor.
    fn link_at(
        &self,
        txn: &mut RwTxn<'_>,
        key: &[u8],
        buffers: &mut WriteBuffers,
    ) -> Result<u32, StorageError> {
        match self.peek_linked(txn, key)? {
            Some((link, _)) => Ok(link),
            None => self.relink_after(txn, key, link_to(key), buffers),
        }
    }

    /// Sets the link of the first record after `key`, or of the end of the table. Returns the
    /// previous link.
    fn relink_after(
        &self,
        txn: &mut RwTxn<'_>,
        key: &[u8],
        link: u32,
        buffers: &mut WriteBuffers,
    ) -> Result<u32, StorageError> {
        let Some((next, before, body)) = self.first_after(txn, key)? else {
            let before = self.end(txn, buffers)?;
            buffers.keys_end = Some(link);
            return Ok(before);
        };
        buffers.next_key.clear();
        buffers.next_key.extend_from_slice(next);
        buffers.next_body.clear();
        buffers.next_body.extend_from_slice(body);
        let WriteBuffers { next_key, next_body, sealed, .. } = buffers;
        self.store(txn, PutFlags::empty(), (next_key, Some(link), &[next_body]), sealed)?;
        Ok(before)
    }

    /// Returns the link to the table's last record, as of this transaction.
    fn end(&self, txn: &RoTxn<'_>, buffers: &WriteBuffers) -> Result<u32, StorageError> {
        buffers.keys_end.map_or_else(|| self.stored_end(txn), Ok)
    }
}
