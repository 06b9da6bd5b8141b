//! The requests `work` of a subscription's actor.
//!
//! Each decision takes all that wait in the [inbox](super::inbox). A request then remains open
//! until the tracker has its response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::subscription::{
    SubscriptionConfig, SubscriptionId, SubscriptionState, Tracker, WorkRejection, WorkRequest,
    WorkResponse,
};
use streamkeeper_storage::Revision;

use super::inbox::ArrivedWork;
use super::message::{Refusal, Reply};
use crate::error::Unavailable;

/// The reply to a request `work`. `None` ends it without a response.
pub(crate) type WorkReply = Reply<Option<WorkResponse>, WorkRejection>;

/// A request `work`.
pub(crate) struct WorkCall {
    pub(crate) request: WorkRequest,
    /// The scope for which the caller was authorized, if that was necessary.
    pub(crate) scope: Option<Arc<SubscriptionScope>>,
}

/// The streams that a subscription can link, so that a caller can be authorized without a list of
/// all links.
#[derive(Debug)]
#[non_exhaustive]
pub struct SubscriptionScope {
    /// The configuration.
    pub config: SubscriptionConfig,
    /// The streams that were linked by name after the creation.
    pub added: Vec<StreamName>,
}

/// For which requests the tracker knows each append that was confirmed before them. Only their
/// responses may say that the subscription is idle.
#[derive(Clone, Copy)]
pub(super) enum TailsKnown {
    /// Streams of this system report an append before they confirm it.
    ForAll,
    /// Other systems report later.
    AfterLookup,
    /// Reports may be lost.
    ForNone,
}

/// The requests `work` that a decision has taken, and that have no response yet.
#[derive(Default)]
pub(super) struct WorkRequests {
    /// At most one for each worker of the tracker.
    open: BTreeMap<String, WorkReply>,
    /// The responses that wait for the commit in flight.
    decided: Vec<(WorkReply, WorkResponse)>,
    /// The current scope, once a caller has asked for it.
    scope: Option<Arc<SubscriptionScope>>,
    /// The storage's revision at the last decision, which changes with each erasure.
    revision: Revision,
    /// The workers whose open requests have arrived before the current lookup of all tails began.
    before_lookup: BTreeSet<String>,
}

impl WorkRequests {
    pub(super) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub(super) fn scope<'a>(
        &mut self,
        state: &SubscriptionState,
        named: impl Iterator<Item = &'a StreamName>,
    ) -> Arc<SubscriptionScope> {
        let new = || {
            let added = named.filter(|stream| !state.config.streams.contains(*stream));
            let added = added.cloned().collect();
            Arc::new(SubscriptionScope { config: state.config.clone(), added })
        };
        self.scope.get_or_insert_with(new).clone()
    }

    /// Makes the workers ask again, because they were authorized for other streams.
    pub(super) fn change_scope(&mut self, tracker: &mut Tracker) {
        if self.scope.take().is_some() {
            self.open.keys().for_each(|worker| tracker.close_request(worker));
            self.dismiss_open();
        }
    }

    /// Passes the new requests to the tracker, and closes those whose callers have left.
    pub(super) fn accept(
        &mut self,
        tracker: &mut Tracker,
        arrived: Vec<ArrivedWork>,
        revision: Revision,
        now: Timestamp,
    ) {
        if std::mem::replace(&mut self.revision, revision) != revision {
            tracker.forget_errors();
        }
        for (WorkCall { request, scope }, mut reply, _permit) in arrived {
            reply.taken();
            let is_current = |scope| self.scope.as_ref().is_some_and(|it| Arc::ptr_eq(it, &scope));
            if !scope.is_none_or(is_current) {
                reply.send(Ok(None));
                continue;
            }
            let worker = request.worker.clone();
            self.before_lookup.remove(&worker);
            if let Err(rejection) = tracker.accept(request, now) {
                reply.send(Err(Refusal::Rejected(rejection)));
            } else if let Some(replaced) = self.open.insert(worker, reply) {
                replaced.send(Ok(None));
            }
        }
        for (worker, _) in self.open.extract_if(.., |_, reply| reply.is_closed()) {
            tracker.close_request(&worker);
        }
    }

    /// Notes the workers that wait for an idle subscription. Returns whether there are any; the
    /// caller must then look up all tails before the next decision.
    pub(super) fn await_lookup(&mut self, tracker: &Tracker) -> bool {
        self.before_lookup = tracker.polling_workers();
        !self.before_lookup.is_empty()
    }

    /// Takes the responses of a decision.
    pub(super) fn decide(
        &mut self,
        tracker: &mut Tracker,
        id: &SubscriptionId,
        tails: TailsKnown,
        now: Timestamp,
    ) {
        let before_lookup = std::mem::take(&mut self.before_lookup);
        for (worker, mut response) in tracker.take_responses(id, now) {
            response.is_idle &= match tails {
                TailsKnown::ForAll => true,
                TailsKnown::AfterLookup => before_lookup.contains(&worker),
                TailsKnown::ForNone => false,
            };
            self.decided.extend(self.open.remove(&worker).map(|reply| (reply, response)));
        }
    }

    /// Sends the responses of a decision that is durable.
    pub(super) fn send_decided(&mut self) {
        for (reply, response) in self.decided.drain(..) {
            reply.send(Ok(Some(response)));
        }
    }

    pub(super) fn fail_decided(&mut self, why: &Unavailable) {
        for (reply, _) in self.decided.drain(..) {
            reply.send(Err(Refusal::Unavailable(why.clone())));
        }
    }

    /// Makes the workers ask again, because the tracker ends.
    pub(super) fn dismiss(&mut self) {
        self.scope = None;
        self.dismiss_open();
    }

    /// Answers the new and the open requests that the subscription does not exist.
    pub(super) fn not_found(&mut self, arrived: Vec<ArrivedWork>) {
        let arrived = arrived.into_iter().map(|(_, reply, _)| reply);
        for reply in arrived.chain(std::mem::take(&mut self.open).into_values()) {
            reply.send(Err(Refusal::NotFound));
        }
    }

    fn dismiss_open(&mut self) {
        for reply in std::mem::take(&mut self.open).into_values() {
            reply.send(Ok(None));
        }
    }
}
