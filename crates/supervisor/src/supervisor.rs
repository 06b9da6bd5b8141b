//! Handle to a static supervisor, which has a fixed, ordered list of children.

mod actor;
mod message;
mod nested;
mod requests;
mod restarts;
mod shutdown;
mod slot;
mod slots;
mod strategy;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ractor::ActorCell;

use self::message::Message;
pub use self::nested::SupervisorRef;
use self::requests::Request;
pub use self::requests::RestartError;
use self::slots::{Arguments, Slots};
pub use self::strategy::Strategy;
use crate::handle::Handle;
use crate::life_cycle;
use crate::{
    ChildInfo, ChildRef, ChildSpec, ChildStartError, ExitReason, Intensity, NoObserver, Observer,
    ShutdownReport, TerminateError,
};

/// OTP's supervisor: starts its children in the order of the list and stops them in reverse.
///
/// If the restart limit is exceeded, or if a child's policy returns
/// [`Escalate`](crate::Verdict::Escalate), it stops its children and fails, and its parent decides.
/// There is no quarantine, because the children depend on each other:
/// [`Quarantine`](crate::Verdict::Quarantine) escalates too. A child whose policy returns
/// [`Stop`](crate::Verdict::Stop) is never started again, not even by restarts of its siblings.
///
/// A child's delay also holds back the siblings that restart with it, but no others. If a child
/// fails while it is due for a restart with a sibling, that restart counts only once towards the
/// supervisor's limit.
///
/// This is a handle: cheap to clone, and dropping it stops nothing.
#[derive(Clone)]
pub struct Supervisor {
    handle: Handle<Message>,
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.format("Supervisor", f)
    }
}

impl Supervisor {
    /// Like [`start`](Self::start) with the defaults: one for one, five restarts a minute, no
    /// observer and no parent.
    pub async fn start_children(
        children: impl Into<Vec<ChildSpec>>,
    ) -> Result<Self, ChildStartError> {
        Self::start(SupervisorFlags::default(), children.into(), Arc::new(NoObserver), None).await
    }

    /// Starts the children one after the other, and returns once all are up. If one fails, those
    /// before it are stopped in reverse order and its error is returned. A duplicate id is reported
    /// as [`ChildStartError::AlreadyStarted`]. Dropping this future kills the children started so
    /// far.
    pub async fn start(
        flags: SupervisorFlags,
        children: Vec<ChildSpec>,
        observer: Arc<dyn Observer<String>>,
        parent: Option<ActorCell>,
    ) -> Result<Self, ChildStartError> {
        let arguments = Arguments { flags, children, observer };
        Ok(Self { handle: life_cycle::start::<Slots>(arguments, parent).await? })
    }

    /// Returns the supervisor's actor, for the start function of a [`ChildSpec`].
    pub fn cell(&self) -> ActorCell {
        self.handle.cell()
    }

    /// Returns the children in the order of the list, without those that will not be started again.
    pub async fn which_children(&self) -> Vec<ChildInfo<String>> {
        self.handle.ask(|reply| Message::Which { reply }).await.unwrap_or_default()
    }

    /// Returns the current incarnation of a child, or `None` if no child with this id is running.
    /// A restart replaces the incarnation, so ask again instead of keeping it.
    ///
    /// ```
    /// use streamkeeper_supervisor::{ChildSpec, StandardPolicy, Supervisor};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let auditor = ChildSpec::task("auditor", StandardPolicy::permanent(), |context| async move {
    ///     context.drain_requested().await;
    ///     Ok(())
    /// });
    /// let tree = Supervisor::start_children([auditor]).await?;
    ///
    /// tree.terminate_child("auditor").await?;
    /// assert!(tree.child("auditor").await.is_none());
    /// tree.restart_child("auditor").await?;
    /// assert!(tree.child("auditor").await.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn child(&self, id: &str) -> Option<ChildRef> {
        let id = id.to_owned();
        self.handle.ask(|reply| Message::Find { id, reply }).await.flatten()
    }

    /// OTP's `terminate_child`: ends a child as its spec says, and returns once it has ended. Its
    /// siblings keep running, and nothing counts as a restart. If the child waits for a restart,
    /// that restart is cancelled.
    ///
    /// The child stays down until [`restart_child`](Self::restart_child), or until the strategy
    /// restarts it with a sibling. A [temporary](crate::StandardPolicy::temporary) child is removed
    /// instead.
    ///
    /// The request waits for a stop or start in progress, so do not await it in a start function.
    /// Dropping this future does not cancel the request.
    ///
    /// # Errors
    ///
    /// There is no such child, it was removed, or the supervisor is shutting down.
    pub async fn terminate_child(&self, id: &str) -> Result<(), TerminateError> {
        let id = id.to_owned();
        let request = |reply| Message::Request { id, request: Request::Terminate(reply) };
        self.handle.ask(request).await.unwrap_or(Err(TerminateError::ShuttingDown))
    }

    /// OTP's `restart_child`: starts a [terminated](Self::terminate_child) child, and returns once
    /// it is up. Its siblings keep running, and the start counts towards no limit.
    ///
    /// The request waits for a stop or start in progress, so do not await it in a start function.
    /// Dropping this future does not cancel the request.
    ///
    /// # Errors
    ///
    /// See [`RestartError`]. If the start fails, the child remains terminated, and its policy is
    /// not asked.
    pub async fn restart_child(&self, id: &str) -> Result<ChildRef, RestartError> {
        let id = id.to_owned();
        let request = |reply| Message::Request { id, request: Request::Restart(reply) };
        self.handle.ask(request).await.unwrap_or(Err(ChildStartError::ShuttingDown.into()))
    }

    /// Kills a child, as a crash would end it. Returns `false` if no child with this id is running.
    ///
    /// The child's policy and the strategy apply. But the kill reveals no fault, so the policy sees
    /// it as a first incident, and the restart counts towards no limit.
    pub async fn kill_child(&self, id: &str) -> bool {
        let id = id.to_owned();
        self.handle.ask(|reply| Message::Kill { id, reply }).await.unwrap_or_default()
    }

    /// Ends the children in reverse order, each within its own timeout and all within `deadline`;
    /// children that miss it are stopped, and killed one second later.
    ///
    /// A supervisor without a parent then stops. One with a parent stays, empty, until its parent
    /// stops it: a permanent child that ends by itself would be restarted.
    pub async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        let report = self.handle.ask(|reply| Message::Shutdown { deadline, reply }).await;
        report.unwrap_or_default()
    }

    /// Waits until the supervisor itself has ended, and returns the reason:
    /// [`ExitReason::Shutdown`] if it was asked to end, [`ExitReason::Failed`] if it escalated.
    /// Cancellation safe.
    ///
    /// The owner of a top supervisor should wait for this, because nothing restarts it.
    pub async fn stopped(&self) -> ExitReason {
        self.handle.stopped().await
    }
}

/// OTP's supervisor flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SupervisorFlags {
    /// Selects the siblings that are restarted together with a child that ended.
    pub strategy: Strategy,
    /// The restart limit for all children together. Above it the supervisor escalates. Each child's
    /// policy is asked first.
    pub intensity: Intensity,
    /// Determines the jitter of backoffs. Default: 0. Set a random value if the replicas of your
    /// program should not restart their children at the same moments.
    pub seed: u64,
}
