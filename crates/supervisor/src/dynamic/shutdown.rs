//! Shutdown of a dynamic supervisor: on request, by escalation, or because its actor is stopped.

use std::mem;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::child::{Child, Phase};
use super::children::Children;
use super::message::Message;
use crate::deadline::deadline_after;
use crate::stopping::{StopTarget, shutdown_timeout, stop_all};
use crate::{ChildEvent, ChildFailure, ExitReason, Key, ShutdownReport};

/// Progress of a shutdown.
pub(super) struct Sweeps {
    deadline: Instant,
    /// Number of running tasks that wait for children to end.
    running: usize,
    report: ShutdownReport,
}

impl<K: Key> Children<K> {
    pub(super) fn shutdown(&mut self, deadline: Duration, reply: oneshot::Sender<ShutdownReport>) {
        // The first deadline stays in effect.
        if !self.life_cycle.is_closing() {
            self.close(deadline, None);
        }
        self.life_cycle.reply_when_closed(reply);
    }

    /// Stops all children as their specs say and then fails, so that the parent decides.
    pub(super) fn escalate(&mut self, key: &K, reason: &ExitReason) {
        self.emit(ChildEvent::Escalated { key: key.clone(), reason: reason.clone() });
        let failure = ChildFailure::new(format_args!("child {key} was escalated: {reason}"));
        self.remove(key);
        self.close(self.shutdown_timeout(), Some(failure));
    }

    fn close(&mut self, deadline: Duration, failure: Option<ChildFailure>) {
        let deadline = deadline_after(deadline);
        self.life_cycle
            .close(Sweeps { deadline, running: 0, report: ShutdownReport::default() }, failure);
        for key in
            self.keys_of(|phase| matches!(phase, Phase::Restarting | Phase::Quarantined { .. }))
        {
            self.remove(&key);
        }
        self.sweep(self.targets());
        if self.is_starting() {
            let myself = self.myself.clone();
            let timer = tokio::time::sleep_until(deadline);
            self.background.spawn_then("deadline of a shutdown", timer, move |_| {
                let _ = myself.cast(Message::Deadline);
            });
        }
    }

    /// Ends a child that came up during the shutdown.
    pub(super) fn sweep_one(&mut self, key: &K) {
        let target = self.by_key.get(key).and_then(|child| child.target(key));
        self.sweep(target.into_iter().collect());
    }

    fn sweep(&mut self, targets: Vec<StopTarget>) {
        let Some(sweeps) = self.life_cycle.progress() else { return };
        sweeps.running += 1;
        let myself = self.myself.clone();
        let stop = stop_all(targets, sweeps.deadline);
        self.background.spawn_then("stop of children", stop, move |report| {
            let report = report.unwrap_or_default();
            let _ = myself.cast(Message::Swept { report });
        });
    }

    pub(super) fn swept(&mut self, report: ShutdownReport) {
        if let Some(sweeps) = self.life_cycle.progress() {
            sweeps.running -= 1;
            sweeps.report.merge(report);
        }
    }

    /// Abandons the starts that are still in progress.
    pub(super) fn deadline(&mut self) {
        for key in self.keys_of(|phase| matches!(phase, Phase::Starting { .. })) {
            self.remove(&key);
            if let Some(sweeps) = self.life_cycle.progress() {
                sweeps.report.killed.push(key.to_string());
            }
        }
    }

    /// Completes the shutdown once no child is left.
    pub(super) fn settle(&mut self) -> Result<(), ChildFailure> {
        // This runs at each exit, so check the counter of sweeps before iterating over the
        // children.
        let is_swept = self.life_cycle.progress().is_some_and(|sweeps| sweeps.running == 0);
        if !is_swept || self.life_cycle.is_closed() || self.is_starting() {
            return Ok(());
        }
        // Whatever is still linked was abandoned during its start.
        self.myself.get_children().iter().for_each(|stray| stray.kill());
        self.links.running().iter().for_each(|stray| stray.kill());
        let report = self.take_report();
        self.life_cycle.closed(report)
    }

    /// Takes the report of the sweeps so far.
    fn take_report(&mut self) -> ShutdownReport {
        self.life_cycle.progress().map_or_default(|sweeps| mem::take(&mut sweeps.report))
    }

    /// Like `shutdown`, but without the mailbox, which is closed in `post_stop`.
    pub(super) async fn close_now(&mut self) -> ShutdownReport {
        for key in
            self.keys_of(|phase| !matches!(phase, Phase::Running { .. } | Phase::Stopping { .. }))
        {
            self.remove(&key);
        }
        let mut targets = self.targets();
        let strays = StopTarget::all_linked(&self.myself.get_cell(), &self.links);
        targets.extend(strays.filter(|stray| !self.keys.contains_key(&stray.child.id())));
        let deadline = match self.life_cycle.progress() {
            Some(sweeps) => sweeps.deadline,
            None => deadline_after(self.shutdown_timeout()),
        };
        let mut report = self.take_report();
        report.merge(stop_all(targets, deadline).await);
        for key in self.keys_of(|_| true) {
            if let Some(child) = self.by_key.get(&key) {
                let generation = child.generation;
                let reason = ExitReason::Shutdown;
                self.emit(ChildEvent::Exited { key: key.clone(), generation, reason });
            }
            self.remove(&key);
        }
        report
    }

    fn targets(&self) -> Vec<StopTarget> {
        self.oldest_first(|_| true).filter_map(|(key, child)| child.target(key)).collect()
    }

    fn keys_of(&self, wanted: impl Fn(&Phase) -> bool) -> Vec<K> {
        self.oldest_first(wanted).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the `wanted` children in the order of their last starts. The order of the map
    /// differs between runs with the same seed.
    fn oldest_first(&self, wanted: impl Fn(&Phase) -> bool) -> impl Iterator<Item = (&K, &Child)> {
        let all = self.by_key.iter().map(|(key, child)| (key, &**child));
        let mut children: Vec<_> = all.filter(|(_, child)| wanted(&child.phase)).collect();
        children.sort_by_cached_key(|(_, child)| child.generation);
        children.into_iter()
    }

    fn is_starting(&self) -> bool {
        self.by_key.values().any(|child| matches!(child.phase, Phase::Starting { .. }))
    }

    /// The longest time limit of all children.
    fn shutdown_timeout(&self) -> Duration {
        let children = self.by_key.values();
        children.map(|child| shutdown_timeout(child.spec.shutdown)).max().unwrap_or_default()
    }
}

impl<K: Key> Drop for Children<K> {
    /// Drops the specs of a killed supervisor oldest first, because that can wake other tasks.
    fn drop(&mut self) {
        let mut children: Vec<_> = mem::take(&mut self.by_key).into_values().collect();
        children.sort_by_cached_key(|child| child.generation);
        drop(children);
    }
}
