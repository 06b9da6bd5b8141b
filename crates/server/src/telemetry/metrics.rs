//! The metrics of the process: `/metrics` for operators, and the export to a collector.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use parking_lot::Mutex;
use streamkeeper::protocol::subscription::SubscriptionId;
use streamkeeper::server::ServerExt;
use tokio::time::MissedTickBehavior;

use super::backlog;
use super::descriptions::describe;
use super::disk::DiskSpace;
use super::health::{Health, Reason};
use super::otlp::Otlp;
use crate::backend::Backend;
use crate::platform;

/// Interval at which samples are moved into the histograms, even if nothing scrapes them.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Bucket bounds for latencies in seconds: from a page in memory to a long-poll.
const LATENCIES: [f64; 14] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0];

/// Bucket bounds for the number of records per commit.
const COUNTS: [f64; 8] = [1.0, 4.0, 16.0, 64.0, 256.0, 1024.0, 4096.0, 8192.0];

/// The content type of the response.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The metrics of the process, for `/metrics` and an optional collector.
#[derive(Clone)]
pub(crate) struct Exposition {
    handle: PrometheusHandle,
    /// Whether a collector also gets the metrics.
    is_exported: bool,
}

impl Exposition {
    /// Installs the recorder for the process. `None` if another recorder is already installed.
    pub(crate) fn install(otlp: &Otlp) -> Option<Self> {
        match Self::build(otlp) {
            Ok(found) => found,
            Err(error) => {
                tracing::error!(%error, "cannot set up metrics");
                None
            }
        }
    }

    fn build(otlp: &Otlp) -> Result<Option<Self>, BuildError> {
        let seconds = Matcher::Suffix("_seconds".to_owned());
        let records = Matcher::Suffix("_records".to_owned());
        let builder = PrometheusBuilder::new()
            .set_buckets_for_metric(seconds, &LATENCIES)?
            .set_buckets_for_metric(records, &COUNTS)?;
        let recorder = builder.build_recorder();
        let handle = recorder.handle();
        if !otlp.install(recorder, buckets) {
            return Ok(None);
        }
        describe();
        Ok(Some(Self { handle, is_exported: otlp.has_metrics() }))
    }

    /// Creates the source of the metrics that are only measured on request.
    pub(crate) fn of(&self, health: Health, labelled: Vec<SubscriptionId>) -> Arc<Scraped> {
        let handle = self.handle.clone();
        Arc::new(Scraped { handle, health, labelled, warned: Mutex::default() })
    }

    /// Moves samples into the histograms. If there is a collector, also measures the server
    /// regularly, because collectors do not send requests. Never returns.
    pub(crate) async fn run(&self, scraped: &Scraped) {
        let mut upkeep = tokio::time::interval(UPKEEP_INTERVAL);
        upkeep.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            upkeep.tick().await;
            self.handle.run_upkeep();
            if self.is_exported {
                scraped.measure().await;
            }
        }
    }
}

/// The bucket bounds of a histogram.
fn buckets(name: &str) -> Vec<f64> {
    if name.ends_with("_seconds") { LATENCIES.to_vec() } else { COUNTS.to_vec() }
}

/// The metrics that are measured on request.
pub(crate) struct Scraped {
    handle: PrometheusHandle,
    health: Health,
    /// The subscriptions that have their own series.
    labelled: Vec<SubscriptionId>,
    /// The codes of all warnings so far, so that their gauges return to 0.
    warned: Mutex<BTreeSet<&'static str>>,
}

async fn scrape(State(state): State<Arc<Scraped>>) -> Response {
    state.measure().await;
    let headers = [(CONTENT_TYPE, TEXT), (CACHE_CONTROL, "no-store")];
    (headers, state.handle.render()).into_response()
}

