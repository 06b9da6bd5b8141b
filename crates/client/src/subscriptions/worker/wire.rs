//! The JSON format of the request `work`, as `docs/reference/holds.md` describes it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::batch::without_empty_array;
use crate::error::is_json;
use crate::stream::ReadPage;
use crate::subscriptions::wire::offset;
use crate::{DataBatch, StreamOffset};

/// The most results in a request, and the most grants in a response.
pub(super) const MAX_ENTRIES: usize = 1000;

/// The part of an error's text that the server keeps.
const MAX_ERROR_BYTES: usize = 256;

/// The members that are the same in all requests of a worker.
#[derive(Debug, Serialize)]
pub(super) struct Settings {
    pub(super) worker: String,
    pub(super) page_size: usize,
    pub(super) retry_pause_ms: u64,
    pub(super) exclusive: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lease_ms: Option<u64>,
}

/// The members that change with each request.
#[derive(Debug, Serialize)]
pub(super) struct Request {
    pub(super) seq: u64,
    pub(super) after: u64,
    pub(super) capacity: usize,
    pub(super) wait: bool,
    pub(super) results: Vec<HoldResult>,
}

#[derive(Debug, Serialize)]
pub(super) struct Body<'a> {
    #[serde(flatten)]
    pub(super) settings: &'a Settings,
    #[serde(flatten)]
    pub(super) request: &'a Request,
}

/// The end of a hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct HoldResult {
    pub(super) fence: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pause_ms: Option<u64>,
    /// Whether the handler of a returned hold had begun, so that its stream must wait its turn again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    begun: bool,
    /// Whether the acknowledgement relies on output that the handler has stored.
    #[serde(skip)]
    pub(super) has_output: bool,
}

impl HoldResult {
    pub(super) fn returned(fence: u64) -> Self {
        Self { fence, offset: None, error: None, pause_ms: None, begun: false, has_output: false }
    }

    pub(super) fn unfinished(fence: u64) -> Self {
        Self { begun: true, ..Self::returned(fence) }
    }

    pub(super) fn acknowledged(fence: u64, offset: &StreamOffset) -> Self {
        Self { offset: Some(offset.to_string()), ..Self::returned(fence) }
    }

    pub(super) fn handled(fence: u64, end: &StreamOffset, has_output: bool) -> Self {
        Self { has_output, ..Self::acknowledged(fence, end) }
    }

    /// Rounds up, because the batch must not return early.
    pub(super) fn deferred(fence: u64, pause: Duration) -> Self {
        let millis = u64::try_from(pause.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        Self { pause_ms: Some(millis), ..Self::returned(fence) }
    }

    pub(super) fn failed(fence: u64, mut error: String) -> Self {
        error.truncate(error.floor_char_boundary(MAX_ERROR_BYTES));
        Self { error: Some(error), ..Self::returned(fence) }
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Response {
    pub(super) lease_ms: u32,
    /// In ascending order.
    pub(super) held: Vec<u64>,
    #[serde(default)]
    pub(super) granted: Vec<Grant>,
    /// Whether no stream is ready or running.
    #[serde(default)]
    pub(super) idle: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Grant {
    pub(super) stream: String,
    pub(super) fence: u64,
    #[serde(deserialize_with = "offset")]
    pub(super) offset: StreamOffset,
    pub(super) attempt: u32,
    #[serde(default)]
    pub(super) producer: String,
    pub(super) batch: Option<Batch>,
    /// In a notice of removed data, the offset after that data.
    pub(super) removed: Option<String>,
    #[serde(default)]
    pub(super) others: u64,
}

/// The response to a read, within a grant.
#[derive(Debug, Deserialize)]
pub(super) struct Batch {
    content_type: String,
    next_offset: String,
    up_to_date: bool,
    closed: bool,
    body: String,
}

impl From<Batch> for ReadPage {
    fn from(batch: Batch) -> Self {
        let Batch { content_type, next_offset, up_to_date, closed, body } = batch;
        let json = is_json(&content_type);
        let data = if json { without_empty_array(body.into()) } else { body.into() };
        Self { batch: DataBatch { up_to_date, closed, ..DataBatch::new(data, next_offset) }, json }
    }
}
