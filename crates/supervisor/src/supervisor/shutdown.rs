//! Shutdown of a static supervisor: on request, by escalation, or because its actor is stopped.

use std::mem;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::message::Message;
use super::slot::Phase;
use super::slots::Slots;
use crate::deadline::deadline_after;
use crate::stopping::{StopTarget, stop_in_turn};
use crate::{ChildEvent, ChildFailure, ExitReason, ShutdownReport, TaskRef};

/// The common deadline of a shutdown. If `None`, only the children's own timeouts apply.
pub(super) type Deadline = Option<Instant>;

impl Slots {
    pub(super) fn shutdown(&mut self, deadline: Duration, reply: oneshot::Sender<ShutdownReport>) {
        // The first deadline stays in effect.
        if !self.life_cycle.is_closing() {
            self.close(Some(deadline_after(deadline)), None);
        }
        self.life_cycle.reply_when_closed(reply);
    }

    /// Stops the children in reverse order and then fails, so that the parent decides. `remark`
    /// ends the text of the failure.
    pub(super) fn escalate(&mut self, index: usize, reason: &ExitReason, remark: &str) {
        let key = self.slots[index].spec.id.clone();
        let failure = ChildFailure::new(format!("child {key} was escalated: {reason}{remark}"));
        self.emit(ChildEvent::Escalated { key, reason: reason.clone() });
        self.close(None, Some(failure));
    }

    /// Begins the shutdown. Cancels the restart jobs first, so that the set of running children is
    /// known.
    fn close(&mut self, deadline: Deadline, failure: Option<ChildFailure>) {
        self.life_cycle.close(deadline, failure);
        let jobs = mem::take(&mut self.jobs);
        let myself = self.myself.clone();
        self.background.spawn_then("end of restarts", end_all(jobs), move |_| {
            let _ = myself.cast(Message::JobsEnded);
        });
    }

    pub(super) fn jobs_ended(&mut self) {
        let targets = self.targets();
        for slot in &mut self.slots {
            if let Phase::Running(child) = &slot.phase {
                slot.phase = Phase::Stopping(child.clone());
            }
        }
        let deadline = self.life_cycle.progress().and_then(|deadline| *deadline);
        let myself = self.myself.clone();
        let stop = stop_in_turn(targets, deadline);
        self.background.spawn_then("stop of children", stop, move |report| {
            let report = report.unwrap_or_default();
            let _ = myself.cast(Message::Closed { report });
        });
    }

    pub(super) fn closed(&mut self, report: ShutdownReport) -> Result<(), ChildFailure> {
        self.report_stopped();
        self.life_cycle.closed(report)
    }

    /// Like `shutdown`, but without the mailbox, which is not open before `pre_start` and after
    /// `post_stop`.
    pub(super) async fn close_now(&mut self) -> ShutdownReport {
        end_all(mem::take(&mut self.jobs)).await;
        let deadline = self.life_cycle.progress().and_then(|deadline| *deadline);
        let report = stop_in_turn(self.targets(), deadline).await;
        self.report_stopped();
        report
    }

    /// Returns the children that are up, in reverse order of the start.
    fn targets(&self) -> Vec<StopTarget> {
        let known = |id| self.slots.iter().any(|slot| slot.is(id));
        // Linked but unknown: the start was interrupted after the child came up.
        let strays = StopTarget::all_linked(&self.myself.get_cell(), &self.links)
            .filter(|stray| !known(stray.child.id()));
        strays.chain(self.slots.iter().rev().filter_map(|slot| slot.target())).collect()
    }

    /// Reports the end of each child to the observer.
    fn report_stopped(&mut self) {
        for index in (0..self.slots.len()).rev() {
            let slot = &mut self.slots[index];
            let key = slot.spec.id.clone();
            let generation = slot.generation;
            match mem::replace(&mut slot.phase, Phase::Ended) {
                Phase::Ended => continue,
                // The supervisor no longer receives this exit.
                Phase::Running(_) | Phase::Stopping(_) => self.emit(ChildEvent::Exited {
                    key: key.clone(),
                    generation,
                    reason: ExitReason::Shutdown,
                }),
                Phase::Down | Phase::Terminated => {}
            }
            if generation > 0 {
                self.emit(ChildEvent::Stopped { key });
            }
        }
    }
}

/// Kills the jobs at once, so that they start no further child. The future waits for their end.
fn end_all(jobs: Vec<TaskRef>) -> impl Future<Output = ()> {
    jobs.iter().for_each(TaskRef::kill);
    async move {
        for job in jobs {
            job.wait().await;
        }
    }
}
