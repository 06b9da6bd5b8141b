//! Handle to a dynamic supervisor, whose children are started and ended at any time.

mod actor;
mod child;
mod children;
mod error;
mod lookup;
mod message;
mod nested;
mod restarts;
mod shutdown;
mod troubled;

use std::fmt::{self, Display};
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ractor::ActorCell;

use self::children::{Arguments, Children};
pub use self::error::{ForgetError, LiftError, TerminateError};
use self::message::Message;
pub use self::nested::DynamicRef;
use crate::handle::Handle;
use crate::life_cycle;
use crate::{
    ChildCounts, ChildInfo, ChildRef, ChildSample, ChildSpec, ChildStartError, ExitReason,
    Observer, ShutdownReport,
};

/// OTP's DynamicSupervisor, with one difference: restarts are counted per child, and a child that
/// exceeds its intensity is quarantined instead of ending its siblings.
///
/// This is a handle: cheap to clone, and dropping it stops nothing. Once the supervisor has ended,
/// starts are refused and all other methods find no children.
pub struct DynamicSupervisor<K: Key> {
    handle: Handle<Message<K>>,
    quarantined: Arc<AtomicUsize>,
}

impl<K: Key> Clone for DynamicSupervisor<K> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone(), quarantined: self.quarantined.clone() }
    }
}

impl<K: Key> fmt::Debug for DynamicSupervisor<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.format("DynamicSupervisor", f)
    }
}

impl<K: Key> DynamicSupervisor<K> {
    /// Starts a supervisor without children, linked to `parent` if there is one. `seed` determines
    /// the jitter of its backoffs.
    pub async fn start(
        observer: Arc<dyn Observer<K>>,
        seed: u64,
        parent: Option<ActorCell>,
    ) -> Result<Self, ChildStartError> {
        let quarantined = Arc::<AtomicUsize>::default();
        let arguments = Arguments { observer, seed, quarantined: quarantined.clone() };
        let handle = life_cycle::start::<Children<K>>(arguments, parent).await?;
        Ok(Self { handle, quarantined })
    }

    /// Returns the supervisor's actor, for the start function of a [`ChildSpec`].
    pub fn cell(&self) -> ActorCell {
        self.handle.cell()
    }

    /// Starts a child and returns once its start function has returned.
    ///
    /// As in OTP, the caller handles a failed first start: the child is not restarted. The start
    /// function runs outside the supervisor, so a slow one does not delay other children. Dropping
    /// this future does not undo the start: the child comes up supervised, and its key stays in
    /// use.
    pub async fn start_child(&self, key: K, spec: ChildSpec) -> Result<ChildRef, ChildStartError> {
        self.handle
            .ask(|reply| Message::StartChild { key, spec, reply })
            .await
            .unwrap_or(Err(ChildStartError::ShuttingDown))
    }

    /// Ends a child as its spec says, removes it, and returns once it has ended. A child that
    /// misses its timeout is stopped, then killed. Works in every state; a child that is starting
    /// is ended once its start function has returned.
    pub async fn terminate_child(&self, key: &K) -> Result<(), TerminateError> {
        self.handle
            .ask(|reply| Message::Terminate { key: key.clone(), reply })
            .await
            .unwrap_or(Err(TerminateError::ShuttingDown))
    }

    /// Starts a quarantined child with a cleared restart history. If the start fails, the child
    /// stays in quarantine.
    pub async fn lift_quarantine(&self, key: &K) -> Result<ChildRef, LiftError> {
        self.handle
            .ask(|reply| Message::Lift { key: key.clone(), reply })
            .await
            .unwrap_or(Err(LiftError::Start(ChildStartError::ShuttingDown)))
    }

    /// Removes a quarantined child and frees its key.
    pub async fn forget(&self, key: &K) -> Result<(), ForgetError> {
        self.handle
            .ask(|reply| Message::Forget { key: key.clone(), reply })
            .await
            .unwrap_or(Err(ForgetError::NotFound))
    }

    /// Returns the number of children by state.
    pub async fn count_children(&self) -> ChildCounts {
        self.handle.ask(|reply| Message::Count { reply }).await.unwrap_or_default()
    }

    /// Returns all children, in no particular order.
    pub async fn which_children(&self) -> Vec<ChildInfo<K>> {
        self.handle.ask(|reply| Message::Which { reply }).await.unwrap_or_default()
    }

    /// Returns at most `limit` children: those in quarantine, then those that are restarting or
    /// were restarted last, then arbitrary others. The cost depends only on `limit`.
    pub async fn sample_children(&self, limit: usize) -> ChildSample<K> {
        self.handle.ask(|reply| Message::Sample { limit, reply }).await.unwrap_or_default()
    }

    /// Returns the number of children in quarantine, without a request to the supervisor.
    pub fn count_quarantined(&self) -> usize {
        self.quarantined.load(Ordering::Relaxed)
    }

    /// Kills a child, as a crash would end it. Returns `false` if no child with this key is
    /// running.
    ///
    /// The child's policy applies. But the kill reveals no fault, so the policy sees it as a first
    /// incident, and the restart does not count towards its limit.
    pub async fn kill_child(&self, key: &K) -> bool {
        let key = key.clone();
        self.handle.ask(|reply| Message::Kill { key, reply }).await.unwrap_or_default()
    }

    /// Ends all children concurrently, each as its spec says, but with the common `deadline`,
    /// counted from now. Children that miss it are stopped, and killed one second later. New starts
    /// are refused.
    ///
    /// A supervisor without a parent then stops. One with a parent stays, empty and closed, until
    /// its parent stops it: a permanent child that ends by itself would be restarted.
    pub async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        let report = self.handle.ask(|reply| Message::Shutdown { deadline, reply }).await;
        report.unwrap_or_default()
    }

    /// Waits until the supervisor itself has ended, and returns the reason:
    /// [`ExitReason::Shutdown`] if it was asked to end, [`ExitReason::Failed`] if it escalated.
    /// Cancellation safe.
    pub async fn stopped(&self) -> ExitReason {
        self.handle.stopped().await
    }
}

/// The key of a child in a [`DynamicSupervisor`](crate::DynamicSupervisor). Implemented by every
/// type with these traits.
pub trait Key: Clone + Eq + Hash + Display + Send + Sync + 'static {}

impl<K: Clone + Eq + Hash + Display + Send + Sync + 'static> Key for K {}
