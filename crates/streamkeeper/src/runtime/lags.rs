//! The corrections of stored times that a lagging clock has written. Pure.
//!
//! After the machine's clock steps forward, the system's clock lags behind it, and so do the times
//! in new records. The next process starts at the machine's time, so all stored data would seem
//! older by the lag. Each process therefore notes its lag, and its successors add that lag to the
//! times that they load.
//!
//! # Invariant
//!
//! A correction never makes data seem older than it is. Where it is uncertain, data seems younger.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::StreamState;

/// Smallest lag that is corrected, in milliseconds.
pub(super) const MIN_LAG: i64 = 2_000;

/// Time for which the lag of a cluster's node applies beyond its last note, in milliseconds. Other
/// nodes take its streams over without knowing when it has ended.
const LEASE: i64 = 60_000;

/// Maximum number of lags. Beyond it, the oldest two are joined.
const MAX_LAGS: usize = 16;

/// The lag that stands for an unreadable note. It exceeds every real one.
const UNKNOWN: i64 = i64::MAX / 2;

/// Longest time for which a date does not count as passed after the clock has skipped it.
const DATE_DOUBT: Duration = Duration::from_secs(24 * 60 * 60);

/// The lag of one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Lag {
    /// The time at which the process began, which identifies it.
    process: i64,
    millis: i64,
    /// The machine's time up to which stored times lag.
    until: i64,
    /// Whether the lag lasts until the next start instead.
    is_open: bool,
}

/// The lags of all processes that have had one, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lags(Vec<Lag>);

impl Lags {
    /// The lags to assume if the stored ones cannot be read: all ages begin again.
    pub(super) fn unknown(now: Timestamp) -> Self {
        Self(vec![Lag { process: 0, millis: UNKNOWN, until: now.as_millis(), is_open: false }])
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes the present lag of a running process, if it differs enough from the noted one.
    pub(super) fn note(
        &mut self,
        process: Timestamp,
        millis: i64,
        now: Timestamp,
        is_shared: bool,
    ) {
        let process = process.as_millis();
        let machine = now.as_millis().saturating_add(millis);
        let is_current = |noted: &Lag| {
            // A noted lag that is too large only keeps data longer.
            let covers = (noted.millis / 8 * 7..noted.millis + MIN_LAG / 2).contains(&millis);
            covers && (noted.is_open || noted.until - machine > LEASE / 2)
        };
        if self.0.iter().any(|noted| noted.process == process && is_current(noted)) {
            return;
        }
        self.0.retain(|noted| noted.process != process);
        let until = machine.saturating_add(if is_shared { LEASE } else { 0 });
        self.add(Lag { process, millis, until, is_open: !is_shared });
    }

    /// Replaces the lag that the previous process has noted by one that is known better.
    pub(super) fn replace_previous(&mut self, began: Timestamp, millis: i64, now: Timestamp) {
        let process = began.as_millis();
        self.0.retain(|noted| noted.process != process);
        self.add(Lag { process, millis, until: now.as_millis(), is_open: false });
    }

    fn add(&mut self, lag: Lag) {
        if lag.millis < MIN_LAG {
            return;
        }
        self.0.push(lag);
        if self.0.len() > MAX_LAGS {
            let oldest = self.0.remove(0);
            let next = &mut self.0[0];
            next.millis = next.millis.saturating_add(oldest.millis);
            next.until = next.until.max(oldest.until);
        }
    }

    /// Adapts the lags to a process that starts with this time, or that runs beside others.
    pub(super) fn seen_at(mut self, now: Timestamp, is_shared: bool) -> Self {
        let now = now.as_millis();
        let latest = now.saturating_add(if is_shared { LEASE } else { 0 });
        // If the clock has gone back since, all data seems younger already. That step is
        // subtracted only once, even if it spans several lags.
        let mut subtracted = 0;
        for lag in self.0.iter_mut().rev() {
            let back = lag.until.saturating_sub(latest).max(0);
            let part = (back - subtracted).clamp(0, lag.millis.max(0));
            subtracted += part;
            lag.millis -= part;
            lag.until = if lag.is_open { now } else { lag.until - back };
            lag.is_open = false;
        }
        self.0.retain(|lag| lag.millis > 0);
        self
    }

    /// Removes the lag of a process. Its own clock needs no correction.
    pub(super) fn without(mut self, process: Timestamp) -> Self {
        self.0.retain(|lag| lag.process != process.as_millis());
        self
    }

    /// The latest time that a stored time can stand for.
    pub(super) fn correct(&self, stored: Timestamp) -> Timestamp {
        let add = |time: i64, lag: &Lag| time.saturating_add(lag.millis).min(lag.until).max(time);
        Timestamp::from_millis(self.0.iter().fold(stored.as_millis(), add))
    }

    /// Corrects the times from which a stream's ages count.
    pub(super) fn correct_state(&self, state: &mut StreamState) {
        let marks = state.marks.marks.iter_mut().map(|mark| &mut mark.at);
        let others = [&mut state.touched_at, &mut state.appended_at, &mut state.marks.since];
        for time in marks.chain(others) {
            *time = self.correct(*time);
        }
    }

    /// The steps of the clock that are so recent that they may still be undone.
    pub(super) fn doubts(&self, now: Timestamp) -> impl Iterator<Item = ClockDoubt> {
        let doubt = |lag: &Lag| {
            let to = Timestamp::from_millis(lag.until);
            let from = Timestamp::from_millis(lag.until.saturating_sub(lag.millis));
            ClockDoubt { from, to, ends: to.plus(to.since(from).min(DATE_DOUBT)) }
        };
        let known = self.0.iter().filter(|lag| lag.millis < UNKNOWN / 2);
        known.map(doubt).filter(move |doubt| now < doubt.ends)
    }
}

/// A recent step of the clock, which may be a mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockDoubt {
    /// The time before the step.
    pub from: Timestamp,
    /// The time after the step.
    pub to: Timestamp,
    /// The time at which streams with an expiry date in between are removed.
    pub ends: Timestamp,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR: i64 = 3_600_000;
    const YEAR: i64 = 365 * 24 * HOUR;

