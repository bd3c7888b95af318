//! The tables of the state in LMDB: the only place that reads and writes their records.
//!
//! Nothing else holds an LMDB handle to these tables, so no record can be read unchecked
//! (`tests/floors.rs` makes sure of it). [`sealed_record`] describes what is stored with each record.
//!
//! # Missing records
//! Damage in LMDB's own pages can hide intact records. How a missing record is noticed depends on
//! the table:
//! - Versions are named by their key's chain, and long responses by their session. The caller
//!   treats a missing one as an error.
//! - Nothing else names the records of `keys`, so each of them links to the one before it. That a
//!   key does not exist, or that a range ends, is believed only when the links around the place fit
//!   together. The record of the tables in `meta` holds the link to the last key.
//! - The tables that are read completely at a start are counted
//!   ([`meta`](crate::storage::layout::meta)).
//!
//! # What must stay true
//! - A damaged record is never returned: the caller gets [`StorageError::Corrupt`].
//! - A walk returns keys in ascending order, or fails.
//! - All damage is reported to the hooks, whoever finds it.

use std::ops::Bound;

use heed::types::Bytes as Raw;
use heed::{CommitOrAbort, Database, PutFlags, RoRange, RoTxn, RwTxn};

use crate::failpoint::{Fault, planted};
use crate::storage::StorageError;
use crate::storage::environment::Environment;
use crate::storage::layout::meta::{TABLES_KEY, decode_tables};
use crate::storage::layout::sealed_record::{self, NO_LINK, RecordError, link_to, seal};
use crate::storage::layout::{Place, Table};

/// A record's key, link (0 when the table has none) and body.
pub(crate) type LinkedRecord<'txn> = (&'txn [u8], u32, &'txn [u8]);

/// A table of an open environment.
#[derive(Clone, Debug)]
pub(crate) struct CheckedTable {
    database: Database<'static, Raw, Raw>,
    place: Place,
    environment: Environment,
    /// Where a linked table's end is found.
    meta: Database<'static, Raw, Raw>,
}

/// Opens every table of `environment`, in the order of [`Place::ALL`], creating what is not there.
pub(crate) fn open_all(
    environment: &Environment,
) -> Result<[CheckedTable; Place::ALL.len()], StorageError> {
    let created =
        environment.heed().create_databases_and_commit(environment.write()?, |opener, txn| {
            let create = |place: Place| opener.create_database(txn, Some(place.name()));
            let created = Place::ALL.into_iter().map(create).collect::<heed::Result<Vec<_>>>()?;
            let mut created = created.into_iter();
            let created = Place::ALL.map(|_| created.next().expect("one for each place"));
            heed::Result::Ok(CommitOrAbort::<_, std::convert::Infallible>::Commit(created))
        });
    let created = created.map_err(|source| environment.error("create tables in", source))?;
    let databases = created.commit().expect("the closure above never aborts");
    let meta = databases[Table::Meta as usize];
    let mut places = Place::ALL.into_iter();
    Ok(databases.map(|database| {
        let place = places.next().expect("there are as many as databases");
        CheckedTable { database, place, environment: environment.clone(), meta }
    }))
}

