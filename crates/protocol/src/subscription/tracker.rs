//! The live state of a subscription. Each decision is a sequence of calls to its parts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::backlog::BacklogView;
use super::holds::Sharing;
use super::ledger::Ledger;
use super::membership::Membership;
use super::wake_streams::WakeStreams;
use super::{
    AckRejection, AckRequest, Attempt, Backlog, BacklogPage, BacklogQuery, ClaimRejection,
    DeliveryOutcome, Description, Erasure, Grant, LinkPage, LinkType, NewSubscription, Phase,
    RandomBits, Release, ReleaseRequest, SeekRejection, SeekRequest, Seen, SnapshotPart,
    SubscriptionConfig, SubscriptionEffect, SubscriptionEvent, SubscriptionId, SubscriptionState,
    Tail, WorkRejection, WorkRequest, WorkResponse, ack, delivery, lease,
};
use crate::{StreamName, Timestamp};

/// The live state of a subscription.
///
/// Every deciding method applies its events immediately and keeps them until
/// [`take_events`](Self::take_events). The caller must make them durable before it sends any
/// response that depends on them.
#[derive(Debug, Clone)]
pub struct Tracker {
    ledger: Ledger,
    membership: Membership,
    wake_streams: WakeStreams,
    sharing: Sharing,
}

/// The subscription as a whole.
impl Tracker {
    /// Creates a subscription. `seen` contains the existing streams that match the pattern or are
    /// listed. They are linked at their tails, so that old messages are not delivered (section
    /// 6.2). To deliver them, pass no streams, and [observe](Self::see) them afterwards.
    pub fn create(
        config: SubscriptionConfig,
        callback_url: Option<String>,
        seen: impl IntoIterator<Item = (StreamName, Tail)>,
        now: Timestamp,
    ) -> Self {
        let mut tracker = Self::new(Ledger::create(config.clone(), callback_url, now));
        let seen: BTreeMap<StreamName, Tail> = seen.into_iter().collect();
        for stream in &config.streams {
            tracker.link(stream, LinkType::Explicit, seen.get(stream).cloned());
        }
        for (stream, tail) in seen.into_iter().filter(|(stream, _)| config.matches(stream)) {
            tracker.link(&stream, LinkType::Glob, Some(tail));
        }
        tracker
    }

    /// Restores a subscription from its stored state. The tails of its streams must be
    /// [observed](Self::see) before it hands out work.
    pub fn load(state: SubscriptionState) -> Self {
        let mut tracker = Self::new(Ledger::load(state));
        if !tracker.state().config.is_webhook() {
            tracker.sharing.expect_unknown_workers();
        }
        tracker
    }

    fn new(ledger: Ledger) -> Self {
        Self {
            sharing: Sharing::load(ledger.state()),
            ledger,
            membership: Membership::default(),
            wake_streams: WakeStreams::default(),
        }
    }

    /// The state of the subscription, valid once all events are durable.
    pub fn state(&self) -> &SubscriptionState {
        self.ledger.state()
    }

    /// Takes the events that are not durable yet.
    pub fn take_events(&mut self) -> Vec<SubscriptionEvent> {
        self.ledger.take_events()
    }

    /// Whether any stream has pending work.
    pub fn has_work(&self) -> bool {
        !self.ledger.pending().is_empty()
    }

    /// Confirms that the subscription has this configuration; `false` if it differs.
    pub fn confirm(&mut self, creation: &NewSubscription, callback_url: Option<String>) -> bool {
        if !creation.is_met_by(&self.state().config) {
            return false;
        }
        if callback_url.is_some() && callback_url != self.state().callback_url {
            self.ledger.emit(SubscriptionEvent::CallbackMoved { callback_url });
        }
        true
    }

    /// Updates the subscription to the current time: ends expired leases, grants holds, and starts
    /// a wake if work is pending and no worker holds any. Must be called after every decision, and at
    /// the [deadline](Self::deadline).
    pub fn settle(&mut self, now: Timestamp, random: RandomBits) {
        lease::expire(&mut self.ledger, now, random);
        self.sharing.settle(&mut self.ledger, now);
        let is_unclaimed = matches!(self.state().phase, Phase::Waking { lease: None, .. });
        if is_unclaimed && !self.sharing.is_claimable(&self.ledger) {
            self.ledger.emit(SubscriptionEvent::Released { reason: Release::NoWork });
        }
        if !self.state().config.lacks_wake_stream() {
            self.wake(now, random);
        }
    }

