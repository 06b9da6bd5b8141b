//! Decides whether the commit thread pauses after a sync, so that more commits share the next one.
//!
//! A pause helps in two situations, whose rules are [`ReturningWriters`] and [`SteadyFlow`]:
//!
//! * **Writers send their next commit soon after each outcome, and the disk is slow.** Without a
//!   pause, they just miss the next sync. They split into two groups, and each commit waits for two
//!   syncs. So the thread waits until as many commits have arrived as it has answered. The queue
//!   measures that time after every sync, so no pause is needed to learn whether one would pay.
//! * **Commits arrive steadily, and the disk is fast.** Syncs of one or two commits then take a
//!   fifth of the processor, so they are spaced out. Writers that wait for each other's outcomes
//!   send nothing in such a pause. So these pauses continue only while commits keep arriving until
//!   their end.

#[cfg(test)]
mod tests;

use std::time::Duration;

/// Longest wait for writers, as a share of the sync. With a share of 1, it would gain nothing.
const WAIT_SHARE: f32 = 0.75;
/// Longest wait for writers, even if syncs stall.
const MAX_WAIT: Duration = Duration::from_millis(10);
/// Time in which a slow disk writes a byte. Batches can share the rest of a sync, but not this time.
const NANOS_PER_BYTE: u64 = 10;
/// The credit above which the thread waits for writers. The credit is at most twice as high.
const ENOUGH_CREDIT: f32 = 3.0;

/// Time between the starts of two batches in a steady flow.
const INTERVAL: Duration = Duration::from_millis(1);
/// Number of commits for which a sync is cheap enough.
const ENOUGH_COMMITS: usize = 24;
/// Maximum number of batches between two fixed pauses that bring nothing.
const MAX_BACKOFF: u32 = 512;

/// A batch at the end of its sync, before its writers have their outcomes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Synced {
    /// Number of commits in the batch.
    pub(super) commits: usize,
    /// Size of their messages.
    pub(super) bytes: u64,
    /// Time since the start of the batch.
    pub(super) spent: Duration,
    /// Number of commits that wait for the next batch.
    pub(super) waiting: usize,
    /// Time in which the writers of the previous batch returned, if all of them have.
    pub(super) returned_in: Option<Duration>,
}

impl Synced {
    /// The longest wait for this batch's writers that could gain something.
    fn longest_wait(&self) -> Duration {
        let transfer = Duration::from_nanos(self.bytes.saturating_mul(NANOS_PER_BYTE));
        self.spent.saturating_sub(transfer).mul_f32(WAIT_SHARE).min(MAX_WAIT)
    }

    /// The gain of a wait for this batch's writers, from -1 to 1. It saves them a sync, but delays
    /// all writers. `returned_in` is `None` if they have not returned within the longest wait.
    fn gain(&self, returned_in: Option<Duration>) -> f32 {
        let writers = self.commits + self.waiting;
        match returned_in {
            // A lone writer misses no sync.
            _ if writers < 2 => 0.0,
            Some(wait) => {
                self.commits as f32 / writers as f32 - wait.div_duration_f32(self.longest_wait())
            }
            None => -1.0,
        }
    }
}

/// A pause of the commit thread. Its time counts from the end of the sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pause {
    /// Lasts until the writers of the batch have returned, but at most for this time.
    ForWriters(Duration),
    /// Lasts for this time. Report its result with [`Spacing::paused`].
    Fixed(Duration),
}

/// Both rules. A wait for writers takes precedence.
#[derive(Debug, Default)]
pub(super) struct Spacing {
    writers: ReturningWriters,
    flow: SteadyFlow,
}

impl Spacing {
    /// Returns the pause after a batch.
    pub(super) fn pause(&mut self, batch: Synced) -> Option<Pause> {
        match self.writers.wait(batch) {
            Some(time) => Some(Pause::ForWriters(time)),
            None => self.flow.pause(batch).map(Pause::Fixed),
        }
    }

    /// Notes whether commits arrived in the second half of a fixed pause.
    pub(super) fn paused(&mut self, is_steady: bool) {
        self.flow.paused(is_steady);
    }
}

/// The rule for a slow disk: wait for the writers of a batch, as long as such waits gain time.
#[derive(Debug, Default)]
struct ReturningWriters {
    previous: Option<Synced>,
    /// The sum of what recent waits for writers have gained, or would have gained.
    credit: f32,
    /// The last time in which writers returned early enough for a wait.
    usual_return: Duration,
}

impl ReturningWriters {
    /// Returns the longest time to wait for the writers of a batch. Call it for every batch.
    fn wait(&mut self, batch: Synced) -> Option<Duration> {
        if let Some(previous) = self.previous.replace(batch) {
            let in_time = batch.returned_in.filter(|time| *time < previous.longest_wait());
            let credit = self.credit + previous.gain(in_time);
            self.credit = credit.clamp(0.0, 2.0 * ENOUGH_CREDIT);
            self.usual_return = in_time.unwrap_or(self.usual_return);
        }
        let is_worthwhile = self.credit > ENOUGH_CREDIT && batch.commits + batch.waiting > 1;
        // A writer that takes twice the usual time has probably left, or keeps its own pace.
        is_worthwhile.then(|| batch.longest_wait().min(2 * self.usual_return))
    }
}

/// The rule for a fast disk: space out small batches, as long as commits arrive during the pauses.
#[derive(Debug, Default)]
struct SteadyFlow {
    /// Whether commits still arrived in the second half of the last pause.
    is_steady: bool,
    /// Number of batches from a pause that brought nothing to the next attempt.
    backoff: u32,
    /// Number of those batches that are left.
    until_attempt: u32,
}

impl SteadyFlow {
    fn pause(&mut self, batch: Synced) -> Option<Duration> {
        self.until_attempt = self.until_attempt.saturating_sub(1);
        let is_due = self.until_attempt == 0 && (self.is_steady || batch.waiting > 0);
        let is_small = batch.commits.max(batch.waiting) < ENOUGH_COMMITS;
        INTERVAL.checked_sub(batch.spent).filter(|_| is_due && is_small)
    }

    fn paused(&mut self, is_steady: bool) {
        self.is_steady = is_steady;
        self.backoff =
            if is_steady { self.backoff / 2 } else { MAX_BACKOFF.min(4 * self.backoff + 1) };
        self.until_attempt = if is_steady { 0 } else { self.backoff };
    }
}
