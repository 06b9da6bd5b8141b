//! The messages that a stream's actor processes.

use std::sync::Arc;

use streamkeeper_protocol::stream::{
    Append, Compaction, Cut, ExtendedCreate, Fork, ForkGrant, ForkRejection, StreamId, StreamState,
};
use streamkeeper_storage::StorageError;

use super::compaction::Dropped;
use super::views::FollowedViews;
use super::waiters::Waiter;
use crate::error::{AppendError, CreateError, DeleteError, Unavailable};
use crate::request::{Appended, Created};
use crate::runtime::{Guard, Permit, Reply};
use crate::trace_parent::TraceContext;

/// A message to a stream's actor. A request carries its reply and its permits.
pub(crate) enum Message {
    /// Creates the stream, or confirms that it matches the description.
    Create {
        creation: Box<ExtendedCreate>,
        permits: Permits,
        reply: Reply<Result<Created, CreateError>>,
    },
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
    Release { fork: StreamId, reply: Reply<Result<(), Unavailable>> },
    /// Plans a compaction, if one is due. Answered when all state that the plan is based on is
    /// durable.
    PlanCompaction { reply: Reply<Result<Option<Compaction>, Unavailable>> },
    /// Drops the messages before a message boundary of this incarnation. Returns what was dropped,
    /// if anything.
    Truncate { id: StreamId, cut: Cut, reply: Reply<Result<Option<Dropped>, Unavailable>> },
    /// Records the time of the last use.
    RecordAccess,
    /// Registers a long-poll reader.
    Wait(Waiter),
    /// Subscribes to the stream's views.
    Follow { reply: Reply<FollowedViews> },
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
    pub(crate) fn taken(&mut self) {
        match self {
            Self::Create { reply, .. } => reply.taken(),
            Self::Append { reply, .. } => reply.taken(),
            Self::Delete { reply, .. } => reply.taken(),
            Self::Fork { reply, .. } => reply.taken(),
            Self::Release { reply, .. } => reply.taken(),
            Self::PlanCompaction { reply } => reply.taken(),
            Self::Truncate { reply, .. } => reply.taken(),
            Self::Wait(waiter) => waiter.reply.taken(),
            Self::Follow { reply } => reply.taken(),
            Self::RecordAccess
            | Self::NotifyFollowers
            | Self::Reloaded(_)
            | Self::Expire
            | Self::Passivate => {}
        }
    }

    /// Takes the value that the request holds until it is in the mailbox.
    pub(super) fn take_guard(&mut self) -> Option<Guard> {
        match self {
            Self::Create { permits, .. } | Self::Append { permits, .. } => {
                permits.system.take_guard()
            }
            _ => None,
        }
    }

    /// Answers a write request with an error without processing it; returns any other message.
    pub(crate) fn reject(self, why: &Unavailable) -> Option<Self> {
        match self {
            Self::Create { reply, .. } => reply.send(Err(why.clone().into())),
            Self::Append { reply, .. } => reply.send(Err(why.clone().into())),
            Self::Delete { reply, .. } => reply.send(Err(why.clone().into())),
            Self::Fork { reply, .. } => reply.send(Err(why.clone().into())),
            Self::Release { reply, .. } => reply.send(Err(why.clone())),
            Self::PlanCompaction { reply } => reply.send(Err(why.clone())),
            Self::Truncate { reply, .. } => reply.send(Err(why.clone())),
            Self::RecordAccess | Self::NotifyFollowers | Self::Expire | Self::Passivate => {}
            other => return Some(other),
        }
        None
    }
}

/// Permits that a request holds until it is answered, one of the system and one of the stream,
/// together with its trace.
#[derive(Debug)]
pub(crate) struct Permits {
    pub(crate) system: Permit,
    pub(crate) _stream: Permit,
    pub(crate) trace: Option<Arc<TraceContext>>,
}

/// The reason why a source rejects a fork.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ForkError {
    #[error(transparent)]
    Rejected(#[from] ForkRejection),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}
