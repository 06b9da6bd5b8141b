//! A static supervisor as the child of another supervisor.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Supervisor, SupervisorFlags};
use crate::{ChildSpec, LONGEST_WAIT, NoObserver, Shutdown, StandardPolicy};

impl Supervisor {
    /// Returns a supervisor as a child for another supervisor, and a handle that remains valid
    /// across its restarts.
    ///
    /// The child is permanent, and each of its starts begins with all of `children`. Its shutdown
    /// takes as long as their own timeouts allow.
    ///
    /// ```
    /// use streamkeeper_supervisor::{ChildSpec, StandardPolicy, Strategy, Supervisor, SupervisorFlags};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), streamkeeper_supervisor::ChildStartError> {
    /// let pair = ["reader", "parser"].map(|id| {
    ///     ChildSpec::task(id, StandardPolicy::permanent(), async |context| {
    ///         context.drain_requested().await;
    ///         Ok(())
    ///     })
    /// });
    /// let flags = SupervisorFlags { strategy: Strategy::OneForAll, ..Default::default() };
    /// let (child, import) = Supervisor::child_spec("import", flags, pair);
    /// let tree = Supervisor::start_children([child]).await?;
    /// assert!(import.current().expect("it has started").child("parser").await.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn child_spec(
        id: impl Into<String>,
        flags: SupervisorFlags,
        children: impl Into<Vec<ChildSpec>>,
    ) -> (ChildSpec, SupervisorRef) {
        let children = children.into();
        let handle = SupervisorRef(Arc::default());
        let latest = handle.0.clone();
        let spec = ChildSpec::new(id, StandardPolicy::permanent(), move |parent| {
            let latest = latest.clone();
            let start = Self::start(flags, children.clone(), Arc::new(NoObserver), Some(parent));
            async move {
                let supervisor = start.await?;
                let cell = supervisor.cell();
                *latest.lock() = Some(supervisor);
                Ok(cell)
            }
        });
        (spec.shutdown(Shutdown::Drain { timeout: LONGEST_WAIT }), handle)
    }
}

/// A handle to the supervisor of [`Supervisor::child_spec`]. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SupervisorRef(Arc<Mutex<Option<Supervisor>>>);

impl SupervisorRef {
    /// Returns the latest incarnation, or `None` before the first start. A restart replaces it, so
    /// ask again instead of keeping it.
    pub fn current(&self) -> Option<Supervisor> {
        self.0.lock().clone()
    }
}
