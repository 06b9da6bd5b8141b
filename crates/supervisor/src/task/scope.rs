//! A scope for short-lived tasks: each exit is reported, and none outlives the scope.

use std::fmt;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::registry::{Registry, RegistryGuard};
use super::watched::TaskRef;
use crate::deadline::deadline_after;
use crate::shutdown_report::KILL_GRACE;
use crate::{ExitReason, ShutdownReport};

/// Runs short-lived tasks, in place of a bare `tokio::spawn`.
///
/// A panic in a task becomes a value: [`spawn_then`](Self::spawn_then) passes it to a callback,
/// [`run`](Self::run) returns it, and [`spawn`](Self::spawn) reports it to the observer of the
/// scope. [`close`](Self::close) waits for the tasks. Dropping the last clone of the scope kills
/// the tasks that still run.
///
/// A scope does not limit the number of its tasks: the caller must do that, for example with
/// permits.
///
/// ```
/// use streamkeeper_supervisor::{ExitReason, TaskFailure, TaskScope};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let scope = TaskScope::new(|failure: &TaskFailure| tracing::error!(task = failure.task));
/// assert_eq!(scope.run("sum", async { 1 + 1 }).await, Ok(2));
///
/// let failed = scope.run("bug", async { panic!("on purpose") }).await;
/// assert_eq!(failed, Err::<(), _>(ExitReason::Panicked("on purpose".into())));
/// # }
/// ```
#[derive(Clone)]
#[must_use = "its tasks are killed when the last clone is dropped"]
pub struct TaskScope {
    owner: Arc<Owner>,
}

/// An unexpected abnormal end of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskFailure {
    /// The name that the task was spawned with.
    pub task: &'static str,
    /// [`ExitReason::Panicked`], or [`ExitReason::Cancelled`] when the runtime shuts down.
    pub reason: ExitReason,
}

type Observe = dyn Fn(&TaskFailure) + Send + Sync;

/// Owned by the clones of a scope, not by its tasks: dropped with the last clone.
struct Owner(Arc<Shared>);

struct Shared {
    registry: Registry<&'static str>,
    observer: Box<Observe>,
    /// `None`: the runtime of each caller.
    runtime: Option<Handle>,
}

impl TaskScope {
    /// Creates a scope without tasks. `observer` is called in the failed task and must not block.
    /// Failures are logged as well.
    pub fn new(observer: impl Fn(&TaskFailure) + Send + Sync + 'static) -> Self {
        Self::with(None, Box::new(observer))
    }

    /// Like [`new`](Self::new), but all tasks run on `runtime`, so any thread can spawn them. After
    /// the end of that runtime, each new task reports [`ExitReason::Cancelled`].
    pub fn on(runtime: Handle, observer: impl Fn(&TaskFailure) + Send + Sync + 'static) -> Self {
        Self::with(Some(runtime), Box::new(observer))
    }

    fn with(runtime: Option<Handle>, observer: Box<Observe>) -> Self {
        let shared = Shared { registry: Registry::default(), observer, runtime };
        Self { owner: Arc::new(Owner(Arc::new(shared))) }
    }

    /// Runs `work` in a new task.
    pub fn spawn(
        &self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> TaskRef {
        self.spawn_then(name, work, drop)
    }

    /// Runs `work` in a new task, then calls `then` exactly once: with the output, or with the
    /// reason why there is none.
    ///
    /// The reason is [`Panicked`](ExitReason::Panicked), [`Killed`](ExitReason::Killed) if the task
    /// was killed, directly or with its scope, [`Cancelled`](ExitReason::Cancelled) if the runtime
    /// shut down, or [`Shutdown`](ExitReason::Shutdown) if the scope is closed already; in the last
    /// case `then` is called before this returns. `then` must not block.
    pub fn spawn_then<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(Result<T, ExitReason>) + Send + 'static,
    ) -> TaskRef {
        let shared = &self.owner.0;
        let task = TaskRef::new();
        if !shared.registry.insert(name, &task) {
            tracing::debug!(task = name, "task refused: its scope is closed");
            // Reported through the task, so that its handle has ended as well.
            task.refuse(then);
            return task;
        }
        let shared = shared.clone();
        let id = task.id();
        task.spawn_boxed(self.owner.0.runtime.as_ref(), work, move |outcome| {
            // Removes the task even if `then` panics; that panic is logged where it is caught.
            let _leaving = RegistryGuard { registry: &shared.registry, task: id };
            if let Err(reason) = &outcome {
                shared.failed(name, reason);
            }
            then(outcome);
        });
        task
    }

    /// Runs `work` in a new task and returns its output, or the reason why there is none.
    ///
    /// Dropping the future does not cancel the work: use this for work that must complete even if
    /// its caller is cancelled.
    pub fn run<T, W>(
        &self,
        name: &'static str,
        work: W,
    ) -> impl Future<Output = Result<T, ExitReason>> + Send + use<T, W>
    where
        T: Send + 'static,
        W: Future<Output = T> + Send + 'static,
    {
        let (reply, answer) = oneshot::channel();
        // The caller may have dropped its receiver.
        self.spawn_then(name, work, move |outcome| drop(reply.send(outcome)));
        async move { answer.await.unwrap_or(Err(ExitReason::Cancelled)) }
    }

    /// Returns the number of running tasks.
    pub fn len(&self) -> usize {
        self.owner.0.registry.len()
    }

    /// Whether no task runs.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the names of the running tasks, sorted, with one entry per task.
    pub fn names(&self) -> Vec<&'static str> {
        let mut names = self.owner.0.registry.labels();
        names.sort_unstable();
        names
    }

    /// Refuses new tasks, waits for those that run, and kills those that still run after
    /// `deadline`.
    ///
    /// New tasks report [`ExitReason::Shutdown`] from now on. If the future is dropped, the scope
    /// stays closed and nothing is killed.
    pub async fn close(&self, deadline: Duration) -> ShutdownReport {
        let registry = &self.owner.0.registry;
        let running = registry.close();
        let deadline = deadline_after(deadline);
        let mut report = ShutdownReport::default();
        if timeout_at(deadline, registry.wait_until_empty()).await.is_err() {
            report.killed = self.names().into_iter().map(str::to_owned).collect();
            registry.kill_all();
            // A task that blocks its thread cannot be killed. It is reported as killed all the
            // same.
            let _ = timeout_at(Instant::now() + KILL_GRACE, registry.wait_until_empty()).await;
        }
        report.drained = running.saturating_sub(report.killed.len());
        report
    }

    /// Accepts tasks again after [`close`](Self::close).
    pub fn reopen(&self) {
        self.owner.0.registry.reopen();
    }
}

impl fmt::Debug for TaskScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskScope").field("running", &self.names()).finish()
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.registry.close();
        self.0.registry.kill_all();
    }
}

impl Shared {
    fn failed(&self, task: &'static str, reason: &ExitReason) {
        match reason {
            ExitReason::Killed => tracing::debug!(task, "task killed"),
            reason => {
                tracing::error!(task, cause = reason.kind(), %reason, "task failed");
                let failure = TaskFailure { task, reason: reason.clone() };
                // Caught, because the callback of the task must still run.
                if catch_unwind(AssertUnwindSafe(|| (self.observer)(&failure))).is_err() {
                    tracing::error!(task, "the observer of a task scope panicked");
                }
            }
        }
    }
}
