//! The metrics of one node, and the recorder behind them.

use std::sync::Arc;
use std::time::Duration;

use metrics::Label;
use metrics_exporter_prometheus::PrometheusHandle;
use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;

use super::catalogue::{Metric, node, peers, requests};
use super::dropped_lines::dropped_log_lines;
use super::etcd::{GrpcCounters, GrpcDurations, renamed};
use super::peers::PeerMetrics;
use super::raft::RaftMetrics;
use super::rates::Rates;
use super::registry::{Registry, static_labels};
use super::requests::RequestMetrics;
use super::storage::StorageMetrics;
use crate::clock;
use crate::runtime::blocking;
use crate::types::RateSample;

/// How often observations are moved from their buffers into the buckets, and the sources are
/// asked. Between two upkeeps each observation costs 8 bytes.
pub const UPKEEP_INTERVAL: Duration = Duration::from_secs(2);

/// The metrics of one node. Cheap to clone; every clone counts into the same recorder.
#[derive(Clone)]
pub struct NodeMetrics {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    registry: Registry,
    handle: PrometheusHandle,
    process: metrics_process::Collector,
    sources: Mutex<Vec<Source>>,
    /// Held by whoever renders for somebody.
    scraping: Arc<tokio::sync::Mutex<()>>,
    pub(super) raft: RaftMetrics,
    pub(super) storage: StorageMetrics,
    pub(super) peers: PeerMetrics,
    pub(super) requests: RequestMetrics,
    pub(super) rates: Rates,
    pub(super) grpc: GrpcCounters,
    pub(super) grpc_durations: GrpcDurations,
    /// The series that exist only under etcd's names, in the text format.
    pub(super) etcd_gauges: Mutex<String>,
}

/// Sets its figures when it is asked.
type Source = Box<dyn Fn(&NodeMetrics) + Send + Sync>;

impl NodeMetrics {
    /// Metrics that start at zero, for one node.
    pub fn new() -> Self {
        let registry = Registry::new();
        let process = metrics_process::Collector::default();
        metrics::with_local_recorder(&registry.recorder, || process.describe());
        let version = Label::from_static_parts("version", env!("CARGO_PKG_VERSION"));
        registry.gauge(&node::BUILD_INFO, vec![version]).set(1.0);
        let inner = Inner {
            handle: registry.recorder.handle(),
            process,
            sources: Mutex::default(),
            scraping: Arc::default(),
            raft: RaftMetrics::new(&registry),
            storage: StorageMetrics::new(&registry),
            peers: PeerMetrics::new(),
            requests: RequestMetrics::new(&registry),
            rates: Rates::new(),
            grpc: GrpcCounters::new(),
            grpc_durations: GrpcDurations::new(),
            etcd_gauges: Mutex::default(),
            registry,
        };
        let metrics = Self { inner: Arc::new(inner) };
        for outcome in ["healed", "failed"] {
            metrics.expect(&node::HEALS, [("outcome", outcome)]);
        }
        metrics.expect(&node::BACKUPS_FAILED, []);
        metrics.expect(&requests::WATCHES_TOO_LARGE, []);
        for outcome in ["joined", "failed", "cancelled"] {
            metrics.expect(&peers::JOINS_ENDED, [("outcome", outcome)]);
        }
        metrics
    }

    pub(super) fn registry(&self) -> &Registry {
        &self.inner.registry
    }

    /// Registers a counter at 0. A counter that appears with its first event shows no increase, so
    /// an alert on the increase would miss that event.
    pub fn expect<const N: usize>(
        &self,
        counter: &Metric,
        labels: [(&'static str, &'static str); N],
    ) {
        self.registry().counter(counter, static_labels(labels)).increment(0);
    }

    /// Everything, in Prometheus' text format. Reads `/proc` and asks the sources added with
    /// [`on_scrape`](Self::on_scrape): call it where blocking for a moment is allowed.
    pub fn render(&self) -> String {
        self.ask_sources();
        self.registry().counter(&node::LOG_LINES_DROPPED, Vec::new()).absolute(dropped_log_lines());
        metrics::with_local_recorder(&self.registry().recorder, || self.inner.process.collect());
        let ours = self.inner.handle.render();
        let etcds = renamed(&ours);
        ours + &etcds + &self.inner.etcd_gauges.lock()
    }

    /// The same for whoever must not block, one at a time: strangers may ask as often as they like. None
    /// when it failed.
    pub async fn scrape(&self) -> Option<String> {
        let alone = Arc::clone(&self.inner.scraping).lock_owned().await;
        let metrics = self.clone();
        // It ends also when whoever asked is gone, and the next one waits for that.
        let rendered = blocking(move || {
            let _alone = alone;
            metrics.render()
        });
        Some(rendered.await)
    }

    fn ask_sources(&self) {
        let sources = self.inner.sources.lock();
        for source in sources.iter() {
            source(self);
        }
    }

    /// Has `source` set its figures right before each scrape, and at each upkeep so that what
    /// happens between two scrapes is seen: for what is cheaper to ask for than to follow. It must
    /// be quick, and must not call `render`.
    pub fn on_scrape(&self, source: impl Fn(&Self) + Send + Sync + 'static) {
        let mut sources = self.inner.sources.lock();
        sources.push(Box::new(source));
    }

    /// Forgets every source, and so whatever they hold on to.
    pub fn forget_sources(&self) {
        self.inner.sources.lock().clear();
    }

    /// What the node did for clients in the last hour, the oldest first.
    pub fn rates(&self) -> Vec<RateSample> {
        self.inner.rates.samples()
    }

    /// Does the periodic upkeep, for as long as it is polled.
    pub(crate) async fn keep_up(self) {
        let mut interval = tokio::time::interval(UPKEEP_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            interval.tick().await;
            let metrics = self.clone();
            blocking(move || {
                metrics.ask_sources();
                metrics.inner.rates.advance(clock::monotonic());
                metrics.inner.handle.run_upkeep();
            })
            .await;
        }
    }
}

impl Default for NodeMetrics {
    fn default() -> Self {
        Self::new()
    }
}
