//! Counters and status of retention.

use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use streamkeeper_protocol::{Offset, StreamName, Timestamp};

use crate::runtime::seconds;
use crate::stream::Dropped;

/// Time without a failure after which the next one is logged.
const QUIET: Duration = Duration::from_secs(600);

/// The messages that a [trim](crate::Streamkeeper::trim) has removed, and those that are left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TrimReport {
    /// Number of removed messages. Does not include messages that a fork has inherited.
    pub messages: u64,
    /// Size of the removed messages in bytes.
    pub bytes: u64,
    /// The offset of the oldest message that is left.
    pub earliest_offset: Offset,
    /// The offset after the last message.
    pub next_offset: Offset,
}

/// The state of retention, and its counters since the start of the system.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RetentionStatus {
    /// The interval between checks. Serialized in seconds.
    #[serde(serialize_with = "seconds")]
    pub interval: Duration,
    /// The time of the last check.
    pub last_run: Option<Timestamp>,
    /// The number of known streams with a policy or a rule. After a start, they are collected in
    /// the background.
    pub streams: usize,
    /// The number of due streams that wait for a worker.
    pub due: usize,
    /// The streams that have a worker.
    pub running: Vec<StreamName>,
    /// The number of compactions that dropped data.
    pub compactions: u64,
    /// The number of dropped messages, without those that a fork had inherited.
    pub dropped_messages: u64,
    /// The number of dropped bytes, in stored form. Forks may keep some of them.
    pub dropped_bytes: u64,
    /// The number of streams that a rule has deleted.
    pub deleted_streams: u64,
    /// The number of failed workers. Each such stream is tried again at the next check.
    pub failures: u64,
    /// The last failure.
    pub last_failure: Option<RetentionFailure>,
}

/// A worker that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RetentionFailure {
    /// The stream to be compacted.
    pub stream: StreamName,
    /// The reason.
    pub cause: String,
    /// The time of the failure.
    pub at: Timestamp,
}

/// Counts a durable trim in the metrics, whether retention or a caller has asked for it.
pub(super) fn count_trim(dropped: Dropped) {
    metrics::counter!("streamkeeper_trims_total").increment(1);
    metrics::counter!("streamkeeper_trimmed_messages_total").increment(dropped.messages);
    metrics::counter!("streamkeeper_trimmed_bytes_total").increment(dropped.bytes);
}

/// The counters. They outlive a scheduler that crashes.
#[derive(Debug, Default)]
pub(super) struct RetentionStats(Mutex<Figures>);

#[derive(Debug, Default, Clone)]
pub(super) struct Figures {
    pub(super) last_run: Option<Timestamp>,
    pub(super) compactions: u64,
    pub(super) dropped: Dropped,
    pub(super) deleted_streams: u64,
    pub(super) failures: u64,
    pub(super) last_failure: Option<RetentionFailure>,
}

impl RetentionStats {
    pub(super) fn ran(&self, at: Timestamp) {
        self.0.lock().last_run = Some(at);
    }

    /// Counts data whose removal is durable.
    pub(super) fn dropped(&self, dropped: Dropped) {
        count_trim(dropped);
        let mut figures = self.0.lock();
        figures.compactions += 1;
        figures.dropped.messages += dropped.messages;
        figures.dropped.bytes += dropped.bytes;
    }

    /// Counts a stream whose deletion by a rule is durable.
    pub(super) fn deleted(&self) {
        metrics::counter!("streamkeeper_stream_deleted_by_rule_total").increment(1);
        self.0.lock().deleted_streams += 1;
    }

    pub(super) fn failed(&self, stream: &StreamName, cause: &str, at: Timestamp) {
        metrics::counter!("streamkeeper_retention_failures_total").increment(1);
        let mut figures = self.0.lock();
        if figures.last_failure.as_ref().is_none_or(|last| last.at.plus(QUIET) < at) {
            tracing::warn!(%stream, cause, "retention has failed for a stream; trying again");
        }
        figures.failures += 1;
        figures.last_failure =
            Some(RetentionFailure { stream: stream.clone(), cause: cause.to_owned(), at });
    }

    pub(super) fn figures(&self) -> Figures {
        self.0.lock().clone()
    }
}
