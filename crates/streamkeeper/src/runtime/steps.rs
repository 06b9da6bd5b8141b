//! The steps of the machine's clock, as processes note them for their successors. Pure.
//!
//! A process keeps its own steady time, and the next one starts at the machine's time. If the two
//! differ, there is a *step* between their stored times. Only the steps are stored: `timeline.rs`
//! derives from them what each stored time stands for.
//!
//! ```text
//! start   closes the step of the previous process
//! note    keeps the step of the running process up to date
//! find    adds a step back that nobody has measured, because a stored time is in the future
//! ```
//!
//! # Invariant
//!
//! If the size of a step is uncertain, the note has the largest one, so that data seems younger.

use serde::{Deserialize, Serialize};

#[cfg(test)]
mod tests;

/// Smallest step that is noted. Like all times here, it is in milliseconds.
pub(super) const MIN_STEP: i64 = 2_000;

pub(super) const DAY: i64 = 24 * 60 * 60 * 1000;

/// Time for which the step of a cluster's node applies beyond its last note. Other nodes take its
/// streams over without knowing when it has ended.
const LEASE: i64 = 60_000;

/// Bounds of the time by which a process announces its stored times in advance.
const MIN_LEAD: i64 = 10_000;
const MAX_LEAD: i64 = 60 * 60 * 1000;

/// Maximum number of steps. Beyond it, the smallest of the older half joins its successor.
const MAX_STEPS: usize = 64;

/// The size of the step that stands for an unreadable note. It exceeds every real one.
const UNKNOWN: i64 = i64::MAX / 2;

/// A running process.
#[derive(Debug, Clone, Copy)]
pub(super) struct Process {
    /// The time of its start, which identifies it.
    pub(super) began: i64,
    /// Whether it is a node of a cluster. The steps of nodes do not follow each other, so one that
    /// goes back undoes nothing, and is not noted.
    pub(super) is_shared: bool,
}

/// A step from one clock to the next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Step {
    /// The start of the process that had the old clock; 0 if it is unknown.
    process: i64,
    /// The lead of the new clock over the old one.
    pub(super) millis: i64,
    /// The end of the old clock, by the new one.
    pub(super) until: i64,
    /// Whether the process may still be running, so that `until` is only the time of this note.
    is_open: bool,
    /// The latest time that the old clock may have stored, if that is after its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reached: Option<i64>,
}

impl Step {
    /// The end of the old clock, by itself.
    pub(super) fn before(&self) -> i64 {
        self.until.saturating_sub(self.millis)
    }

    /// The latest time that the old clock may have stored.
    pub(super) fn latest(&self) -> i64 {
        self.before().max(self.reached.unwrap_or(i64::MIN))
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.millis >= UNKNOWN / 2
    }

    /// Whether the clock has gone back, by a measured or an unknown amount.
    pub(super) fn is_back(&self) -> bool {
        self.millis < 0 || (self.process == 0 && self.reached.is_some())
    }
}

/// All known steps, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Steps(Vec<Step>);

impl Steps {
    /// The steps to assume if the stored ones cannot be read: all ages begin again.
    pub(super) fn unknown(now: i64) -> Self {
        Self(vec![Step { millis: UNKNOWN, until: now, ..Step::default() }])
    }

    /// Continues in a new process. `previous` is the start of an earlier one, and the earliest time
    /// that its clock can show now.
    pub(super) fn start(&mut self, process: Process, previous: Option<(i64, i64)>) {
        let now = process.began;
        if process.is_shared {
            return self.0.iter_mut().for_each(|step| end_by(step, now.saturating_add(LEASE)));
        }
        let open = self.0.pop_if(|step| step.is_open);
        // The last time that the previous clock is known to have shown.
        let seen = open.map(|step| step.before()).max(self.0.last().map(|step| step.until));
        let gap = seen.map_or(0, |seen| now.saturating_sub(seen));
        let noted = open.unwrap_or_default();
        let (earlier, millis) = match previous {
            Some((began, time)) => (began, now.saturating_sub(time) - self.sum_since(began)),
            None => (noted.process, noted.millis.min(gap)),
        };
        let millis = if millis.saturating_abs() < MIN_STEP { 0 } else { millis };
        if millis != 0 || open.is_some() {
            let reached = noted.reached;
            self.add(Step { process: earlier, millis, until: now, is_open: false, reached });
        }
        // A long downtime may hide a step that has undone most of a step back. The newest data
        // would then seem oldest.
        if let Some(latest) = self.0.iter().map(Step::latest).max()
            && previous.is_none()
            && gap > DAY
            && latest > now
        {
            self.find(latest, now);
        }
    }

