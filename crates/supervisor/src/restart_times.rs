//! The times of a series of restarts, for counts within any period. Pure: the time is passed in.
//!
//! The newest [`EXACT`] times are kept. Of the twice as many newest, every second one is kept, of
//! four times as many every fourth, and so on. So memory grows with the logarithm of the restarts,
//! and a count can reach any limit, although it may be too low by 0.2 %.

use std::time::Duration;

use crate::Intensity;

/// Number of restarts up to which every count is exact.
pub(crate) const EXACT: usize = 1_000;

/// Times are durations since a fixed start, and must not decrease.
#[derive(Debug, Default)]
pub(crate) struct RestartTimes {
    /// Oldest first.
    kept: Vec<Mark>,
    /// The length of `kept` after the last thinning.
    thinned: usize,
}

#[derive(Debug)]
struct Mark {
    /// The number of restarts before this one.
    number: u64,
    at: Duration,
}

impl RestartTimes {
    /// Records a restart. The count remains exact up to `limit`, however high that is.
    pub(crate) fn record(&mut self, now: Duration, limit: Option<Intensity>) {
        let latest = self.total();
        self.kept.push(Mark { number: latest, at: now });
        if self.kept.len() < 2 * self.thinned.max(EXACT) {
            return;
        }
        self.kept.retain(|mark| {
            let later = latest - mark.number;
            let is_in_limit = limit.is_some_and(|limit| {
                later < limit.max_restarts.into() && mark.is_within(limit.period, now)
            });
            is_in_limit || (later / EXACT as u64).bit_width() <= mark.number.trailing_zeros()
        });
        self.thinned = self.kept.len();
    }

    pub(crate) fn total(&self) -> u64 {
        self.kept.last().map_or(0, |mark| mark.number + 1)
    }

    pub(crate) fn within(&self, period: Duration, now: Duration) -> u64 {
        let oldest = self.kept.partition_point(|mark| !mark.is_within(period, now));
        self.kept.get(oldest).map_or(0, |mark| self.total() - mark.number)
    }

    /// The number of times in memory.
    pub(crate) fn size(&self) -> usize {
        self.kept.len()
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.kept.shrink_to_fit();
    }
}

impl Mark {
    /// As in OTP, a restart exactly one period ago still counts.
    fn is_within(&self, period: Duration, now: Duration) -> bool {
        self.at.saturating_add(period) >= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const RESTARTS: u32 = 100_000;

    /// One restart each second. The last is at `RESTARTS` seconds.
    fn regular(limit: Option<Intensity>) -> RestartTimes {
        let mut times = RestartTimes::default();
        (1..=RESTARTS).for_each(|second| times.record(second * SECOND, limit));
        times
    }

    fn latest(times: &RestartTimes, count: u32) -> u64 {
        times.within((count - 1) * SECOND, RESTARTS * SECOND)
    }

    #[test]
    fn counts_are_exact_up_to_a_thousand_and_almost_exact_beyond() {
        let times = regular(None);
        assert!(times.size() < 10 * EXACT, "{}", times.size());
        for count in 1..=RESTARTS {
            let tolerance = if count as usize <= EXACT { 0 } else { count / 500 };
            let accepted = u64::from(count - tolerance)..=count.into();
            assert!(accepted.contains(&latest(&times, count)), "{count}");
        }
        assert_eq!(latest(&times, RESTARTS), RESTARTS.into());
    }

    #[test]
    fn counts_are_exact_up_to_a_declared_limit_within_its_period() {
        let limits = [(30_000, Duration::MAX), (u32::MAX, 30_000 * SECOND)];
        for (max_restarts, period) in limits {
            let times = regular(Some(Intensity::new(max_restarts, period)));
            assert!((1..=30_000).all(|count| latest(&times, count) == count.into()));
            assert!(times.size() < 70_000, "{}", times.size());
        }
    }
}
