//! One SSE connection: batches until it ends.

use std::time::Duration;

use http::StatusCode;
use streamkeeper_protocol::header_name::STREAM_SSE_DATA_ENCODING;
use tokio::time::Instant;

use crate::error::is_json;
use crate::request::{Call, Repeatable};
use crate::sse::{Batches, Events, Silence};
use crate::stream::filter::matching;
use crate::transport::{Expected, has_type};
use crate::{DataBatch, Filter, ReadError, RequestError, Stream, StreamOffset};

/// A server sends its first event at once. Without it in this time, a proxy holds events back.
const DUE_WITHIN: Duration = Duration::from_secs(3);

/// Asks for text as base64, because events would change its line endings.
const EXACT_EVENTS: &str = "text/event-stream; encoding=base64";

/// An open connection.
pub(crate) struct SseConnection {
    call: Call,
    events: Events,
    batches: Batches,
    /// The filter of the request, if the server does not apply it.
    filter: Option<Filter>,
    /// Whether the data arrives exactly as stored. The event format changes line ends and invalid
    /// characters of text.
    pub(crate) is_exact: bool,
    pub(crate) opened: Instant,
}

/// The result of opening a connection.
pub(crate) enum Opened {
    Connection(Box<SseConnection>),
    /// The server does not support SSE for this stream.
    Unsupported,
    /// Not even the head of the response has arrived.
    HeldBack,
}

impl SseConnection {
    pub(crate) async fn open(
        stream: &Stream,
        offset: &StreamOffset,
        cursor: Option<&str>,
    ) -> Result<Opened, ReadError> {
        let mut call = stream.live_call("sse", offset, cursor);
        call.timeout = call.timeout.min(DUE_WITHIN);
        call.repeatable = Repeatable::UnlessSilent;
        call.expected = Expected { is_live: true, is_endless: true, ..Expected::default() };
        call.header("accept", EXACT_EVENTS)?;
        let response = match stream.client.open(&call).await {
            Err(RequestError::Timeout { .. }) => return Ok(Opened::HeldBack),
            response => response?,
        };
        let response = match response {
            Ok(response) => response,
            Err(response) => match response.status {
                StatusCode::NOT_ACCEPTABLE | StatusCode::NOT_IMPLEMENTED => {
                    return Ok(Opened::Unsupported);
                }
                _ => return Err(ReadError::from_response(call.context(), &response, offset)),
            },
        };
        let (head, body) = response.into_parts();
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        if !has_type(&head.headers, "text/event-stream") {
            return Ok(Opened::Unsupported);
        }
        let base64 = header(STREAM_SSE_DATA_ENCODING)
            .is_some_and(|encoding| encoding.eq_ignore_ascii_case("base64"));
        let json = stream.known_content_type().is_some_and(|known| is_json(&known));
        let filter = stream.unapplied_filter(&call, &head.headers).await?;
        let shared = &stream.client.0;
        let events = Events::new(body, shared.max_answer_bytes, shared.live_timeout);
        Ok(Opened::Connection(Box::new(Self {
            events: events.due_within(call.timeout),
            call,
            batches: Batches::new(base64, json),
            filter,
            is_exact: base64 || json,
            opened: Instant::now(),
        })))
    }

    /// The next batch, or `None` when the connection has ended, for whatever reason.
    pub(crate) async fn next(&mut self) -> Result<Option<DataBatch>, ReadError> {
        while let Some(event) = self.events.next().await.map_err(|error| self.broken(error))? {
            let batch = self.batches.push(event).map_err(|error| self.broken(error))?;
            let Some(mut batch) = batch else { continue };
            if let Some(filter) = &self.filter {
                batch.data = matching(&self.call, filter, &batch.data)?;
            }
            return Ok(Some(batch));
        }
        Ok(None)
    }

    /// The silence that has ended the connection, if that was the reason.
    pub(crate) fn silence(&self) -> Option<Silence> {
        self.events.silence()
    }

    fn broken(&self, error: impl std::fmt::Display) -> ReadError {
        let context = self.call.context();
        let reason = error.to_string();
        RequestError::Protocol { context, reason }.into()
    }
}
