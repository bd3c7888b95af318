//! A file of `etcdctl snapshot save`: etcd's database, and a checksum after it.
//!
//! ```text
//!   bucket "key"      revision (main u64 | "_" | sub u64 | "t" for a delete) -> the pair
//!   bucket "lease"    id u64 -> the time that it was granted for
//! ```
//!
//! The database has every revision that was not compacted. It is read twice: first to learn which
//! revision of each key is the last one, and then for the pairs.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use tokio::sync::mpsc;

use super::bolt::{Bolt, BoltError};
use super::report::{Summary, say};
use super::target::Target;
use crate::cli::failure::CommandError;
use crate::cli::global::Global;
use crate::cli::terminal::{Progress, Terminal};
use crate::etcd::wire::mvccpb::KeyValue;
use crate::sha256::Sha256;
use crate::storage::snapshot::format::MAGIC;
use crate::types::KeyRange;

/// Bytes of the checksum at the end of a snapshot. Its database has whole blocks of 512.
const CHECKSUM_BYTES: u64 = 32;
const BLOCK_BYTES: u64 = 512;

/// Length of a revision without the tombstone mark.
const REVISION_BYTES: usize = 17;

/// Pairs read ahead of the writes.
const PAIRS_AHEAD: usize = 1_024;

/// `leasepb.Lease`.
#[derive(Clone, PartialEq, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
}

/// What a file has.
#[derive(Debug, PartialEq)]
enum Found {
    Lease { id: i64, ttl: Duration },
    Pair(KeyValue),
}

/// Why a file is not read to its end.
enum Stop {
    Unreadable(BoltError),
    /// Nobody wants more of it.
    Unwanted,
}

impl From<BoltError> for Stop {
    fn from(error: BoltError) -> Self {
        Self::Unreadable(error)
    }
}

#[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
pub(super) async fn import(
    global: &Global,
    path: PathBuf,
    range: &KeyRange,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let failed = |source| CommandError::File { path: path.clone(), source };
    let mut file = File::open(&path).map_err(failed)?;
    if let Some(reason) = objection(&mut file).map_err(failed)? {
        return Err(CommandError::Etcd(format!("{} {reason}", path.display())));
    }
    let client = global.client()?.connect().await?;
    let (sender, mut found) = mpsc::channel(PAIRS_AHEAD);
    let wanted = range.clone();
    let reader = tokio::task::spawn_blocking(move || {
        read(file, &wanted, |found| sender.blocking_send(found).is_ok())
    });

    let mut target = Target::new(client);
    let mut progress = Progress::start("keys imported", None);
    let mut summary = Summary::default();
    while let Some(found) = found.recv().await {
        match found {
            Found::Lease { id, ttl } => target.grant(id, Some(ttl)).await?,
            Found::Pair(pair) => {
                let revision = pair.mod_revision.unsigned_abs();
                summary.etcd_revision = summary.etcd_revision.max(revision);
                target.put(pair).await?;
            }
        }
        target.renew_when_due().await?;
        progress.set(target.written());
    }
    // The channel also closes when the reader fails or panics.
    if let Err(Stop::Unreadable(error)) = reader.await.map_err(|error| failed(error.into()))? {
        return Err(CommandError::Etcd(format!("{}: {error}", path.display())));
    }
    target.flush().await?;
    progress.set(target.written());
    progress.finish();
    (summary.imported, summary.leases) = (target.written(), target.leases());
    say(global, terminal, || {
        let Summary { imported, leases, etcd_revision, .. } = summary;
        format!("imported {imported} keys up to revision {etcd_revision}, and {leases} leases")
    })?;
    if global.json() {
        terminal.json(&summary)?;
    }
    Ok(terminal.flush()?)
}

/// Returns why a file cannot be imported, judging by its type, length and checksum. A copy of the
/// database has no checksum.
fn objection(file: &mut File) -> io::Result<Option<&'static str>> {
    let mut magic = Vec::new();
    (&mut *file).take(MAGIC.len() as u64).read_to_end(&mut magic)?;
    if magic == MAGIC {
        return Ok(Some(
            "was saved from Chainfire, not from etcd; use 'chainfire snapshot restore'",
        ));
    }
    let bytes = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(0))?;
    match bytes % BLOCK_BYTES {
        0 => return Ok(None),
        CHECKSUM_BYTES => {}
        _ => return Ok(Some("is not an etcd database, or is truncated; save it again")),
    }
    let mut hash = Sha256::new();
    io::copy(&mut (&mut *file).take(bytes - CHECKSUM_BYTES), &mut HashWriter(&mut hash))?;
    let mut known = [0; CHECKSUM_BYTES as usize];
    file.read_exact(&mut known)?;
    Ok((hash.finish() != known).then_some("is damaged: its checksum is wrong; save it again"))
}

