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

/// Time for which a node's step continues to apply after the node has last noted it. The nodes that
/// take over its streams do not know exactly when it has ended.
const LEASE: i64 = 60_000;

/// Bounds of how far ahead a process notes the latest time that it may store.
const MIN_LEAD: i64 = 10_000;
const MAX_LEAD: i64 = 60 * 60 * 1000;

/// Maximum time between a server's last record of its clock and its end. A server records its clock
/// for its successor every ten minutes.
const UNRECORDED: i64 = 11 * 60 * 1000;

/// Maximum number of steps. Beyond it, the smallest step in the older half is merged into the next
/// one.
const MAX_STEPS: usize = 64;

/// The size of the step that stands for an unreadable note. It exceeds every real one.
const UNKNOWN: i64 = i64::MAX / 2;

/// A running process.
#[derive(Debug, Clone, Copy)]
pub(super) struct Process {
    /// The time of its start, which identifies it.
    pub(super) began: i64,
    /// Whether it is a node of a cluster. Nodes run side by side, so one node's step back does not
    /// cancel another's step forward. Their steps back are therefore not noted.
    pub(super) is_shared: bool,
}

/// A step from one clock to the next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Step {
    /// The start of the process that had the old clock; 0 if it is unknown.
    process: i64,
    /// The lead of the new clock over the old one.
    pub(super) millis: i64,
    /// The time on the new clock at which the old clock was last used.
    pub(super) until: i64,
    /// Whether the process may still be running, so that `until` is only the time of this note.
    is_open: bool,
    /// The latest time that the old clock may have stored, if that is after its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reached: Option<i64>,
}

impl Step {
    /// The time on the old clock at which it was last used.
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

    /// Closes the step of the previous process, at the start of a new one. `previous` contains the
    /// start time of an earlier process, and the earliest time that its clock would show now.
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
            // The old clock may have stored times shortly after its last note. The step must cover
            // them, or they would later look like evidence of a second step back.
            let last =
                previous.filter(|_| millis < 0).map(|(_, time)| time.saturating_add(UNRECORDED));
            let reached = noted.reached.max(last);
            self.add(Step { process: earlier, millis, until: now, is_open: false, reached });
        }
        // After a step back, a long downtime may really be the step forward that corrects it. Mark
        // the stored times as possibly recent, or the newest data would seem the oldest.
        if let Some(latest) = self.0.iter().map(Step::latest).max()
            && previous.is_none()
            && gap > DAY
            && latest > now
        {
            self.find(latest, now);
        }
    }

    /// The sum of all noted steps since the process that started at `began`. It is 0 unless that
    /// process has a step of its own.
    fn sum_since(&self, began: i64) -> i64 {
        self.0.iter().skip_while(|step| step.process != began).map(|step| step.millis).sum()
    }

    /// Records by how much the machine's clock is ahead of a running process (`lag`), unless the
    /// note is still accurate.
    ///
    /// After a step back, earlier processes have stored times that lie in the future. This process
    /// then also records the latest time that it may store, so that its successor can tell the two
    /// kinds of time apart.
    pub(super) fn note(&mut self, process: Process, now: i64, lag: i64) {
        let Process { began, is_shared } = process;
        let is_own = |step: &Step| step.process == began && (step.is_open || is_shared);
        let is_ahead = |step: &Step| !is_own(step) && step.latest() > now.saturating_add(MIN_STEP);
        let went_back = !is_shared && (lag <= -MIN_STEP || self.0.iter().any(is_ahead));
        let millis = if lag < MIN_STEP { 0 } else { lag };
        let is_needed = millis > 0 || went_back;
        // Reserve more time in advance as the process ages, so that a long run needs few writes.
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

    /// Records that times up to `latest` are already stored, although they lie in the future.
    pub(super) fn find(&mut self, latest: i64, now: i64) {
        let open = self.0.pop_if(|step| step.is_open);
        self.add(Step { until: now, reached: Some(latest), ..Step::default() });
        self.0.extend(open);
    }

    /// The steps that lead from the clocks of other processes to the clock of this one.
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

    /// Finds the step that is best merged into the next one. Returns the time by which the merge
    /// would keep data longer, and the step's index. Only the older half is searched, because
    /// running processes still replace their steps.
    fn least_needed(&self) -> Option<(i64, usize)> {
        let error = |index: usize| {
            let step = &self.0[index];
            let ahead = step.latest().saturating_sub(self.0[index + 1].latest()).max(0);
            (step.millis.saturating_abs().saturating_add(ahead), index)
        };
        // Merge two periods only if the second begins no earlier than the first. Otherwise some of
        // its times would lie outside the merged period.
        let is_in_order =
            |index: &usize| *index == 0 || self.0[index - 1].until <= self.0[*index].until;
        (0..(self.0.len() - 1) / 2).filter(is_in_order).map(error).min()
    }
}

/// Moves the end of a node's step back to `limit`, and reduces the step by the same amount. The
/// clock has gone back that far since, which already makes the data seem younger.
fn end_by(step: &mut Step, limit: i64) {
    let back = step.until.saturating_sub(limit).max(0);
    step.millis = step.millis.saturating_sub(back).max(0);
    step.until -= back;
}