    /// The next time at which the state changes without an event.
    pub fn deadline(&self, now: Timestamp) -> Option<Timestamp> {
        lease::deadline(&self.ledger, now).into_iter().chain(self.sharing.deadline()).min()
    }

    /// Describes the subscription and a page of its streams.
    pub fn describe(&self, id: &SubscriptionId, page: &LinkPage) -> Description {
        Description::of(id, &self.ledger, &self.membership, page)
    }

    /// Returns the summary of the pending work.
    pub fn backlog(&self, now: Timestamp) -> Backlog {
        self.backlog_view().summary(now)
    }

    /// Returns the summary, and a page of the pending streams, oldest first.
    pub fn backlog_page(&self, query: &BacklogQuery, now: Timestamp) -> BacklogPage {
        self.backlog_view().page(query, now)
    }

    fn backlog_view(&self) -> BacklogView<'_> {
        BacklogView::new(&self.ledger, &self.membership, &self.wake_streams, &self.sharing)
    }

    /// Moves the cursor of a stream, and ends its hold, its pause and its failures. Also ends the
    /// protocol's lease and a webhook's backoff, because they cover all streams.
    pub fn seek(&mut self, request: &SeekRequest, now: Timestamp) -> Result<(), SeekRejection> {
        let acked = request.decide(&self.ledger, &self.sharing, now)?;
        if request.dry_run {
            return Ok(());
        }
        self.sharing.revoke_turn(&mut self.ledger, request, now);
        self.ledger.emit(acked);
        self.compare(&request.stream);
        if self.state().phase != Phase::Idle || self.state().retry_at.is_some() {
            self.ledger.emit(SubscriptionEvent::Released { reason: Release::Given });
        }
        Ok(())
    }

    /// The complete state as a single event.
    pub fn snapshot(&self) -> SubscriptionEvent {
        self.state().snapshot()
    }

    /// Encodes the part of a snapshot that starts after a stream. The state must not change between
    /// the parts.
    #[doc(hidden)]
    pub fn snapshot_part(&self, after: Option<&StreamName>) -> SnapshotPart {
        SnapshotPart::of(self.state(), after)
    }

    /// Updates the pending work, the backlog and the queue for a stream whose cursor or tail has
    /// changed.
    fn compare(&mut self, stream: &StreamName) {
        self.sharing.end_if_erased(&mut self.ledger, stream);
        self.ledger.compare(stream);
        self.sharing.requeue(&self.ledger, stream);
    }
}

/// The linked streams and their tails (PROTOCOL.md section 6).
impl Tracker {
    /// Processes an observation of a stream. A new stream that matches the pattern is linked at its
    /// start, because none of it has been processed. If [`MAX_LINKED_STREAMS`] have pending work,
    /// it is not linked until it is observed again: see [`can_catch_up`](Self::can_catch_up).
    ///
    /// [`MAX_LINKED_STREAMS`]: super::MAX_LINKED_STREAMS
    pub fn see(&mut self, stream: &StreamName, seen: Seen) {
        // A new incarnation must not replace the pending data of the linked one without a notice.
        if let Seen::At(tail) = &seen
            && self.ledger.linked_life(stream).is_some_and(|life| life != tail.life)
            && self.ledger.removal(stream).is_some()
        {
            self.ledger.observe_end(stream);
            self.compare(stream);
        }
        self.membership.see(&mut self.ledger, stream, seen);
        self.compare(stream);
    }

    /// Whether a report says that the linked incarnation has ended, without naming it. A lookup may
    /// have overtaken such a report, so only another lookup can tell whether it is true.
    pub fn is_doubtful(&self, stream: &StreamName, seen: &Seen) -> bool {
        let linked = self.ledger.linked_life(stream);
        linked.is_some() && linked != seen.life()
    }

    /// Whether the tail of a stream is known.
    pub fn has_seen(&self, stream: &StreamName) -> bool {
        self.ledger.tail(stream).is_some()
    }

    /// Forgets all tails, which must be [observed](Self::see) again. Leases and turns remain.
    pub fn forget_tails(&mut self) {
        self.ledger.forget_tails();
        self.membership.forget_waiting();
    }

