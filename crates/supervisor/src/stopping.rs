//! Ends children in steps: as their specs say, then by a stop, then by a kill.

use std::time::Duration;

use ractor::ActorCell;
use tokio::time::{Instant, timeout_at};

use crate::deadline::deadline_after;
use crate::shutdown_report::KILL_GRACE;
use crate::task::TaskLinks;
use crate::{ChildRef, ExitReason, Shutdown, ShutdownReport};

/// The time that a child has to stop after a missed deadline, before it is killed.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(1);

/// Maximum number of late children that one warning names.
const MAX_LOGGED_NAMES: usize = 1000;

/// The time a child has to end before it counts as late.
pub(crate) fn shutdown_timeout(shutdown: Shutdown) -> Duration {
    match shutdown {
        Shutdown::BrutalKill => KILL_GRACE,
        gentle => gentle.timeout(),
    }
}

/// Maps the exit of a child that was being ended: if a kill was asked for, `Killed` becomes
/// `Shutdown`.
pub(crate) fn expected_exit(shutdown: Shutdown, reason: ExitReason) -> ExitReason {
    match (shutdown, reason) {
        (Shutdown::BrutalKill, ExitReason::Killed) => ExitReason::Shutdown,
        (_, reason) => reason,
    }
}

/// A child that is to be ended.
#[derive(Debug)]
pub(crate) struct StopTarget {
    pub(crate) name: String,
    pub(crate) child: ChildRef,
    pub(crate) shutdown: Shutdown,
}

impl StopTarget {
    /// Returns the actors and tasks linked to a supervisor, whether it knows them or not.
    pub(crate) fn all_linked(
        supervisor: &ActorCell,
        tasks: &TaskLinks,
    ) -> impl Iterator<Item = Self> + use<> {
        let actors = supervisor.get_children().into_iter().map(ChildRef::from);
        let linked = actors.chain(tasks.running().into_iter().map(ChildRef::from));
        linked.map(|child| Self {
            name: child.id().to_string(),
            child,
            shutdown: Shutdown::default(),
        })
    }

    fn request_stop(&self) {
        match self.shutdown {
            Shutdown::Drain { .. } => self.child.drain(),
            Shutdown::Stop { .. } => self.child.stop(),
            Shutdown::BrutalKill => self.child.kill(),
        }
    }
}

/// Ends `children` concurrently. Those that are still up at `deadline` are stopped, then killed.
/// Needs neither a task nor a timer per child.
pub(crate) async fn stop_all(children: Vec<StopTarget>, deadline: Instant) -> ShutdownReport {
    children.iter().for_each(StopTarget::request_stop);
    let asked = children.len();
    let late = wait(children, deadline).await;
    let mut report = ShutdownReport { drained: asked - late.len(), ..Default::default() };
    if late.is_empty() {
        return report;
    }

    late.iter().for_each(|target| target.child.stop());
    let names: Vec<String> = late.iter().map(|target| target.name.clone()).collect();
    // Logged here, because nobody receives the report of a nested supervisor, and its parent may
    // kill it during the next wait.
    let children = &names[..names.len().min(MAX_LOGGED_NAMES)];
    tracing::warn!(?children, count = names.len(), "children missed their shutdown time");
    let stuck = wait(late, Instant::now() + STOP_GRACE).await;

    stuck.iter().for_each(|target| target.child.kill());
    report.killed = stuck.iter().map(|target| target.name.clone()).collect();
    let mut killed = report.killed.iter().peekable();
    // `stuck` keeps the order of `late`, so one pass separates the stopped from the killed.
    report.stopped = names.into_iter().filter(|name| killed.next_if_eq(&name).is_none()).collect();
    wait(stuck, Instant::now() + KILL_GRACE).await;
    report
}

/// Ends `children` one after the other, each within its own timeout and all before `deadline`.
pub(crate) async fn stop_in_turn(
    children: Vec<StopTarget>,
    deadline: Option<Instant>,
) -> ShutdownReport {
    let mut report = ShutdownReport::default();
    for target in children {
        let own = deadline_after(shutdown_timeout(target.shutdown));
        let until = deadline.map_or(own, |deadline| deadline.min(own));
        report.merge(stop_all(vec![target], until).await);
    }
    report
}

/// Waits for all children and returns those that are still up at `until`.
async fn wait(children: Vec<StopTarget>, until: Instant) -> Vec<StopTarget> {
    let mut late = Vec::new();
    for target in children {
        if timeout_at(until, target.child.wait()).await.is_err() {
            late.push(target);
        }
    }
    late
}
