//! `/healthz` and `/readyz`: whether the server does its work, and why not.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytesize::ByteSize;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use serde::Serialize;
use streamkeeper::protocol::stream::MAX_PRODUCERS;
use streamkeeper::server::ServerExt;
use streamkeeper::{Streamkeeper, Unavailable};
use streamkeeper_http::AllowedHosts;
use streamkeeper_storage::StorageProblem;

use super::disk::DiskSpace;
use super::logging;
use crate::access::auth::{Gatekeeper, Keys};
use crate::backend::Backend;
use crate::cluster::ClusterReport;
use crate::retention::clock;

/// Number of consecutive checks without a free request permit after which the server reports it.
const EXHAUSTED_AFTER: u8 = 10;

/// The code of the warning about quarantined streams.
pub(crate) const QUARANTINED: &str = "quarantined";

/// Readiness state of the server itself, in addition to the health of its stream system.
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    draining: AtomicBool,
    stopping: AtomicBool,
    /// Consecutive checks that found no free request permit.
    exhausted: AtomicU8,
    has_failed_reload: AtomicBool,
}

impl Readiness {
    /// Reports the server as not ready, so that load balancers send requests elsewhere. Requests
    /// are still served.
    pub(crate) fn begin_drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_shutdown(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// Records whether the last reload has refused the configuration.
    pub(crate) fn note_reload(&self, has_failed: bool) {
        self.has_failed_reload.store(has_failed, Ordering::Relaxed);
    }

    /// Checks whether a request permit is free. Call it about once a second.
    pub(crate) fn check_permits(&self, keeper: &Streamkeeper) {
        let full = matches!(keeper.permit(0), Err(Unavailable::Overloaded));
        let count = self.exhausted.load(Ordering::Relaxed);
        let count = if full { count.saturating_add(1) } else { 0 };
        self.exhausted.store(count, Ordering::Relaxed);
    }
}

/// State that the health endpoints report on.
#[derive(Clone)]
pub(crate) struct Health {
    pub(crate) backend: Backend,
    pub(crate) gatekeeper: Gatekeeper,
    pub(crate) readiness: Arc<Readiness>,
    /// The data directory, if the storage is on disk.
    pub(crate) data_dir: Option<Arc<Path>>,
    /// Whether visitors need a credential to see names, which these routes do not ask for.
    pub(crate) hides_names: bool,
}

/// A reason why the server is not healthy, or a warning that it will not stay so.
#[derive(Debug, Serialize)]
pub(crate) struct Reason {
    pub(crate) code: &'static str,
    pub(crate) detail: String,
}

/// The answer of both endpoints.
#[derive(Debug, Serialize)]
struct Report {
    status: &'static str,
    /// The reasons why the server cannot do its work.
    reasons: Vec<Reason>,
    /// Problems that need an operator although the server still does its work.
    warnings: Vec<Reason>,
    /// The nodes and their shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterReport>,
}

impl Health {
    /// The routes `/healthz` and `/readyz`.
    pub(crate) fn routes(self) -> Router {
        Router::new().route("/healthz", get(healthz)).route("/readyz", get(readyz)).with_state(self)
    }

    /// The reasons to send requests elsewhere.
    pub(crate) fn reasons(&self) -> Vec<Reason> {
        let mut reasons = Vec::new();
        let Readiness { draining, stopping, exhausted, .. } = &*self.readiness;
        if draining.load(Ordering::Relaxed) || stopping.load(Ordering::Relaxed) {
            let detail = "the server is about to stop".to_owned();
            reasons.push(Reason { code: "draining", detail });
        }
        if exhausted.load(Ordering::Relaxed) >= EXHAUSTED_AFTER {
            let detail = "requests that wait hold all of --max-pending".to_owned();
            reasons.push(Reason { code: "overloaded", detail });
        }
        let (stops, _) = self.problems();
        reasons.extend(stops);
        let archive = self.backend.archive.as_ref();
        reasons.extend(archive.and_then(|archive| archive.reason()).map(archive_behind));
        reasons.extend(self.cluster().as_ref().and_then(cluster_outage));
        if self.gatekeeper.keys().is_some_and(Keys::lacks_revocations) {
            let detail = "the server refuses all API keys until it has read from JetStream which \
                          ones are revoked; the log shows why it cannot";
            reasons.push(Reason { code: "revocations_unknown", detail: detail.to_owned() });
        }
        // Problems of the stream system. Those of its storage are already in the list.
        if let Err(error) = self.backend.keeper.health()
            && !matches!(error, Unavailable::ShuttingDown | Unavailable::Storage(_))
        {
            reasons.push(Reason { code: "system", detail: error.to_string() });
        }
        reasons
    }

