//! The messages that a stream's actor processes.

use std::sync::Arc;

use streamkeeper_protocol::ProducerId;
use streamkeeper_protocol::stream::{
    Append, Create, Cut, Fork, ForkGrant, ForkRejection, ProducerState, RetentionPlan, StreamId,
    StreamState,
};
use streamkeeper_storage::StorageError;

use super::views::FollowedViews;
use super::waiters::Waiter;
use crate::crash::RequestKind;
use crate::error::{AppendError, CreateError, DeleteError, Unavailable};
use crate::request::{Appended, Created};
use crate::runtime::{Guard, Permit, Pool, Reply};
use crate::trace_parent::TraceContext;

/// A message to a stream's actor. A request carries its reply and its permits.
pub(crate) enum Message {
    /// Creates the stream, or confirms that it matches the description.
    Create { creation: Box<Create>, permits: Permits, reply: Reply<Result<Created, CreateError>> },
    /// Appends messages, closes the stream, or both. `bound` restricts this to one incarnation.
    Append {
        append: Arc<Append>,
        bound: Option<StreamId>,
        permits: Permits,
        reply: Reply<Result<Appended, AppendError>>,
    },
    /// Deletes the stream. `bound` restricts this to one incarnation.
    Delete { bound: Option<StreamId>, reply: Reply<Result<(), DeleteError>> },
    /// Takes a reference on this stream for a fork.
    Fork { fork: Box<Fork>, reply: Reply<Result<Box<ForkGrant>, ForkError>> },
    /// Releases a fork's reference.
    Release { fork: StreamId, reply: Reply<Result<(), CallError>> },
    /// Plans a removal, if one is due. Answered when all state that the plan is based on is
    /// durable.
    PlanCompaction { reply: Reply<Result<Option<RetentionPlan>, CallError>> },
    /// Removes data of this incarnation. Returns what was removed, if anything.
    Remove { id: StreamId, removal: Removal, reply: Reply<Result<Option<Dropped>, CallError>> },
    /// Records the time of the last use.
    RecordAccess,
    /// Registers a long-poll reader.
    Wait(Waiter),
    /// Subscribes to the stream's views.
    Follow { reply: Reply<FollowedViews> },
    /// Asks for the durable state of a producer. Not answered while commits are in flight.
    FindProducer { id: ProducerId, reply: Reply<Option<ProducerState>> },
    /// Wakes all followers, because live reads are to end.
    NotifyFollowers,
    /// The state that was reloaded from storage after a failed commit.
    Reloaded(Box<Result<Option<StreamState>, StorageError>>),
    /// Stops the idle actor, unless it is in use again.
    Passivate,
    /// Ends the stream if it has expired. Sent by the TTL timer, or by a reader that has found the
    /// stream expired.
    Expire,
}

impl Message {
    /// Marks the request as taken by the actor. Without an answer, its sender then knows that the
    /// outcome is unknown.
    pub(super) fn taken(&mut self) {
        match self {
            Self::Create { reply, .. } => reply.taken(),
            Self::Append { reply, .. } => reply.taken(),
            Self::Delete { reply, .. } => reply.taken(),
            Self::Fork { reply, .. } => reply.taken(),
            Self::Release { reply, .. } => reply.taken(),
            Self::PlanCompaction { reply } => reply.taken(),
            Self::Remove { reply, .. } => reply.taken(),
            Self::Wait(waiter) => waiter.reply.taken(),
            Self::Follow { reply } => reply.taken(),
            Self::FindProducer { reply, .. } => reply.taken(),
            Self::RecordAccess
            | Self::NotifyFollowers
            | Self::Reloaded(_)
            | Self::Expire
            | Self::Passivate => {}
        }
    }

    /// The kind of the request, for a crash report; `None` for the actor's own messages.
    pub(super) fn kind(&self) -> Option<RequestKind> {
        match self {
            Self::Create { .. } => Some(RequestKind::Create),
            Self::Append { .. } => Some(RequestKind::Append),
            Self::Delete { .. } => Some(RequestKind::Delete),
            Self::Fork { .. } => Some(RequestKind::Fork),
            Self::Release { .. } => Some(RequestKind::ReleaseFork),
            Self::PlanCompaction { .. } | Self::Remove { .. } => Some(RequestKind::Trim),
            Self::RecordAccess
            | Self::Wait(_)
            | Self::Follow { .. }
            | Self::FindProducer { .. } => Some(RequestKind::Read),
            Self::Expire => Some(RequestKind::Expire),
            Self::NotifyFollowers | Self::Reloaded(_) | Self::Passivate => None,
        }
    }

