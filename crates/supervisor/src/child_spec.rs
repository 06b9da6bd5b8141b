//! The specification of a child: how to start it, how to stop it, when to restart it.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use ractor::{Actor, ActorCell};

use crate::{ChildFailure, ChildRef, ChildStartError, Parent, RestartPolicy, TaskContext};

/// Starts a child of the given supervisor: an actor linked to it, or a task spawned by it.
pub type StartFn =
    dyn Fn(Parent) -> BoxFuture<'static, Result<ChildRef, ChildStartError>> + Send + Sync;

/// The shutdown method of a child. A child that misses its timeout is stopped, then killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    /// The child processes its mailbox, then `post_stop` runs. For a task, see
    /// [`TaskContext::drain_requested`].
    Drain {
        /// Time limit.
        timeout: Duration,
    },
    /// The child finishes its current message, then `post_stop` runs. Queued messages are lost. For
    /// a task, see [`TaskContext::stop_requested`].
    Stop {
        /// Time limit.
        timeout: Duration,
    },
    /// The child ends at its next await point, without `post_stop`.
    BrutalKill,
}

impl Shutdown {
    /// Returns the time limit; zero for a brutal kill.
    pub fn timeout(self) -> Duration {
        match self {
            Self::Drain { timeout } | Self::Stop { timeout } => timeout,
            Self::BrutalKill => Duration::ZERO,
        }
    }
}

impl Default for Shutdown {
    /// Drains for at most 5 s, OTP's default for a worker.
    fn default() -> Self {
        Self::Drain { timeout: Duration::from_secs(5) }
    }
}

/// OTP's child specification.
#[derive(Clone)]
pub struct ChildSpec {
    /// The name of the child in a static supervisor. A dynamic supervisor ignores it and identifies
    /// its children by key.
    pub id: String,
    /// Decides what happens when the child ends.
    pub policy: Arc<dyn RestartPolicy>,
    /// The shutdown method.
    pub shutdown: Shutdown,
    /// Starts the child. Runs in its own task, so it may be slow.
    /// [`Ignored`](ChildStartError::Ignored) means that there is nothing to run.
    pub start: Arc<StartFn>,
}

impl ChildSpec {
    /// Creates a spec from an async closure, with the default [`Shutdown`]. The closure gets the
    /// supervisor's cell and must `spawn_linked` the child to it.
    pub fn new<F, Fut>(id: impl Into<String>, policy: impl RestartPolicy, start: F) -> Self
    where
        F: Fn(ActorCell) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<ActorCell, ChildStartError>> + Send + 'static,
    {
        Self::with_parent(id, policy, move |parent| {
            let started = start(parent.cell());
            async move { Ok(started.await?.into()) }
        })
    }

    /// Creates a spec from an async closure that starts an actor or a task, with the default
    /// [`Shutdown`].
    pub fn with_parent<F, Fut>(id: impl Into<String>, policy: impl RestartPolicy, start: F) -> Self
    where
        F: Fn(Parent) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<ChildRef, ChildStartError>> + Send + 'static,
    {
        Self {
            id: id.into(),
            policy: Arc::new(policy),
            shutdown: Shutdown::default(),
            start: Arc::new(move |parent| Box::pin(start(parent))),
        }
    }

    /// Creates a spec for a task: each start calls `run` for a new body. The child counts as up as
    /// soon as it is spawned. A task needs a fifth of the memory of an actor.
    ///
    /// The result becomes an [`ExitReason`](crate::ExitReason) as for an actor: `Ok` is `Normal`,
    /// or `Shutdown` if the task was asked to end; `Err` is `Failed`; a panic is `Panicked`.
    pub fn task<F, Body>(id: impl Into<String>, policy: impl RestartPolicy, run: F) -> Self
    where
        F: Fn(TaskContext) -> Body + Send + Sync + 'static,
        Body: Future<Output = Result<(), ChildFailure>> + Send + 'static,
    {
        Self::with_parent(id, policy, move |parent| {
            let started = parent.spawn(&run);
            async move { Ok(started?.into()) }
        })
    }

    /// Creates a spec for an actor: each start calls `make` for a new actor and its arguments.
    pub fn actor<A, F>(id: impl Into<String>, policy: impl RestartPolicy, make: F) -> Self
    where
        A: Actor,
        F: Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    {
        Self::new(id, policy, move |supervisor| {
            let (actor, arguments) = make();
            async move {
                let (child, _) = A::spawn_linked(None, actor, arguments, supervisor).await?;
                Ok(child.get_cell())
            }
        })
    }

    /// Replaces the restart policy.
    pub fn policy(self, policy: impl RestartPolicy) -> Self {
        Self { policy: Arc::new(policy), ..self }
    }

    /// Sets how the child is ended. The default timeout of 5 s also applies to a supervisor that
    /// your own start function starts, so give it a longer timeout than its children need.
    pub fn shutdown(self, shutdown: Shutdown) -> Self {
        Self { shutdown, ..self }
    }
}

impl fmt::Debug for ChildSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildSpec")
            .field("id", &self.id)
            .field("shutdown", &self.shutdown)
            .finish_non_exhaustive()
    }
}
