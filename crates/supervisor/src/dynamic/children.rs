//! The children of a dynamic supervisor and their transitions.
//!
//! ```text
//!             start_done                 exited, policy: restart
//! Starting ---------------> Running ----------------------------> Restarting --+
//!    ^  ^                    |   |                                             |
//!    |  |         terminate  |   |  exited, policy: quarantine    backoff_done |
//!    |  |                    v   v                                             |
//!    |  |            Stopping     Quarantined                                  |
//!    |  +------ lift ------------------+                                       |
//!    +-------------------------------------------------------------------------+
//! ```

use std::collections::{HashMap, HashSet};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use ractor::ActorRef;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::Instant;

use super::child::{AnyHandle, Child, Found, Phase, Purpose, terminated};
use super::error::TerminateError;
use super::message::{Message, StartReply, TerminateReply};
use super::shutdown::Sweeps;
use super::troubled::Troubled;
use crate::deadline::deadline_after;
use crate::early_exits::EarlyExits;
use crate::event::emit;
use crate::history::History;
use crate::life_cycle::LifeCycle;
use crate::starting;
use crate::stopping::{expected_exit, shutdown_timeout, stop_all};
use crate::task::TaskLinks;
use crate::{
    ChildCounts, ChildEvent, ChildId, ChildInfo, ChildRef, ChildSample, ChildSpec, ChildStartError,
    ChildState, ExitReason, Key, Observer, Parent, TaskScope,
};

pub(super) struct Arguments<K> {
    pub(super) observer: Arc<dyn Observer<K>>,
    pub(super) seed: u64,
    pub(super) quarantined: Arc<AtomicUsize>,
}

pub(super) struct Children<K: Key> {
    pub(super) myself: ActorRef<Message<K>>,
    pub(super) life_cycle: LifeCycle<Sweeps>,
    /// Boxed, because the capacity of a map can be twice its length.
    pub(super) by_key: HashMap<K, Box<Child>>,
    pub(super) keys: HashMap<ChildId, K>,
    pub(super) troubled: Troubled<K>,
    pub(super) links: TaskLinks,
    /// The supervisor's own short tasks: starts, timers, waits for exits.
    pub(super) background: TaskScope,
    early: EarlyExits,
    last_generation: u64,
    observer: Arc<dyn Observer<K>>,
    pub(super) rng: StdRng,
    pub(super) began: Instant,
}

impl<K: Key> Children<K> {
    pub(super) fn new(
        myself: ActorRef<Message<K>>,
        life_cycle: LifeCycle<Sweeps>,
        arguments: Arguments<K>,
    ) -> Self {
        let mailbox = myself.clone();
        let links = TaskLinks::new(move |task, reason| {
            // Fails only if the supervisor has ended, which ended the child as well.
            let _ = mailbox.cast(Message::TaskExited { task, reason });
        });
        Self {
            myself,
            links,
            background: TaskScope::new(|_| {}),
            life_cycle,
            by_key: HashMap::new(),
            keys: HashMap::new(),
            troubled: Troubled::new(arguments.quarantined),
            early: EarlyExits::default(),
            last_generation: 0,
            observer: arguments.observer,
            rng: StdRng::seed_from_u64(arguments.seed),
            began: Instant::now(),
        }
    }

    pub(super) fn start_child(
        &mut self,
        key: K,
        spec: ChildSpec,
        handle: Option<AnyHandle>,
        reply: StartReply,
    ) {
        let refusal = if self.life_cycle.is_closing() {
            Some(ChildStartError::ShuttingDown)
        } else if self.by_key.contains_key(&key) {
            Some(ChildStartError::AlreadyStarted)
        } else {
            None
        };
        if let Some(error) = refusal {
            return Purpose::Start(reply).answer(Err(error));
        }
        let history = History::default();
        let child = Child { spec, handle, generation: 0, phase: Phase::Restarting, history };
        self.by_key.insert(key.clone(), Box::new(child));
        self.launch(&key, Purpose::Start(reply));
    }

