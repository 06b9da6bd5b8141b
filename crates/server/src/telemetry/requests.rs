//! Counts and durations of requests, by operation.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use metrics::{Counter, Histogram};
use streamkeeper_http::server::Operation;

use super::traffic::Traffic;

/// The values of the label `operation`. A fixed set, so that clients cannot add labels.
const LABELS: [&str; 10] = [
    "read",
    "long_poll",
    "sse",
    "raw",
    "head",
    "create",
    "append",
    "live_append",
    "delete",
    "other",
];

/// The position of an operation in [`LABELS`].
fn label(operation: Operation) -> usize {
    match operation {
        Operation::Read | Operation::List => 0,
        Operation::LongPoll => 1,
        Operation::Sse | Operation::Follow => 2,
        Operation::Raw => 3,
        Operation::Head => 4,
        Operation::Create { is_live: false, .. } => 5,
        Operation::Append { is_live: false, .. } => 6,
        Operation::Create { .. } | Operation::Append { .. } => 7,
        Operation::Delete => 8,
        _ => 9,
    }
}

/// The counters of requests, looked up once instead of for each request.
#[derive(Debug)]
pub(crate) struct RequestMetrics {
    traffic: Arc<Traffic>,
    operations: Vec<OperationMetrics>,
}

#[derive(Debug)]
struct OperationMetrics {
    /// Counters by status class, from 2xx to 5xx.
    answers: [Counter; 4],
    seconds: Histogram,
}

impl RequestMetrics {
    pub(crate) fn new(traffic: Arc<Traffic>) -> Self {
        let answers = |name: &'static str| {
            ["2xx", "3xx", "4xx", "5xx"].map(|class| {
                metrics::counter!("streamkeeper_requests_total", "operation" => name, "status" => class)
            })
        };
        let of = |name: &'static str| OperationMetrics {
            answers: answers(name),
            seconds: metrics::histogram!("streamkeeper_request_duration_seconds", "operation" => name),
        };
        Self { traffic, operations: LABELS.map(of).into() }
    }

    /// Counts a response, and the time until its head was ready. The body is not included, because
    /// its duration also depends on the client.
    pub(crate) fn answered(&self, operation: Operation, status: StatusCode, time: Duration) {
        let OperationMetrics { answers, seconds } = &self.operations[label(operation)];
        let class = usize::from(status.as_u16() / 100).clamp(2, 5) - 2;
        answers[class].increment(1);
        seconds.record(time);
        self.traffic.answered(operation, status, time);
    }
}
