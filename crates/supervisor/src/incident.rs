//! The input of a restart policy: an exit, and the child's history.

use std::time::Duration;

use crate::{ExitKind, ExitReason, PastRestarts};

/// The exit of a child, or a failed restart, with the child's history.
///
/// The counts omit this incident, and reading them changes nothing. Each verdict
/// [`Restart`](crate::Verdict::Restart) is one restart.
///
/// * The counts of a stream outlast its quarantines, a `Stop` and dormancy. They begin again when
///   it is deleted or released by hand, and after an escalation.
/// * Those of any other child begin again when its quarantine is lifted, and when a dynamic
///   supervisor starts a new child with the same key.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Incident<'a> {
    /// The child's key in a dynamic supervisor, or its id in a static one.
    pub child: &'a str,
    /// The reason of the exit.
    pub exit: &'a ExitReason,
    /// All earlier restarts. Unless the child is a stream, this includes those before a lifted
    /// quarantine.
    pub restarts: u64,
    /// The time the child was up; zero if it could not be started.
    pub uptime: Duration,
    /// A random number, uniform in `[0, 1)`, for jitter.
    pub chance: f64,
    /// Set by `FittedDelays`, or by the child itself. It is here so that it passes through
    /// policies that delegate.
    pub(crate) fits_delays: bool,
    /// Whether the exit counts towards limits. A kill on request does not.
    pub(crate) counts: bool,
    pub(crate) past: Past<'a>,
}

/// The restarts that count for an incident.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Past<'a> {
    Actual { restarts: &'a PastRestarts, now: Duration },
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
            counts: true,
            past: Past::NONE,
        }
    }

    /// Replaces the history, for tests of a policy: the child was restarted `count` times, and has
    /// stayed up for `uptime` each time. All its exits were of the same kind.
    pub fn after_restarts(self, count: u32, uptime: Duration) -> Self {
        let past = Past::Regular { count, interval: uptime };
        Self { restarts: count.into(), uptime, past, ..self }
    }

    /// The kind of the exit.
    pub fn kind(&self) -> ExitKind {
        ExitKind::of(self.exit)
    }

    /// The number of earlier restarts within the last `period`.
    ///
    /// It is exact up to 1,000 restarts, whatever their age. A higher count may be too low by
    /// 0.2 %.
    pub fn restarts_within(&self, period: Duration) -> u32 {
        self.count(None, period)
    }

    /// Like [`restarts_within`](Self::restarts_within), but only the restarts after exits of one
    /// kind. This policy allows three failures an hour, and any number of other exits:
    ///
    /// ```
    /// use std::time::Duration;
    /// use streamkeeper_supervisor::{ExitKind, ExitReason, Incident, Verdict};
    ///
    /// fn policy(incident: &Incident) -> Verdict {
    ///     let failures = incident.restarts_of_kind(ExitKind::Failed, Duration::from_hours(1));
    ///     match (incident.kind(), failures) {
    ///         (ExitKind::Failed, 3..) => Verdict::Quarantine,
    ///         _ => Verdict::Restart { after: Duration::from_millis(20) },
    ///     }
    /// }
    ///
    /// let exit = ExitReason::Failed("a bad sector".into());
    /// let fourth = Incident::first("orders/1", &exit).after_restarts(3, Duration::from_mins(5));
    /// assert_eq!(policy(&fourth), Verdict::Quarantine);
    /// ```
    pub fn restarts_of_kind(&self, kind: ExitKind, period: Duration) -> u32 {
        self.count(Some(kind), period)
    }

    /// The number of earlier restarts since the child last stayed up for a whole `period`. This is
    /// the attempt number for a backoff. It is exact up to 1,000, and may be too high beyond that.
    ///
    /// A stream counts as up while it is dormant, but not during a quarantine or a delay.
    pub fn consecutive_restarts(&self, period: Duration) -> u32 {
        match self.past {
            Past::Actual { restarts, .. } => saturated(restarts.consecutive(period)),
            Past::Regular { count, interval } if interval < period => count,
            Past::Regular { .. } => 0,
        }
    }

    /// The counts for a period that omit the restarts before the last quarantine or `Stop`.
    pub(crate) fn round(&self, period: Duration) -> Round {
        let consecutive = self.consecutive_restarts(period);
        let Past::Actual { restarts, now } = self.past else {
            return Round { within: self.restarts_within(period), consecutive };
        };
        Round {
            within: saturated(restarts.round().within(period, now)),
            consecutive: consecutive.min(saturated(restarts.round().total())),
        }
    }

    fn count(&self, kind: Option<ExitKind>, period: Duration) -> u32 {
        match self.past {
            Past::Actual { restarts, now } => saturated(restarts.within(kind, period, now)),
            Past::Regular { .. } if kind.is_some_and(|kind| kind != self.kind()) => 0,
            Past::Regular { count, interval } => {
                let fitting = period.as_nanos().checked_div(interval.as_nanos());
                fitting.and_then(|fitting| fitting.try_into().ok()).unwrap_or(count).min(count)
            }
        }
    }
}

/// The restarts since the last quarantine or `Stop`.
#[derive(Clone, Copy)]
pub(crate) struct Round {
    pub(crate) within: u32,
    pub(crate) consecutive: u32,
}

fn saturated(count: u64) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}