impl CheckedTable {
    /// A record's body. In a linked table none is believed only when its neighbours say so.
    pub(crate) fn get<'txn>(
        &self,
        txn: &'txn RoTxn<'_>,
        key: &[u8],
    ) -> Result<Option<&'txn [u8]>, StorageError> {
        let found = self.peek(txn, key)?;
        if found.is_none() && self.place.is_linked() {
            self.confirm_missing(txn, key)?;
        }
        Ok(found)
    }

    /// A record's body, for a writer that was told already whether there is one.
    pub(crate) fn peek<'txn>(
        &self,
        txn: &'txn RoTxn<'_>,
        key: &[u8],
    ) -> Result<Option<&'txn [u8]>, StorageError> {
        Ok(self.peek_linked(txn, key)?.map(|(_, body)| body))
    }

    /// [`peek`](Self::peek), with the record's link (0 when the table has none).
    pub(crate) fn peek_linked<'txn>(
        &self,
        txn: &'txn RoTxn<'_>,
        key: &[u8],
    ) -> Result<Option<(u32, &'txn [u8])>, StorageError> {
        let found = self.database.get(txn, key).map_err(|source| self.failed("read", source))?;
        found.map(|stored| self.open(key, stored)).transpose()
    }

    /// The records of a range, ascending.
    pub(crate) fn range<'txn>(
        &'txn self,
        txn: &'txn RoTxn<'_>,
        (start, end): (Bound<&[u8]>, Bound<&'txn [u8]>),
    ) -> Result<Records<'txn>, StorageError> {
        let is_linked = self.place.is_linked();
        // One record more than is asked for tells whether those before it are all.
        let until = if is_linked { Bound::Unbounded } else { end };
        let records = self.database.range(txn, &(start, until));
        let records = records.map_err(|source| self.failed("read", source))?;
        let links = match is_linked {
            true => Some(Links { txn, end, before: self.link_before(txn, start)? }),
            false => None,
        };
        Ok(Records { table: self, records, last: None, links, left: None })
    }

    /// Every record, ascending.
    pub(crate) fn iter<'txn>(
        &'txn self,
        txn: &'txn RoTxn<'_>,
    ) -> Result<Records<'txn>, StorageError> {
        let records = self.range(txn, (Bound::Unbounded, Bound::Unbounded))?;
        Ok(Records { left: Some(self.len(txn)?), ..records })
    }

    /// How many records LMDB says there are, and the pages they lie in.
    pub(crate) fn stat(&self, txn: &RoTxn<'_>) -> Result<heed::DatabaseStat, StorageError> {
        self.database.stat(txn).map_err(|source| self.failed("read", source))
    }

    /// How many records LMDB says there are.
    pub(crate) fn len(&self, txn: &RoTxn<'_>) -> Result<u64, StorageError> {
        Ok(self.stat(txn)?.entries as u64)
    }

    /// The greatest key; none in an empty table.
    pub(crate) fn last_key<'txn>(
        &self,
        txn: &'txn RoTxn<'_>,
    ) -> Result<Option<&'txn [u8]>, StorageError> {
        let last = self.database.last(txn).map_err(|source| self.failed("read", source))?;
        last.map(|(key, stored)| self.open(key, stored).map(|_| key)).transpose()
    }

    /// The first record after `key`, with its link; none when `key` comes last.
    pub(crate) fn first_after<'txn>(
        &self,
        txn: &'txn RoTxn<'_>,
        key: &[u8],
    ) -> Result<Option<LinkedRecord<'txn>>, StorageError> {
        let after = self.database.get_greater_than(txn, key);
        let Some((after, stored)) = after.map_err(|source| self.failed("read", source))? else {
            return Ok(None);
        };
        let (link, body) = self.open(after, stored)?;
        Ok(Some((after, link, body)))
    }

    /// Stores a record with this link, sealed in `buffer`. Whoever calls it sees to the links
    /// ([`put`](Self::put)).
    pub(crate) fn store(
        &self,
        txn: &mut RwTxn<'_>,
        flags: PutFlags,
        (key, link, body): (&[u8], Option<u32>, &[&[u8]]),
        buffer: &mut Vec<u8>,
    ) -> Result<(), StorageError> {
        seal(self.place, key, link, body, buffer);
        let outcome = self.database.put_with_flags(txn, flags, key, buffer);
        outcome.map_err(|source| self.failed("write to", source))
    }

    /// Removes a record; returns whether it was there. Whoever calls it sees to the links
    /// ([`delete`](Self::delete)).
    pub(crate) fn remove(&self, txn: &mut RwTxn<'_>, key: &[u8]) -> Result<bool, StorageError> {
        self.database.delete(txn, key).map_err(|source| self.failed("write to", source))
    }

    /// Whether each of its records links to the one before.
    pub(crate) fn is_linked(&self) -> bool {
        self.place.is_linked()
    }

    /// The link to the table's last record, as it was last committed.
    pub(crate) fn stored_end(&self, txn: &RoTxn<'_>) -> Result<u32, StorageError> {
        let stored = self.meta.get(txn, TABLES_KEY);
        let Some(stored) = stored.map_err(|source| self.failed("read", source))? else {
            return Ok(NO_LINK);
        };
        let place = Place::Of(Table::Meta);
        let opened = sealed_record::open(place, TABLES_KEY, stored);
        let (_, body) = opened.map_err(|error| self.damaged(place, error))?;
        let tables = decode_tables(body).map_err(|error| self.damaged(place, error))?;
        Ok(tables.keys_end)
    }

    /// Fails when there was a record at `key`: the one after it links to the one before it.
    fn confirm_missing(&self, txn: &RoTxn<'_>, key: &[u8]) -> Result<(), StorageError> {
        let linked = match self.first_after(txn, key)? {
            Some((_, link, _)) => link,
            None => self.stored_end(txn)?,
        };
        self.confirm(linked, self.link_before(txn, Bound::Included(key))?)
    }

    /// The link to the last record before a range that begins at `start`.
    fn link_before(&self, txn: &RoTxn<'_>, start: Bound<&[u8]>) -> Result<u32, StorageError> {
        let before = match start {
            Bound::Unbounded => return Ok(NO_LINK),
            Bound::Included(start) => self.database.get_lower_than(txn, start),
            Bound::Excluded(start) => self.database.get_lower_than_or_equal_to(txn, start),
        };
        match before.map_err(|source| self.failed("read", source))? {
            None => Ok(NO_LINK),
            Some((key, stored)) => self.open(key, stored).map(|_| link_to(key)),
        }
    }

    fn confirm(&self, linked: u32, found: u32) -> Result<(), StorageError> {
        if linked == found || planted(Fault::NoChecksum) {
            return Ok(());
        }
        Err(self.damaged(self.place, RecordError::Link { linked, found }))
    }

    /// The link (0, when the table has none) and the body of a stored value, when it is what was
    /// written for `key`.
    fn open<'a>(&self, key: &[u8], stored: &'a [u8]) -> Result<(u32, &'a [u8]), StorageError> {
        sealed_record::open(self.place, key, stored)
            .map_err(|error| self.damaged(self.place, error))
    }

    #[cold]
    fn damaged(&self, place: Place, error: impl std::fmt::Display) -> StorageError {
        let path = self.environment.path().to_owned();
        let (what, reason) = (place.name(), error.to_string());
        self.environment.damage().report(StorageError::Corrupt { what, path, reason })
    }

    #[cold]
    fn failed(&self, action: &'static str, source: heed::Error) -> StorageError {
        self.environment.error(action, source)
    }
}

