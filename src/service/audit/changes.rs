//! The file of changes. Each line is tied to the one before, and is on the disk within a second.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::chain::Chain;
use super::file::AuditFile;
use super::line;
use super::queue::{Lost, Sink, Stamped};
use crate::clock::monotonic;
use crate::config::AuditConfig;

/// Most bytes that are written at once: a file grows beyond its bound by no more than that.
const PART_BYTES: usize = 256 * 1_024;

/// How long a line may wait for the disk.
const SYNC_EVERY: Duration = Duration::from_secs(1);

/// So many bytes are synced without waiting longer: a large sync would hold up the log on the same disk.
const SYNC_BYTES: usize = 1_024 * 1_024;

/// See the module.
pub(super) struct Changes {
    file: AuditFile,
    chain: Chain,
    text: String,
    /// Since when something waits for the disk.
    unsynced: Option<Instant>,
    unsynced_bytes: usize,
}

impl Changes {
    pub(super) fn open(path: PathBuf, config: &AuditConfig) -> io::Result<Self> {
        let mut file = AuditFile::open(path, config)?;
        let chain = file.last_line()?.and_then(|line| Chain::of(&line)).unwrap_or_default();
        Ok(Self { file, chain, text: String::new(), unsynced: None, unsynced_bytes: 0 })
    }

    fn write_part(&mut self, chain: Chain) -> io::Result<()> {
        self.file.append(self.text.as_bytes())?;
        self.chain = chain;
        self.unsynced.get_or_insert_with(monotonic);
        self.unsynced_bytes += self.text.len();
        Ok(())
    }
}

impl Sink for Changes {
    fn write(&mut self, lines: &[Stamped]) -> Result<(), Lost> {
        let (mut chain, mut written) = (self.chain, 0);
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

    fn rest(&mut self, is_last: bool) -> io::Result<()> {
        let is_due = |since: Instant| is_last || since.elapsed() >= SYNC_EVERY;
        if self.unsynced.is_some_and(is_due) || self.unsynced_bytes >= SYNC_BYTES {
            self.file.sync()?;
            (self.unsynced, self.unsynced_bytes) = (None, 0);
        }
        Ok(())
    }

    fn rests_within(&self) -> Option<Duration> {
        self.unsynced.map(|since| SYNC_EVERY.saturating_sub(since.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::chain::Follower;
    use super::super::tests::record;
    use super::*;

    fn follow(path: &Path) -> u64 {
        let mut follower = Follower::default();
        for file in [path.with_extension("log.1"), path.to_owned()] {
            let text = std::fs::read_to_string(&file).unwrap_or_default();
            for (number, line) in (1..).zip(text.lines()) {
                follower.check(&file, number, line).expect("unbroken");
            }
        }
        follower.end().0
    }

    #[test]
    fn the_chain_goes_on_over_files_restarts_and_a_line_that_was_cut_off() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let config = AuditConfig { file_bytes_max: 2_000, ..AuditConfig::default() };
        let line = |number: u64| Stamped(Duration::from_secs(number), record("x"));
        let mut changes = Changes::open(path.clone(), &config).unwrap();
        for number in 0..7 {
            changes.write(&[line(number)]).expect("written");
        }
        assert!(path.with_extension("log.1").exists(), "a second file was begun");
        assert_eq!(follow(&path), 7);
        drop(changes);
        let mut cut = std::fs::read(&path).unwrap();
        cut.extend_from_slice(b"{\"time\":\"2026");
        std::fs::write(&path, cut).unwrap();
        let mut changes = Changes::open(path.clone(), &config).unwrap();
        changes.write(&[line(8), line(9)]).expect("written");
        changes.rest(true).expect("synced");
        assert!(changes.rests_within().is_none());
        assert!(follow(&path) >= 4);
    }

    #[test]
    fn many_lines_are_synced_before_their_time() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let mut changes = Changes::open(path.clone(), &AuditConfig::default()).unwrap();
        // The time is not up, however slow the machine is.
        changes.unsynced = Some(monotonic() + Duration::from_secs(3_600));
        while path.metadata().unwrap().len() < SYNC_BYTES as u64 {
            assert!(changes.rests_within().is_some());
            changes.write(&[Stamped(Duration::ZERO, record("x"))]).expect("written");
            changes.rest(false).expect("synced");
        }
        assert_eq!((changes.rests_within(), changes.unsynced_bytes), (None, 0));
    }

    #[test]
    fn the_chain_goes_on_when_the_file_was_moved_away_before_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let line = |number: u64| Stamped(Duration::from_secs(number), record("x"));
        for number in 0..2 {
            let mut changes = Changes::open(path.clone(), &AuditConfig::default()).unwrap();
            changes.write(&[line(number)]).expect("written");
            if number == 0 {
                std::fs::rename(&path, path.with_extension("log.1")).expect("moved");
            }
        }
        assert_eq!(follow(&path), 2);
    }
}
