//! One metric, and the buckets that several histograms share.

use metrics::Unit;

/// One metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Its name as it is scraped.
    pub name: &'static str,
    /// How it behaves.
    pub kind: Kind,
    /// What it is measured in.
    pub unit: Unit,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// What it says, for people.
    pub description: &'static str,
}

/// How a metric behaves.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// Only grows.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Counts observations by the upper bounds given.
    Histogram(&'static [f64]),
}

/// A commit to a disk: from a fast cached write to a disk that hangs.
pub(super) const DISK_SECONDS: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.25, 0.5,
    1.0, 2.0, 8.0,
];

/// A message to a peer and back, or a request: loopback to a bad day.
pub(super) const NETWORK_SECONDS: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];

/// A snapshot: from an empty store to tens of gigabytes.
pub(super) const LONG_SECONDS: &[f64] =
    &[0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1_200.0];

/// How many things went into one transaction.
pub(super) const BATCH_COUNTS: &[f64] =
    &[0.0, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1_024.0, 4_096.0];

pub(super) const fn counter(name: &'static str, description: &'static str) -> Metric {
    Metric { name, kind: Kind::Counter, unit: Unit::Count, labels: &[], description }
}

pub(super) const fn gauge(name: &'static str, unit: Unit, description: &'static str) -> Metric {
    Metric { name, kind: Kind::Gauge, unit, labels: &[], description }
}

pub(super) const fn histogram(
    name: &'static str,
    unit: Unit,
    buckets: &'static [f64],
    description: &'static str,
) -> Metric {
    Metric { name, kind: Kind::Histogram(buckets), unit, labels: &[], description }
}

/// Declares a constant for each metric, and the list `ALL`: `CONSTANT[labels] = kind(name, ...) "help";`.
macro_rules! declare {
    ($($constant:ident[$($label:ident),*] = $kind:ident($($argument:expr),*) $help:literal;)*) => {
        $(
            #[doc = $help]
            pub const $constant: Metric =
                Metric { labels: &[$(stringify!($label)),*], ..$kind($($argument,)* $help) };
        )*
        pub(super) const ALL: &[Metric] = &[$($constant),*];
    };
}
pub(super) use declare;
