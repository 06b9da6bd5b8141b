//! Request handling of a subscription: decides each request and prepares the answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ractor::ActorProcessingErr;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    Backlog, Description, LinkPage, MAX_LINKED_STREAMS, MAX_NAMED_STREAMS, NewSubscription,
    StartFrom, Tracker,
};

use super::actor::{Commit, State};
use super::message::{
    Claim, Conflict, Created, Denial, Refusal, Reply, Request, Token, TooManyStreams,
};
use super::tail_lookup::TailLookup;
use super::work::SubscriptionScope;
use crate::error::Unavailable;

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
    /// Deletes the subscription, unless it has a backlog.
    DeleteIfIdle { reply: Reply<(), Backlog> },
}

impl PendingReply {
    fn new<T: Send + 'static, R: Send + 'static>(
        reply: Reply<T, R>,
        answer: Result<T, Refusal<R>>,
    ) -> Self {
        Self::Ready(Box::new(move |committed| {
            let answer = committed.map_err(Refusal::Unavailable).and(answer);
            reply.send(answer);
        }))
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
            Self::DeleteIfIdle { reply } => reply.send(Err(Refusal::Unavailable(why))),
        }
    }
}

impl State {
    pub(super) fn request(&mut self, mut request: Request) -> Result<(), ActorProcessingErr> {
        request.taken();
        match self.tracker {
            Some(_) => self.request_of_existing(request),
            None => match request.not_found() {
                Some(Request::Create { creation, callback_url, reply }) => {
                    self.create(creation, callback_url, reply);
                    Ok(())
                }
                _ => Ok(()),
            },
        }
    }

    fn request_of_existing(&mut self, request: Request) -> Result<(), ActorProcessingErr> {
        let now = self.system.runtime.clock.now();
        let random = self.random_bits();
        let incarnation = self.log.incarnation();
        let Some(tracker) = &mut self.tracker else { return Ok(()) };
        // Expire old leases first, so that no answer is based on one.
        tracker.settle(now, random);
        let random = self.random_bits();
        let Some(tracker) = &mut self.tracker else { return Ok(()) };
        let answer = match request {
            Request::Create { creation, callback_url, reply } => {
                let same = tracker.confirm(&creation, callback_url);
                let description = tracker.describe(&self.id, &LinkPage::default());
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
            // A stream may confirm an append before the subscription hears of it.
            Request::DeleteIfIdle { reply } if tracker.backlog(now).is_empty() => {
                self.refresh_tails(AwaitingTails::DeleteIfIdle { reply });
                return Ok(());
            }
            Request::DeleteIfIdle { reply } => return self.delete_if_idle(reply),
            Request::Delete { reply } => return self.delete(reply),
            Request::AddStreams { streams, reply } => {
                self.add_streams(streams, reply);
                return Ok(());
            }
            Request::RemoveStream { stream, reply } => {
                self.work.change_scope(tracker);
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
                self.send_scope(reply);
                PendingReply::None
            }
            // These requests bypass the queue.
            Request::Work { reply, .. } => PendingReply::new(reply, Ok(None)),
        };
        self.decide(answer)
    }

    pub(super) fn send_scope(&mut self, reply: Reply<Arc<SubscriptionScope>>) {
        let state = self.tracker.as_ref().map(Tracker::state);
        let scope = state.map(|state| self.work.scope(state, self.interest.named()));
        reply.send(scope.ok_or(Refusal::NotFound));
    }

    fn create(
        &mut self,
        creation: NewSubscription,
        callback_url: Option<String>,
        reply: Reply<Created, Conflict>,
    ) {
        let patterns = &self.system.patterns;
        let config = creation.config.clone();
        self.interest.pattern(patterns, config.pattern.as_ref());
        self.interest.streams(patterns, &config.streams);
        let named = config.streams.clone();
        let then = AwaitingTails::Create { creation, callback_url, reply };
        self.look_up_tails(Some(config), named, then);
    }

    fn add_streams(&mut self, streams: BTreeSet<StreamName>, reply: Reply<(), TooManyStreams>) {
        if self.interest.count_with(&streams) > MAX_NAMED_STREAMS {
            reply.send(Err(Refusal::Rejected(TooManyStreams)));
            return;
        }
        self.interest.streams(&self.system.patterns, &streams);
        let then = AwaitingTails::Add { streams: streams.clone(), reply };
        self.look_up_tails(None, streams, then);
    }

    fn delete_if_idle(&mut self, reply: Reply<(), Backlog>) -> Result<(), ActorProcessingErr> {
        let now = self.system.runtime.clock.now();
        let backlog = self.tracker.as_ref().map_or_default(|tracker| tracker.backlog(now));
        if backlog.is_empty() {
            return self.delete(reply);
        }
        self.decide(PendingReply::new(reply, Err(Refusal::Rejected(backlog))))
    }

    pub(super) fn delete<R: Send + 'static>(
        &mut self,
        reply: Reply<(), R>,
    ) -> Result<(), ActorProcessingErr> {
        let entry = self.log.delete();
        self.commit(entry, Commit::Deletion(PendingReply::new(reply, Ok(()))))
    }

    /// Continues the operation that has waited for a tail lookup.
    pub(super) fn continue_after_lookup(
        &mut self,
        then: AwaitingTails,
        tails: TailLookup,
    ) -> Result<(), ActorProcessingErr> {
        // Updates from streams are newer than the lookup.
        let ended = self.apply_tail_updates();
        if self.tracker.is_some() {
            self.accept_work();
        }
        let answer = match then {
            AwaitingTails::Load => {
                self.apply_lookup(tails, &ended);
                PendingReply::None
            }
            AwaitingTails::DeleteIfIdle { reply } => {
                self.apply_lookup(tails, &ended);
                return self.delete_if_idle(reply);
            }
            AwaitingTails::Create { creation, reply, .. }
                if let Some(conflict) = conflict(creation.from, &tails) =>
            {
                // The subscription is not created, so the actor is not needed.
                self.retire();
                reply.send(Err(Refusal::Rejected(conflict)));
                return Ok(());
            }
            AwaitingTails::Create { creation, callback_url, reply } => {
                let now = self.system.runtime.clock.now();
                let (skipped, delivered) = match creation.from {
                    StartFrom::Now => (tails, Vec::new()),
                    StartFrom::Beginning | StartFrom::Empty => (Vec::new(), tails),
                };
                let seen = skipped.into_iter().filter_map(|(stream, tail)| Some((stream, tail?)));
                self.tracker = Some(Tracker::create(creation.config, callback_url, seen, now));
                self.apply_lookup(delivered, &ended);
                let Some(tracker) = &self.tracker else { return Ok(()) };
                let description = tracker.describe(&self.id, &LinkPage::default());
                self.apply_tail_updates();
                tracing::info!(subscription = %self.id, "subscription created");
                PendingReply::new(reply, Ok(Created { fresh: true, description }))
            }
            AwaitingTails::Add { streams, reply } => {
                let Some(tracker) = &mut self.tracker else { return Ok(()) };
                self.work.change_scope(tracker);
                let tails: BTreeMap<_, _> = tails.into_iter().collect();
                for stream in streams {
                    tracker.add_stream(&stream, tails.get(&stream).cloned().flatten());
                }
                PendingReply::new(reply, Ok(()))
            }
        };
        self.decide(answer)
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
