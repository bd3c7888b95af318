//! Putting records into a table, and removing them, so that its links stay whole.
//!
//! In a linked table a new record takes over the link of the record after it, which is linked to the
//! new one instead; a record that is removed gives its link to the one after it. The link to the
//! last record is written with the transaction ([`WriteBuffers::keys_end`]).

use heed::{PutFlags, RoTxn, RwTxn};

use super::checked::CheckedTable;
use crate::storage::StorageError;
use crate::storage::layout::sealed_record::link_to;

/// Where a record is put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    /// Wherever its key belongs.
    ByKey,
    /// After every other record of the table; an error when its key is not above theirs.
    End,
    /// Over one that has this link, which this transaction has just looked at.
    Over(u32),
}

/// What a writer keeps from one record to the next.
#[derive(Debug, Default)]
pub(crate) struct WriteBuffers {
    sealed: Vec<u8>,
    /// The record after a new one, which is linked to it.
    next_key: Vec<u8>,
    next_body: Vec<u8>,
    /// The link to the last record of `keys`, once it is known; to be written with the transaction.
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

    /// Removes a record; returns whether it was there.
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

    /// The link of a record that is put at `key`: that of the one there, or for a new one that of
    /// the record after it.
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

    /// Links the first record after `key`, or the end of the table, to `link`. Returns what it was
    /// linked to.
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

    /// The link to the table's last record, as this transaction has it.
    fn end(&self, txn: &RoTxn<'_>, buffers: &WriteBuffers) -> Result<u32, StorageError> {
        buffers.keys_end.map_or_else(|| self.stored_end(txn), Ok)
    }
}