    /// Whether the next actor receives the message if this one ends first. Readers register again
    /// by themselves, and the remaining messages concern only one actor.
    pub(super) fn is_inherited(&self) -> bool {
        match self {
            Self::Create { .. }
            | Self::Append { .. }
            | Self::Delete { .. }
            | Self::Fork { .. }
            | Self::Release { .. }
            | Self::PlanCompaction { .. }
            | Self::Remove { .. }
            | Self::RecordAccess => true,
            Self::Wait(_)
            | Self::Follow { .. }
            | Self::FindProducer { .. }
            | Self::NotifyFollowers
            | Self::Reloaded(_)
            | Self::Passivate
            | Self::Expire => false,
        }
    }

    /// Whether the request renews a TTL even if it fails for lack of an actor.
    pub(crate) fn is_use(&self) -> bool {
        matches!(self, Self::Append { .. })
    }

    /// Whether the message needs no commit, so that it is processed while the storage fails.
    pub(super) fn works_in_outage(&self) -> bool {
        matches!(
            self,
            Self::Wait(_)
                | Self::Follow { .. }
                | Self::FindProducer { .. }
                | Self::NotifyFollowers
                | Self::Reloaded(_)
        )
    }

    fn permits(&mut self) -> Option<&mut Permits> {
        match self {
            Self::Create { permits, .. } | Self::Append { permits, .. } => Some(permits),
            _ => None,
        }
    }

    /// Takes the value that the request holds until it has its place in the stream's order.
    pub(crate) fn take_guard(&mut self) -> Option<Guard> {
        self.permits()?.system.take_guard()
    }

    /// Takes a permit of the stream, unless the request has one from an earlier actor.
    pub(super) fn admit(&mut self, pool: &Arc<Pool>) -> Result<(), Unavailable> {
        if let Some(permits) = self.permits().filter(|permits| permits.stream.is_none()) {
            permits.stream = Some(Permit::take(pool, permits.bytes)?);
        }
        Ok(())
    }

    /// Answers a request with an error, without processing it. Drops any other message.
    pub(crate) fn reject(self, why: &CallError) {
        let why = why.clone();
        match self {
            Self::Create { reply, .. } => reply.send(Err(why.into())),
            Self::Append { reply, .. } => reply.send(Err(why.into())),
            Self::Delete { reply, .. } => reply.send(Err(why.into())),
            Self::Fork { reply, .. } => reply.send(Err(why.into())),
            Self::Release { reply, .. } => reply.send(Err(why)),
            Self::PlanCompaction { reply } => reply.send(Err(why)),
            Self::Remove { reply, .. } => reply.send(Err(why)),
            Self::RecordAccess
            | Self::Wait(_)
            | Self::Follow { .. }
            | Self::FindProducer { .. }
            | Self::NotifyFollowers
            | Self::Reloaded(_)
            | Self::Passivate
            | Self::Expire => {}
        }
    }
}

/// The permits that a request holds until it is answered, and its trace.
#[derive(Debug)]
pub(crate) struct Permits {
    system: Permit,
    /// Taken when the request enters a mailbox.
    stream: Option<Permit>,
    /// Size of the request's body.
    bytes: usize,
    pub(super) trace: Option<Arc<TraceContext>>,
}

impl Permits {
    pub(crate) fn new(system: Permit, bytes: usize, trace: Option<Arc<TraceContext>>) -> Self {
        Self { system, stream: None, bytes, trace }
    }

    /// Grows the permit of the system to the memory that the framed request takes.
    pub(crate) fn cover(&mut self, memory: usize) -> Result<(), Unavailable> {
        self.system.cover(memory)
    }

    /// Whether the request came through a server.
    pub(super) fn is_served(&self) -> bool {
        self.system.is_served()
    }
}

/// The data that a [`Message::Remove`] removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    /// The messages before a cut that a caller has asked for.
    Requested(Cut),
    /// The messages before a cut, unless the retention rules have changed since it was planned.
    BeyondLimits { cut: Cut, rules_version: u64 },
    /// The whole stream, if its rule still deletes it.
    IdleStream,
}

/// Number of messages and bytes that a removal has dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Dropped {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

impl Dropped {
    /// The messages of a stream before a cut.
    pub(crate) fn before(cut: Cut, state: &StreamState) -> Self {
        Self {
            messages: cut.messages.saturating_sub(state.dropped),
            bytes: cut.before.saturating_sub(state.earliest),
        }
    }

    /// All messages of a stream.
    pub(crate) fn all_of(state: &StreamState) -> Self {
        Self::before(Cut { before: state.tail, messages: state.messages }, state)
    }
}

/// The reason why no actor has processed a request.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum CallError {
    #[error("the stream does not exist")]
    NotFound,
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why a source rejects a fork.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ForkError {
    #[error(transparent)]
    Rejected(#[from] ForkRejection),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl From<CallError> for ForkError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotFound => ForkRejection::SourceNotFound.into(),
            CallError::Unavailable(why) => why.into(),
        }
    }
}
