//! Every metric: its name, what it says, and for a histogram its buckets.
//!
//! One file for each subject. `docs/metrics.md` is generated from them.

mod metric;
pub mod node;
pub mod peers;
pub mod raft;
#[cfg(test)]
mod reference;
pub mod requests;
pub mod storage;

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};

pub use metric::{Kind, Metric};

/// Every metric there is.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    [node::ALL, raft::ALL, peers::ALL, storage::ALL, requests::ALL].into_iter().flatten()
}

/// A builder that knows the buckets of every histogram.
pub(super) fn builder() -> PrometheusBuilder {
    all().fold(PrometheusBuilder::new(), |builder, metric| match metric.kind {
        Kind::Histogram(buckets) => builder
            .set_buckets_for_metric(Matcher::Full(metric.name.to_owned()), buckets)
            .expect("no list of buckets is empty"),
        Kind::Counter | Kind::Gauge => builder,
    })
}