    fn at(millis: i64) -> Timestamp {
        Timestamp::from_millis(50 * YEAR + millis)
    }

    proptest! {
        /// Each process stores a time, runs for a while, sees a step, and is followed by another.
        #[test]
        fn no_stored_time_seems_older_than_it_is(
            processes in prop::collection::vec((1..50_i64, -200..200_i64, 0..50_i64), 1..40),
            is_shared: bool,
        ) {
            let mut lags = Lags::default();
            let mut stored = Vec::new();
            let mut real = 0;
            let mut error = 0;
            for (index, (uptime, step, downtime)) in (0..).zip(processes) {
                stored.push((real, at(real + error)));
                real += uptime * HOUR;
                stored.push((real, at(real + error)));
                lags.note(at(index), step * HOUR, at(real + error), is_shared);
                error += step * HOUR;
                real += downtime * HOUR;
                let now = at(real + error);
                lags = lags.seen_at(now, is_shared);
                for (written, time) in &stored {
                    let age = now.as_millis() - lags.correct(*time).as_millis();
                    prop_assert!(age <= real - written, "{age} in {lags:?}");
                }
            }
        }
    }

    #[test]
    fn a_step_that_is_undone_keeps_data_only_a_little_longer() {
        let mut lags = Lags::default();
        lags.note(at(0), YEAR, at(HOUR), false);
        let lags = lags.seen_at(at(YEAR + HOUR), false);
        assert_eq!(lags.correct(at(0)), at(YEAR));
        let lags = lags.seen_at(at(2 * HOUR), false);
        assert_eq!(lags.correct(at(0)), at(HOUR));
        assert_eq!(lags.correct(at(3 * HOUR)), at(3 * HOUR));
    }
}
