//! The state of the archive for operators: health, metrics and log lines.

use std::time::Duration;

use streamkeeper_protocol::Timestamp;
use tokio::time::Instant;

use super::machine::ArchivePhase;
use super::offload::local_bytes;
use super::writer::Writer;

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

impl Writer {
    /// The current state.
    pub(super) fn status(&self) -> ArchiveStatus {
        let progress = self.progress.borrow();
        let phase = progress.machine.phase();
        let waiting = self.log.ranges_after(progress.journal.end).ok().flatten();
        let is_complete = waiting.as_ref().is_some_and(Vec::is_empty)
            && progress.machine.has_copy()
            && !self.lacks_erasure(&progress);
        ArchiveStatus {
            phase,
            lag: if is_complete {
                Duration::ZERO
            } else {
                progress.restorable.elapsed().max(Duration::from_nanos(1))
            },
            // If the journal is gone, everything that is left of it is sent again.
            lag_bytes: waiting.iter().flatten().map(|range| range.bytes()).sum(),
            backlog_bytes: self.log.backlog(),
            problem: progress.problem.clone(),
            stalled: progress.stalled.values().cloned().collect(),
            damage: progress.damage.clone(),
        }
    }

    /// Updates the metrics.
    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    pub(super) fn measure(&self) {
        let status = self.status();
        metrics::gauge!("streamkeeper_archive_lag_seconds").set(status.lag.as_secs_f64());
        metrics::gauge!("streamkeeper_archive_lag_bytes").set(status.lag_bytes as f64);
        metrics::gauge!("streamkeeper_archive_backlog_bytes").set(status.backlog_bytes as f64);
        let files = self.log.filed();
        metrics::gauge!("streamkeeper_archive_local_bytes").set(local_bytes(&files) as f64);
        let offloaded = files.iter().filter(|file| file.file.offloaded().is_some());
        let offloaded: u64 = offloaded.map(|file| file.size).sum();
        metrics::gauge!("streamkeeper_archive_offloaded_bytes").set(offloaded as f64);
        let replay = self.progress.borrow().journal.bytes;
        metrics::gauge!("streamkeeper_archive_stalled_jobs").set(status.stalled.len() as f64);
        metrics::gauge!("streamkeeper_archive_damaged_objects").set(status.damage.len() as f64);
        metrics::gauge!("streamkeeper_archive_replay_bytes").set(replay as f64);
    }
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