    /// Returns the number of streams that were not linked because of the limit since the last call.
    pub fn take_unlinked(&mut self) -> u64 {
        self.membership.take_unlinked()
    }

    /// Whether there is room for streams that were not linked because of the limit. The caller then
    /// [forgets the tails](Self::forget_tails), and observes all streams that match the pattern.
    pub fn can_catch_up(&self) -> bool {
        self.membership.can_catch_up(&self.ledger)
    }

    /// Takes as many waiting streams as there is room for. The caller must observe them again,
    /// which costs less than to [catch up](Self::can_catch_up).
    #[doc(hidden)]
    pub fn take_waiting(&mut self) -> BTreeSet<StreamName> {
        self.membership.take_waiting(&self.ledger)
    }

    /// Links a stream explicitly. If it was not linked before, its cursor starts at the tail
    /// (section 6.4).
    pub fn add_stream(&mut self, stream: &StreamName, tail: Option<Tail>) {
        if self.state().links.get(stream).is_none_or(|link| !link.explicit) {
            self.link(stream, LinkType::Explicit, tail);
        }
    }

    /// Removes an explicit link. A stream that matches the pattern stays linked and keeps its
    /// cursor.
    pub fn remove_stream(&mut self, stream: &StreamName) {
        if self.ledger.unlink(stream) {
            self.compare(stream);
        }
    }

    fn link(&mut self, stream: &StreamName, link_type: LinkType, tail: Option<Tail>) {
        if let Some(latest) = self.ledger.link(stream, link_type, tail) {
            self.see(stream, Seen::At(latest));
        }
    }
}

/// Wakes and their lease (PROTOCOL.md section 7).
impl Tracker {
    /// Returns the side effect that is due now. `undertaken` is the generation of the wake for
    /// which it was already performed or started.
    pub fn effect(&self, now: Timestamp, undertaken: Option<u64>) -> SubscriptionEffect {
        delivery::effect(self.state(), now, undertaken)
    }

    /// Starts a call of the webhook, and with it the lease. `None` if there is no wake to deliver.
    pub fn attempt(&mut self, now: Timestamp) -> Option<Attempt> {
        delivery::attempt(&mut self.ledger, &mut self.wake_streams, now)
    }

    /// Processes the result of a call. Ignores it if the wake has ended.
    pub fn delivered(
        &mut self,
        attempt: &Attempt,
        outcome: DeliveryOutcome,
        now: Timestamp,
        random: RandomBits,
    ) {
        self.settle(now, random);
        let is_current = self.state().wake().is_some_and(|wake| wake.id == attempt.wake_id);
        let is_calling = matches!(self.state().phase, Phase::Waking { lease: Some(_), .. });
        match outcome {
            _ if !is_current => {}
            DeliveryOutcome::Done => {
                for reported in &attempt.streams {
                    if delivery::still_has(&self.ledger, reported) {
                        self.advance(&reported.path, reported.tail, now);
                    }
                }
                self.finish_wake(now, random);
            }
            DeliveryOutcome::Accepted if is_calling => {
                self.ledger.emit(SubscriptionEvent::Delivered);
            }
            DeliveryOutcome::Failed if is_calling => delivery::fail(&mut self.ledger, now, random),
            // The webhook has already called back.
            DeliveryOutcome::Accepted | DeliveryOutcome::Failed => {}
        }
    }

    /// Processes whether the event of a wake was written to the wake stream.
    pub fn notified(&mut self, generation: u64, written: bool, now: Timestamp, random: RandomBits) {
        delivery::notified(&mut self.ledger, generation, written, now, random);
    }

    /// Claims the work for `worker`, whether or not it has seen the wake event.
    pub fn claim(
        &mut self,
        worker: &str,
        now: Timestamp,
        random: RandomBits,
    ) -> Result<Grant, ClaimRejection> {
        if self.state().config.is_webhook() {
            return Err(ClaimRejection::NotPullWake);
        }
        self.settle(now, random);
        // Without a wake stream, only a claim needs a wake.
        self.wake(now, random);
        lease::claim(&mut self.ledger, &mut self.wake_streams, worker, now)
    }

