//! Deletes the oldest messages of a stream. An extension of the protocol.

use http::Method;
use serde::Deserialize;
use streamkeeper_protocol::header_name::STREAM_EARLIEST_OFFSET;

use super::Stream;
use crate::error::BufferedResponse;
use crate::request::{Call, Repeatable};
use crate::{RequestError, StreamError, StreamOffset};

/// The messages that [`Stream::trim`] has deleted, and those that are left.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trimmed {
    /// Number of deleted messages.
    pub messages: u64,
    /// Size of the deleted messages in bytes.
    pub bytes: u64,
    /// The position of the oldest message that is left.
    pub earliest_offset: StreamOffset,
    /// The end of the stream.
    pub next_offset: StreamOffset,
}

/// The body of the response.
#[derive(Deserialize)]
struct Removed {
    messages: u64,
    bytes: u64,
}

impl Stream {
    /// Deletes every message before `offset`. Later messages keep their offsets, and the stream
    /// stays even if nothing is left.
    ///
    /// An extension, as in Streamkeeper: other servers answer with 405. `offset` may also be `now`,
    /// a time such as `@2026-01-31T12:00:00Z`, or a [number of
    /// messages](StreamOffset::last) to keep.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use streamkeeper_client::StreamOffset;
    ///
    /// let log = client.stream("log");
    /// log.create().content_type("application/json").data("[1,2,3]").await?;
    /// let trimmed = log.trim(StreamOffset::last(1)).await?;
    /// assert_eq!(trimmed.messages, 2);
    /// assert_eq!(log.read_json::<u32>("-1").await?.items, [3]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, the server rejects the offset or has no such extension, or the
    /// request failed. A request relative to `now` is not repeated if the first one may have been
    /// executed, because the end of the stream may have moved.
    pub async fn trim(&self, offset: impl Into<StreamOffset>) -> Result<Trimmed, StreamError> {
        let offset = offset.into();
        let mut call = self.call(Method::PATCH);
        call.header(STREAM_EARLIEST_OFFSET, offset.as_str())?;
        if offset.as_str().starts_with("now") {
            call.repeatable = Repeatable::IfNotExecuted;
        }
        let response = self.execute_bound(call.clone()).await?;
        if response.status.is_success() {
            Ok(trimmed(&call, &response)?)
        } else {
            Err(refusal(&call, &response))
        }
    }
}

/// The error of a request with a position in a stream.
pub(super) fn refusal(call: &Call, response: &BufferedResponse) -> StreamError {
    match response.code().as_deref() {
        // Only the position is gone, not the stream.
        Some("offset_stale" | "offset_trimmed") => {
            RequestError::from_response(call.context(), response).into()
        }
        _ => StreamError::from_response(call.context(), response),
    }
}

fn trimmed(call: &Call, response: &BufferedResponse) -> Result<Trimmed, RequestError> {
    let removed = serde_json::from_slice::<Removed>(&response.body).ok();
    let offsets = response.offset(STREAM_EARLIEST_OFFSET).zip(response.next_offset());
    match removed.zip(offsets) {
        Some((Removed { messages, bytes }, (earliest_offset, next_offset))) => {
            Ok(Trimmed { messages, bytes, earliest_offset, next_offset })
        }
        None => Err(RequestError::Protocol {
            context: call.context(),
            reason: "it does not say which messages were deleted".to_owned(),
        }),
    }
}
