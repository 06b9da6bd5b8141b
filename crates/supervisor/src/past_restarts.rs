//! The restarts that a policy counts. Pure: the time is passed in, and no question changes them.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use crate::incident::Past;
use crate::restart_times::{EXACT, RestartTimes};
use crate::{ExitKind, Incident, RestartPolicy, Verdict};

/// The past restarts of a child. Whoever starts several children for one job, one after the other,
/// can keep this beside the job's name.
///
/// Times are durations since a fixed start, and must not decrease.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct PastRestarts {
    by_kind: Vec<(ExitKind, RestartTimes)>,
    /// The restarts since the last other verdict. A `StandardPolicy` counts only these.
    round: RestartTimes,
    /// The uptimes that no later one has reached, so the longest is first.
    uptimes: VecDeque<Uptime>,
}

#[derive(Debug)]
struct Uptime {
    length: Duration,
    /// The total of restarts at its end.
    restarts: u64,
}

impl PastRestarts {
    /// Asks the policy about an incident with these restarts as its past, and records the verdict.
    /// The child has been without an incident for `uptime`.
    ///
    /// # Panics
    ///
    /// If the policy panics. That is recorded as a quarantine.
    pub fn decide(
        &mut self,
        policy: &dyn RestartPolicy,
        incident: &Incident<'_>,
        uptime: Duration,
        now: Duration,
    ) -> Verdict {
        self.exited(uptime);
        let past = if incident.counts { Past::Actual { restarts: self, now } } else { Past::NONE };
        let verdict =
            catch_unwind(AssertUnwindSafe(|| policy.decide(&Incident { past, ..*incident })));
        match verdict {
            Ok(Verdict::Restart { .. }) if incident.counts => {
                self.of_kind(incident.kind()).record(now, None);
                self.round.record(now, policy.limit());
            }
            Ok(Verdict::Restart { .. }) => {}
            _ => self.round = RestartTimes::default(),
        }
        verdict.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// The number of all restarts.
    pub fn total(&self) -> u64 {
        self.by_kind.iter().map(|(_, times)| times.total()).sum()
    }

    /// Frees spare memory. Returns the number of incidents that still take some.
    pub fn compact(&mut self) -> usize {
        self.by_kind.shrink_to_fit();
        self.by_kind.iter_mut().for_each(|(_, times)| times.shrink_to_fit());
        self.round.shrink_to_fit();
        self.uptimes.shrink_to_fit();
        let restarts: usize = self.by_kind.iter().map(|(_, times)| times.size()).sum();
        restarts.max(self.round.size()).max(self.uptimes.len())
    }

    /// The restarts within a period, after exits of one kind or of all.
    pub(crate) fn within(&self, kind: Option<ExitKind>, period: Duration, now: Duration) -> u64 {
        let wanted = self.by_kind.iter().filter(|(own, _)| kind.is_none_or(|kind| kind == *own));
        wanted.map(|(_, times)| times.within(period, now)).sum()
    }

    /// The restarts since the last uptime of at least `period`.
    pub(crate) fn consecutive(&self, period: Duration) -> u64 {
        let long = self.uptimes.partition_point(|uptime| uptime.length >= period);
        self.total() - long.checked_sub(1).map_or(0, |last| self.uptimes[last].restarts)
    }

    pub(crate) fn round(&self) -> &RestartTimes {
        &self.round
    }

    fn exited(&mut self, uptime: Duration) {
        let longer = self.uptimes.partition_point(|earlier| earlier.length > uptime);
        self.uptimes.truncate(longer);
        let restarts = self.total();
        self.uptimes.push_back(Uptime { length: uptime, restarts });
        // One more than the restarts between them.
        if self.uptimes.len() > EXACT + 1 {
            self.uptimes.pop_front();
        }
    }

    fn of_kind(&mut self, kind: ExitKind) -> &mut RestartTimes {
        match self.by_kind.iter().position(|(own, _)| *own == kind) {
            Some(index) => &mut self.by_kind[index].1,
            None => &mut self.by_kind.push_mut((kind, RestartTimes::default())).1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ExitReason, StandardPolicy};

    const SECOND: Duration = Duration::from_secs(1);

    /// Crashes a child each second. Returns the number of restarts before another verdict.
    fn restarts(past: &mut PastRestarts, policy: &dyn RestartPolicy, now: &mut Duration) -> usize {
        let incident = Incident::first("c", &ExitReason::Killed);
        let verdicts = (0..20_000).map(|_| {
            *now += SECOND;
            past.decide(policy, &incident, SECOND, *now)
        });
        verdicts.take_while(|verdict| matches!(verdict, Verdict::Restart { .. })).count()
    }

    #[test]
    fn a_standard_policy_reaches_a_high_limit_in_each_round_also_behind_a_function() {
        let standard = StandardPolicy::permanent().intensity(5_001, Duration::MAX);
        let inner = standard.clone();
        let function = move |incident: &Incident<'_>| inner.decide(incident);
        let mut past = PastRestarts::default();
        let mut now = Duration::ZERO;
        for policy in [&standard as &dyn RestartPolicy, &function, &standard] {
            assert_eq!(restarts(&mut past, policy, &mut now), 5_001);
        }
        assert_eq!(past.within(None, Duration::MAX, now), 3 * 5_001);
    }

    #[test]
    fn shrinking_uptimes_take_bounded_memory() {
        let mut past = PastRestarts::default();
        (0..5_000).rev().for_each(|millis| past.exited(Duration::from_millis(millis)));
        assert_eq!(past.compact(), EXACT + 1);
    }
}