    /// Processes the progress report of a worker. `token` is the generation for which its token was
    /// issued. Returns whether another wake follows.
    pub fn ack(
        &mut self,
        token: u64,
        request: &AckRequest,
        now: Timestamp,
        random: RandomBits,
    ) -> Result<bool, AckRejection> {
        // End an expired lease first, even if its timer has not fired yet.
        self.settle(now, random);
        lease::fence(self.state(), token, request.generation, &request.wake_id)?;
        ack::check_all(&self.ledger, &request.acks)?;
        for ack in &request.acks {
            if ack::applies(&self.ledger, ack) {
                self.advance(&ack.stream, ack.offset.position(), now);
            }
        }
        if request.done {
            self.finish_wake(now, random);
        } else {
            let expires_at = self.state().lease_end(now);
            self.ledger.emit(SubscriptionEvent::Extended { expires_at });
        }
        Ok(request.done && self.state().phase != Phase::Idle)
    }

    /// Releases the work of a worker. `token` is the generation for which its token was issued.
    pub fn release(
        &mut self,
        token: u64,
        request: &ReleaseRequest,
        now: Timestamp,
        random: RandomBits,
    ) -> Result<(), AckRejection> {
        self.settle(now, random);
        lease::fence(self.state(), token, request.generation, &request.wake_id)?;
        self.ledger.emit(SubscriptionEvent::Released { reason: Release::Given });
        self.settle(now, random);
        Ok(())
    }

    fn wake(&mut self, now: Timestamp, random: RandomBits) {
        if self.sharing.is_claimable(&self.ledger) {
            lease::wake(&mut self.ledger, now, random);
        }
    }

    /// Ends the wake of a worker that is done, and starts the next one if work remains.
    fn finish_wake(&mut self, now: Timestamp, random: RandomBits) {
        self.ledger.emit(SubscriptionEvent::Released { reason: Release::Done });
        self.settle(now, random.derive());
    }

    /// Advances a cursor. Never moves it backwards.
    fn advance(&mut self, stream: &StreamName, position: u64, now: Timestamp) {
        if self.state().links.get(stream).is_some_and(|link| link.acked < position) {
            self.ledger.emit(self.ledger.acked(stream, position, Some(now)));
            self.compare(stream);
        }
    }
}

/// Holds, with which workers share the subscription.
impl Tracker {
    /// Processes the results of a request, extends the worker's lease, and opens the request in
    /// place of the worker's previous one.
    pub fn accept(&mut self, request: WorkRequest, now: Timestamp) -> Result<(), WorkRejection> {
        self.sharing.accept(&mut self.ledger, request, now)
    }

    /// Ends the open request of a worker without a response. Its holds remain.
    pub fn close_request(&mut self, worker: &str) {
        self.sharing.close_request(worker);
    }

    /// Ends the requests whose responses are due, and returns each with the id of its worker.
    pub fn take_responses(
        &mut self,
        id: &SubscriptionId,
        now: Timestamp,
    ) -> Vec<(String, WorkResponse)> {
        let is_idle = self.is_idle();
        self.sharing.take_responses(self.ledger.state(), id, is_idle, now)
    }

    /// Whether no stream is ready or running, no notice waits, and no stream waits to be linked, as
    /// far as the observed tails show.
    pub fn is_idle(&self) -> bool {
        self.sharing.is_idle() && !self.state().has_lease() && !self.membership.is_full()
    }

    /// The workers that ask repeatedly without waiting, as they do to learn whether the subscription
    /// [is idle](Self::is_idle).
    pub fn polling_workers(&self) -> BTreeSet<String> {
        self.sharing.polling_workers().cloned().collect()
    }

    /// The time after which [`Backlog::workers`] counts each living worker. It omits an idle one
    /// between a restart or a broken connection and its next request.
    pub fn workers_known_in(&self, now: Timestamp) -> Duration {
        self.sharing.workers_known_in(now)
    }

    /// The last error that a worker has reported for the next batch of a stream.
    pub fn error_of(&self, stream: &StreamName) -> Option<&str> {
        self.sharing.error_of(stream)
    }

    /// Ends each hold whose stream is both deleted and erased, now or at its deletion. The
    /// deletions before the erasure must have been [observed](Self::see).
    pub fn erased(&mut self, erasure: &Erasure) {
        self.sharing.erased(&mut self.ledger, erasure);
    }

    /// Drops all errors, and those that running handlers will report, because messages were erased.
    pub fn forget_errors(&mut self) {
        self.sharing.forget_errors(self.ledger.state());
    }
}
