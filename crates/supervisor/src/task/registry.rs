//! The running tasks of a scope or a supervisor: each exit is recorded, and all can be killed.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::watched::{TaskId, TaskRef};

pub(super) struct Registry<L> {
    tasks: Mutex<Tasks<L>>,
    empty: Notify,
}

struct Tasks<L> {
    closed: bool,
    running: HashMap<TaskId, (L, TaskRef)>,
}

impl<L> Default for Registry<L> {
    fn default() -> Self {
        let tasks = Tasks { closed: false, running: HashMap::new() };
        Self { tasks: Mutex::new(tasks), empty: Notify::new() }
    }
}

impl<L: Clone> Registry<L> {
    /// Registers a task before it is spawned. Returns `false` if the registry is closed.
    pub(super) fn insert(&self, label: L, task: &TaskRef) -> bool {
        let mut tasks = self.tasks.lock();
        if !tasks.closed {
            tasks.running.insert(task.id(), (label, task.clone()));
        }
        !tasks.closed
    }

    pub(super) fn remove(&self, task: TaskId) {
        let mut tasks = self.tasks.lock();
        tasks.running.remove(&task);
        if tasks.running.is_empty() {
            self.empty.notify_waiters();
        }
    }

    /// Refuses new tasks. Returns the number of running ones.
    pub(super) fn close(&self) -> usize {
        let mut tasks = self.tasks.lock();
        tasks.closed = true;
        tasks.running.len()
    }

    pub(super) fn reopen(&self) {
        self.tasks.lock().closed = false;
    }

    pub(super) fn len(&self) -> usize {
        self.tasks.lock().running.len()
    }

    pub(super) fn labels(&self) -> Vec<L> {
        self.tasks.lock().running.values().map(|(label, _)| label.clone()).collect()
    }

    /// The running tasks, oldest first.
    pub(super) fn running(&self) -> Vec<TaskRef> {
        let mut running: Vec<TaskRef> =
            self.tasks.lock().running.values().map(|(_, task)| task.clone()).collect();
        running.sort_by_cached_key(TaskRef::id);
        running
    }

    pub(super) fn kill_all(&self) {
        // Without the lock: `kill` drops a task that is not being polled, which reports its end at
        // once.
        self.running().iter().for_each(TaskRef::kill);
    }

    /// Waits until no task runs. Cancellation safe.
    pub(super) async fn wait_until_empty(&self) {
        let mut empty = std::pin::pin!(self.empty.notified());
        loop {
            // Registered before the check, so that an exit in between is not missed.
            empty.as_mut().enable();
            if self.len() == 0 {
                return;
            }
            empty.as_mut().await;
            empty.set(self.empty.notified());
        }
    }
}

/// Removes a task from the registry when dropped.
pub(super) struct RegistryGuard<'a, L: Clone> {
    pub(super) registry: &'a Registry<L>,
    pub(super) task: TaskId,
}

impl<L: Clone> Drop for RegistryGuard<'_, L> {
    fn drop(&mut self) {
        self.registry.remove(self.task);
    }
}
