//! The grant of a hold, and the ways in which it ends.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use super::errors::HandlerErrors;
use super::grants::{GrantRound, next_hold};
use super::queue::Queue;
use super::responses::response;
use super::skips::SkipEvidence;
use super::workers::Workers;
use super::{
    Erasure, Hold, HoldResult, Outcome, Subject, WorkRejection, WorkRequest, WorkResponse,
};
use crate::subscription::ack::check_offset;
use crate::subscription::ledger::Ledger;
use crate::subscription::{
    InvalidAck, Phase, SeekRequest, SubscriptionEvent, SubscriptionId, SubscriptionState,
    UnsafeSkip,
};
use crate::{Offset, StreamName, Timestamp};

/// The time for which a stream rests after a worker could read nothing. Without it, half a
/// character or a deletion that is not reported yet would keep a worker busy.
const REST: Duration = Duration::from_secs(1);

/// What a subscription knows of its holds only in memory.
///
/// Each stored hold is also a hold of one of the workers. They begin together in
/// [`grant`](Self::grant), and end together in [`release`](Self::release).
#[derive(Debug, Clone)]
pub(in crate::subscription) struct Sharing {
    queue: Queue,
    workers: Workers,
    /// Acknowledgements beyond the known tail, each with the time at which it counts as a failure.
    early: BTreeMap<StreamName, (Offset, Timestamp)>,
    errors: HandlerErrors,
    skips: SkipEvidence,
    /// The streams with failures whose last attempt was deferred instead.
    recovered: HashSet<StreamName>,
}

impl Sharing {
    pub(in crate::subscription) fn load(state: &SubscriptionState) -> Self {
        Self {
            queue: Queue::load(state),
            workers: Workers::load(state),
            early: BTreeMap::new(),
            errors: HandlerErrors::default(),
            skips: SkipEvidence::default(),
            recovered: HashSet::new(),
        }
    }

    /// Opens the request of a worker, and applies its results.
    pub(in crate::subscription) fn accept(
        &mut self,
        ledger: &mut Ledger,
        request: WorkRequest,
        now: Timestamp,
    ) -> Result<(), WorkRejection> {
        let config = &ledger.state().config;
        if config.is_webhook() {
            return Err(WorkRejection::NotPullWake);
        }
        self.workers.open(&request, config.lease_ttl, now)?;
        for result in request.results {
            self.take_result(ledger, &request.worker, result, now);
        }
        Ok(())
    }

    pub(in crate::subscription) fn close_request(&mut self, worker: &str) {
        self.workers.close(worker);
    }

    /// Ends the holds and pauses whose time has come, and grants the streams that are ready.
    pub(in crate::subscription) fn settle(&mut self, ledger: &mut Ledger, now: Timestamp) {
        for (stream, (offset, until)) in std::mem::take(&mut self.early) {
            self.finish(ledger, &stream, offset, until, now);
        }
        self.expire_workers(ledger, now);
        self.queue.end_due_pauses(ledger, now);
        self.grant(ledger, now);
    }

    /// The next time at which [`settle`](Self::settle) has something to do, or a response is due.
    pub(in crate::subscription) fn deadline(&self) -> Option<Timestamp> {
        let early = self.early.values().map(|(_, until)| *until);
        early.chain(self.queue.deadline()).chain(self.workers.deadline()).min()
    }

    /// Ends the requests whose responses are due, and returns each with the id of its worker.
    pub(in crate::subscription) fn take_responses(
        &mut self,
        state: &SubscriptionState,
        id: &SubscriptionId,
        is_idle: bool,
        now: Timestamp,
    ) -> Vec<(String, WorkResponse)> {
        let due = self.workers.take_due(now).into_iter();
        due.filter_map(|(worker, after)| {
            let response = response(state, id, self.workers.get(&worker)?, after, is_idle);
            Some((worker, response))
        })
        .collect()
    }

    /// Updates the place of a stream in the queue, after anything about it has changed.
    pub(in crate::subscription) fn requeue(&mut self, ledger: &Ledger, stream: &StreamName) {
        let has_failures = ledger.state().failing.contains_key(stream);
        if has_failures && ledger.state().deferral(stream).is_some() {
            self.recovered.insert(stream.clone());
        } else {
            self.recovered.remove(stream);
        }
        if !has_failures || self.recovered.contains(stream) {
            self.errors.remove(stream);
        }
        self.skips.update(ledger.state(), stream);
        self.queue.update(ledger, stream);
    }

    /// Checks that a skip passes over the message that blocks its stream.
    pub(in crate::subscription) fn check_skip(
        &self,
        ledger: &Ledger,
        skip: &SeekRequest,
    ) -> Result<(), UnsafeSkip> {
        self.skips.check(ledger, &self.workers, &skip.stream, skip.to)
    }

    /// Ends the hold or the pause of a stream. The caller must set its cursor, and then put it into
    /// the queue again.
    pub(in crate::subscription) fn revoke_turn(
        &mut self,
        ledger: &mut Ledger,
        seek: &SeekRequest,
        now: Timestamp,
    ) {
        let stream = &seek.stream;
        if ledger.state().holds.contains_key(stream) {
            self.give_back(ledger, stream, now);
        }
        self.queue.leave(stream);
        self.skips.note_seek(stream, seek.from, seek.to);
    }

