//! Measures how long a worker's loop could not run, to tell a blocked program from a silent server
//! when a lease ends. It has no clock.

use std::time::Duration;

use tokio::time::Instant;

/// The number of times in a lease that the loop wakes to look at the time, while handlers run.
const CHECKS_PER_LEASE: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Blocking {
    /// The time at which the loop should run again.
    check_at: Option<Instant>,
    /// The sum of the delays during the current lease.
    total: Duration,
    /// The end of the last delay.
    ended_at: Option<Instant>,
}

impl Blocking {
    /// Returns the time by which the loop must call [`note_turn`](Self::note_turn).
    pub(super) fn next_check(&mut self, now: Instant, lease: Duration) -> Instant {
        *self.check_at.insert(now + lease / CHECKS_PER_LEASE)
    }

    pub(super) fn note_turn(&mut self, now: Instant) {
        if let Some(due) = self.check_at.take().filter(|due| *due < now) {
            self.total += now - due;
            self.ended_at = Some(now);
        }
    }

    /// Notes that a request from this time has extended the lease.
    pub(super) fn note_extension(&mut self, sent_at: Instant) {
        if self.ended_at.is_none_or(|ended_at| ended_at <= sent_at) {
            self.total = Duration::ZERO;
        }
    }

    /// Whether the delays explain the end of this lease.
    pub(super) fn explains(&self, lease: Duration) -> bool {
        self.total >= lease / 4
    }
}
