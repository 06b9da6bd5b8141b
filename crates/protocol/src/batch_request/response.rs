//! The response to a batch request.

use serde::{Deserialize, Serialize};

use super::{is_default, present};
use crate::header_name::{
    PRODUCER_EPOCH, PRODUCER_EXPECTED_SEQ, PRODUCER_NOTE, PRODUCER_RECEIVED_SEQ, PRODUCER_SEQ,
    STREAM_CLOSED, STREAM_INCARNATION, STREAM_NEXT_OFFSET,
};

/// The body of a response.
#[derive(Debug, Serialize, Deserialize)]
pub struct BatchResponse {
    /// One result for each entry, in their order.
    pub results: Vec<EntryResult>,
}

/// The response that an entry would get as a single request.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EntryResult {
    /// The status code.
    pub status: u16,
    /// The code of an error.
    #[serde(skip_serializing_if = "is_default")]
    pub code: Option<String>,
    /// The explanation of an error.
    #[serde(skip_serializing_if = "is_default")]
    pub detail: Option<String>,
    /// The id under which the log has a server error.
    #[serde(alias = "request_id", skip_serializing_if = "is_default")]
    pub request_id: Option<String>,
    /// The value of `Stream-Next-Offset`.
    #[serde(skip_serializing_if = "is_default")]
    pub offset: Option<String>,
    /// The value of `Stream-Closed`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub closed: bool,
    /// The value of `Stream-Incarnation`.
    #[serde(skip_serializing_if = "is_default")]
    pub incarnation: Option<String>,
    /// The value of `Producer-Epoch`.
    #[serde(skip_serializing_if = "is_default")]
    pub producer_epoch: Option<u64>,
    /// The value of `Producer-Seq`.
    #[serde(skip_serializing_if = "is_default")]
    pub producer_seq: Option<u64>,
    /// The value of `Producer-Note`.
    #[serde(skip_serializing_if = "is_default")]
    pub note: Option<String>,
    /// The value of `Producer-Expected-Seq`.
    #[serde(skip_serializing_if = "is_default")]
    pub expected_seq: Option<u64>,
    /// The value of `Producer-Received-Seq`.
    #[serde(skip_serializing_if = "is_default")]
    pub received_seq: Option<u64>,
    /// The value of `Retry-After`.
    #[serde(skip_serializing_if = "is_default")]
    pub retry_after: Option<u64>,
}

impl EntryResult {
    /// Creates the result for a response. The body is empty, or has problem details.
    pub fn of<'a>(
        status: u16,
        headers: impl Iterator<Item = (&'a str, &'a str)>,
        body: &[u8],
    ) -> Self {
        let problem = (!body.is_empty()).then(|| serde_json::from_slice(body).ok()).flatten();
        let mut result = Self { status, ..problem.unwrap_or_default() };
        for (name, value) in headers {
            match name {
                STREAM_NEXT_OFFSET => result.offset = Some(value.to_owned()),
                STREAM_CLOSED => result.closed = true,
                STREAM_INCARNATION => result.incarnation = Some(value.to_owned()),
                // With 200 they only repeat the entry.
                PRODUCER_EPOCH if status != 200 => result.producer_epoch = value.parse().ok(),
                PRODUCER_SEQ if status != 200 => result.producer_seq = value.parse().ok(),
                PRODUCER_NOTE => result.note = Some(value.to_owned()),
                PRODUCER_EXPECTED_SEQ => result.expected_seq = value.parse().ok(),
                PRODUCER_RECEIVED_SEQ => result.received_seq = value.parse().ok(),
                "retry-after" => result.retry_after = value.parse().ok(),
                _ => {}
            }
        }
        result
    }

    /// The headers of the response.
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, String)> {
        let text = |number: Option<u64>| number.map(|number| number.to_string());
        present([
            (STREAM_NEXT_OFFSET, self.offset.clone()),
            (STREAM_CLOSED, self.closed.then(|| "true".to_owned())),
            (STREAM_INCARNATION, self.incarnation.clone()),
            (PRODUCER_EPOCH, text(self.producer_epoch)),
            (PRODUCER_SEQ, text(self.producer_seq)),
            (PRODUCER_NOTE, self.note.clone()),
            (PRODUCER_EXPECTED_SEQ, text(self.expected_seq)),
            (PRODUCER_RECEIVED_SEQ, text(self.received_seq)),
            ("retry-after", text(self.retry_after)),
        ])
    }

    /// Whether the entry may succeed later. The next entries of its stream must not overtake it.
    pub fn is_retryable(&self) -> bool {
        self.status == 429 || self.status >= 500
    }
}