    /// Ends the holds of deleted streams that an erasure covers, and marks those of streams whose
    /// messages it has erased.
    pub(in crate::subscription) fn erased(&mut self, ledger: &mut Ledger, erasure: &Erasure) {
        let holds = ledger.state().holds.iter().filter(|(stream, _)| erasure.covers(stream));
        let holds: Vec<_> = holds.map(|(stream, hold)| (stream.clone(), hold.clone())).collect();
        for (stream, hold) in holds {
            if hold.subject.is_orphaned() {
                self.release(ledger, &stream, returned(&stream, None));
            } else if hold.subject == Subject::Batch && !erasure.is_of_deleted() && !hold.is_erased
            {
                let hold = Hold { is_erased: true, ..hold };
                ledger.emit(SubscriptionEvent::Granted { stream, hold });
            }
        }
    }

    /// Ends a marked hold if its stream has ended.
    pub(in crate::subscription) fn end_if_erased(
        &mut self,
        ledger: &mut Ledger,
        stream: &StreamName,
    ) {
        let hold = ledger.state().holds.get(stream);
        if hold.is_some_and(|hold| hold.is_erased && hold.subject.is_orphaned()) {
            self.release(ledger, stream, returned(stream, None));
        }
    }

    /// Whether a worker of the protocol could begin now.
    pub(in crate::subscription) fn is_claimable(&self, ledger: &Ledger) -> bool {
        !ledger.pending().is_empty() && ledger.state().holds.is_empty() && self.queue.ready() > 0
    }

    /// Whether nothing is held, and nothing waits for a worker.
    pub(in crate::subscription) fn is_idle(&self) -> bool {
        self.queue.is_idle()
    }

    /// The number of streams whose data waits for a worker.
    pub(in crate::subscription) fn ready(&self) -> usize {
        self.queue.ready()
    }

    /// The number of streams whose last attempt has failed.
    pub(in crate::subscription) fn failing(&self, state: &SubscriptionState) -> usize {
        state.failing.len().saturating_sub(self.recovered.len())
    }

    pub(in crate::subscription) fn polling_workers(&self) -> impl Iterator<Item = &String> {
        self.workers.iter().filter(|(_, worker)| worker.is_polling()).map(|(id, _)| id)
    }

    /// The number of workers that hold a stream or ask for one.
    pub(in crate::subscription) fn living_workers(&self) -> usize {
        self.workers.iter().filter(|(_, worker)| worker.is_living()).count()
    }

    pub(in crate::subscription) fn expect_unknown_workers(&mut self) {
        self.workers.expect_unknown();
    }

    pub(in crate::subscription) fn workers_known_in(&self, now: Timestamp) -> Duration {
        self.workers.complete_in(now)
    }

    pub(in crate::subscription) fn error_of(&self, stream: &StreamName) -> Option<&str> {
        self.errors.get(stream)
    }

    pub(in crate::subscription) fn forget_errors(&mut self, state: &SubscriptionState) {
        self.errors.erase(state.holds.keys());
    }

    /// Gives the next streams of the queue to the least busy workers that ask for more.
    fn grant(&mut self, ledger: &mut Ledger, now: Timestamp) {
        let is_claimed = matches!(ledger.state().phase, Phase::Leased { .. });
        if is_claimed || self.queue.next(true).is_none() {
            return;
        }
        let mut round = GrantRound::new(&self.workers, now);
        while let Some((id, worker)) = round.next_worker(&self.workers) {
            let Some(stream) = self.queue.next(worker.admits_suspect()).cloned() else { continue };
            if let Some(hold) = next_hold(ledger, &stream, &id, worker, now) {
                round.count_grant(worker);
                self.workers.hold(&stream, &hold, ledger.state().is_suspect(&stream));
                ledger.raise_format();
                ledger.emit(SubscriptionEvent::Granted { stream: stream.clone(), hold });
            }
            self.requeue(ledger, &stream);
            round.ask_again(id, &self.workers, now);
        }
    }

    /// Applies a result, unless the worker has no such hold.
    fn take_result(
        &mut self,
        ledger: &mut Ledger,
        worker: &str,
        result: HoldResult,
        now: Timestamp,
    ) {
        let Some(holder) = self.workers.get(worker) else { return };
        let Some(stream) = holder.holds().get(&result.fence).cloned() else { return };
        match result.outcome {
            Outcome::Done(offset) => {
                self.finish(ledger, &stream, offset, now.plus(holder.lease()), now);
            }
            Outcome::Failed(error) => self.report_failure(ledger, &stream, error, now),
            Outcome::Deferred(pause) => self.defer(ledger, &stream, now.plus(pause), now),
            // No turn was used, so the group also keeps its place.
            Outcome::Returned => self.release(ledger, &stream, returned(&stream, None)),
            Outcome::Interrupted => {
                self.queue.end_turn(&stream, now);
                self.give_back(ledger, &stream, now);
            }
        }
    }

