//! The tracker of a subscription's actor, with the parts that must follow its decisions.

use std::collections::HashSet;
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    Attempt, DeliveryOutcome, Description, Erasure, LinkPage, SnapshotPart, SubscriptionEvent,
    SubscriptionState, Tracker,
};

use super::call_queue::CallPermit;
use super::context::ActorContext;
use super::effects::{Effects, count_failing_webhook};
use super::inbox::{ArrivedWork, Inbox};
use super::message::{Created, Refusal, Reply, Request};
use super::operations::{self, AwaitingTails, NextStep, PendingReply};
use super::tail_lookup::TailLookup;
use super::tails::{TailFollower, apply_lookup, report_removals};
use super::timer::DeadlineTimer;
use super::work::{SubscriptionScope, WorkRequests};
use crate::error::Unavailable;

/// Turns messages into events. It writes nothing: the caller commits the events of
/// [`decide`](Self::decide), and calls [`decided`](Self::decided) when they are durable.
///
/// The parameter `incarnation` is that of the subscription's log.
pub(super) struct Decider {
    /// `None` while the subscription does not exist.
    tracker: Option<Tracker>,
    tails: TailFollower,
    work: WorkRequests,
    effects: Effects,
    timer: DeadlineTimer,
}

impl Decider {
    pub(super) fn new(context: &ActorContext, stored: Option<SubscriptionState>) -> Self {
        Self {
            tracker: stored.map(Tracker::load),
            tails: TailFollower::new(context),
            work: WorkRequests::default(),
            effects: Effects::default(),
            timer: DeadlineTimer::default(),
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.tracker.is_some()
    }

    /// Whether a worker holds a stream whose name an erasure covers.
    pub(super) fn has_hold_in(&self, erasure: &Erasure) -> bool {
        let mut held = self.tracker.iter().flat_map(|tracker| tracker.state().holds.keys());
        held.any(|stream| erasure.covers(stream))
    }

    /// Subscribes to the streams, and starts a lookup of their tails.
    pub(super) fn follow_streams(&mut self, context: &ActorContext) {
        if let Some(tracker) = &self.tracker {
            self.tails.follow_stored(context, tracker.state());
        }
    }

    /// Makes a lookup of all tails due.
    pub(super) fn outdate_tails(&mut self) {
        self.tails.outdate();
    }

    /// Starts a lookup if one is due. Returns whether it did.
    pub(super) fn look_up_due_tails(&mut self, context: &ActorContext) -> bool {
        self.tails.look_up_due(context, self.tracker.as_mut())
    }

    /// Starts a lookup if a worker would end because the subscription is idle, although another
    /// system may not have reported an append yet. Returns whether it did.
    pub(super) fn verify_idle(&mut self, context: &ActorContext) -> bool {
        let Some(tracker) = &mut self.tracker else { return false };
        let is_due =
            !context.system().is_alone() && tracker.is_idle() && self.work.await_lookup(tracker);
        if is_due {
            self.tails.refresh(context, tracker);
        }
        is_due
    }

    /// Applies the queued updates, and returns the incarnations whose end they report.
    pub(super) fn apply_tail_updates(&mut self) -> HashSet<StreamId> {
        let applied = self.tracker.as_mut().and_then(|tracker| self.tails.apply_updates(tracker));
        let Some((ended, trace)) = applied else { return HashSet::new() };
        self.effects.set_latest_trace(trace);
        ended
    }

    /// Passes the requests of workers to the tracker. Must precede each decision, which could
    /// otherwise end the leases that they extend.
    pub(super) fn accept_work(&mut self, context: &ActorContext, arrived: Vec<ArrivedWork>) {
        let Some(tracker) = &mut self.tracker else { return self.work.not_found(arrived) };
        let storage = &context.system().runtime.storage;
        let revision = storage.eraser().map_or_default(|eraser| eraser.revision());
        self.work.accept(tracker, arrived, revision, context.now());
    }

    pub(super) fn request(
        &mut self,
        context: &ActorContext,
        mut request: Request,
        incarnation: StreamId,
    ) -> NextStep {
        request.taken();
        if let Some(tracker) = &mut self.tracker {
            return operations::apply(
                context,
                tracker,
                &mut self.tails,
                &mut self.work,
                request,
                incarnation,
            );
        }
        let Some(Request::Create { creation, callback_url, reply }) = request.not_found() else {
            return NextStep::None;
        };
        self.tails.follow_new(context, &creation.config);
        NextStep::AwaitTails(AwaitingTails::Create { creation, callback_url, reply })
    }

    /// Continues the operation that has waited for a tail lookup.
    pub(super) fn continue_after_lookup(
        &mut self,
        context: &ActorContext,
        inbox: &mut Inbox,
        then: AwaitingTails,
        tails: TailLookup,
    ) -> NextStep {
        // Updates from streams are newer than the lookup.
        let ended = self.apply_tail_updates();
        if self.exists() {
            self.accept_work(context, inbox.take_work());
        }
        match (then, &mut self.tracker) {
            (AwaitingTails::Create { creation, callback_url, reply }, _) => {
                let tracker = match operations::create(context, creation, callback_url, tails) {
                    Ok(tracker) => self.tracker.insert(tracker),
                    Err(conflict) => {
                        return NextStep::Retire(PendingReply::rejected(reply, conflict));
                    }
                };
                let description = tracker.describe(context.id(), &LinkPage::default());
                self.apply_tail_updates();
                NextStep::Decide(PendingReply::new(reply, Ok(Created { fresh: true, description })))
            }
            (AwaitingTails::Load, Some(tracker)) => {
                apply_lookup(tracker, tails, &ended);
                NextStep::Decide(PendingReply::None)
            }
            (AwaitingTails::DeleteIfIdle { has_waited, reply }, Some(tracker)) => {
                apply_lookup(tracker, tails, &ended);
                operations::delete_if_idle(tracker, has_waited, reply, context.now())
            }
            (AwaitingTails::Erased { erasure, reply }, Some(tracker)) => {
                apply_lookup(tracker, tails, &ended);
                tracker.erased(&erasure);
                NextStep::Decide(PendingReply::new(reply, Ok(())))
            }
            (AwaitingTails::Add { streams, reply }, Some(tracker)) => {
                self.work.change_scope(tracker);
                operations::add_streams(tracker, streams, tails);
                NextStep::Decide(PendingReply::new(reply, Ok(())))
            }
            // Only a creation looks up tails for a subscription that does not exist.
            (_, None) => NextStep::None,
        }
    }

    pub(super) fn take_permit(&mut self, permit: CallPermit) {
        self.effects.take_permit(permit);
    }

    /// Applies the outcome of a webhook call.
    pub(super) fn called(
        &mut self,
        context: &ActorContext,
        attempt: &Attempt,
        outcome: DeliveryOutcome,
    ) {
        self.effects.called(attempt);
        if let Some(tracker) = &mut self.tracker {
            tracker.delivered(attempt, outcome, context.now(), context.random_bits());
        }
    }

    /// Applies whether the event of a wake was written.
    pub(super) fn notified(&mut self, context: &ActorContext, generation: u64, written: bool) {
        self.effects.notified(generation, written);
        if let Some(tracker) = &mut self.tracker {
            tracker.notified(generation, written, context.now(), context.random_bits());
        }
    }

    pub(super) fn timer_fired(&mut self) {
        self.timer.disarm();
    }

    /// Updates the subscription to the current time, plans responses and side effects, and returns
    /// the events to commit. `None` if the subscription does not exist.
    pub(super) fn decide(
        &mut self,
        context: &ActorContext,
        incarnation: StreamId,
    ) -> Option<Vec<SubscriptionEvent>> {
        let random = context.random_bits();
        let tracker = self.tracker.as_mut()?;
        tracker.settle(context.now(), random);
        self.tails.report_unlinked(context, tracker.take_unlinked());
        self.effects.plan(context, tracker, incarnation);
        self.work.decide(tracker, context.id(), self.tails.known(context), context.now());
        let events = tracker.take_events();
        self.tails.follow_links(context, &events);
        count_failing_webhook(tracker.state(), &events);
        report_removals(context.id(), &events);
        Some(events)
    }

    /// Sends the answer and the responses of a durable decision, and runs its side effects.
    pub(super) fn decided(
        &mut self,
        context: &ActorContext,
        answer: PendingReply,
        incarnation: StreamId,
    ) {
        match answer {
            PendingReply::Description(page, reply) => self.send_description(context, &page, reply),
            answer => answer.send(),
        }
        self.work.send_decided();
        let wake = self.tracker.as_ref().and_then(|tracker| tracker.state().wake());
        self.effects.execute(context, wake, incarnation);
    }

    /// Ends the requests of workers whose responses are in a commit that has failed.
    pub(super) fn fail_decided(&mut self, why: &Unavailable) {
        self.work.fail_decided(why);
    }

    /// Sets the timer and subscribes to stream updates when no work is left.
    pub(super) fn on_idle(&mut self, context: &ActorContext) {
        let Some(tracker) = &self.tracker else { return };
        let now = context.now();
        match tracker.deadline(now) {
            Some(deadline) => self.timer.arm(context, deadline, now),
            None => self.timer.disarm(),
        }
        if tracker.state().wake().is_none() || self.work.has_open() {
            self.tails.listen(context);
        } else {
            self.tails.listen_for_urgent(context);
        }
    }

    /// Answers with a description of the durable state.
    pub(super) fn send_description(
        &self,
        context: &ActorContext,
        page: &LinkPage,
        reply: Reply<Description>,
    ) {
        let description = self.tracker.as_ref().map(|it| it.describe(context.id(), page));
        reply.send(description.ok_or(Refusal::NotFound));
    }

    pub(super) fn send_scope(&mut self, reply: Reply<Arc<SubscriptionScope>>) {
        let state = self.tracker.as_ref().map(Tracker::state);
        let scope = state.map(|state| self.work.scope(state, self.tails.named()));
        reply.send(scope.ok_or(Refusal::NotFound));
    }

    pub(super) fn snapshot_part(&self, after: Option<&StreamName>) -> Option<SnapshotPart> {
        Some(self.tracker.as_ref()?.snapshot_part(after))
    }

    pub(super) fn link_count(&self) -> usize {
        self.tracker.as_ref().map_or(0, |tracker| tracker.state().links.len())
    }

    /// Ends everything that would cause another decision, and makes the workers ask again. The
    /// responses of the commit in flight remain.
    pub(super) fn suspend(&mut self, context: &ActorContext) {
        self.timer.disarm();
        self.effects = Effects::default();
        self.tails.unfollow_all(context);
        self.work.dismiss();
    }

    /// Replaces the state of a suspended subscription with the stored one.
    pub(super) fn restore(&mut self, stored: SubscriptionState) {
        self.tracker = Some(Tracker::load(stored));
    }

    /// Forgets a subscription that is gone, and tells its workers.
    pub(super) fn remove(&mut self, context: &ActorContext) {
        self.tracker = None;
        self.work.not_found(Vec::new());
        self.suspend(context);
    }
}
