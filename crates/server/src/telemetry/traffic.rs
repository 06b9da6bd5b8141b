//! Request counts and durations for the observer's charts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::StatusCode;
use streamkeeper_observer::Counters;
use streamkeeper_storage::Durations;

use streamkeeper_http::server::Operation;

/// Counters of responses. Each response needs a single addition.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    writes: Durations,
    reads: Durations,
    live_reads: AtomicU64,
    failures: AtomicU64,
}

impl Traffic {
    /// Counts a response, and the time until its head was ready.
    pub(crate) fn answered(&self, operation: Operation, status: StatusCode, time: Duration) {
        match operation {
            // Its duration is that of its writer.
            _ if operation.is_live_append() => {}
            _ if operation.is_live_read() => _ = self.live_reads.fetch_add(1, Ordering::Relaxed),
            Operation::Create { .. } | Operation::Append { .. } | Operation::Delete => {
                self.writes.record(time)
            }
            Operation::Read | Operation::Head => self.reads.record(time),
            _ => return,
        }
        if status.is_server_error() {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn counters(&self) -> Counters {
        Counters {
            writes: self.writes.counts(),
            reads: self.reads.counts(),
            live_reads: self.live_reads.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }
}
