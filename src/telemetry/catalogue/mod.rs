//! The name, help text and histogram buckets of every metric.
//!
//! Each file declares the metrics of one subject. `docs/metrics.md` is generated from them.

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

/// Returns all metrics.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    [node::ALL, raft::ALL, peers::ALL, storage::ALL, requests::ALL].into_iter().flatten()
}

/// Returns a builder that is configured with the buckets of every histogram.
pub(super) fn builder() -> PrometheusBuilder {
    all().fold(PrometheusBuilder::new(), |builder, metric| match metric.kind {
        Kind::Histogram(buckets) => builder
            .set_buckets_for_metric(Matcher::Full(metric.name.to_owned()), buckets)
            .expect("no list of buckets is empty"),
        Kind::Counter | Kind::Gauge => builder,
    })
}