    /// The cluster as this node sees it; `None` without a cluster.
    pub(crate) fn cluster(&self) -> Option<ClusterReport> {
        self.backend.node.as_ref().map(|node| node.status())
    }

    /// The space for the data directory; `None` if there is no such directory.
    pub(crate) fn disk_space(&self) -> Option<DiskSpace> {
        self.data_dir.as_deref().and_then(DiskSpace::of)
    }

    pub(crate) fn warnings(&self) -> Vec<Reason> {
        let (_, mut warnings) = self.problems();
        warnings.extend(self.disk_space().and_then(nearly_full));
        let archive = self.backend.archive.as_ref();
        warnings.extend(archive.and_then(|archive| archive.warning()).map(archive_behind));
        let damage = archive.and_then(|archive| archive.damage());
        warnings.extend(damage.map(|detail| Reason { code: "archive_damaged", detail }));
        let stalled = archive.into_iter().flat_map(|archive| archive.stalled());
        warnings.extend(stalled.map(|detail| Reason { code: "archive_stalled", detail }));
        warnings.extend(quarantined(self.backend.keeper.quarantined_count()));
        warnings.extend(delayed(self.backend.keeper.delayed().len()));
        warnings.extend(many_producers(&self.backend.keeper.high_producer_counts()));
        let unreachable = self.backend.node.iter().flat_map(|node| node.unreachable_owners());
        warnings.extend(unreachable.map(|detail| Reason { code: "node_unreachable", detail }));
        warnings.extend(self.cluster().as_ref().and_then(shards_without_owner));
        warnings.extend(self.configuration_warnings());
        if logging::is_failing() {
            let detail = "log events cannot be written to standard error".to_owned();
            warnings.push(Reason { code: "log_unwritable", detail });
        }
        warnings
    }

    /// The warnings about the configuration and the clock.
    fn configuration_warnings(&self) -> Vec<Reason> {
        let Backend { keeper, protections, node, .. } = &self.backend;
        let mut warnings = Vec::new();
        let mut warn = |code, detail| warnings.push(Reason { code, detail });
        for (code, detail) in protections.warnings(self.hides_names) {
            warn(code, detail);
        }
        if let Some(detail) = node.as_ref().and_then(|node| node.rule_difference()) {
            warn("retention_rules_differ", detail);
        }
        if let Some(detail) = node.as_ref().and_then(|node| node.quota_difference()) {
            warn("quotas_differ", detail);
        }
        if let Some(detail) = node.as_ref().and_then(|node| node.key_difference()) {
            warn("keys_differ", detail);
        }
        if self.readiness.has_failed_reload.load(Ordering::Relaxed) {
            let detail = "the last reload has refused the configuration, and the next start would \
                          too; the log and `streamkeeper config check` show why";
            warn("reload_failed", detail.to_owned());
        }
        if self.gatekeeper.lacks_token_keys() {
            let detail =
                "the server has no usable key of --jwks, so all tokens fail; the log shows why";
            warn("jwks_unavailable", detail.to_owned());
        }
        clock::warnings(keeper).into_iter().for_each(|detail| warn("clock_stepped", detail));
        warnings
    }

    /// The problems of the storage: those that stop writes, and the others.
    fn problems(&self) -> (Vec<Reason>, Vec<Reason>) {
        let health = self.backend.storage.health();
        let (stops, warns): (Vec<&StorageProblem>, Vec<_>) =
            health.problems().iter().partition(|problem| problem.kind.stops_writes());
        let reason = |problem: &StorageProblem| Reason {
            code: problem.kind.as_str(),
            detail: problem.detail.clone(),
        };
        (stops.into_iter().map(reason).collect(), warns.into_iter().map(reason).collect())
    }

