//! The meaning of stored times, after steps of the clock. Pure.
//!
//! The steps divide the past into *periods*, each with one clock. A stored time does not name its
//! period, and after a step back several periods contain it. So there is one rule:
//!
//! **A stored time stands for the latest moment at which one of the periods can have stored it.**
//!
//! ```text
//!                 |---- A ----|          The clock was right (A), a year behind (B), and right
//!      |- B -|                  |- C -   again (C). The times of B move by a year. For those of A,
//!      ------- stored times --------->   the two steps cancel each other.
//! ```
//!
//! A time moves back only if it is in the future, and then to the end of its period. A step back
//! may undo a step forward that nobody has seen, so older times may be right.

use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::StreamState;

use super::steps::{DAY, MIN_STEP, Step};

/// The time between two steps.
#[derive(Debug, Clone, Copy)]
struct Period {
    /// The time on its own clock at which it began.
    from: i64,
    /// The step that has ended it.
    step: Step,
    /// The amount by which the present clock is ahead of this period's clock; 0 if it is not ahead.
    shift: i64,
    /// Its end, by the present clock.
    end: i64,
}

impl Period {
    fn contains(&self, stored: i64) -> bool {
        (self.from..=self.step.latest()).contains(&stored)
    }
}

/// The periods before the present one.
#[derive(Debug, Clone, Default)]
pub(super) struct Timeline {
    periods: Vec<Period>,
    /// Whether other processes may be storing times with other clocks. No time then moves back,
    /// because it is unknown which clock is right.
    is_shared: bool,
}

impl Timeline {
    pub(super) fn new(steps: &[Step], is_shared: bool) -> Self {
        let mut periods = Vec::new();
        let mut lead = 0_i64;
        let mut end = i64::MAX;
        for (index, &step) in steps.iter().enumerate().rev() {
            end = end.min(step.until.saturating_add(lead));
            lead = lead.saturating_add(step.millis);
            let from = index.checked_sub(1).map_or(i64::MIN, |before| steps[before].until);
            periods.push(Period { from, step, shift: if lead < MIN_STEP { 0 } else { lead }, end });
        }
        Self { periods, is_shared }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.periods.is_empty()
    }

    /// The number of steps whose size is not zero.
    pub(super) fn steps(&self) -> usize {
        self.periods.iter().filter(|period| period.step.millis != 0).count()
    }

    /// Corrects the times from which a stream's ages count. Returns the latest one that is in the
    /// future, although no period contains it.
    pub(super) fn correct_state(&self, state: &mut StreamState, now: i64) -> Option<i64> {
        let marks = state.marks.marks.iter_mut().map(|mark| &mut mark.at);
        let appends = marks.chain([&mut state.appended_at, &mut state.marks.since]);
        let found = appends.filter_map(|time| self.correct(time, now, true)).max();
        // Reads shortly after a stored use are not recorded, and may belong to any later period.
        let found = found.max(self.correct(&mut state.touched_at, now, false));
        // Count the last append as a use. It was not recorded as one if the stored use was later.
        state.touch(state.appended_at);
        found
    }

    /// Converts a stored time to the present clock. Returns the original if it lies in the future
    /// and no period contains it. Without `is_exact`, the time may also belong to a period that
    /// does not contain it.
    pub(super) fn correct(&self, time: &mut Timestamp, now: i64, is_exact: bool) -> Option<i64> {
        let stored = time.as_millis();
        let is_future = stored > now.saturating_add(MIN_STEP);
        let is_known = !self.is_shared && self.periods.iter().any(|it| it.contains(stored));
        let present = match (is_future && !self.is_shared, is_known) {
            (false, _) => stored,
            (true, false) => now,
            (true, true) => i64::MIN,
        };
        // A time that no period contains may precede an unnoticed step back, so any period whose
        // clock was behind may have stored it.
        let can_have_stored = |period: &&Period| {
            period.contains(stored) || (period.shift > 0 && !(is_known && is_exact))
        };
        let moments = self.periods.iter().filter(can_have_stored);
        let moments = moments.map(|period| stored.saturating_add(period.shift).min(period.end));
        *time = Timestamp::from_millis(moments.fold(present, i64::max));
        (is_future && !is_known).then_some(stored)
    }

    /// The steps forward that are so recent that they may still be undone.
    pub(super) fn doubts(&self, now: i64) -> impl Iterator<Item = ClockDoubt> {
        self.periods.iter().rev().filter(|period| !period.step.is_unknown()).filter_map(
            move |period| {
                let from = period.step.before();
                let to = period.step.until.min(period.end);
                let skipped = to.saturating_sub(from);
                let ends = period.end.saturating_add(skipped.min(DAY));
                let [from, to, ends] = [from, to, ends].map(Timestamp::from_millis);
                let is_recent = skipped >= MIN_STEP && now < ends.as_millis();
                is_recent.then_some(ClockDoubt { from, to, ends })
            },
        )
    }

    /// The times before and after a step back of the last day, unless the clock has caught up.
    pub(super) fn recent_step_back(&self, now: i64) -> Option<(i64, i64)> {
        let is_recent = |period: &&Period| now < period.step.latest().min(period.end + DAY);
        let period = self.periods.iter().filter(|period| period.step.is_back()).find(is_recent)?;
        let from = if period.step.millis < 0 { period.step.before() } else { period.step.latest() };
        (now < from).then_some((from, period.step.until))
    }

    /// The time at which all ages have begun again, because the note was unreadable.
    pub(super) fn unknown_until(&self) -> Option<i64> {
        self.periods.iter().find(|period| period.step.is_unknown()).map(|period| period.end)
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