impl Scraped {
    /// The route for operators.
    pub(crate) fn routes(self: Arc<Self>) -> Router {
        Router::new().route("/metrics", get(scrape)).with_state(self)
    }

    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    async fn measure(&self) {
        let Backend { keeper, storage, protections, archive, node, .. } = &self.health.backend;
        if let Some(archive) = archive {
            archive.measure();
        }
        let tree = keeper.tree().await;
        let restarts: u64 = tree.processes.iter().map(|process| process.restarts).sum();
        metrics::gauge!("streamkeeper_process_restarts").set(restarts as f64);
        metrics::gauge!("streamkeeper_streams_awake").set(tree.streams.running as f64);
        metrics::gauge!("streamkeeper_streams_quarantined").set(tree.streams.quarantined as f64);
        let suspended = tree.streams.quarantined + keeper.delayed().len();
        metrics::gauge!("streamkeeper_streams_suspended").set(suspended as f64);
        let most_producers = keeper.high_producer_counts().into_iter().max().unwrap_or(0);
        metrics::gauge!("streamkeeper_most_producers").set(most_producers as f64);
        metrics::gauge!("streamkeeper_pending_bytes").set(keeper.pending_bytes() as f64);
        let max_pending = keeper.config().pending_bytes;
        metrics::gauge!("streamkeeper_pending_bytes_limit").set(max_pending as f64);
        metrics::gauge!("streamkeeper_retention_rules_lost").set(protections.lost_rules() as f64);
        let clock = keeper.clock_status();
        metrics::gauge!("streamkeeper_clock_lag_seconds").set(clock.lag_millis as f64 / 1000.0);
        metrics::gauge!("streamkeeper_clock_corrections").set(clock.corrections as f64);
        if let Some(resident) = platform::resident_memory() {
            metrics::gauge!("streamkeeper_memory_bytes").set(resident as f64);
        }
        if let Some(stats) = storage.stats() {
            metrics::gauge!("streamkeeper_streams_stored").set(stats.streams as f64);
            metrics::gauge!("streamkeeper_storage_garbage_bytes").set(stats.garbage_bytes as f64);
        }
        if let Some(sizes) = storage.data_sizes() {
            metrics::gauge!("streamkeeper_storage_readable_bytes").set(sizes.readable_bytes as f64);
            metrics::gauge!("streamkeeper_storage_fork_bytes").set(sizes.fork_bytes as f64);
        }
        let health = storage.health();
        metrics::gauge!("streamkeeper_storage_problems").set(health.problems().len() as f64);
        let writable = if health.writable().is_ok() { 1.0 } else { 0.0 };
        metrics::gauge!("streamkeeper_storage_writable").set(writable);
        if let Some(cluster) = node.as_ref().map(|node| node.status()) {
            let own = cluster.nodes.iter().find(|node| node.name == cluster.node);
            let shards = own.map_or(0, |node| node.shards.len());
            metrics::gauge!("streamkeeper_cluster_nodes").set(cluster.nodes.len() as f64);
            metrics::gauge!("streamkeeper_cluster_shards").set(shards as f64);
            metrics::gauge!("streamkeeper_cluster_shards_without_owner")
                .set(cluster.without_owner.len() as f64);
        }
        backlog::measure(&keeper.subscriptions(), &self.labelled).await;
        // On a blocking thread, because both ask the file system, which may hang.
        let health = self.health.clone();
        let found = tokio::task::spawn_blocking(move || (health.disk_space(), health.warnings()));
        let Ok((disk, warnings)) = found.await else { return };
        if let Some(DiskSpace { size, free }) = disk {
            metrics::gauge!("streamkeeper_disk_size_bytes").set(size as f64);
            metrics::gauge!("streamkeeper_disk_free_bytes").set(free as f64);
        }
        self.record_warnings(&warnings);
    }

    fn record_warnings(&self, warnings: &[Reason]) {
        let mut warned = self.warned.lock();
        warned.extend(warnings.iter().map(|warning| warning.code));
        for &code in warned.iter() {
            let is_present = warnings.iter().any(|warning| warning.code == code);
            metrics::gauge!("streamkeeper_warnings", "code" => code).set(f64::from(is_present));
        }
    }
}
