//! Replaces the histograms of openraft's runtime statistics with ones that discard their samples.
//!
//! openraft always collects these statistics, but only its `runtime-stats` feature can read them, and
//! Chainfire does not enable it. The first histogram of the real crate builds tables for every
//! supported precision, which take 25 MiB for the life of the process.
//!
//! The patch applies to builds of this repository. A crate that depends on Chainfire gets the real one.

use std::fmt;
use std::marker::PhantomData;

const NOT_COLLECTED: &str = "not collected";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

#[derive(Default)]
pub struct AsciiChart;

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Self(PhantomData)
    }

    pub fn record(&mut self, _value: u64) {}

    pub fn record_n(&mut self, _value: u64, _times: u64) {}

    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(NOT_COLLECTED)
    }
}

impl AsciiChart {
    pub fn new() -> Self {
        Self
    }

    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }

    pub fn detailed(&self) -> &'static str {
        NOT_COLLECTED
    }
}
