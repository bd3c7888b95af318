//! The audit file for changes. Its lines are hash-chained, and are synced within a second
//! unless the disk is slow.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::chain::Chain;
use super::file::{AuditFile, DiskShare};
use super::line;
use super::queue::{Lost, Sink, Stamped};
use crate::clock::monotonic;
use crate::config::AuditConfig;

/// The size at which buffered lines are written. A file exceeds its size limit by no more than
/// this.
const PART_BYTES: usize = 256 * 1_024;

/// How long a line may remain unsynced.
const SYNC_EVERY: Duration = Duration::from_secs(1);

/// On a slow disk, a line may remain unsynced this many times as long as a sync takes, up to
/// [`SLOW_SYNC_EVERY_MAX`]. Otherwise these syncs would take half of the disk from the Raft log.
const SLOW_SYNC_FACTOR: u32 = 10;
const SLOW_SYNC_EVERY_MAX: Duration = Duration::from_secs(30);

/// The amount of unsynced data that triggers a sync at once. A larger sync would delay the Raft log
/// on the same disk.
const SYNC_BYTES: usize = 1_024 * 1_024;

/// A sink that appends hash-chained lines to a file.
pub(super) struct ChainedFile {
    file: AuditFile,
    chain: Chain,
    text: String,
    /// When the oldest unsynced line was written.
    unsynced: Option<Instant>,
    unsynced_bytes: usize,
    /// How long the last sync took.
    sync_time: Duration,
}

impl ChainedFile {
    pub(super) fn open(path: PathBuf, config: &AuditConfig, share: &DiskShare) -> io::Result<Self> {
        let mut file = AuditFile::open(path, config, share)?;
        let chain = file.last_line()?.and_then(|line| Chain::of(&line)).unwrap_or_default();
        Ok(Self {
            file,
            chain,
            text: String::new(),
            unsynced: None,
            unsynced_bytes: 0,
            sync_time: Duration::ZERO,
        })
    }

    fn sync_every(&self) -> Duration {
        (self.sync_time * SLOW_SYNC_FACTOR).clamp(SYNC_EVERY, SLOW_SYNC_EVERY_MAX)
    }

    fn write_part(&mut self, chain: Chain) -> io::Result<()> {
        self.file.append(self.text.as_bytes())?;
        self.chain = chain;
        self.unsynced.get_or_insert_with(monotonic);
        self.unsynced_bytes += self.text.len();
        Ok(())
    }
}

impl Sink for ChainedFile {
    fn write(&mut self, lines: &[Stamped]) -> Result<(), Lost> {
        let mut chain = self.chain;
        let mut written = 0;
        self.text.clear();
        for (number, Stamped(at, record)) in (1..).zip(lines) {
            let begin = self.text.len();
            line::write(&mut self.text, *at, record);
            chain = chain.close(&mut self.text, begin);
            if self.text.len() >= PART_BYTES || number == lines.len() {
                let lost = |error| Lost { lines: lines.len() - written, error };
                self.write_part(chain).map_err(lost)?;
                written = number;
                self.text.clear();
            }
        }
        Ok(())
    }

    fn flush(&mut self, is_last: bool) -> io::Result<()> {
        let is_due = |since: Instant| is_last || since.elapsed() >= self.sync_every();
        if self.unsynced.is_some_and(is_due) || self.unsynced_bytes >= SYNC_BYTES {
            let started = monotonic();
            self.file.sync()?;
            self.sync_time = started.elapsed();
            self.unsynced = None;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    fn flush_due_in(&self) -> Option<Duration> {
        self.unsynced.map(|since| self.sync_every().saturating_sub(since.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::chain::ChainVerifier;
    use super::super::tests::record;
    use super::*;

    fn verify(path: &Path) -> u64 {
        let mut verifier = ChainVerifier::default();
        for file in [path.with_extension("log.1"), path.to_owned()] {
            let text = std::fs::read_to_string(&file).unwrap_or_default();
            for (number, line) in (1..).zip(text.lines()) {
                verifier.check(&file, number, line).expect("unbroken");
            }
        }
        verifier.end().0
    }

    #[test]
    fn the_chain_survives_rotation_restarts_and_a_truncated_line() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let config = AuditConfig { file_bytes_max: 2_000, ..AuditConfig::default() };
        let line = |number: u64| Stamped(Duration::from_secs(number), record("x"));
        let mut changes = ChainedFile::open(path.clone(), &config, &Default::default()).unwrap();
        for number in 0..7 {
            changes.write(&[line(number)]).expect("written");
        }
        assert!(path.with_extension("log.1").exists(), "a second file was begun");
        assert_eq!(verify(&path), 7);
        drop(changes);
        let mut cut = std::fs::read(&path).unwrap();
        cut.extend_from_slice(b"{\"time\":\"2026");
        std::fs::write(&path, cut).unwrap();
        let mut changes = ChainedFile::open(path.clone(), &config, &Default::default()).unwrap();
        changes.write(&[line(8), line(9)]).expect("written");
        changes.flush(true).expect("synced");
        assert!(changes.flush_due_in().is_none());
        assert!(verify(&path) >= 4);
    }

    #[test]
    fn a_large_backlog_is_synced_early() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let mut changes =
            ChainedFile::open(path.clone(), &AuditConfig::default(), &Default::default()).unwrap();
        // The timer must not fire, however slow the machine is.
        changes.unsynced = Some(monotonic() + Duration::from_secs(3_600));
        while path.metadata().unwrap().len() < SYNC_BYTES as u64 {
            assert!(changes.flush_due_in().is_some());
            changes.write(&[Stamped(Duration::ZERO, record("x"))]).expect("written");
            changes.flush(false).expect("synced");
        }
        assert_eq!((changes.flush_due_in(), changes.unsynced_bytes), (None, 0));
    }

    #[test]
    fn the_chain_continues_if_the_file_was_rotated_before_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let line = |number: u64| Stamped(Duration::from_secs(number), record("x"));
        for number in 0..2 {
            let mut changes =
                ChainedFile::open(path.clone(), &AuditConfig::default(), &Default::default())
                    .unwrap();
            changes.write(&[line(number)]).expect("written");
            if number == 0 {
                std::fs::rename(&path, path.with_extension("log.1")).expect("moved");
            }
        }
        assert_eq!(verify(&path), 2);
    }
}
