//! The log of slow requests.
//!
//! One id follows a write from the node that took it to the leader that had it applied: `trace` is what the
//! replicated log calls the write. The first of the two nodes also writes the id that the client and the audit
//! log know.

use std::fmt::Arguments;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::spans::{Span, Spans, export};
use crate::clock;
use crate::runtime::Tasks;
use crate::types::RequestName;

/// Lines in a second. When everything is slow, a few of them say so.
const LINES_MAX: u32 = 10;

/// Writes a line for each request that took long.
#[derive(Debug)]
pub struct SlowLog {
    /// What takes longer is slow; zero = nothing is.
    after: Duration,
    second: Mutex<Second>,
    /// Who else is told.
    spans: Option<Spans>,
}

/// What took long.
#[derive(Clone, Copy, Debug)]
pub struct SlowPart<'a> {
    /// What was done.
    pub name: &'a str,
    /// What the replicated log calls the write; none for a read.
    pub trace: Option<RequestName>,
    /// Whether it is the whole request, as the node saw it that took it.
    pub is_whole: bool,
    /// How long it took.
    pub took: Duration,
}

#[derive(Debug)]
struct Second {
    began: Instant,
    lines: u32,
    left_out: u64,
}

impl SlowLog {
    /// Has everything logged that takes longer than `after`; nothing when that is zero.
    pub fn new(after: Duration) -> Self {
        let second = Second { began: clock::monotonic(), lines: 0, left_out: 0 };
        Self { after, second: Mutex::new(second), spans: None }
    }

    /// Has a collector of traces told as well: `address` (`HOST:PORT`) takes OTLP over HTTP. `node`: the name of
    /// this node.
    pub fn told_to(self, address: Option<&str>, node: &str, tasks: &Tasks) -> Self {
        let spans = address.map(|address| export(address.to_owned(), node.to_owned(), tasks));
        Self { spans, ..self }
    }

    /// Returns how long ago `began` was, if that was long. The line is written with
    /// [`write`](Self::write).
    pub fn is_slow(&self, began: Instant) -> Option<Duration> {
        let took = clock::monotonic().saturating_duration_since(began);
        (took > self.after && !self.after.is_zero()).then_some(took)
    }

    /// Writes a line, unless there were enough in this second.
    pub fn write(&self, part: SlowPart<'_>, details: Arguments<'_>) {
        let SlowPart { name, trace, is_whole, took } = part;
        if let Some(spans) = &self.spans {
            // When the collector is behind, it is not told.
            let _ = spans.try_send(Span::new(name, details.to_string(), trace, is_whole, took));
        }
        let Some(left_out) = self.turn(clock::monotonic()) else { return };
        let trace = trace.map_or_else(String::new, |name| name.to_string());
        tracing::warn!(
            took_ms = took.as_millis(),
            left_out,
            "slow: {name} {details} trace={trace}"
        );
    }

    /// Returns how many lines were left out before this one; none when this one is left out as well.
    fn turn(&self, now: Instant) -> Option<u64> {
        let mut second = self.second.lock();
        if now.saturating_duration_since(second.began) >= Duration::from_secs(1) {
            (second.began, second.lines) = (now, 0);
        }
        if second.lines == LINES_MAX {
            second.left_out += 1;
            return None;
        }
        second.lines += 1;
        Some(std::mem::take(&mut second.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_lines_a_second_say_how_many_were_left_out() {
        let log = SlowLog::new(Duration::from_secs(1));
        let now = clock::monotonic();
        let written = (0..100).filter(|_| log.turn(now) == Some(0)).count();
        assert_eq!(written, 10);
        assert_eq!(log.turn(now + Duration::from_secs(1)), Some(90));
        assert_eq!(log.turn(now + Duration::from_secs(1)), Some(0));
    }

    #[test]
    fn only_what_takes_longer_is_slow() {
        let hour_ago = clock::monotonic() - Duration::from_secs(3_600);
        assert!(SlowLog::new(Duration::from_secs(1)).is_slow(hour_ago).is_some());
        assert_eq!(SlowLog::new(Duration::from_secs(7_200)).is_slow(hour_ago), None);
        assert_eq!(SlowLog::new(Duration::ZERO).is_slow(hour_ago), None);
    }
}
