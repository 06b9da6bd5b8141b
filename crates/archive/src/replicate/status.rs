//! The state of the archive for operators, and the log lines about its changes.

use std::time::Duration;

use streamkeeper_protocol::Timestamp;
use tokio::time::Instant;

use super::machine::ArchivePhase;

/// The state of a continuous archive.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveStatus {
    /// The current activity.
    pub phase: ArchivePhase,
    /// Age of the oldest acknowledged change that a restore would lack. Zero if there is none.
    pub lag: Duration,
    /// Bytes of the journal that the archive lacks.
    pub lag_bytes: u64,
    /// Bytes of journal segments that the log keeps only for the archive.
    pub backlog_bytes: u64,
    /// The reason of the last failure, until a request succeeds.
    pub problem: Option<String>,
    /// The failures of jobs beside the upload of the journal, such as the deletion of old objects.
    pub stalled: Vec<String>,
    /// The objects of the newest state that were found missing or damaged, until they are repaired.
    pub damage: Vec<String>,
}

/// Logs a change of the phase: one line when requests begin to fail, and one when they succeed
/// again.
pub(super) fn log_change(
    before: ArchivePhase,
    after: ArchivePhase,
    problem: Option<&str>,
    since: Instant,
) {
    let problem = problem.unwrap_or_default();
    match (before, after) {
        (before, after) if before == after => {}
        (_, ArchivePhase::Fenced) => {
            tracing::error!(problem, "the archive has another writer: appends are refused");
        }
        (_, ArchivePhase::Behind) => {
            tracing::warn!(problem, "the archive cannot follow the log; trying again");
        }
        (ArchivePhase::Behind, _) => {
            let lag = since.elapsed();
            tracing::info!(?lag, phase = ?after, "the archive accepts requests again");
        }
        _ => tracing::info!(phase = ?after, "archive"),
    }
}

/// Sets a gauge to a time.
#[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
pub(super) fn set_time(gauge: &'static str, time: Timestamp) {
    metrics::gauge!(gauge).set(time.as_millis() as f64 / 1000.0);
}
