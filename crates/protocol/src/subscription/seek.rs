//! The request `seek`, an extension: an operator retries a stream, or skips some of its data.
//!
//! Both are an acknowledgement on behalf of the workers. A retry acknowledges nothing new.

use serde::Serialize;
use serde_json::Value;

use super::ack::check_offset;
use super::ledger::Ledger;
use super::request::{check_known, object, stream_name};
use super::{InvalidAck, InvalidRequest, SubscriptionEvent};
use crate::{Offset, StreamName, Timestamp};

/// A request to move the cursor of a pending stream forward, and to deliver the stream from there
/// without a pause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SeekRequest {
    /// The stream.
    pub stream: StreamName,
    /// The cursor that the caller has seen. The request has no effect if it has moved.
    pub from: Offset,
    /// The new cursor: `from` to retry, or the next offset of a read to skip its messages.
    pub to: Offset,
}

/// Reason why a seek is rejected. It has changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SeekRejection {
    /// The cursor is not at `from`, or belongs to another incarnation of the stream.
    #[error("the stream's cursor has moved, so nothing was done; look at the backlog again")]
    CursorMoved,
    /// The stream is not linked, or has no data after its cursor.
    #[error("the subscription has no pending work in this stream, so nothing was done")]
    NoPendingWork,
    /// The cursor cannot move to `to`.
    #[error("the cursor cannot move to `to`, so nothing was done: {0}")]
    InvalidOffset(InvalidAck),
}

impl SeekRequest {
    /// Parses the body of a request.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidRequest> {
        let members = object(body)?;
        check_known(&members, &["stream", "from", "to"])?;
        let text =
            |name| members.get(name).and_then(Value::as_str).ok_or(InvalidRequest::NotText(name));
        let offset = |name| {
            let token = text(name)?;
            token.parse().map_err(|_| InvalidRequest::Offset(token.to_owned()))
        };
        let name = text("stream")?;
        let stream =
            stream_name(name).map_err(|why| InvalidRequest::Name { name: name.to_owned(), why })?;
        Ok(Self { stream, from: offset("from")?, to: offset("to")? })
    }

    /// Checks the request, and returns the event that sets the cursor.
    pub(super) fn decide(
        &self,
        ledger: &Ledger,
        now: Timestamp,
    ) -> Result<SubscriptionEvent, SeekRejection> {
        let Self { stream, from, to } = self;
        let link = ledger.state().links.get(stream).filter(|link| link.life.is_some());
        let link = link.ok_or(SeekRejection::NoPendingWork)?;
        if !from.names(ledger.offset(stream, link.acked)) {
            return Err(SeekRejection::CursorMoved);
        }
        if !ledger.pending().contains(stream) {
            return Err(SeekRejection::NoPendingWork);
        }
        check_offset(ledger, stream, *to).map_err(SeekRejection::InvalidOffset)?;
        // The wait continues through a retry, so that retries cannot silence an alert.
        let at = if to == from { link.acked_at } else { Some(now) };
        Ok(ledger.acked(stream, to.position(), at))
    }
}
