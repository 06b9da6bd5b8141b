//! Replies that are decided, and wait until the records that they depend on are durable.

use std::sync::Arc;

use streamkeeper_protocol::stream::{ForkGrant, RetentionPlan};

use super::message::{CallError, Dropped, ForkError, Permits};
use crate::crash::RequestKind;
use crate::error::{AppendError, CreateError, DeleteError, Unavailable};
use crate::request::{Appended, Created};
use crate::runtime::Reply;
use crate::trace_parent::TraceContext;

/// A reply with its answer. Holds the request's permits until it is sent.
pub(crate) enum PendingReply {
    /// No reply: the commit does not belong to a request.
    None,
    /// No reply, but the expiry of a stream is counted once it is durable.
    Expired,
    Create {
        reply: Reply<Result<Created, CreateError>>,
        answer: Result<Created, CreateError>,
        _permits: Permits,
    },
    Append {
        reply: Reply<Result<Appended, AppendError>>,
        answer: Result<Appended, AppendError>,
        permits: Permits,
    },
    Delete(Reply<Result<(), DeleteError>>, Result<(), DeleteError>),
    Fork(Reply<Result<Box<ForkGrant>, ForkError>>, Result<Box<ForkGrant>, ForkError>),
    Release(Reply<Result<(), CallError>>),
    Plan(Reply<Result<Option<RetentionPlan>, CallError>>, Option<RetentionPlan>),
    Remove(Reply<Result<Option<Dropped>, CallError>>, Option<Dropped>),
}

impl PendingReply {
    /// The kind of the request that is answered.
    pub(crate) fn kind(&self) -> Option<RequestKind> {
        match self {
            Self::None | Self::Expired => None,
            Self::Create { .. } => Some(RequestKind::Create),
            Self::Append { .. } => Some(RequestKind::Append),
            Self::Delete(..) => Some(RequestKind::Delete),
            Self::Fork(..) => Some(RequestKind::Fork),
            Self::Release(_) => Some(RequestKind::ReleaseFork),
            Self::Plan(..) | Self::Remove(..) => Some(RequestKind::Trim),
        }
    }

    /// The trace of the request that is answered.
    pub(crate) fn trace(&self) -> Option<&Arc<TraceContext>> {
        match self {
            Self::Append { permits, .. } => permits.trace.as_ref(),
            _ => None,
        }
    }

    /// Sends the answer. The receiver may be gone.
    pub(crate) fn send(self) {
        match self {
            Self::None => {}
            Self::Expired => metrics::counter!("streamkeeper_stream_expired_total").increment(1),
            Self::Create { reply, answer, .. } => reply.send(answer),
            Self::Append { reply, answer, .. } => reply.send(answer),
            Self::Delete(reply, answer) => reply.send(answer),
            Self::Fork(reply, answer) => reply.send(answer),
            Self::Release(reply) => reply.send(Ok(())),
            Self::Plan(reply, plan) => reply.send(Ok(plan)),
            Self::Remove(reply, dropped) => reply.send(Ok(dropped)),
        }
    }

    /// Sends an error instead of the answer.
    pub(crate) fn fail(self, why: Unavailable) {
        match self {
            Self::None | Self::Expired => {}
            Self::Create { reply, .. } => fail(reply, why),
            Self::Append { reply, .. } => fail(reply, why),
            Self::Delete(reply, _) => fail(reply, why),
            Self::Fork(reply, _) => fail(reply, why),
            Self::Release(reply) => fail(reply, why),
            Self::Plan(reply, _) => fail(reply, why),
            Self::Remove(reply, _) => fail(reply, why),
        }
    }
}

fn fail<T, E: From<Unavailable>>(reply: Reply<Result<T, E>>, why: Unavailable) {
    reply.send(Err(why.into()));
}
