//! The built-in restart policy, and the wrapper that shortens its delays.

use std::time::Duration;

use crate::incident::Round;
use crate::{Backoff, Incident, Intensity, Restart, RestartPolicy, Verdict};

/// The default delays of all allowed restarts together take at most the period divided by this.
const DELAY_DIVISOR: u32 = 10;
/// Lower bound of the longest default delay. It keeps a child that cannot start from spinning.
const MIN_DELAY_LIMIT: Duration = Duration::from_millis(1);
/// Upper bound of the longest default delay. Callers can wait that long instead of failing.
const MAX_DELAY_LIMIT: Duration = Duration::from_millis(500);

/// The reaction to a child that exceeds its intensity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OnExhausted {
    /// [`Verdict::Quarantine`].
    Quarantine,
    /// [`Verdict::Escalate`], as in OTP.
    Escalate,
    /// [`Verdict::Stop`].
    Stop,
}

/// The built-in policy: a restart type, an intensity and a backoff.
///
/// It counts only the restarts since the child's last quarantine or [`Verdict::Stop`], also if your
/// own policy delegates to it.
///
/// The delay grows with each [consecutive](Incident::consecutive_restarts) restart, by default up
/// to 30 s. So a child with a high limit can outlast an outage of something that it needs. If its
/// callers wait for each restart, use [`FittedDelays`] instead.
///
/// If the delays of a backoff that you have set do not fit into the period, the limit cannot stop a
/// child that keeps crashing, and [`warning`](RestartPolicy::warning) says so.
/// The delay then keeps growing until the child survives a whole period.
#[derive(Debug, Clone, PartialEq)]
pub struct StandardPolicy {
    /// Selects the exits that cause a restart.
    pub restart: Restart,
    /// The restart limit, counted for each child on its own.
    pub intensity: Intensity,
    /// The wait before each restart. `None`: `Backoff::default()`, which may be
    /// [shortened](FittedDelays).
    pub backoff: Option<Backoff>,
    /// The reaction when the limit is exceeded.
    pub on_exhausted: OnExhausted,
}

impl StandardPolicy {
    /// Always restarts; five restarts a minute, then quarantine.
    pub fn permanent() -> Self {
        Self::new(Restart::Permanent)
    }

    /// Restarts after an abnormal exit; five restarts a minute, then quarantine.
    pub fn transient() -> Self {
        Self::new(Restart::Transient)
    }

    /// Never restarts.
    pub fn temporary() -> Self {
        Self::new(Restart::Temporary)
    }

    /// Replaces the intensity.
    pub fn intensity(self, max_restarts: u32, period: Duration) -> Self {
        Self { intensity: Intensity::new(max_restarts, period), ..self }
    }

    /// Sets the backoff, which then applies as it is.
    pub fn backoff(self, backoff: Backoff) -> Self {
        Self { backoff: Some(backoff), ..self }
    }

    /// Replaces the reaction to a child that exceeds its intensity.
    pub fn on_exhausted(self, on_exhausted: OnExhausted) -> Self {
        Self { on_exhausted, ..self }
    }

    fn new(restart: Restart) -> Self {
        Self {
            restart,
            intensity: Intensity::default(),
            backoff: None,
            on_exhausted: OnExhausted::Quarantine,
        }
    }

    /// Whether the delays that were set leave no time for the allowed restarts.
    fn exceeds_period(&self) -> bool {
        let Intensity { max_restarts, period } = self.intensity;
        self.backoff.is_some_and(|backoff| !backoff.fits(max_restarts, period))
    }

    fn delay(&self, incident: &Incident<'_>, round: Round) -> Duration {
        let Intensity { max_restarts, period } = self.intensity;
        let mut backoff = self.backoff.unwrap_or_default();
        if !incident.fits_delays || self.exceeds_period() {
            return backoff.delay(round.consecutive, incident.chance);
        }
        if self.backoff.is_none() {
            let limit = period / DELAY_DIVISOR / max_restarts.max(1);
            backoff.max = limit.clamp(MIN_DELAY_LIMIT, MAX_DELAY_LIMIT);
        }
        backoff.delay(round.consecutive.min(round.within), incident.chance)
    }
}

impl RestartPolicy for StandardPolicy {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        if !self.restart.should_restart(incident.exit) {
            return Verdict::Stop;
        }
        let round = incident.round(self.intensity.period);
        if round.within >= self.intensity.max_restarts {
            return match self.on_exhausted {
                OnExhausted::Quarantine => Verdict::Quarantine,
                OnExhausted::Escalate => Verdict::Escalate,
                OnExhausted::Stop => Verdict::Stop,
            };
        }
        Verdict::Restart { after: self.delay(incident, round) }
    }

    /// Names the delays only if they were set.
    fn describe(&self) -> String {
        if self.restart == Restart::Temporary {
            return "never restarted".to_owned();
        }
        let delays = match self.backoff {
            None => String::new(),
            Some(Backoff { max: Duration::ZERO, .. }) => " without delay".to_owned(),
            Some(Backoff { initial, max, .. }) => format!(" with delays of {initial:?} to {max:?}"),
        };
        let then = match self.on_exhausted {
            OnExhausted::Quarantine => "quarantine",
            OnExhausted::Escalate => "escalate",
            OnExhausted::Stop => "stop",
        };
        format!("{}{delays}, then {then}", self.intensity)
    }

    fn warning(&self) -> Option<String> {
        (self.restart != Restart::Temporary && self.exceeds_period()).then(|| {
            format!(
                "the limit of `{}` may never be reached, because these delays add up to more than \
                 the period; shorten the delays, allow fewer restarts, or lengthen the period",
                self.describe()
            )
        })
    }

    fn limit(&self) -> Option<Intensity> {
        Some(self.intensity)
    }

    fn is_temporary(&self) -> bool {
        self.restart == Restart::Temporary
    }
}

