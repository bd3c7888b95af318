//! The latencies and error counts of a benchmark.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;

/// The histogram's upper bound, in microseconds: one hour.
const LATENCY_MAX_US: u64 = 3_600_000_000;

/// A latency histogram of the successful operations, and counts of the failed ones.
#[derive(Debug)]
pub(crate) struct Tally {
    latencies_us: Histogram<u64>,
    errors: BTreeMap<Cow<'static, str>, u64>,
    /// The time from the start of the first operation to the last response.
    pub(crate) elapsed: Duration,
    /// The events that the watches delivered during the run, if there were watches.
    pub(crate) events: Option<Box<Self>>,
}

impl Tally {
    pub(crate) fn new() -> Self {
        let latencies_us = Histogram::new_with_bounds(1, LATENCY_MAX_US, 3)
            .expect("the bounds are in order and three digits are allowed");
        Self { latencies_us, errors: BTreeMap::new(), elapsed: Duration::ZERO, events: None }
    }

    pub(crate) fn succeeded(&mut self, latency: Duration) {
        let latency_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latencies_us.saturating_record(latency_us.max(1));
    }

    pub(crate) fn failed(&mut self, kind: Cow<'static, str>) {
        *self.errors.entry(kind).or_default() += 1;
    }

    /// Returns the number of successful operations.
    pub(crate) fn operations(&self) -> u64 {
        self.latencies_us.len()
    }

    /// Returns the number of failed operations by kind of error.
    pub(crate) fn errors(&self) -> &BTreeMap<Cow<'static, str>, u64> {
        &self.errors
    }

    pub(crate) fn most_frequent_error(&self) -> Option<&str> {
        self.errors.iter().max_by_key(|(_, count)| **count).map(|(kind, _)| kind.as_ref())
    }

    /// Returns the successful operations per second.
    pub(crate) fn rate(&self) -> f64 {
        let seconds = self.elapsed.as_secs_f64();
        if seconds > 0.0 { self.operations() as f64 / seconds } else { 0.0 }
    }

    /// Returns the latency at the quantile `share`, in microseconds.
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
    fn successes_and_errors_are_counted_separately() {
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
    fn a_latency_outside_the_histogram_bounds_is_counted() {
        let mut tally = Tally::new();
        tally.succeeded(Duration::ZERO);
        tally.succeeded(Duration::MAX);
        assert_eq!(tally.operations(), 2);
    }
}