/// A walk over records.
pub(crate) struct Records<'txn> {
    table: &'txn CheckedTable,
    records: RoRange<'txn, Raw, Raw>,
    last: Option<&'txn [u8]>,
    links: Option<Links<'txn>>,
    /// In a walk over all of the table: how many records are still to come.
    left: Option<u64>,
}

/// What a walk over a linked table knows.
struct Links<'txn> {
    txn: &'txn RoTxn<'txn>,
    /// Where what is asked for ends.
    end: Bound<&'txn [u8]>,
    /// The link to the record before the next one.
    before: u32,
}

impl<'txn> Records<'txn> {
    /// Checks a record of a linked table; none when it lies beyond what is asked for.
    fn linked(
        &mut self,
        key: &'txn [u8],
        stored: &'txn [u8],
    ) -> Result<Option<&'txn [u8]>, StorageError> {
        let (link, body) = self.table.open(key, stored)?;
        let Some(links) = &mut self.links else { return Ok(Some(body)) };
        self.table.confirm(link, links.before)?;
        links.before = link_to(key);
        let is_beyond = match links.end {
            Bound::Unbounded => false,
            Bound::Included(end) => key > end,
            Bound::Excluded(end) => key >= end,
        };
        if is_beyond {
            // So is everything after it.
            links.end = Bound::Excluded(&[]);
        }
        Ok((!is_beyond).then_some(body))
    }

    /// The table ended: whether that is all of it.
    fn end(&mut self) -> Option<StorageError> {
        if let Some(left @ 1..) = self.left.take() {
            return Some(self.table.damaged(self.table.place, RecordError::Count { left }));
        }
        let links = self.links.take()?;
        let end = self.table.stored_end(links.txn);
        end.and_then(|end| self.table.confirm(end, links.before)).err()
    }
}

impl<'txn> Iterator for Records<'txn> {
    type Item = Result<(&'txn [u8], &'txn [u8]), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let (key, stored) = match self.records.next() {
            Some(Ok(record)) => record,
            Some(Err(source)) => return Some(Err(self.table.failed("read", source))),
            None => return self.end().map(Err),
        };
        if self.last.is_some_and(|last| last >= key) {
            return Some(Err(self.table.damaged(self.table.place, RecordError::Order)));
        }
        self.last = Some(key);
        if let Some(left) = &mut self.left {
            *left = left.saturating_sub(1);
        }
        let body = self.linked(key, stored).transpose()?;
        Some(body.map(|body| (key, body)))
    }
}