    fn answer(&self, reasons: Vec<Reason>) -> Response {
        let (code, status) = if reasons.is_empty() {
            (StatusCode::OK, "ok")
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
        };
        let warnings = self.warnings();
        let cluster = self.cluster();
        let report = Report { status, reasons, warnings, cluster };
        let body = serde_json::to_vec(&report).unwrap_or_default();
        let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
        (code, headers, body).into_response()
    }
}

/// The storage reports a full disk only until its next successful write, which may be a small one.
fn nearly_full(disk: DiskSpace) -> Option<Reason> {
    disk.is_nearly_full().then(|| {
        let detail = format!(
            "{} of {} are free for the data directory, and appends that do not fit fail with 507; \
             `streamkeeper du` shows which streams are largest",
            ByteSize(disk.free),
            ByteSize(disk.size),
        );
        Reason { code: "disk_nearly_full", detail }
    })
}

/// Names no stream, because health checks need no credential.
fn quarantined(count: usize) -> Option<Reason> {
    let streams = streams_are(count)?;
    let detail = format!(
        "{streams} in quarantine after repeated crashes, and appends fail there; \
         `streamkeeper ps --quarantined` and the observer show which"
    );
    Some(Reason { code: QUARANTINED, detail })
}

fn delayed(count: usize) -> Option<Reason> {
    let streams = streams_are(count)?;
    let detail = format!(
        "{streams} waiting for a delayed restart after a crash, and appends fail there; \
         `streamkeeper ps --delayed` shows which"
    );
    Some(Reason { code: "restart_delayed", detail })
}

/// The beginning of a sentence about a number of streams; `None` if there are none.
fn streams_are(count: usize) -> Option<String> {
    match count {
        0 => None,
        1 => Some("1 stream is".to_owned()),
        _ => Some(format!("{count} streams are")),
    }
}

/// The warning names no stream, because the health routes need no credential.
fn many_producers(counts: &[usize]) -> Option<Reason> {
    let most = counts.iter().max()?;
    let streams = match counts.len() {
        1 => "1 stream has".to_owned(),
        count => format!("{count} streams have up to"),
    };
    let detail = format!(
        "{streams} {most} producers, and a stream with {MAX_PRODUCERS} refuses new ones; the \
         server's log shows which. Let writers reuse their ids with higher epochs"
    );
    Some(Reason { code: "many_producers", detail })
}

/// The reason why a node can serve no stream at all.
fn cluster_outage(cluster: &ClusterReport) -> Option<Reason> {
    if !cluster.serves {
        let detail = "heartbeats of this node do not reach the cluster".to_owned();
        return Some(Reason { code: "not_in_cluster", detail });
    }
    let detail = "no shard has an owner; the log and `streamkeeper cluster doctor` show why";
    let has_none = cluster.nodes.iter().all(|node| node.shards.is_empty());
    has_none.then(|| Reason { code: "no_owner", detail: detail.to_owned() })
}

fn shards_without_owner(cluster: &ClusterReport) -> Option<Reason> {
    let shards = &cluster.without_owner;
    let detail = || format!("no node serves the shards {shards:?}");
    (!shards.is_empty()).then(|| Reason { code: "shards_without_owner", detail: detail() })
}

fn archive_behind(detail: String) -> Reason {
    Reason { code: "archive_behind", detail }
}

/// Refuses a request with no `Host` or several (RFC 9112, section 3.2). Any host name is accepted,
/// because health checks use many.
pub(crate) async fn one_host(request: Request, next: Next) -> Response {
    let (parts, body): (Parts, Body) = request.into_parts();
    match AllowedHosts::Any.check(&parts, None) {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(problem) => problem.into_response(),
    }
}

/// Answers whenever the process runs.
async fn healthz(State(health): State<Health>) -> Response {
    health.answer(Vec::new())
}

/// Answers 503 with the reasons if the server cannot do its work.
async fn readyz(State(health): State<Health>) -> Response {
    health.answer(health.reasons())
}
