//! Request handling of a subscription: decides each request and prepares the answer.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    Description, Erasure, LinkPage, MAX_LINKED_STREAMS, NewSubscription, StartFrom, Tracker,
};
use streamkeeper_protocol::{StreamName, Timestamp};

use super::context::ActorContext;
use super::message::{
    Claim, Conflict, Created, Denial, NotIdle, Refusal, Reply, Request, Token, TooManyStreams,
};
use super::tail_lookup::TailLookup;
use super::tails::{TailFollower, apply_lookup};
use super::work::{TailsKnown, WorkRequests};
use crate::error::Unavailable;

/// What the actor must do next for an operation.
#[must_use]
pub(super) enum NextStep {
    /// Nothing: the request is answered.
    None,
    /// Wait for the tail lookup that has started.
    AwaitTails(AwaitingTails),
    /// Complete the decision, commit its events, and answer.
    Decide(PendingReply),
    /// Delete the subscription, and answer.
    Delete(PendingReply),
    /// Answer and end, because the subscription does not exist.
    Retire(PendingReply),
}

/// A response that is sent once its commit is durable.
pub(super) enum PendingReply {
    /// No response: the decision does not belong to a request.
    None,
    /// A description of the subscription. It can be sent even if the commit fails.
    Description(LinkPage, Reply<Description>),
    /// Sends the answer, or the error of the failed commit.
    Ready(Box<dyn FnOnce(Result<(), Unavailable>) + Send>),
}

/// The operation that continues after a tail lookup.
pub(super) enum AwaitingTails {
    /// Loads an existing subscription.
    Load,
    /// Creates the subscription.
    Create {
        creation: NewSubscription,
        callback_url: Option<String>,
        reply: Reply<Created, Conflict>,
    },
    /// Adds streams to the subscription.
    Add { streams: BTreeSet<StreamName>, reply: Reply<(), TooManyStreams> },
    /// Ends the holds of deleted streams that were erased.
    Erased { erasure: Erasure, reply: Reply<()> },
    /// Deletes the subscription, unless it has a backlog or workers.
    DeleteIfIdle { has_waited: bool, reply: Reply<(), NotIdle> },
}

impl PendingReply {
    pub(super) fn new<T: Send + 'static, R: Send + 'static>(
        reply: Reply<T, R>,
        answer: Result<T, Refusal<R>>,
    ) -> Self {
        Self::Ready(Box::new(move |committed| {
            let answer = committed.map_err(Refusal::Unavailable).and(answer);
            reply.send(answer);
        }))
    }

    pub(super) fn rejected<T: Send + 'static, R: Send + 'static>(
        reply: Reply<T, R>,
        why: R,
    ) -> Self {
        Self::new(reply, Err(Refusal::Rejected(why)))
    }

    pub(super) fn send(self) {
        if let Self::Ready(answer) = self {
            answer(Ok(()));
        }
    }

    pub(super) fn fail(self, why: &Unavailable) {
        match self {
            Self::None => {}
            Self::Description(page, reply) => Request::Describe { page, reply }.reject(why),
            Self::Ready(answer) => answer(Err(why.clone())),
        }
    }
}

impl AwaitingTails {
    pub(super) fn fail(self, why: &Unavailable) {
        let why = why.clone();
        match self {
            Self::Load => {}
            Self::Create { reply, .. } => reply.send(Err(Refusal::Unavailable(why))),
            Self::Add { reply, .. } => reply.send(Err(Refusal::Unavailable(why))),
            Self::Erased { reply, .. } => reply.send(Err(Refusal::Unavailable(why))),
            Self::DeleteIfIdle { reply, .. } => reply.send(Err(Refusal::Unavailable(why))),
        }
    }
}

