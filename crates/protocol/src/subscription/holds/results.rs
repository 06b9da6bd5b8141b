//! The ways in which a hold ends.

use std::time::Duration;

use super::queue::Lane;
use super::{HoldResult, Outcome, Subject};
use crate::subscription::{InvalidAck, SubscriptionEvent, Tracker};
use crate::{Offset, StreamName, Timestamp};

/// The time for which a stream rests after a worker could read nothing. Without it, half a
/// character or a deletion that is not reported yet would keep a worker busy.
const REST: Duration = Duration::from_secs(1);

/// Maximum length of a kept error in bytes.
const MAX_ERROR_BYTES: usize = 256;

impl Tracker {
    /// Applies a result, unless the worker has no such hold.
    pub(super) fn take_result(&mut self, worker: &str, result: HoldResult, now: Timestamp) {
        let Some(holder) = self.sharing.workers.get(worker) else { return };
        let Some(stream) = holder.holds().get(&result.fence).cloned() else { return };
        match result.outcome {
            Outcome::Done(offset) => self.finish(&stream, offset, now.plus(holder.lease), now),
            Outcome::Failed(error) => self.report_failure(&stream, error, now),
            Outcome::Returned => self.give_back(&stream),
        }
    }

    pub(super) fn retry_early_results(&mut self, now: Timestamp) {
        for (stream, (offset, until)) in std::mem::take(&mut self.sharing.early) {
            self.finish(&stream, offset, until, now);
        }
    }

    pub(super) fn expire_workers(&mut self, now: Timestamp) {
        for worker in self.sharing.workers.take_expired(now) {
            for stream in worker.holds().values() {
                let retry_at = now.plus(worker.pause(self.failures_of(stream)));
                self.fail_hold(stream, true, retry_at);
                self.sharing.errors.remove(stream);
            }
        }
    }

    /// Ends the hold or the pause of a stream. The caller must put it into the queue again.
    pub(in crate::subscription) fn revoke_turn(&mut self, stream: &StreamName) {
        if self.state.holds.contains_key(stream) {
            self.give_back(stream);
        }
        self.sharing.queue.leave(stream);
    }

    pub(super) fn failures_of(&self, stream: &StreamName) -> u32 {
        self.state.failing.get(stream).map_or(0, |failures| failures.count)
    }

    /// Applies an acknowledgement. One beyond the known tail waits for that tail, at most `until`.
    fn finish(&mut self, stream: &StreamName, offset: Offset, until: Timestamp, now: Timestamp) {
        let Some(hold) = self.state.holds.get(stream) else { return };
        match hold.subject {
            Subject::Batch => {}
            Subject::Nothing => return self.give_back(stream),
            Subject::Notice { .. } | Subject::Removed => {
                let reported = SubscriptionEvent::Reported { stream: stream.clone(), offset };
                return self.end_hold(stream, reported);
            }
        }
        if offset == hold.offset {
            self.give_back(stream);
            if self.ahead.contains(stream) {
                self.sharing.queue.enter_at(stream, Lane::Paused, now.plus(REST));
            }
            return;
        }
        let position = offset.position();
        let is_early = self.linked_tail(stream).is_none_or(|tail| tail.position < position);
        if is_early && now < until {
            self.sharing.early.entry(stream.clone()).or_insert((offset, until));
            return;
        }
        let checked =
            if is_early { Err(InvalidAck::BeyondTail) } else { self.check_offset(stream, offset) };
        match checked {
            Ok(()) => {
                self.sharing.queue.enter_at(stream, Lane::Held, now);
                self.end_hold(stream, self.acked(stream, position, Some(now)));
            }
            Err(why) => self.report_failure(stream, format!("invalid result: {why}"), now),
        }
    }

    fn report_failure(&mut self, stream: &StreamName, mut error: String, now: Timestamp) {
        let Some(hold) = self.state.holds.get(stream) else { return };
        let Some(worker) = self.sharing.workers.get(&hold.worker) else { return };
        let retry_at = now.plus(worker.pause(self.failures_of(stream)));
        if hold.subject == Subject::Batch && !self.sharing.muted.contains(stream) {
            error.truncate(error.floor_char_boundary(MAX_ERROR_BYTES));
            error.shrink_to_fit();
            self.sharing.errors.insert(stream.clone(), error);
        }
        self.fail_hold(stream, false, retry_at);
    }

    /// Only a failure at the current cursor counts.
    fn fail_hold(&mut self, stream: &StreamName, expired: bool, retry_at: Timestamp) {
        if self.state.holds.get(stream).is_some_and(|hold| hold.subject == Subject::Batch) {
            let failed =
                SubscriptionEvent::StreamFailed { stream: stream.clone(), expired, retry_at };
            self.end_hold(stream, failed);
        } else {
            self.give_back(stream);
        }
    }

    fn give_back(&mut self, stream: &StreamName) {
        self.end_hold(stream, SubscriptionEvent::Returned { stream: stream.clone() });
    }

    fn end_hold(&mut self, stream: &StreamName, event: SubscriptionEvent) {
        if let Some(hold) = self.state.holds.get(stream)
            && let Some(worker) = self.sharing.workers.get_mut(&hold.worker)
        {
            worker.release(hold.fence);
        }
        self.sharing.early.remove(stream);
        self.sharing.muted.remove(stream);
        self.emit(event);
        self.compare(stream);
    }
}
