//! The restart history of one child, and the call to its policy.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::Instant;

use crate::incident::Past;
use crate::panics::panic_message;
use crate::{
    ChildRef, ExitReason, Incident, LONGEST_WAIT, PastRestarts, RestartPolicy, TaskRef, Verdict,
};

#[derive(Debug, Default)]
pub(crate) struct History {
    /// Boxed, because most children never crash.
    past: Option<Box<PastRestarts>>,
    started: Option<Duration>,
    /// The current incarnation, if it is a task.
    task: Option<TaskRef>,
    /// Whether the supervisor has killed the current incarnation on request.
    kill_requested: bool,
    /// Whether the last incarnation has asked for short delays.
    fits_delays: bool,
    pub(crate) restarts: u64,
    pub(crate) last_exit: Option<ExitReason>,
}

impl History {
    /// Records that the child is up.
    pub(crate) fn started(&mut self, child: &ChildRef, now: Duration) {
        self.fits_delays = child.task().is_some_and(TaskRef::fits_restart_delays);
        self.task = child.task().cloned();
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

    /// Makes the earlier restarts no longer count.
    pub(crate) fn reset(&mut self) {
        self.past = None;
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
        if self.task.take().is_some_and(|task| task.is_finished_for_good()) {
            self.last_exit = Some(exit.clone());
            return Verdict::Stop;
        }
        let uptime = self.started.take().map_or(Duration::ZERO, |at| now.saturating_sub(at));
        let counts = self.exit_counts();
        self.kill_requested = false;
        let incident = Incident {
            fits_delays: self.fits_delays,
            child,
            exit,
            counts,
            past: Past::NONE,
            restarts: self.restarts,
            uptime,
            chance: rng.random(),
        };
        let past = self.past.get_or_insert_default();
        let verdict =
            catch_unwind(AssertUnwindSafe(|| past.decide(policy, &incident, uptime, now)));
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
        }
        self.last_exit = Some(exit.clone());
        verdict
    }
}