    fn expire_workers(&mut self, ledger: &mut Ledger, now: Timestamp) {
        for worker in self.workers.take_expired(now) {
            for (fence, stream) in worker.holds() {
                let retry_at = now.plus(worker.pause(ledger.state().failures_of(stream)));
                self.fail_hold(ledger, stream, true, retry_at, worker.has_alone(*fence), now);
                self.errors.remove(stream);
            }
        }
    }

    /// Applies an acknowledgement. One beyond the known tail waits for that tail, at most `until`.
    fn finish(
        &mut self,
        ledger: &mut Ledger,
        stream: &StreamName,
        offset: Offset,
        until: Timestamp,
        now: Timestamp,
    ) {
        let Some(hold) = ledger.state().holds.get(stream) else { return };
        match hold.subject {
            Subject::Batch => {}
            Subject::Nothing => return self.give_back(ledger, stream, now),
            Subject::Notice { .. } | Subject::Removed => {
                let reported = SubscriptionEvent::Reported { stream: stream.clone(), offset };
                return self.end_hold(ledger, stream, reported, now);
            }
        }
        if offset == hold.offset {
            self.give_back(ledger, stream, now);
            if ledger.pending().contains(stream) {
                self.queue.pause(ledger.state(), stream, now.plus(REST));
            }
            return;
        }
        let position = offset.position();
        let is_early = ledger.linked_tail(stream).is_none_or(|tail| tail.position < position);
        if is_early && now < until {
            self.early.entry(stream.clone()).or_insert((offset, until));
            return;
        }
        let checked = if is_early {
            Err(InvalidAck::BeyondTail)
        } else {
            check_offset(ledger, stream, offset)
        };
        match checked {
            Ok(()) => {
                self.queue.end_turn(stream, now);
                let acked = ledger.acked(stream, position, Some(now));
                self.end_hold(ledger, stream, acked, now);
            }
            Err(why) => self.report_failure(ledger, stream, format!("invalid result: {why}"), now),
        }
    }

    fn report_failure(
        &mut self,
        ledger: &mut Ledger,
        stream: &StreamName,
        error: String,
        now: Timestamp,
    ) {
        let Some(hold) = ledger.state().holds.get(stream) else { return };
        let Some(worker) = self.workers.get(&hold.worker) else { return };
        let retry_at = now.plus(worker.pause(ledger.state().failures_of(stream)));
        let is_alone = worker.has_alone(hold.fence);
        let subject = hold.subject;
        if subject == Subject::Batch {
            self.errors.record(stream, error);
        }
        self.fail_hold(ledger, stream, false, retry_at, is_alone, now);
        if matches!(subject, Subject::Notice { .. }) {
            // No failure is stored for a notice, but its worker must not receive it in a loop.
            self.queue.pause(ledger.state(), stream, retry_at);
        }
    }

    /// Only a failure at the current cursor counts.
    fn fail_hold(
        &mut self,
        ledger: &mut Ledger,
        stream: &StreamName,
        expired: bool,
        retry_at: Timestamp,
        is_alone: bool,
        now: Timestamp,
    ) {
        if has_batch(ledger.state(), stream) {
            if is_alone {
                self.skips.note_failure_alone(stream);
            }
            let failed =
                SubscriptionEvent::StreamFailed { stream: stream.clone(), expired, retry_at };
            self.queue.end_turn(stream, now);
            self.end_hold(ledger, stream, failed, now);
        } else {
            self.give_back(ledger, stream, now);
        }
    }

    /// Only a batch at the current cursor is deferred, so that a recreated stream does not wait.
    fn defer(
        &mut self,
        ledger: &mut Ledger,
        stream: &StreamName,
        until: Timestamp,
        now: Timestamp,
    ) {
        let until = has_batch(ledger.state(), stream).then_some(until);
        self.queue.end_turn(stream, now);
        self.end_hold(ledger, stream, returned(stream, until), now);
    }

    fn give_back(&mut self, ledger: &mut Ledger, stream: &StreamName, now: Timestamp) {
        self.end_hold(ledger, stream, returned(stream, None), now);
    }

    /// Ends a hold, and with it the turn of its group.
    fn end_hold(
        &mut self,
        ledger: &mut Ledger,
        stream: &StreamName,
        event: SubscriptionEvent,
        now: Timestamp,
    ) {
        self.queue.end_group_turn(stream, now);
        self.release(ledger, stream, event);
    }

    fn release(&mut self, ledger: &mut Ledger, stream: &StreamName, event: SubscriptionEvent) {
        if let Some(hold) = ledger.state().holds.get(stream) {
            self.workers.release(hold);
        }
        self.early.remove(stream);
        self.errors.end_hold(stream);
        ledger.emit(event);
        ledger.compare(stream);
        self.requeue(ledger, stream);
    }
}

fn has_batch(state: &SubscriptionState, stream: &StreamName) -> bool {
    state.holds.get(stream).is_some_and(|hold| hold.subject == Subject::Batch)
}

fn returned(stream: &StreamName, until: Option<Timestamp>) -> SubscriptionEvent {
    SubscriptionEvent::Returned { stream: stream.clone(), until }
}