struct HashWriter<'a>(&'a mut Sha256);

impl io::Write for HashWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the leases, and then the last pair of each key of a range. `take` returns whether it wants
/// more.
fn read(
    file: impl Read + Seek,
    range: &KeyRange,
    mut take: impl FnMut(Found) -> bool,
) -> Result<(), Stop> {
    let damaged = |_| Stop::Unreadable(BoltError::Damaged("a record is malformed"));
    let mut database = Bolt::open(file)?;
    // First, so that damage is found before anything is written.
    let mut last: HashMap<Bytes, Vec<u8>> = HashMap::new();
    let mut before = Vec::new();
    database.visit(b"key", |revision, value| {
        if revision <= &before[..] {
            return Err(BoltError::Damaged("its revisions are out of order").into());
        }
        revision.clone_into(&mut before);
        let KeyValue { key, .. } = KeyValue::decode(value).map_err(damaged)?;
        if is_tombstone(revision)? {
            last.remove(&key);
        } else if range.contains(&key) {
            last.insert(key, revision.to_vec());
        }
        Ok::<_, Stop>(())
    })?;
    database.visit(b"lease", |_, value| {
        let Lease { id, ttl } = Lease::decode(value).map_err(damaged)?;
        let ttl = Duration::from_secs(ttl.unsigned_abs());
        if take(Found::Lease { id, ttl }) { Ok(()) } else { Err(Stop::Unwanted) }
    })?;
    database.visit(b"key", |revision, value| {
        let pair = KeyValue::decode(value).map_err(damaged)?;
        let is_last = last.get(&pair.key).is_some_and(|last| last == revision);
        if !is_last || take(Found::Pair(pair)) { Ok(()) } else { Err(Stop::Unwanted) }
    })
}

/// Returns whether a revision is marked as a delete. The last byte alone does not decide this: it
/// may belong to the sub-revision.
fn is_tombstone(revision: &[u8]) -> Result<bool, BoltError> {
    match revision.get(REVISION_BYTES..) {
        Some([]) => Ok(false),
        Some([b't']) => Ok(true),
        _ => Err(BoltError::Damaged("a revision is malformed")),
    }
}

/// Reads bytes that may be a snapshot.
#[cfg(fuzzing)]
pub(in crate::cli) fn fuzz(bytes: &[u8]) {
    let _ = read(io::Cursor::new(bytes), &KeyRange::all(), |_| true);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by etcd 3.4: see `tests/data/README.md`.
    const SNAPSHOT: &[u8] = include_bytes!("../../../../tests/data/etcd.snapshot");

    fn found(range: &KeyRange) -> Vec<Found> {
        let mut all = Vec::new();
        let read = read(io::Cursor::new(SNAPSHOT), range, |found| {
            all.push(found);
            true
        });
        assert!(read.is_ok());
        all
    }

    #[test]
    fn a_snapshot_has_the_last_pair_of_each_key() {
        let mut all = found(&KeyRange::all()).into_iter();
        let Some(Found::Lease { id: 4_660, ttl }) = all.next() else { panic!("a lease") };
        assert_eq!(ttl, Duration::from_secs(3_600));
        let pairs = all.map(|found| match found {
            Found::Pair(KeyValue { key, value, lease, .. }) => (key, value.len(), lease),
            found @ Found::Lease { .. } => panic!("{found:?}"),
        });
        let mut pairs: Vec<_> = pairs.collect();
        pairs.sort();
        // 300 keys, so that there are branches, and a value longer than a page.
        assert_eq!(pairs.len(), 303);
        for pair in [("changed", 3, 0), ("large", 20_000, 0), ("leased", 5, 4_660)] {
            let pair = (Bytes::from(pair.0), pair.1, pair.2);
            assert!(pairs.contains(&pair), "{pair:?}");
        }
        assert_eq!(found(&KeyRange::single("large")).len(), 2, "the lease too");
    }

    #[test]
    fn a_damaged_snapshot_is_read_to_an_end() {
        for at in (0..SNAPSHOT.len()).step_by(7) {
            let mut bytes = SNAPSHOT.to_vec();
            bytes[at] ^= 0x41;
            let _ = read(io::Cursor::new(&bytes), &KeyRange::all(), |_| true);
            let _ = read(io::Cursor::new(&SNAPSHOT[..at]), &KeyRange::all(), |_| true);
        }
    }
}
