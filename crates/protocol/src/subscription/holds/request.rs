//! The JSON of the request `work`, and of its response.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::workers::MAX_WORKERS;
use crate::json::replace_lone_halves;
use crate::subscription::{InvalidRequest, MAX_LEASE_TTL, MAX_WORKER_BYTES, MIN_LEASE_TTL};
use crate::{Offset, StreamName};

/// Maximum number of results in a request.
const MAX_RESULTS: usize = 1_000;

/// The highest fence. JavaScript cannot represent all higher numbers.
const MAX_FENCE: u64 = (1 << 53) - 1;

/// Maximum deferral, and maximum first pause of a failing stream.
const MAX_PAUSE: Duration = Duration::from_hours(24);

/// A worker's request, which reports results, extends its lease, and asks for holds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkRequest {
    /// The id of this run of the worker.
    pub worker: String,
    /// The number of the request, which must increase.
    pub seq: u64,
    /// The number of holds that the worker may have.
    pub capacity: usize,
    /// The highest fence that the worker has received.
    pub after: u64,
    /// The results of its holds.
    pub results: Vec<HoldResult>,
    /// Whether the response waits until the worker's holds change.
    pub wait: bool,
    /// The lease. Default: that of the subscription.
    pub lease: Option<Duration>,
    /// The pause after a first failure. Default: 1 s.
    pub retry_pause: Option<Duration>,
    /// Whether the worker has holds only while no other has any.
    pub exclusive: bool,
    /// The size in bytes of the batches that an HTTP response should contain.
    pub page_size: Option<u64>,
}

/// The result of a hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HoldResult {
    /// The fence of the hold.
    pub fence: u64,
    /// What has become of its batch.
    pub outcome: Outcome,
}

/// What has become of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It is processed up to this offset.
    Done(Offset),
    /// Its handler has failed with this error.
    Failed(String),
    /// It was not processed, and no attempt is counted. Its stream keeps its place in the queue.
    Returned,
    /// Its handler has begun, and the worker has stopped it. No attempt is counted. The stream joins
    /// the end of the queue, because the batch may be what stops its workers.
    Interrupted,
    /// Its handler asks for it again after this time, which is at most a day. No attempt is counted.
    Deferred(Duration),
}

/// Reason why a request `work` is rejected. None of its results was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WorkRejection {
    /// The subscription uses a webhook.
    #[error("the subscription is delivered by webhook, so it has no workers")]
    NotPullWake,
    /// A later request of the worker has arrived.
    #[error("this worker has already sent a request with a higher `seq`")]
    Stale,
    /// The worker is new, and there is no room for it.
    #[error(
        "the subscription has {MAX_WORKERS} workers; try again when the lease of one has ended"
    )]
    TooManyWorkers,
}

/// The holds of a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct WorkResponse {
    /// The worker's lease in milliseconds.
    pub lease_ms: u64,
    /// The fences of all its holds, in ascending order.
    pub held: Vec<u64>,
    /// The first holds above [`WorkRequest::after`].
    pub granted: Vec<GrantedHold>,
    /// Whether no stream is ready or running, no notice waits, and all streams are linked.
    #[serde(rename = "idle", skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
}

/// A hold, as its worker receives it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct GrantedHold {
    /// The stream.
    pub stream: StreamName,
    /// The number of the hold.
    pub fence: u64,
    /// The offset at which the batch begins.
    pub offset: Offset,
    /// 1, plus the failures and expired holds at this offset.
    pub attempt: u32,
    /// The producer id for fenced output.
    pub producer: String,
    /// If the hold is a notice: the end of the data that has ended with its stream. It equals
    /// `offset` if that end is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed: Option<Offset>,
    /// In a notice: the number of further streams with removed data that have no notice.
    #[serde(skip_serializing_if = "is_zero")]
    pub others: u64,
    /// The batch, which only the HTTP service adds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch: Option<GrantedBatch>,
}

