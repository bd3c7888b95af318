//! The definition of a metric, and the buckets that several histograms share.

use metrics::Unit;

/// The definition of a metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// The name under which it is scraped.
    pub name: &'static str,
    /// The Prometheus type.
    pub kind: Kind,
    /// The unit of its values.
    pub unit: Unit,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// The help text.
    pub description: &'static str,
}

/// The Prometheus type of a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// A value that only increases.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// Counts observations in buckets with these upper bounds.
    Histogram(&'static [f64]),
}

/// Buckets for a disk commit, from a cached write to a stalled disk.
pub(super) const DISK_SECONDS: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.25, 0.5,
    1.0, 2.0, 8.0,
];

/// Buckets for a round trip to a peer or for a request, from loopback latency to ten seconds.
pub(super) const NETWORK_SECONDS: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];

/// Buckets for a snapshot, from an empty store to tens of gigabytes.
pub(super) const LONG_SECONDS: &[f64] =
    &[0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1_200.0];

/// Buckets for the number of items in one batch.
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
