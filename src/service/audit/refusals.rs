//! The audit file for refusals. Anyone can cause any number of refusals, so their lines are
//! rate-limited. The excess is counted and written as summary lines.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::file::{AuditFile, DiskShare};
use super::line;
use super::queue::{Lost, Sink, Stamped};
use super::{AuditRecord, Decision};
use crate::clock::{self, monotonic};
use crate::config::AuditConfig;

/// How long refusals are counted before summaries are written.
const WINDOW: Duration = Duration::from_secs(10);
/// The maximum number of individual lines in a window, in total and for each address.
const LINES_MAX: usize = 1_000;
const LINES_PER_ADDRESS_MAX: usize = 100;

/// A rate-limited sink for refusals.
pub(super) struct Refusals {
    file: AuditFile,
    window: Window,
}

/// The refusals since `begun`.
#[derive(Default)]
struct Window {
    begun: Option<Instant>,
    written: usize,
    by_address: HashMap<Option<IpAddr>, usize>,
    /// Counts by action and reason. Both come from a small fixed set, so the map is bounded.
    summed: BTreeMap<(&'static str, &'static str), u64>,
}

impl Window {
    /// Returns whether a refusal gets its own line. Otherwise it is counted for the summary.
    fn count(&mut self, record: &AuditRecord) -> bool {
        self.begun.get_or_insert_with(monotonic);
        let address = record.caller.peer.map(|peer| peer.ip());
        let of_one = self.by_address.get(&address).copied().unwrap_or_default();
        if self.written < LINES_MAX && of_one < LINES_PER_ADDRESS_MAX {
            self.written += 1;
            self.by_address.insert(address, of_one + 1);
            return true;
        }
        let Decision::Refused(reason) = record.decision else { return true };
        *self.summed.entry((record.action, reason)).or_default() += 1;
        false
    }

    fn has_elapsed(&self) -> bool {
        self.begun.is_some_and(|begun| begun.elapsed() >= WINDOW)
    }
}

impl Refusals {
    pub(super) fn open(path: PathBuf, config: &AuditConfig, share: &DiskShare) -> io::Result<Self> {
        Ok(Self { file: AuditFile::open(path, config, share)?, window: Window::default() })
    }

    fn append(&mut self, text: &str) -> io::Result<()> {
        for line in text.lines() {
            tracing::warn!(target: "chainfire::audit", "{line}");
        }
        self.file.append(text.as_bytes())
    }
}

impl Sink for Refusals {
    fn write(&mut self, lines: &[Stamped]) -> Result<(), Lost> {
        let mut text = String::new();
        let mut count = 0;
        for Stamped(at, record) in lines {
            if self.window.count(record) {
                line::write(&mut text, *at, record);
                text.push_str("}\n");
                count += 1;
            }
        }
        if text.is_empty() {
            Ok(())
        } else {
            self.append(&text).map_err(|error| Lost { lines: count, error })
        }
    }

    fn flush(&mut self, is_last: bool) -> io::Result<()> {
        if !is_last && !self.window.has_elapsed() {
            return Ok(());
        }
        let ended = std::mem::take(&mut self.window);
        let mut text = String::new();
        for ((action, reason), times) in ended.summed {
            line::write_summary(&mut text, clock::wall(), action, reason, times);
        }
        if text.is_empty() { Ok(()) } else { self.append(&text) }
    }

    fn flush_due_in(&self) -> Option<Duration> {
        self.window.begun.map(|begun| WINDOW.saturating_sub(begun.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::record;
    use super::*;

    #[test]
    fn a_flood_is_summarized() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("refused.log");
        let mut refusals =
            Refusals::open(path.clone(), &AuditConfig::default(), &Default::default()).unwrap();
        let from = |address: u32| {
            let mut refused =
                AuditRecord { decision: Decision::Refused("unsigned"), ..record("x") };
            let caller = std::sync::Arc::make_mut(&mut refused.caller);
            caller.peer = Some((std::net::Ipv4Addr::from_bits(address), 1).into());
            Stamped(Duration::ZERO, refused)
        };
        let flood: Vec<_> = (0..20_000).map(|_| from(1)).collect();
        refusals.write(&flood).expect("written");
        refusals.write(&[from(2)]).expect("another address has its own lines");
        refusals.write(&(3..5_000).map(from).collect::<Vec<_>>()).expect("written");
        refusals.flush(false).expect("nothing is due");
        refusals.flush(true).expect("the end");
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text.lines().count(), LINES_MAX + 1);
        assert_eq!(text.matches("\"peer\":\"0.0.0.1:1\"").count(), LINES_PER_ADDRESS_MAX);
        assert!(text.contains("\"peer\":\"0.0.0.2:1\""));
        let last: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
        let summed = 20_000 + 1 + 4_997 - LINES_MAX;
        assert_eq!((&last["reason"], &last["times"]), (&"unsigned".into(), &summed.into()));
    }
}
