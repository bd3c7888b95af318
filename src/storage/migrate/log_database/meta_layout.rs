//! The records in the log's `meta` table.
//!
//! ```text
//! key          value: an envelope of version 1 around, in postcard
//! "format"     u32        the layout of this environment
//! "log"        LogRecord  all other metadata of the log
//! ```
//!
//! `LogRecord` is a single record that always exists, so its absence always means corruption. The
//! vote is stored separately.

use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::position::JournalPosition;
use crate::storage::StorageError;
use crate::storage::envelope::{self, EnvelopeError};
use crate::storage::log::LostRecord;
use crate::types::LogId;

/// The newest layout of the environment this release reads.
pub(super) const LOG_FORMAT_VERSION: u32 = 2;

/// The newest version of a record this release reads.
const RECORD_VERSION: u8 = 1;

/// A record of the `meta` table.
pub(super) trait MetaRecord: Serialize + DeserializeOwned {
    /// The key.
    const KEY: &'static str;
    /// The record's name in error messages.
    const NAME: &'static str;

    /// Decodes the record.
    fn unseal(bytes: &[u8]) -> Result<Self, EnvelopeError> {
        envelope::unseal(RECORD_VERSION, bytes)
    }
}

/// The layout of the environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
pub(super) struct FormatRecord(pub(super) u32);

/// The metadata of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, serde::Deserialize)]
pub(super) struct LogRecord {
    /// The last entry in the tables, or the last purged entry if none follows it.
    pub(super) last: Option<LogId>,
    /// The last purged entry. Entries up to it are never read.
    pub(super) purged: Option<LogId>,
    /// An entry known to be committed. It may lag behind the commit index.
    pub(super) committed: Option<LogId>,
    /// The checkpointed position of the journal, or `None` if there is no journal.
    pub(super) journal: Option<JournalRecord>,
    /// Acknowledged entries that were lost and have not been received again.
    pub(super) lost: Option<LostRecord>,
}

/// The checkpointed position of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
pub(super) struct JournalRecord {
    /// The salt in each of its blocks.
    pub(super) salt: u64,
    /// The size of each of its segments.
    pub(super) segment_bytes: u64,
    /// The last record whose writes are in the tables.
    pub(super) sequence: u64,
    /// The position of the next record. If it does not fit there, it is at the start of the other
    /// segment.
    pub(super) position: JournalPosition,
    /// Whether the log was closed cleanly, so that no record follows.
    pub(super) closed: bool,
}

impl MetaRecord for FormatRecord {
    const KEY: &'static str = "format";
    const NAME: &'static str = "the format record";
}

impl MetaRecord for LogRecord {
    const KEY: &'static str = "log";
    const NAME: &'static str = "the log record";
}

/// Decodes a record. `path` names the environment in the error.
pub(super) fn decode<R: MetaRecord>(path: &Path, bytes: &[u8]) -> Result<R, StorageError> {
    R::unseal(bytes).map_err(|error| StorageError::envelope(R::NAME, path, &error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::log::record::{decode_log_id, encode_log_id};

    fn encode<R: MetaRecord>(record: &R) -> Vec<u8> {
        envelope::seal(RECORD_VERSION, record)
    }

    const LOG_ID: LogId = LogId { term: 3, index: 300 };

    const RECORD: LogRecord = LogRecord {
        last: Some(LOG_ID),
        purged: None,
        committed: Some(LogId { term: 2, index: 9 }),
        journal: Some(JournalRecord {
            salt: 300,
            segment_bytes: 8192,
            sequence: 7,
            position: JournalPosition { segment: 1, block: 5 },
            closed: false,
        }),
        lost: Some(LostRecord { last: None }),
    };

    #[test]
    fn the_bodies_of_records_are_pinned() {
        assert_eq!(encode(&FormatRecord(1))[5..], [1]);
        assert_eq!(
            encode(&RECORD)[5..],
            [1, 3, 0xAC, 2, 0, 1, 2, 9, 1, 0xAC, 2, 0x80, 64, 7, 1, 5, 0, 1, 0]
        );
        assert_eq!(encode_log_id(LOG_ID)[5..], [3, 0xAC, 2]);
    }

    #[test]
    fn every_record_round_trips() {
        let path = Path::new("/d/log");
        assert_eq!(decode::<LogRecord>(path, &encode(&RECORD)).unwrap(), RECORD);
        assert_eq!(decode_log_id(&encode_log_id(LOG_ID)), Ok(LOG_ID));
    }

    #[test]
    fn a_flipped_bit_names_the_record() {
        let mut bytes = encode(&RECORD);
        bytes[5] ^= 8;
        let message = decode::<LogRecord>(Path::new("/d/log"), &bytes).unwrap_err().to_string();
        assert!(message.starts_with("the log record in /d/log is corrupt"), "{message}");
    }

    #[test]
    fn merging_losses_keeps_the_higher_or_unknown_bound() {
        let known = |index| LostRecord { last: Some(LogId { term: 3, index }) };
        assert_eq!(known(5).and(None), known(5));
        assert_eq!(known(5).and(Some(known(9))), known(9));
        assert_eq!(known(5).and(Some(LostRecord { last: None })), LostRecord { last: None });
        assert_eq!(LostRecord { last: None }.and(Some(known(5))), LostRecord { last: None });
    }
}
