//! The restarts of a static supervisor.
//!
//! An exit marks the children that the strategy selects as *due*. A *job*, which is a separate
//! task, stops the due children that are up, in reverse order. It then starts, in order, those that
//! wait for no delay. The others remain due, and a timer launches their job.
//!
//! Children that can restart together form a *group*: all children, or each child alone with
//! one-for-one. A group has one job at a time, and children that become due meanwhile are left to
//! the next one. No job waits for a delay, so a delay never holds up another restart.

use std::ops::Range;
use std::time::Duration;

use ractor::ActorRef;
use tokio::time::{Instant, sleep_until};

use super::message::Message;
use super::slot::{Due, Phase};
use super::slots::Slots;
use crate::deadline::deadline_after;
use crate::starting;
use crate::stopping::{StopTarget, stop_in_turn};
use crate::{ChildEvent, ChildSpec, ChildStartError, ExitReason, Parent};

impl Slots {
    /// Restarts a child after a delay, together with the siblings that the strategy selects.
    pub(super) fn restart(&mut self, index: usize, after: Duration) {
        let slot = &mut self.slots[index];
        slot.due = Some(Due::After(after));
        let key = slot.spec.id.clone();
        let restarts = slot.history.restarts;
        self.emit(ChildEvent::Restarting { key, after, restarts });
        for affected in self.strategy.affected(index, self.slots.len()) {
            self.slots[affected].join_restart();
        }
        self.launch(index);
    }

    /// Starts the next job in the group of this child, if one can run now.
    pub(super) fn launch(&mut self, index: usize) {
        if self.life_cycle.is_closing() {
            return self.requests.clear();
        }
        // Requests go first, so that they can end a child whose start fails again and again.
        self.serve_requests();
        if !self.has_job(index) {
            self.restart_due(self.strategy.group(index, self.slots.len()));
        }
    }

    /// Whether a job is running in the group of this child.
    pub(super) fn has_job(&self, index: usize) -> bool {
        self.slots[self.strategy.group(index, self.slots.len())].iter().any(|slot| slot.busy)
    }

    fn restart_due(&mut self, group: Range<usize>) {
        let due: Vec<usize> = group.filter(|&index| self.slots[index].due.is_some()).collect();
        let stops: Vec<usize> =
            due.iter().copied().filter(|&index| self.slots[index].child().is_some()).collect();
        if stops.is_empty() {
            due.iter().for_each(|&index| self.begin_delay(index));
        }
        // A delay holds back exactly the children that restart with the delayed one.
        let now = Instant::now();
        let delayed = due.iter().find(|&&index| self.slots[index].is_delayed(now));
        let held = delayed.map_or(0..0, |&index| self.strategy.affected(index, self.slots.len()));
        let starts: Vec<usize> = due.into_iter().filter(|index| !held.contains(index)).collect();
        if !stops.is_empty() || !starts.is_empty() {
            self.run(stops, starts);
        }
    }

    fn begin_delay(&mut self, index: usize) {
        let slot = &mut self.slots[index];
        let Some(Due::After(delay)) = slot.due else { return };
        if delay.is_zero() {
            return;
        }
        let end = deadline_after(delay);
        slot.due = Some(Due::At(end));
        let ended = move |_| Message::DelayEnded { index };
        self.spawn_job("delay of a restart", sleep_until(end), ended);
    }

    fn run(&mut self, stops: Vec<usize>, starts: Vec<usize>) {
        let job = self.next_number();
        self.early.begin(job);
        let targets = stops.iter().rev().filter_map(|&index| self.slots[index].begin_stop());
        let targets = targets.collect();
        let mut specs = Vec::new();
        for &index in &starts {
            let generation = self.next_number();
            let slot = &mut self.slots[index];
            slot.due = None;
            specs.push((index, generation, slot.spec.clone()));
        }
        let indices = [stops, starts].concat();
        for &index in &indices {
            self.slots[index].busy = true;
        }
        let restart = restart_in_order(targets, specs, self.myself.clone(), self.parent());
        self.spawn_job("restart of children", restart, move |_| Message::JobDone { job, indices });
    }

    /// Runs `work` in a task that a shutdown cancels, and sends its result to the supervisor.
    pub(super) fn spawn_job<T: Send + 'static>(
        &mut self,
        name: &'static str,
        work: impl Future<Output = T> + Send + 'static,
        done: impl FnOnce(Result<T, ExitReason>) -> Message + Send + 'static,
    ) {
        let myself = self.myself.clone();
        self.jobs.retain(|job| !job.has_ended());
        self.jobs.push(self.background.spawn_then(name, work, move |result| {
            let _ = myself.cast(done(result));
        }));
    }

    pub(super) fn job_done(&mut self, job: u64, indices: &[usize]) {
        self.early.end(job);
        for &index in indices {
            self.release(index);
            let slot = &mut self.slots[index];
            // Not started, because of a delay, or because an earlier start in the job failed.
            if matches!(slot.phase, Phase::Down) {
                slot.join_restart();
            }
        }
        // A job has at least one child, and all belong to one group.
        self.launch(indices[0]);
    }

    /// Records that a job is done with a child.
    pub(super) fn release(&mut self, index: usize) {
        self.slots[index].busy = false;
        // The job can see the end of a child before the supervisor receives the exit.
        if let Phase::Stopping(child) = &self.slots[index].phase
            && child.has_ended()
            && !self.life_cycle.is_closing()
        {
            self.exited(child.id(), ExitReason::Shutdown);
        }
    }
}

/// Stops children one after the other, and waits until they have ended.
pub(super) async fn stop_completely(targets: Vec<StopTarget>) {
    let children: Vec<_> = targets.iter().map(|target| target.child.clone()).collect();
    stop_in_turn(targets, None).await;
    // A child that blocks its thread survives a kill. Its successor must not run beside it.
    for child in children {
        child.wait().await;
    }
}

/// The work of a restart job. A failed start ends it.
async fn restart_in_order(
    targets: Vec<StopTarget>,
    starts: Vec<(usize, u64, ChildSpec)>,
    supervisor: ActorRef<Message>,
    parent: Parent,
) {
    stop_completely(targets).await;
    for (index, generation, spec) in starts {
        // If the supervisor has ended, the linked child has too.
        match starting::start(spec, parent.clone()).await {
            Ok(child) => {
                let _ = supervisor.cast(Message::ChildStarted { index, generation, child });
            }
            Err(error) => {
                let is_failure = !matches!(error, ChildStartError::Ignored);
                let _ = supervisor.cast(Message::StartFailed { index, error });
                if is_failure {
                    return;
                }
            }
        }
    }
}
