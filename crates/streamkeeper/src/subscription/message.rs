//! The messages that a subscription's actor processes.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    AckRejection, AckRequest, Attempt, Backlog, BacklogPage, BacklogQuery, ClaimRejection,
    DeliveryOutcome, Description, Erasure, Grant, LinkPage, NewSubscription, ReleaseRequest,
    SeekRejection, SeekRequest,
};
use streamkeeper_storage::StorageError;

use super::call_queue::CallPermit;
use super::degraded::Loaded;
use super::tail_lookup::TailLookup;
use super::work::{SubscriptionScope, WorkCall, WorkReply};
use crate::error::Unavailable;
use crate::runtime::Permit;

/// The reply to a request: the result, or a refusal.
pub(crate) type Reply<T, R = Infallible> = crate::runtime::Reply<Result<T, Refusal<R>>>;

/// The reason why a request was refused.
#[derive(Debug)]
pub(crate) enum Refusal<R> {
    /// The subscription does not exist.
    NotFound,
    /// The protocol rejects the request.
    Rejected(R),
    Unavailable(Unavailable),
}

/// A message to a subscription's actor.
pub(crate) enum Message {
    /// A request of a caller. The permit covers its place in the mailbox.
    Request(Request, Permit),
    /// Streams have reported new tails.
    TailsMoved,
    /// Updates of streams may have been lost: look up all tails again.
    RefreshTails,
    /// The timer has fired.
    Deadline,
    /// The outcome of the commit in flight.
    Committed(Result<(), StorageError>),
    /// The result of a tail lookup.
    TailsFound(Result<TailLookup, StorageError>),
    /// The state that was reloaded from storage after a failure.
    Reloaded(Box<Loaded>),
    /// The retry delay after a storage failure has ended.
    Resume,
    /// Permission to call the webhook.
    CallPermit(CallPermit),
    /// The outcome of a webhook call.
    Called { attempt: Arc<Attempt>, outcome: DeliveryOutcome },
    /// Whether the event of a wake was written into the wake stream.
    Notified { generation: u64, written: bool },
    /// The creation request did not arrive in time.
    CreationTimeout,
}

/// A request to a subscription.
pub(crate) enum Request {
    /// Creates the subscription, or confirms that it matches the description.
    Create {
        creation: NewSubscription,
        callback_url: Option<String>,
        reply: Reply<Created, Conflict>,
    },
    Describe {
        page: LinkPage,
        reply: Reply<Description>,
    },
    Backlog {
        query: BacklogQuery,
        reply: Reply<BacklogPage>,
    },
    Seek {
        request: SeekRequest,
        reply: Reply<(), SeekRejection>,
    },
    Erased {
        erasure: Erasure,
        reply: Reply<()>,
    },
    /// Deletes the subscription, unless it has a backlog or workers.
    DeleteIfIdle {
        /// Whether the caller has already waited for [unknown workers](NotIdle::UnknownWorkers).
        has_waited: bool,
        reply: Reply<(), NotIdle>,
    },
    Delete {
        reply: Reply<()>,
    },
    AddStreams {
        streams: BTreeSet<StreamName>,
        reply: Reply<(), TooManyStreams>,
    },
    RemoveStream {
        stream: StreamName,
        reply: Reply<()>,
    },
    Claim {
        worker: String,
        reply: Reply<Claim, ClaimRejection>,
    },
    Ack {
        token: Token,
        request: AckRequest,
        reply: Reply<bool, Denial>,
    },
    Release {
        token: Token,
        request: ReleaseRequest,
        reply: Reply<(), Denial>,
    },
    Scope {
        reply: Reply<Arc<SubscriptionScope>>,
    },
    Work {
        call: WorkCall,
        reply: WorkReply,
    },
}

/// The result of a creation: a subscription that exists as described.
#[derive(Debug)]
pub(crate) struct Created {
    pub(crate) fresh: bool,
    pub(crate) description: Description,
}

/// The subscription would name more streams than allowed.
#[derive(Debug)]
pub(crate) struct TooManyStreams;

/// The reason why a subscription was not created.
#[derive(Debug)]
pub(crate) enum Conflict {
    /// It exists with another configuration.
    Exists,
    /// Its pattern matches more streams than a subscription may link.
    TooManyStreams,
    /// Its streams have data, and the request does not say what to do with it.
    HasData,
}

/// The reason why a subscription was not deleted.
#[derive(Debug)]
pub(crate) enum NotIdle {
    Pending(Backlog),
    /// It has this number of living workers.
    Workers(usize),
    /// It may have workers, which will show themselves within this time.
    UnknownWorkers(Duration),
}

/// A granted claim, with the data for its token.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) grant: Grant,
    pub(crate) incarnation: StreamId,
    pub(crate) lease_ttl: Duration,
}

/// The verified content of a request's token.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Token {
    /// The subscription's incarnation; `None` if the tokens of this system do not contain it.
    pub(crate) incarnation: Option<StreamId>,
    pub(crate) generation: u64,
    /// Whether it was issued to a webhook.
    pub(crate) webhook: bool,
}

/// The reason why an ack, a callback or a release is refused.
#[derive(Debug)]
pub(crate) enum Denial {
    /// The request is a callback, but the subscription uses pull-wake, or vice versa.
    WrongDelivery,
    /// The token belongs to another incarnation of the subscription.
    TokenInvalid,
    Rejected(AckRejection),
}

/// Evaluates an expression with the reply of a request, whatever its type.
macro_rules! with_reply {
    ($request:expr, |$reply:ident| $body:expr) => {
        match $request {
            Request::Create { reply: $reply, .. } => $body,
            Request::Describe { reply: $reply, .. } => $body,
            Request::Backlog { reply: $reply, .. } => $body,
            Request::Seek { reply: $reply, .. } => $body,
            Request::Erased { reply: $reply, .. } => $body,
            Request::DeleteIfIdle { reply: $reply, .. } => $body,
            Request::Delete { reply: $reply, .. } => $body,
            Request::AddStreams { reply: $reply, .. } => $body,
            Request::RemoveStream { reply: $reply, .. } => $body,
            Request::Claim { reply: $reply, .. } => $body,
            Request::Ack { reply: $reply, .. } => $body,
            Request::Release { reply: $reply, .. } => $body,
            Request::Scope { reply: $reply, .. } => $body,
            Request::Work { reply: $reply, .. } => $body,
        }
    };
}

impl Request {
    /// Marks the request as taken by the actor.
    pub(crate) fn taken(&mut self) {
        with_reply!(self, |reply| reply.taken());
    }

    /// Answers with an error without processing the request.
    pub(crate) fn reject(self, why: &Unavailable) {
        with_reply!(self, |reply| reply.send(Err(Refusal::Unavailable(why.clone()))));
    }

    /// Answers that the subscription does not exist. Returns the request if it is a creation.
    pub(crate) fn not_found(self) -> Option<Self> {
        if matches!(self, Self::Create { .. }) {
            return Some(self);
        }
        with_reply!(self, |reply| reply.send(Err(Refusal::NotFound)));
        None
    }
}