/// Applies a request to a subscription that exists.
pub(super) fn apply(
    context: &ActorContext,
    tracker: &mut Tracker,
    tails: &mut TailFollower,
    work: &mut WorkRequests,
    request: Request,
    incarnation: StreamId,
) -> NextStep {
    let now = context.now();
    // Expire old leases first, so that no answer is based on one.
    tracker.settle(now, context.random_bits());
    let random = context.random_bits();
    let answer = match request {
        Request::Create { creation, callback_url, reply } => {
            let same = tracker.confirm(&creation, callback_url);
            let description = tracker.describe(context.id(), &LinkPage::default());
            let created = Created { fresh: false, description };
            let conflict = Err(Refusal::Rejected(Conflict::Exists));
            PendingReply::new(reply, if same { Ok(created) } else { conflict })
        }
        Request::Describe { page, reply } => PendingReply::Description(page, reply),
        Request::Backlog { query, reply } => {
            PendingReply::new(reply, Ok(tracker.backlog_page(&query, now)))
        }
        Request::Seek { request, reply } => {
            PendingReply::new(reply, tracker.seek(&request, now).map_err(Refusal::Rejected))
        }
        Request::Erased { erasure, reply } => {
            if erasure.is_of_deleted() && !matches!(tails.known(context), TailsKnown::ForAll) {
                // The subscription may not have heard of the deletion yet.
                tails.refresh(context, tracker);
                return NextStep::AwaitTails(AwaitingTails::Erased { erasure, reply });
            }
            tracker.erased(&erasure);
            PendingReply::new(reply, Ok(()))
        }
        Request::DeleteIfIdle { has_waited, reply } => {
            if let Err(busy) = check_idle(tracker, has_waited, now) {
                return NextStep::Decide(PendingReply::rejected(reply, busy));
            }
            // A stream may confirm an append before the subscription hears of it.
            tails.refresh(context, tracker);
            return NextStep::AwaitTails(AwaitingTails::DeleteIfIdle { has_waited, reply });
        }
        Request::Delete { reply } => return NextStep::Delete(PendingReply::new(reply, Ok(()))),
        Request::AddStreams { streams, reply } => {
            if let Err(too_many) = tails.follow_added(context, &streams) {
                reply.send(Err(Refusal::Rejected(too_many)));
                return NextStep::None;
            }
            return NextStep::AwaitTails(AwaitingTails::Add { streams, reply });
        }
        Request::RemoveStream { stream, reply } => {
            work.change_scope(tracker);
            tracker.remove_stream(&stream);
            PendingReply::new(reply, Ok(()))
        }
        Request::Claim { worker, reply } => {
            let lease_ttl = tracker.state().config.lease_ttl;
            let grant = tracker.claim(&worker, now, random);
            let claim = grant.map(|grant| Claim { grant, incarnation, lease_ttl });
            PendingReply::new(reply, claim.map_err(Refusal::Rejected))
        }
        Request::Ack { token, request, reply } => {
            let may = admit(tracker, token, incarnation);
            let acked = may.and_then(|()| {
                let acked = tracker.ack(token.generation, &request, now, random);
                acked.map_err(Denial::Rejected)
            });
            PendingReply::new(reply, acked.map_err(Refusal::Rejected))
        }
        Request::Release { token, request, reply } => {
            let may = admit(tracker, token, incarnation);
            let released = may.and_then(|()| {
                let released = tracker.release(token.generation, &request, now, random);
                released.map_err(Denial::Rejected)
            });
            PendingReply::new(reply, released.map_err(Refusal::Rejected))
        }
        Request::Scope { reply } => {
            reply.send(Ok(work.scope(tracker.state(), tails.named())));
            PendingReply::None
        }
        // The inbox passes these requests to `WorkRequests` instead.
        Request::Work { reply, .. } => PendingReply::new(reply, Ok(None)),
    };
    NextStep::Decide(answer)
}

/// Creates a subscription from the lookup of its streams.
pub(super) fn create(
    context: &ActorContext,
    creation: NewSubscription,
    callback_url: Option<String>,
    tails: TailLookup,
) -> Result<Tracker, Conflict> {
    if let Some(conflict) = conflict(creation.from, &tails) {
        return Err(conflict);
    }
    let (skipped, delivered) = match creation.from {
        StartFrom::Now => (tails, Vec::new()),
        StartFrom::Beginning | StartFrom::Empty => (Vec::new(), tails),
    };
    let seen = skipped.into_iter().filter_map(|(stream, tail)| Some((stream, tail?)));
    let mut tracker = Tracker::create(creation.config, callback_url, seen, context.now());
    // The updates since the lookup are still queued, including those of ended streams.
    apply_lookup(&mut tracker, delivered, &HashSet::new());
    tracing::info!(subscription = %context.id(), "subscription created");
    Ok(tracker)
}

/// Links streams by name, at the tails that their lookup has found.
pub(super) fn add_streams(tracker: &mut Tracker, streams: BTreeSet<StreamName>, tails: TailLookup) {
    let tails: BTreeMap<_, _> = tails.into_iter().collect();
    for stream in streams {
        tracker.add_stream(&stream, tails.get(&stream).cloned().flatten());
    }
}

pub(super) fn delete_if_idle(
    tracker: &Tracker,
    has_waited: bool,
    reply: Reply<(), NotIdle>,
    now: Timestamp,
) -> NextStep {
    match check_idle(tracker, has_waited, now) {
        Ok(()) => NextStep::Delete(PendingReply::new(reply, Ok(()))),
        Err(busy) => NextStep::Decide(PendingReply::rejected(reply, busy)),
    }
}

fn check_idle(tracker: &Tracker, has_waited: bool, now: Timestamp) -> Result<(), NotIdle> {
    let backlog = tracker.backlog(now);
    let wait = tracker.workers_known_in(now);
    if !backlog.is_empty() {
        Err(NotIdle::Pending(backlog))
    } else if backlog.workers > 0 {
        Err(NotIdle::Workers(backlog.workers))
    } else if !wait.is_zero() && !has_waited {
        Err(NotIdle::UnknownWorkers(wait))
    } else {
        Ok(())
    }
}

/// The reason why a subscription cannot begin with these streams.
fn conflict(from: StartFrom, tails: &TailLookup) -> Option<Conflict> {
    let mut existing = tails.iter().filter_map(|(_, tail)| tail.as_ref());
    match from {
        StartFrom::Beginning => None,
        StartFrom::Now => (tails.len() > MAX_LINKED_STREAMS).then_some(Conflict::TooManyStreams),
        StartFrom::Empty => existing.any(|tail| tail.position > 0).then_some(Conflict::HasData),
    }
}

/// Whether a token is valid for this subscription.
fn admit(tracker: &Tracker, token: Token, incarnation: StreamId) -> Result<(), Denial> {
    if tracker.state().config.is_webhook() != token.webhook {
        return Err(Denial::WrongDelivery);
    }
    if token.incarnation.is_none_or(|of| of == incarnation) {
        Ok(())
    } else {
        Err(Denial::TokenInvalid)
    }
}