    /// Runs the start function in its own task: a slow start does not delay other children, and a
    /// caller that cancels its request does not cancel the start.
    pub(super) fn launch(&mut self, key: &K, purpose: Purpose) {
        let Some(child) = self.by_key.get_mut(key) else { return };
        self.last_generation += 1;
        let generation = self.last_generation;
        self.early.begin(generation);

        let myself = self.myself.clone();
        let spec = child.spec.clone();
        let key = key.clone();
        let parent = Parent::new(myself.get_cell(), self.links.linker());
        let start = starting::start(spec, parent);
        let task = self.background.spawn_then("start of a child", start, move |result| {
            let result =
                result.unwrap_or_else(|reason| Err(ChildStartError::failed(reason.to_string())));
            // If the supervisor has ended, the linked child has too.
            let _ = myself.cast(Message::StartDone { key, generation, result });
        });
        child.generation = generation;
        child.phase = Phase::Starting { task, purpose, terminate: Vec::new() };
    }

    pub(super) fn start_done(
        &mut self,
        key: &K,
        generation: u64,
        result: Result<ChildRef, ChildStartError>,
    ) {
        let early = result.as_ref().ok().and_then(|child| self.early.take(child.id()));
        self.early.end(generation);
        let Some(child) = self.by_key.get_mut(key).filter(|child| child.generation == generation)
        else {
            // The start was abandoned at a deadline, but succeeded later.
            return result.into_iter().for_each(|late| late.kill());
        };
        let phase = mem::replace(&mut child.phase, Phase::Restarting);
        let Phase::Starting { purpose, terminate, .. } = phase else {
            child.phase = phase;
            return;
        };
        match result {
            Ok(up) => {
                child.history.started(&up, self.began.elapsed());
                child.phase = Phase::Running { child: up.clone() };
                self.keys.insert(up.id(), key.clone());
                self.troubled.clear(key);
                self.emit(ChildEvent::Started { key: key.clone(), generation, child: up.clone() });
                purpose.answer(Ok(up.clone()));
                if !terminate.is_empty() {
                    self.stop(key, terminate);
                }
                self.sweep_one(key);
                if let Some(reason) = early {
                    self.exited(up.id(), reason);
                }
            }
            Err(ChildStartError::Ignored) => {
                self.remove(key);
                terminated(terminate);
                purpose.answer(Err(ChildStartError::Ignored));
            }
            Err(error) => {
                self.emit(ChildEvent::StartFailed { key: key.clone(), error: error.clone() });
                self.start_failed(key, &error, &purpose, terminate);
                purpose.answer(Err(error));
            }
        }
    }

    fn start_failed(
        &mut self,
        key: &K,
        error: &ChildStartError,
        purpose: &Purpose,
        terminate: Vec<TerminateReply>,
    ) {
        let reason = ExitReason::StartFailed(error.to_string());
        if self.life_cycle.is_closing() || !terminate.is_empty() {
            self.remove(key);
            terminated(terminate);
            return;
        }
        match purpose {
            Purpose::Start(_) => self.remove(key),
            Purpose::Restart => self.incident(key, reason),
            Purpose::Lift(_) => self.quarantine(key, reason),
        }
    }

    /// Handles the exit of a linked actor or task.
    pub(super) fn exited(&mut self, id: ChildId, reason: ExitReason) {
        let Some(key) = self.keys.remove(&id) else {
            return self.early.exited(id, reason);
        };
        let Some(child) = self.by_key.get(&key) else { return };
        let expected =
            self.life_cycle.is_closing() || matches!(child.phase, Phase::Stopping { .. });
        let generation = child.generation;
        let reason = if expected { expected_exit(child.spec.shutdown, reason) } else { reason };
        self.emit(ChildEvent::Exited { key: key.clone(), generation, reason: reason.clone() });
        if expected {
            self.remove(&key);
        } else {
            self.incident(&key, reason);
        }
    }

    pub(super) fn terminate(&mut self, key: &K, reply: TerminateReply) {
        match self.by_key.get_mut(key).map(|child| &mut child.phase) {
            None => drop(reply.send(Err(TerminateError::NotFound))),
            Some(Phase::Starting { terminate: replies, .. } | Phase::Stopping { replies, .. }) => {
                replies.push(reply);
            }
            Some(Phase::Running { .. }) => self.stop(key, vec![reply]),
            Some(Phase::Restarting | Phase::Quarantined { .. }) => {
                self.remove(key);
                let _ = reply.send(Ok(()));
            }
        }
    }

