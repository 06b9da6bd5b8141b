//! The input of a restart policy: an exit, and the child's history.

use std::time::Duration;

use crate::recent_restarts::RecentRestarts;
use crate::{ExitReason, Intensity};

/// The exit of a child, or a failed restart, with the child's history.
///
/// The counts omit this incident. They begin again when a quarantine is lifted, and when a dynamic
/// supervisor starts a new child with the same key.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Incident<'a> {
    /// The child's key in a dynamic supervisor, or its id in a static one.
    pub child: &'a str,
    /// The reason of the exit.
    pub exit: &'a ExitReason,
    /// All earlier restarts of this child, including those before a quarantine. The count begins
    /// again for a new child with the same key, such as a stream that has been dormant.
    pub restarts: u64,
    /// The time the child was up; zero if it could not be started.
    pub uptime: Duration,
    /// A random number, uniform in `[0, 1)`, for jitter.
    pub chance: f64,
    /// Set by `FittedDelays`, or by the child itself. It is here so that it passes through
    /// policies that delegate.
    pub(crate) fits_delays: bool,
    pub(crate) past: Past<'a>,
}

/// The restarts that count for an incident.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Past<'a> {
    Actual { restarts: &'a RecentRestarts, now: Duration },
    Regular { count: u32, interval: Duration },
}

impl Past<'_> {
    pub(crate) const NONE: Self = Self::Regular { count: 0, interval: Duration::ZERO };
}

impl<'a> Incident<'a> {
    /// Creates an incident without a history, for tests of a policy.
    pub fn first(child: &'a str, exit: &'a ExitReason) -> Self {
        Self {
            child,
            exit,
            restarts: 0,
            uptime: Duration::ZERO,
            chance: 0.0,
            fits_delays: false,
            past: Past::NONE,
        }
    }

    /// Replaces the history, for tests of a policy: the child was restarted `count` times, and has
    /// stayed up for `uptime` each time.
    pub fn after_restarts(self, count: u32, uptime: Duration) -> Self {
        let past = Past::Regular { count, interval: uptime };
        Self { restarts: count.into(), uptime, past, ..self }
    }

    /// The number of earlier restarts within the last `period`.
    ///
    /// It is exact up to 1,000 restarts, whatever their age. Within the longest period that the
    /// policy has asked about at the child's earlier incidents, it is exact up to 100,000.
    /// A [`StandardPolicy`](crate::StandardPolicy) reaches any limit.
    ///
    /// A stream forgets its restarts when it becomes dormant. After a restart, it therefore remains
    /// active for the longest period that its policy has asked about, or for 60 s if there is none.
    pub fn restarts_within(&self, period: Duration) -> u32 {
        self.restarts_against(Intensity::new(0, period))
    }

    /// The number of earlier restarts since the child last stayed up for a whole `period`. This is
    /// the attempt number for a backoff. It is exact up to 1,000, and may be too high beyond that.
    pub fn consecutive_restarts(&self, period: Duration) -> u32 {
        match self.past {
            Past::Actual { restarts, .. } => restarts.consecutive(period),
            Past::Regular { count, interval } if interval < period => count,
            Past::Regular { .. } => 0,
        }
    }

    /// The longest period that the child's policy has asked about so far.
    #[doc(hidden)]
    pub fn longest_period(&self) -> Option<Duration> {
        match self.past {
            Past::Actual { restarts, .. } => restarts.longest_period(),
            Past::Regular { .. } => None,
        }
    }

    /// The restarts within the period of a limit. The count can reach that limit, however high.
    pub(crate) fn restarts_against(&self, limit: Intensity) -> u32 {
        match self.past {
            Past::Actual { restarts, now } => restarts.within(limit, now),
            Past::Regular { count, interval } => {
                let fitting = limit.period.as_nanos().checked_div(interval.as_nanos());
                fitting.and_then(|fitting| fitting.try_into().ok()).unwrap_or(count).min(count)
            }
        }
    }
}
