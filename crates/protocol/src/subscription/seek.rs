//! The request `seek`, an extension: an operator retries a stream, or skips some of its data.
//!
//! Both are an acknowledgement on behalf of the workers. A retry acknowledges nothing new.

use serde::Serialize;
use serde_json::Value;

use super::ack::check_offset;
use super::holds::Sharing;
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
    /// Without `force`, that read must have only one message.
    pub to: Offset,
    /// Whether to skip even if that is [unsafe](UnsafeSkip).
    pub force: bool,
    /// Whether the request is only checked.
    pub dry_run: bool,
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
    /// The skip could lose a good message, and is not forced.
    #[error("{0}. To skip it anyway, use `sub skip --force`, or `force` in the request")]
    ForceRequired(UnsafeSkip),
}

/// Reason why a skip could lose a good message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UnsafeSkip {
    /// The message has not failed alone, and no handler has it alone.
    #[error(
        "the message has not failed alone, and no handler has it alone, so it may be a good one. \
         Run a worker with `single` until the bad message fails or hangs"
    )]
    NotAlone,
    /// A handler has the message alone, but only because the one before it was skipped.
    #[error(
        "the message has not failed, and the one before it is already skipped. If its handler \
         hangs too, retry it first"
    )]
    AfterSkip,
    /// Writers join appends of text and bytes.
    #[error(
        "the stream is not JSON, so the message may contain several lines or appends, even for a \
         worker with `single`"
    )]
    NotJson,
    /// A webhook fails for all its streams at once.
    #[error("a webhook does not show which message fails, as a worker with `single` does")]
    Webhook,
}

impl SeekRequest {
    /// Parses the body of a request.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidRequest> {
        let members = object(body)?;
        check_known(&members, &["stream", "from", "to", "force", "dry_run"])?;
        let text =
            |name| members.get(name).and_then(Value::as_str).ok_or(InvalidRequest::NotText(name));
        let offset = |name| {
            let token = text(name)?;
            token.parse().map_err(|_| InvalidRequest::Offset(token.to_owned()))
        };
        let flag = |name| match members.get(name) {
            None | Some(Value::Null) => Ok(false),
            Some(value) => value.as_bool().ok_or(InvalidRequest::NotBoolean(name)),
        };
        let name = text("stream")?;
        let stream =
            stream_name(name).map_err(|why| InvalidRequest::Name { name: name.to_owned(), why })?;
        Ok(Self {
            stream,
            from: offset("from")?,
            to: offset("to")?,
            force: flag("force")?,
            dry_run: flag("dry_run")?,
        })
    }

    /// Checks the request, and returns the event that sets the cursor.
    pub(super) fn decide(
        &self,
        ledger: &Ledger,
        sharing: &Sharing,
        now: Timestamp,
    ) -> Result<SubscriptionEvent, SeekRejection> {
        let Self { stream, from, to, .. } = self;
        let link = ledger.state().links.get(stream).filter(|link| link.life.is_some());
        let link = link.ok_or(SeekRejection::NoPendingWork)?;
        if !from.names(ledger.offset(stream, link.acked)) {
            return Err(SeekRejection::CursorMoved);
        }
        if !ledger.pending().contains(stream) {
            return Err(SeekRejection::NoPendingWork);
        }
        check_offset(ledger, stream, *to).map_err(SeekRejection::InvalidOffset)?;
        let is_retry = to.position() == from.position();
        if !is_retry && !self.force {
            sharing.check_skip(ledger, self).map_err(SeekRejection::ForceRequired)?;
        }
        // The wait continues through a retry, so that retries cannot silence an alert.
        let since = link.deferred_until.map(|until| until.min(now)).or(link.acked_at);
        let at = if is_retry { since } else { Some(now) };
        Ok(ledger.acked(stream, to.position(), at))
    }
}
