//! Counts and durations of requests, by operation.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, StatusCode};
use metrics::{Counter, Histogram};

use super::traffic::Traffic;

/// The operation label of a request. A fixed set, so that clients cannot add labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Read,
    LongPoll,
    Sse,
    Raw,
    Head,
    Create,
    Append,
    /// An append whose messages are stored as they arrive. It is recognized by its response.
    LiveAppend,
    Delete,
    Other,
}

impl Operation {
    const ALL: [Self; 10] = [
        Self::Read,
        Self::LongPoll,
        Self::Sse,
        Self::Raw,
        Self::Head,
        Self::Create,
        Self::Append,
        Self::LiveAppend,
        Self::Delete,
        Self::Other,
    ];

    /// Whether the operation may wait for future data.
    pub(crate) fn is_live(self) -> bool {
        matches!(self, Self::LongPoll | Self::Sse | Self::Raw)
    }

    /// Whether the response lasts until its stream is closed.
    pub(crate) fn is_endless(self) -> bool {
        self == Self::Raw
    }

    /// Derives the operation from the method and the parameters.
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        match *request.method() {
            Method::GET => match live(request) {
                None => Self::Read,
                Some(mode) if mode.starts_with(b"sse") => Self::Sse,
                Some(mode) if mode.starts_with(b"raw") => Self::Raw,
                Some(_) => Self::LongPoll,
            },
            Method::HEAD => Self::Head,
            Method::PUT => Self::Create,
            Method::POST => Self::Append,
            Method::DELETE => Self::Delete,
            _ => Self::Other,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::LongPoll => "long_poll",
            Self::Sse => "sse",
            Self::Raw => "raw",
            Self::Head => "head",
            Self::Create => "create",
            Self::Append => "append",
            Self::LiveAppend => "live_append",
            Self::Delete => "delete",
            Self::Other => "other",
        }
    }
}

/// Returns the value of the parameter `live`, the mode of a live read.
fn live<B>(request: &Request<B>) -> Option<&[u8]> {
    // A simple scan, because queries are short: a string search would cost several times as much.
    let mut parameters = request.uri().query()?.as_bytes().split(|byte| *byte == b'&');
    parameters.find_map(|parameter| parameter.strip_prefix(b"live="))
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
        Self { traffic, operations: Operation::ALL.map(Operation::name).map(of).into() }
    }

    /// Counts a response, and the time until its head was ready. The body is not included, because
    /// its duration also depends on the client.
    pub(crate) fn answered(&self, operation: Operation, status: StatusCode, time: Duration) {
        let OperationMetrics { answers, seconds } = &self.operations[operation as usize];
        let class = usize::from(status.as_u16() / 100).clamp(2, 5) - 2;
        answers[class].increment(1);
        seconds.record(time);
        self.traffic.answered(operation, status, time);
    }
}
