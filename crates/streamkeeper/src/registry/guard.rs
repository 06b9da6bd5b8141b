//! The guard of a slot: the right to run the actors of one stream.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::{Origin, StreamId, StreamState};
use tokio::sync::Mutex;

use super::Registry;
use crate::runtime::SupervisionEvent;
use crate::stream::{Environment, Host, LastAccess, LastAccessCell, Message, Remains, StreamKey};

/// The owner of a slot. The start, the child spec and the actor share it, so the name stays taken
/// as long as any of them can write. That holds even if their supervisor is killed.
pub(super) struct SlotGuard {
    pub(super) registry: Arc<Registry>,
    pub(super) key: StreamKey,
    /// Outlasts the crashes of the actor, whether or not it is stored.
    pub(super) last_access: LastAccessCell,
    /// Held from loading the stream until an actor runs, or until a removal is durable. So neither
    /// works with a state that the other has changed.
    pub(super) turn: Mutex<()>,
    /// Whether the first start has run to its end, with or without success.
    has_started: AtomicBool,
}

impl SlotGuard {
    pub(super) fn new(registry: Arc<Registry>, key: StreamKey) -> Arc<Self> {
        Arc::new(Self {
            registry,
            key,
            last_access: LastAccessCell::default(),
            turn: Mutex::new(()),
            has_started: AtomicBool::new(false),
        })
    }

    /// Records that the first start has run to its end.
    pub(super) fn started(&self) {
        self.has_started.store(true, Ordering::Release);
    }

    /// Creates the environment of a new actor.
    pub(super) fn environment(self: &Arc<Self>) -> Environment {
        Environment {
            name: self.key.name.clone(),
            runtime: self.registry.runtime.clone(),
            host: self.clone(),
            hooks: self.registry.hooks.attach(&self.key.name),
        }
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        if !*self.has_started.get_mut() {
            // The start has panicked, or the system ends. Another start would end in the same way.
            let why = self.registry.runtime.refusal().into();
            self.registry.turn_away(
                &self.key.name,
                self.registry.slots.take_queue(&self.key),
                &why,
            );
        }
        self.vacate(VecDeque::new());
    }
}

impl Host for SlotGuard {
    fn last_access(&self) -> &LastAccessCell {
        &self.last_access
    }

    fn use_not_stored(&self, at: Timestamp) {
        self.registry.unstored_uses.add(&self.key.name, at);
    }

    fn keep_deadline(&self, state: &StreamState, access: &Arc<LastAccess>) {
        self.registry.deadlines.keep(&self.key.name, state, access);
    }

    fn incarnation_changed(&self) {
        self.registry.histories.forget(&self.key.name);
    }

    fn stream_ended(&self) {
        let name = self.key.name.clone();
        self.registry.histories.forget(&name);
        self.registry.forget_deleted_source(&name);
        // Published before the name is free, so that it precedes all events of a successor.
        self.registry.runtime.events.publish(SupervisionEvent::Stopped { name });
    }

    fn passivate(&self, state: &StreamState, access: &Arc<LastAccess>) -> bool {
        let registry = &self.registry;
        if !registry.slots.leave_if_unused(&self.key) {
            return false;
        }
        // Stored before the name is free, so that the next actor finds it.
        self.keep_deadline(state, access);
        registry.runtime.storage.set_idle(state.id);
        registry.runtime.events.publish(SupervisionEvent::Dormant { name: self.key.name.clone() });
        true
    }

    fn vacate(&self, requests: VecDeque<Message>) {
        self.registry.histories.vacated(&self.key.name);
        if let Some(next) = self.registry.slots.vacate(&self.key, requests) {
            self.registry.start_stream(next);
        }
    }

    fn actor_ended(&self, remains: Remains) {
        let Remains { mut requests, orphans, ending_forks, crash } = remains;
        let registry = &self.registry;
        // At the end of a system, the deadline for these commits has passed already.
        let orphans = orphans.filter(|_| !registry.runtime.ending.has_begun());
        if orphans.is_some() {
            // Subscriptions learn of the orphans' records from the next actor. This message makes
            // sure that there is one.
            requests.push_back(Message::Expire);
        }
        // This comes first: a read after an orphan's answer must not find the old view.
        if let Some(timer) = registry.slots.actor_ended(&self.key, requests, crash) {
            registry.limit_wait(&self.key.name, timer);
        }
        for (origin, fork) in ending_forks {
            registry.resolve_fork(self.key.name.clone(), origin.source, fork);
        }
        let Some(orphans) = orphans else { return };
        let sources = registry.clone();
        let answer =
            orphans.answer(move |origin, fork| sources.release_source(origin.source, fork));
        registry.runtime.tasks.spawn("orphaned_commits", answer);
    }

    fn check_forks(&self, state: &StreamState) {
        self.registry.release_lost_forks(&self.key.name, state);
    }

    fn fork_ended(&self, origin: Origin, fork: StreamId) {
        self.registry.release_source(origin.source, fork);
    }
}