    /// The sum of the steps since a process, which are known if a later one has started too.
    fn sum_since(&self, began: i64) -> i64 {
        self.0.iter().skip_while(|step| step.process != began).map(|step| step.millis).sum()
    }

    /// Notes the lead of the machine's clock over a running process, unless the note is current.
    ///
    /// While earlier clocks have stored times in its future, the process also announces how far its
    /// own times go. Otherwise a successor could mistake them for those older ones.
    pub(super) fn note(&mut self, process: Process, now: i64, lag: i64) {
        let Process { began, is_shared } = process;
        let is_own = |step: &Step| step.process == began && (step.is_open || is_shared);
        let is_ahead = |step: &Step| !is_own(step) && step.latest() > now.saturating_add(MIN_STEP);
        let went_back = !is_shared && (lag <= -MIN_STEP || self.0.iter().any(is_ahead));
        let millis = if lag < MIN_STEP { 0 } else { lag };
        let is_needed = millis > 0 || went_back;
        // The lead grows, so that a long run needs few writes.
        let lead = if is_shared { LEASE } else { ((now - began) / 4).clamp(MIN_LEAD, MAX_LEAD) };
        let is_current = |noted: &Step| {
            // The lag shrinks while the process adjusts its clock.
            let covers = (noted.millis - lead / 4..noted.millis + MIN_STEP / 2).contains(&millis);
            covers && (!is_needed || noted.latest() - now > lead / 2)
        };
        if self.0.iter().find(|step| is_own(step)).map_or(!is_needed, is_current) {
            return;
        }
        self.0.retain(|step| !is_own(step));
        let announced = now.saturating_add(lead);
        let end = if is_shared { announced } else { now };
        let until = end.saturating_add(millis);
        let reached = (!is_shared).then_some(announced);
        self.add(Step { process: began, millis, until, is_open: !is_shared, reached });
    }

    /// Notes that stored times up to `latest` exist already.
    pub(super) fn find(&mut self, latest: i64, now: i64) {
        let open = self.0.pop_if(|step| step.is_open);
        self.add(Step { until: now, reached: Some(latest), ..Step::default() });
        self.0.extend(open);
    }

    /// The steps between the stored times of others and the clock of a process.
    pub(super) fn before(&self, process: Process, now: i64) -> Vec<Step> {
        let mut steps = self.0.clone();
        steps.retain(|step| !step.is_open);
        if process.is_shared {
            steps.retain(|step| step.process != process.began);
            steps.iter_mut().for_each(|step| end_by(step, now.saturating_add(LEASE)));
            steps.sort_by_key(|step| step.until);
        }
        steps
    }

    fn add(&mut self, step: Step) {
        self.0.push(step);
        while let Some((error, index)) = self.least_needed()
            && (error == 0 || self.0.len() > MAX_STEPS)
        {
            let removed = self.0.remove(index);
            let next = &mut self.0[index];
            next.reached = Some(next.latest().max(removed.latest()));
            next.millis = next.millis.saturating_add(removed.millis.max(0));
        }
    }

    /// The step whose removal keeps data for the shortest additional time, with that time. The
    /// newer half is left out, because running processes replace their steps.
    fn least_needed(&self) -> Option<(i64, usize)> {
        let error = |index: usize| {
            let step = &self.0[index];
            let ahead = step.latest().saturating_sub(self.0[index + 1].latest()).max(0);
            (step.millis.saturating_abs().saturating_add(ahead), index)
        };
        // The times of the next clock must remain in the range that the two then share.
        let is_in_order =
            |index: &usize| *index == 0 || self.0[index - 1].until <= self.0[*index].until;
        (0..(self.0.len() - 1) / 2).filter(is_in_order).map(error).min()
    }
}

/// Shortens the step of a cluster's node by as much as it ends after `limit`. The clock has gone
/// back by that much since, so the data seems younger already.
fn end_by(step: &mut Step, limit: i64) {
    let back = step.until.saturating_sub(limit).max(0);
    step.millis = step.millis.saturating_sub(back).max(0);
    step.until -= back;
}
