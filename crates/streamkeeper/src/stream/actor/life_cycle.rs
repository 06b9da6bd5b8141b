//! The ways in which an actor ends by itself: its stream expires, is deleted, or is idle.

use std::time::Duration;

use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::{Record, decide_expire};

use super::{Phase, Step, StreamActor};
use crate::stream::hooks::Environment;
use crate::stream::pending_reply::PendingReply;

/// Interval at which an actor checks whether its expired stream is still kept.
const RULE_CHECK: Duration = Duration::from_secs(10);

impl StreamActor {
    pub(super) fn now(&self) -> Timestamp {
        self.environment.runtime.clock.now()
    }

    /// Whether the stream would have expired by `now`, if a retention rule or a doubt about the
    /// clock did not keep it.
    pub(super) fn is_kept(&self, now: Timestamp) -> bool {
        let Environment { runtime, name, .. } = &self.environment;
        let expired = self.pending.get().filter(|state| state.is_expired(now));
        expired.is_some_and(|state| runtime.keeps_expired(name, state.config.expiry, now))
    }

    /// The time with which decisions compare the stream's deadline: now, or the earliest time if
    /// the stream is kept.
    pub(super) fn expiry_time(&self) -> Timestamp {
        let now = self.now();
        if self.is_kept(now) { Timestamp::MIN } else { now }
    }

    /// Ends the stream if it has expired. Otherwise makes sure that the timer is running.
    pub(super) fn expire(&mut self) -> Step {
        let Some(record) = decide_expire(self.pending.get(), self.expiry_time()) else {
            self.start_timer();
            return Ok(());
        };
        self.timer.stop();
        self.submit(record, PendingReply::Expired)
    }

    /// Starts the TTL timer if the stream has a deadline and the timer is not running.
    pub(super) fn start_timer(&mut self) {
        if !self.timer.is_running()
            && let Some(deadline) = self.pending.deadline()
        {
            let now = self.now();
            // The rule may be removed, so the actor checks again from time to time.
            let wait = if self.is_kept(now) { RULE_CHECK } else { deadline.since(now) };
            self.timer.start(wait);
        }
    }

    /// Counts a request that changes nothing as a use of the stream.
    pub(super) fn touch(&mut self) -> Step {
        if self.pending.note_use(self.now()) { self.record_access() } else { Ok(()) }
    }

    /// Stores the time of the last use, which readers have updated in memory.
    pub(super) fn record_access(&mut self) -> Step {
        let now = self.now();
        if self.pending.get().is_none_or(|state| state.soft_deleted || state.is_expired(now)) {
            return Ok(());
        }
        self.submit(Record::Touched { at: self.pending.last_use() }, PendingReply::None)
    }

    /// Ends the actor if its stream is durably gone.
    pub(super) fn retire_if_gone(&mut self) {
        if self.pending.get().is_none() && self.is_settled() {
            self.retire();
        }
    }

    /// Frees the name of a stream that is gone, or that another system has taken over.
    pub(super) fn retire(&mut self) {
        if self.phase != Phase::Retired {
            self.environment.host.stream_ended();
            self.vacate();
        }
    }

    /// Frees the name of an idle stream. Its state is in the storage, and the host keeps its
    /// deadline. The next request starts another actor.
    pub(super) fn passivate(&mut self) {
        let is_idle = self.is_settled()
            && self.inbox.is_empty()
            && self.early.is_empty()
            && !self.readers.has_live_readers();
        if is_idle
            && let Some((state, access)) = self.pending.get().zip(self.pending.last_access())
            && self.environment.host.passivate(state, access)
        {
            self.vacate();
        }
    }

    /// Whether the pending state is known to be the stored state.
    pub(super) fn is_settled(&self) -> bool {
        self.commits.is_empty() && self.outage.error().is_none()
    }

    /// Returns the name to the host, with the requests for the next actor. The event loop then
    /// finds its mailbox closed and empty.
    fn vacate(&mut self) {
        self.phase = Phase::Retired;
        self.readers.end_publishing();
        let requests = self.take_unprocessed();
        self.environment.host.vacate(requests);
    }
}