/// A policy whose default delays are shortened, for a child whose callers wait for each restart.
///
/// It changes the delays of a [`StandardPolicy`], also if your own policy delegates to one. They
/// grow only with the restarts within the period. Unless you have set a backoff, none
/// exceeds a tenth of the period divided by the allowed restarts, or 500 ms. So a child that keeps
/// crashing reaches its limit within seconds.
///
/// For 100 restarts in 60 s, the longest delay is 60 ms. It is never shortened below 1 ms.
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_supervisor::{ChildSpec, FittedDelays, StandardPolicy};
///
/// // No delay is longer than 60 ms.
/// let policy = StandardPolicy::permanent().intensity(100, Duration::from_secs(60));
/// let child = ChildSpec::task("cache", FittedDelays::new(policy), |_| async { Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct FittedDelays<P>(P);

impl<P: RestartPolicy> FittedDelays<P> {
    /// Wraps a policy.
    pub fn new(policy: P) -> Self {
        Self(policy)
    }
}

impl<P: RestartPolicy> RestartPolicy for FittedDelays<P> {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        self.0.decide(&Incident { fits_delays: true, ..*incident })
    }

    fn describe(&self) -> String {
        self.0.describe()
    }

    fn warning(&self) -> Option<String> {
        self.0.warning()
    }

    fn limit(&self) -> Option<Intensity> {
        self.0.limit()
    }

    fn is_temporary(&self) -> bool {
        self.0.is_temporary()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::ExitReason;

    const AT_ONCE: Verdict = Verdict::Restart { after: Duration::ZERO };

    #[test]
    fn the_table_of_policy_and_exit() {
        let normal = ExitReason::Normal;
        let panicked = ExitReason::Panicked("x".into());
        let table = [
            (StandardPolicy::permanent(), &normal, AT_ONCE),
            (StandardPolicy::permanent(), &panicked, AT_ONCE),
            (StandardPolicy::transient(), &normal, Verdict::Stop),
            (StandardPolicy::transient(), &ExitReason::Shutdown, Verdict::Stop),
            (StandardPolicy::transient(), &panicked, AT_ONCE),
            (StandardPolicy::transient(), &ExitReason::Killed, AT_ONCE),
            (StandardPolicy::temporary(), &normal, Verdict::Stop),
            (StandardPolicy::temporary(), &panicked, Verdict::Stop),
        ];
        for (policy, exit, verdict) in table {
            assert_eq!(policy.decide(&Incident::first("c", exit)), verdict, "{policy:?} {exit}");
        }
    }

    #[test]
    fn past_the_intensity_the_end_is_what_was_configured() {
        let ends = [
            (OnExhausted::Quarantine, Verdict::Quarantine),
            (OnExhausted::Escalate, Verdict::Escalate),
            (OnExhausted::Stop, Verdict::Stop),
        ];
        for (end, verdict) in ends {
            let policy = StandardPolicy::transient().on_exhausted(end);
            let first = Incident::first("c", &ExitReason::Killed);
            let incident = first.after_restarts(4, Duration::ZERO);
            assert_matches!(policy.decide(&incident), Verdict::Restart { .. });
            let mut incident = first.after_restarts(5, Duration::ZERO);
            assert_eq!(policy.decide(&incident), verdict);
            // A normal exit causes no restart, so it cannot exceed the limit.
            incident.exit = &ExitReason::Normal;
            assert_eq!(policy.decide(&incident), Verdict::Stop);
        }
    }

    #[test]
    fn only_fitted_default_delays_are_shortened() {
        let policy = StandardPolicy::permanent().intensity(100, Duration::from_secs(60));
        let exact = policy.clone().backoff(Backoff::default());
        let after = |millis| Verdict::Restart { after: Duration::from_millis(millis) };
        let first = Incident::first("c", &ExitReason::Killed);
        for (in_period, fitted) in [(3, 40), (12, 60)] {
            let incident = first.after_restarts(12, Duration::from_secs(60) / in_period);
            assert_eq!(policy.decide(&incident), after(20_480));
            assert_eq!(FittedDelays::new(policy.clone()).decide(&incident), after(fitted));
            assert_eq!(FittedDelays::new(exact.clone()).decide(&incident), after(20_480));
        }
    }
}
