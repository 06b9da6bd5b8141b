//! The restarts of one child, for questions about any period. Pure: the time is passed in.
//!
//! A policy does not declare its period. So the newest restarts are always kept, and older ones for
//! as long as the policy's earlier questions reach back.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

use crate::Intensity;

/// Number of restarts that are kept at any age. Each takes 16 bytes.
const ALWAYS_KEPT: usize = 1_000;

/// Number of restarts that are kept within a period, unless a `StandardPolicy` allows more.
const MOST_KEPT: u32 = 100_000;

/// Times are durations since a fixed start, and must not decrease.
#[derive(Debug, Default)]
pub(crate) struct RecentRestarts {
    /// Oldest first.
    times: VecDeque<Duration>,
    total: u32,
    /// The uptimes that no later one has reached, so the longest is first.
    uptimes: VecDeque<Uptime>,
    /// The longest period and the highest limit that the policy has asked about.
    asked: Mutex<Option<Intensity>>,
}

#[derive(Debug)]
struct Uptime {
    length: Duration,
    /// The total of restarts at its end.
    restarts: u32,
}

impl RecentRestarts {
    /// Records the end of an incarnation, before the verdict on it.
    pub(crate) fn exited(&mut self, uptime: Duration) {
        let longer = self.uptimes.partition_point(|earlier| earlier.length > uptime);
        self.uptimes.truncate(longer);
        self.uptimes.push_back(Uptime { length: uptime, restarts: self.total });
        if self.uptimes.len() > ALWAYS_KEPT {
            self.uptimes.pop_front();
        }
    }

    pub(crate) fn restarted(&mut self, now: Duration) {
        self.times.push_back(now);
        self.total = self.total.saturating_add(1);
        let needed = self.asked.get_mut().map_or(0, |Intensity { max_restarts, period }| {
            self.count(period, now).min(max_restarts.max(MOST_KEPT) as usize)
        });
        let excess = self.times.len().saturating_sub(needed.max(ALWAYS_KEPT));
        self.times.drain(..excess);
    }

    /// As in OTP, a restart exactly one period ago still counts.
    pub(crate) fn within(&self, intensity: Intensity, now: Duration) -> u32 {
        self.ask(intensity);
        u32::try_from(self.count(intensity.period, now)).unwrap_or(u32::MAX)
    }

    /// The restarts since the last uptime of at least `period`.
    pub(crate) fn consecutive(&self, period: Duration) -> u32 {
        self.ask(Intensity::new(0, period));
        let long = self.uptimes.partition_point(|uptime| uptime.length >= period);
        self.total - long.checked_sub(1).map_or(0, |last| self.uptimes[last].restarts)
    }

    pub(crate) fn longest_period(&self) -> Option<Duration> {
        self.asked.lock().map(|asked| asked.period)
    }

    fn count(&self, period: Duration, now: Duration) -> usize {
        self.times.len() - self.times.partition_point(|at| at.saturating_add(period) < now)
    }

    fn ask(&self, intensity: Intensity) {
        let mut asked = self.asked.lock();
        let asked = asked.get_or_insert(intensity);
        asked.period = asked.period.max(intensity.period);
        asked.max_restarts = asked.max_restarts.max(intensity.max_restarts);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    proptest! {
        #[test]
        fn the_answers_for_any_period_agree_with_a_naive_count(
            exits in prop::collection::vec((0u32..20, any::<bool>(), 0u32..60), 0..100),
        ) {
            let mut recent = RecentRestarts::default();
            // The time and the uptime of each exit, and whether its restart counts.
            let mut all: Vec<(u32, u32, bool)> = Vec::new();
            let mut now = 0;
            for (uptime, counts, period) in exits {
                now += uptime;
                recent.exited(uptime * SECOND);
                let within = all.iter().filter(|(at, _, counts)| *counts && now - at <= period);
                let asked = Intensity::new(0, period * SECOND);
                prop_assert_eq!(recent.within(asked, now * SECOND) as usize, within.count());
                let since = all.iter().rposition(|(_, uptime, _)| *uptime >= period).unwrap_or(0);
                let row = all[since..].iter().filter(|(.., counts)| *counts && uptime < period);
                prop_assert_eq!(recent.consecutive(period * SECOND) as usize, row.count());
                if counts {
                    recent.restarted(now * SECOND);
                }
                all.push((now, uptime, counts));
            }
        }
    }

    #[test]
    fn only_the_questions_of_the_policy_make_the_history_grow() {
        let ever = Duration::MAX;
        let restarts = MOST_KEPT + 10;
        let table = [
            (Intensity::new(5, 60 * SECOND), ALWAYS_KEPT),
            (Intensity::new(5, 2_000 * SECOND), 2_001),
            (Intensity::new(5, ever), MOST_KEPT as usize),
            (Intensity::new(MOST_KEPT + 5, ever), MOST_KEPT as usize + 5),
        ];
        for (asked, kept) in table {
            let mut recent = RecentRestarts::default();
            recent.ask(asked);
            for second in 0..restarts {
                recent.exited(Duration::from_micros((restarts - second).into()));
                recent.restarted(second * SECOND);
            }
            assert_eq!(recent.times.len(), kept, "{asked}");
            assert_eq!(recent.uptimes.len(), ALWAYS_KEPT);
            assert_eq!(recent.consecutive(SECOND), restarts);
        }
    }
}