    /// Ends a running child; its exit answers `replies`.
    fn stop(&mut self, key: &K, replies: Vec<TerminateReply>) {
        let Some(child) = self.by_key.get_mut(key) else { return };
        let Some(target) = child.target(key) else { return };
        let generation = child.generation;
        child.phase = Phase::Stopping { child: target.child.clone(), replies };
        let myself = self.myself.clone();
        let key = key.clone();
        let deadline = deadline_after(shutdown_timeout(target.shutdown));
        self.background.spawn_then(
            "stop of a child",
            stop_all(vec![target], deadline),
            move |_| {
                let _ = myself.cast(Message::Reaped { key, generation });
            },
        );
    }

    /// Reports the exit of a child that was never linked: it causes no supervision event.
    pub(super) fn reaped(&mut self, key: &K, generation: u64) {
        let child = self.by_key.get(key).filter(|child| child.generation == generation);
        if let Some(Phase::Stopping { child, .. }) = child.map(|child| &child.phase)
            && child.has_ended()
        {
            self.exited(child.id(), ExitReason::Shutdown);
        }
    }

    /// Removes a child and answers the callers that wait for its end.
    pub(super) fn remove(&mut self, key: &K) {
        let Some(child) = self.by_key.remove(key) else { return };
        self.troubled.clear(key);
        self.emit(ChildEvent::Stopped { key: key.clone() });
        match child.phase {
            Phase::Stopping { child, replies } => {
                self.keys.remove(&child.id());
                terminated(replies);
            }
            Phase::Running { child } => drop(self.keys.remove(&child.id())),
            Phase::Starting { task, purpose, terminate } => {
                task.kill();
                self.early.end(child.generation);
                purpose.answer(Err(ChildStartError::ShuttingDown));
                terminated(terminate);
            }
            Phase::Restarting | Phase::Quarantined { .. } => {}
        }
    }

    /// Finds nothing during a shutdown, so that nobody receives the handle of a child that ends.
    pub(super) fn find(&self, key: &K) -> Option<Found> {
        let child = self.by_key.get(key).filter(|_| !self.life_cycle.is_closing())?;
        Some(child.found())
    }

    pub(super) fn count(&self) -> ChildCounts {
        let mut counts = ChildCounts { total: self.by_key.len(), ..Default::default() };
        for child in self.by_key.values() {
            match child.state() {
                ChildState::Running => counts.running += 1,
                ChildState::Restarting => counts.restarting += 1,
                ChildState::Quarantined(_) => counts.quarantined += 1,
                ChildState::Starting | ChildState::Stopping | ChildState::Terminated => {}
            }
        }
        counts
    }

    pub(super) fn which(&self) -> Vec<ChildInfo<K>> {
        self.by_key.iter().map(|(key, child)| self.info(key, child)).collect()
    }

    pub(super) fn sample(&self, limit: usize) -> ChildSample<K> {
        let counts = ChildCounts {
            total: self.by_key.len(),
            running: self.keys.len(),
            restarting: self.troubled.restarting(),
            quarantined: self.troubled.quarantined(),
        };
        let mut seen = HashSet::new();
        let keys = self.troubled.keys().chain(self.by_key.keys()).filter(|key| seen.insert(*key));
        let children = keys.filter_map(|key| Some(self.info(key, self.by_key.get(key)?)));
        ChildSample { counts, children: children.take(limit).collect() }
    }

    fn info(&self, key: &K, child: &Child) -> ChildInfo<K> {
        ChildInfo {
            key: key.clone(),
            state: child.state(),
            restarts: child.history.restarts,
            last_exit: child.history.last_exit.clone(),
            up_since: child.history.up_since(self.began),
        }
    }

    /// Kills a running child; `false` if there is none with this key.
    pub(super) fn kill(&mut self, key: &K) -> bool {
        let Some(child) = self.by_key.get_mut(key) else { return false };
        let Phase::Running { child: running } = &child.phase else { return false };
        child.history.request_kill();
        running.kill();
        true
    }

    pub(super) fn emit(&self, event: ChildEvent<K>) {
        emit(self.observer.as_ref(), &event);
    }
}
