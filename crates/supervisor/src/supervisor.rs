//! Handle to a static supervisor, which has a fixed, ordered list of children.

mod actor;
mod message;
mod shutdown;
mod slots;
mod strategy;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ractor::ActorCell;

use self::message::Message;
use self::slots::{Arguments, Slots};
pub use self::strategy::Strategy;
use crate::handle::Handle;
use crate::life_cycle;
use crate::{
    ChildInfo, ChildSpec, ChildStartError, ExitReason, Intensity, Observer, ShutdownReport,
};

/// OTP's supervisor: starts its children in the order of the list and stops them in reverse.
///
/// If the restart limit is exceeded, or if a child's policy returns
/// [`Escalate`](crate::Verdict::Escalate), it stops its children and fails, and its parent decides.
/// There is no quarantine, because the children depend on each other:
/// [`Quarantine`](crate::Verdict::Quarantine) escalates too. A child whose policy returns
/// [`Stop`](crate::Verdict::Stop) is never started again, not even by restarts of its siblings.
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
        Self::start_with(flags, ShutdownOrder::Reverse, children, observer, parent).await
    }

    pub(crate) async fn start_with(
        flags: SupervisorFlags,
        order: ShutdownOrder,
        children: Vec<ChildSpec>,
        observer: Arc<dyn Observer<String>>,
        parent: Option<ActorCell>,
    ) -> Result<Self, ChildStartError> {
        let arguments = Arguments { flags, order, children, observer };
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

/// The order in which a supervisor stops its children at shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) enum ShutdownOrder {
    /// One after the other, last of the list first, as in OTP: a child may depend on those before
    /// it.
    #[default]
    Reverse,
    /// All at once, for children that do not depend on each other.
    Concurrent,
}
