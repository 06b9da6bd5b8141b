//! The restart history of one child, and the call to its policy.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::Instant;

use crate::panics::panic_message;
use crate::{
    ChildRef, ExitReason, Incident, Intensity, LONGEST_WAIT, RestartPolicy, RestartWindow, TaskRef,
    Verdict,
};

/// Number of restarts within a period that are counted, unless the policy allows more. Each takes
/// 16 bytes.
const COUNTED_RESTARTS: u32 = 100_000;

#[derive(Debug)]
pub(crate) struct History {
    window: RestartWindow,
    consecutive: u32,
    started: Option<Duration>,
    /// Whether the supervisor has killed the current incarnation on request.
    kill_requested: bool,
    /// Whether the last incarnation has asked for short delays.
    fits_delays: bool,
    pub(crate) restarts: u64,
    pub(crate) last_exit: Option<ExitReason>,
}

impl History {
    pub(crate) fn new(policy: &dyn RestartPolicy) -> Self {
        Self {
            window: RestartWindow::new(counted_by(policy)),
            consecutive: 0,
            started: None,
            kill_requested: false,
            fits_delays: false,
            restarts: 0,
            last_exit: None,
        }
    }

    /// Records that the child is up.
    pub(crate) fn started(&mut self, child: &ChildRef, now: Duration) {
        self.fits_delays = child.task().is_some_and(TaskRef::fits_restart_delays);
        self.started = Some(now);
        self.kill_requested = false;
    }

    /// The time at which the current incarnation was started, given the start of the supervisor.
    pub(crate) fn up_since(&self, began: Instant) -> Option<Instant> {
        self.started.map(|started| began + started)
    }

    /// Records a kill on request. It reveals no fault of the child, so its restart does not count
    /// towards a limit or a backoff.
    pub(crate) fn request_kill(&mut self) {
        self.kill_requested = true;
    }

    /// Whether the exit that is being handled counts towards restart limits.
    pub(crate) fn exit_counts(&self) -> bool {
        !self.kill_requested
    }

    /// Clears the window: earlier restarts no longer count.
    pub(crate) fn reset(&mut self) {
        self.window.clear();
        self.consecutive = 0;
    }

    /// Asks the policy for a verdict on an exit, and records a restart if that is the verdict.
    /// A panic of the policy is added to `exit`.
    pub(crate) fn decide(
        &mut self,
        policy: &dyn RestartPolicy,
        child: &str,
        exit: &mut ExitReason,
        now: Duration,
        rng: &mut StdRng,
    ) -> Verdict {
        // The policy may have been reconfigured since the child started.
        self.window.resize(counted_by(policy));
        let uptime = self.started.take().map_or(Duration::ZERO, |at| now.saturating_sub(at));
        if uptime >= self.window.period() {
            self.consecutive = 0;
        }
        let counts = self.exit_counts();
        self.kill_requested = false;
        let incident = Incident {
            fits_delays: self.fits_delays,
            child,
            exit,
            restarts_in_period: if counts { self.window.count(now) } else { 0 },
            consecutive: if counts { self.consecutive } else { 0 },
            restarts: self.restarts,
            uptime,
            chance: rng.random(),
        };
        let verdict = catch_unwind(AssertUnwindSafe(|| policy.decide(&incident)));
        let mut verdict = verdict.unwrap_or_else(|payload| {
            let panic = panic_message(payload.as_ref());
            tracing::error!(child, panic, "restart policy panicked");
            *exit =
                ExitReason::Failed(format!("{exit}, then the restart policy panicked: {panic}"));
            Verdict::Quarantine
        });
        if let Verdict::Restart { after } = &mut verdict {
            *after = LONGEST_WAIT.min(*after);
            self.restarts += 1;
            if counts {
                self.window.record(now);
                self.consecutive = self.consecutive.saturating_add(1);
            }
        }
        self.last_exit = Some(exit.clone());
        verdict
    }
}

/// The restarts that are counted for a policy. Its `decide` may have a higher limit than its
/// `intensity`.
fn counted_by(policy: &dyn RestartPolicy) -> Intensity {
    let Intensity { max_restarts, period } = Intensity::of(policy);
    Intensity::new(max_restarts.max(COUNTED_RESTARTS), period)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    struct Counting;

    impl RestartPolicy for Counting {
        fn decide(&self, incident: &Incident<'_>) -> Verdict {
            Verdict::Restart { after: Duration::from_secs(incident.restarts_in_period.into()) }
        }
    }

    #[test]
    fn restarts_are_counted_beyond_the_intensity_up_to_a_limit() {
        let mut history = History::new(&Counting);
        let rng = &mut StdRng::seed_from_u64(1);
        for restarts in 0..COUNTED_RESTARTS + 2 {
            let verdict =
                history.decide(&Counting, "a", &mut ExitReason::Killed, Duration::ZERO, rng);
            let after = Duration::from_secs(restarts.min(COUNTED_RESTARTS).into());
            assert_eq!(verdict, Verdict::Restart { after });
        }
    }
}
