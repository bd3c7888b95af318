//! What was measured.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;

/// The longest latency told apart, in microseconds: an hour.
const LATENCY_MAX_US: u64 = 3_600_000_000;

/// Latencies of what succeeded, counts of what did not.
#[derive(Debug)]
pub(crate) struct Tally {
    latencies_us: Histogram<u64>,
    errors: BTreeMap<Cow<'static, str>, u64>,
    /// From the first operation begun to the last one answered.
    pub(crate) elapsed: Duration,
    /// What watches told of meanwhile; none where there are no watches.
    pub(crate) events: Option<Box<Self>>,
}

impl Tally {
    pub(crate) fn new() -> Self {
        let latencies_us = Histogram::new_with_bounds(1, LATENCY_MAX_US, 3)
            .expect("the bounds are in order and three digits are allowed");
        Self { latencies_us, errors: BTreeMap::new(), elapsed: Duration::ZERO, events: None }
    }

    /// One operation succeeded.
    pub(crate) fn succeeded(&mut self, latency: Duration) {
        let latency_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latencies_us.saturating_record(latency_us.max(1));
    }

    /// One operation did not.
    pub(crate) fn failed(&mut self, kind: Cow<'static, str>) {
        *self.errors.entry(kind).or_default() += 1;
    }

    /// How many succeeded.
    pub(crate) fn operations(&self) -> u64 {
        self.latencies_us.len()
    }

    /// How many did not, by kind.
    pub(crate) fn errors(&self) -> &BTreeMap<Cow<'static, str>, u64> {
        &self.errors
    }

    /// The kind of error seen most.
    pub(crate) fn most_frequent_error(&self) -> Option<&str> {
        self.errors.iter().max_by_key(|(_, count)| **count).map(|(kind, _)| kind.as_ref())
    }

    /// Successes a second.
    pub(crate) fn rate(&self) -> f64 {
        let seconds = self.elapsed.as_secs_f64();
        if seconds > 0.0 { self.operations() as f64 / seconds } else { 0.0 }
    }

    /// The latency that this share of the operations did not exceed, in microseconds.
    pub(crate) fn quantile_us(&self, share: f64) -> u64 {
        self.latencies_us.value_at_quantile(share)
    }

    /// The longest latency, in microseconds.
    pub(crate) fn max_us(&self) -> u64 {
        self.latencies_us.max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_counts_successes_and_errors_apart() {
        let mut tally = Tally::new();
        for latency_us in 1..=1_000 {
            tally.succeeded(Duration::from_micros(latency_us));
        }
        tally.failed("overloaded".into());
        tally.failed("overloaded".into());
        tally.failed("outcome unknown".into());
        tally.elapsed = Duration::from_secs(2);
        assert_eq!((tally.operations(), tally.rate()), (1_000, 500.0));
        assert_eq!((tally.quantile_us(0.5), tally.quantile_us(0.99)), (500, 990));
        let errors = [("outcome unknown".into(), 1), ("overloaded".into(), 2)];
        assert_eq!(tally.errors(), &BTreeMap::from(errors));
        assert_eq!(tally.most_frequent_error(), Some("overloaded"));
    }

    #[test]
    fn a_latency_beyond_all_bounds_is_still_counted() {
        let mut tally = Tally::new();
        tally.succeeded(Duration::ZERO);
        tally.succeeded(Duration::MAX);
        assert_eq!(tally.operations(), 2);
    }
}