/// The response to a read at the offset of a hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GrantedBatch {
    /// The content type of the stream.
    pub content_type: String,
    /// The offset after the batch.
    pub next_offset: Offset,
    /// Whether the batch reaches the tail.
    pub up_to_date: bool,
    /// Whether the batch reaches the end of a closed stream.
    pub closed: bool,
    /// The messages.
    pub body: String,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SentRequest {
    worker: String,
    seq: u64,
    capacity: usize,
    after: Option<u64>,
    results: Option<Vec<SentResult>>,
    wait: Option<bool>,
    lease_ms: Option<u64>,
    retry_pause_ms: Option<u64>,
    exclusive: Option<bool>,
    page_size: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SentResult {
    fence: u64,
    offset: Option<Offset>,
    error: Option<String>,
    begun: Option<bool>,
    pause_ms: Option<u64>,
}

impl WorkRequest {
    /// Parses the body of a request.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidRequest> {
        if !body.trim_ascii_start().starts_with(b"{") {
            return Err(InvalidRequest::NotAnObject);
        }
        let sent: SentRequest = serde_json::from_slice(&replace_lone_halves(body))
            .map_err(|error| InvalidRequest::Work(error.to_string()))?;
        let results = sent.results.unwrap_or_default().into_iter().map(SentResult::parse);
        let request = Self {
            worker: sent.worker,
            seq: sent.seq,
            capacity: sent.capacity,
            after: sent.after.unwrap_or(0),
            results: results.collect::<Result<_, _>>()?,
            wait: sent.wait.unwrap_or(false),
            lease: sent.lease_ms.map(Duration::from_millis),
            retry_pause: sent.retry_pause_ms.map(Duration::from_millis),
            exclusive: sent.exclusive.unwrap_or(false),
            page_size: sent.page_size,
        };
        request.check().map(|()| request)
    }

    /// Checks the limits of the members.
    pub fn check(&self) -> Result<(), InvalidRequest> {
        let is_too_late = |result: &HoldResult| matches!(result.outcome, Outcome::Deferred(pause) if pause > MAX_PAUSE);
        let rule = if !(1..=MAX_WORKER_BYTES).contains(&self.worker.len()) {
            return Err(InvalidRequest::Worker);
        } else if self.after > MAX_FENCE {
            "`after` must be below 2^53"
        } else if self.results.len() > MAX_RESULTS {
            "`results` must have at most 1000 entries"
        } else if self.lease.is_some_and(|it| !(MIN_LEASE_TTL..=MAX_LEASE_TTL).contains(&it)) {
            "`lease_ms` must be from 1000 to 600000"
        } else if self.retry_pause.is_some_and(|pause| pause > MAX_PAUSE) {
            "`retry_pause_ms` must be at most 86400000"
        } else if self.results.iter().any(is_too_late) {
            "`pause_ms` must be at most 86400000"
        } else if self.page_size == Some(0) {
            "`page_size` must be at least 1"
        } else {
            return Ok(());
        };
        Err(InvalidRequest::Work(rule.to_owned()))
    }
}

impl SentResult {
    fn parse(self) -> Result<HoldResult, InvalidRequest> {
        let outcome = match (self.offset, self.error, self.pause_ms) {
            (Some(offset), None, None) => Outcome::Done(offset),
            (None, Some(error), None) => Outcome::Failed(error),
            (None, None, Some(pause)) => Outcome::Deferred(Duration::from_millis(pause)),
            (None, None, None) if self.begun == Some(true) => Outcome::Interrupted,
            (None, None, None) => Outcome::Returned,
            _ => {
                let rule = "a result may have only one of `offset`, `error` and `pause_ms`";
                return Err(InvalidRequest::Work(rule.to_owned()));
            }
        };
        Ok(HoldResult { fence: self.fence, outcome })
    }
}

impl WorkResponse {
    /// The body of the response.
    pub fn to_json(&self) -> Vec<u8> {
        // Cannot fail, because the response contains no map.
        serde_json::to_vec(self).unwrap_or_default()
    }
}
