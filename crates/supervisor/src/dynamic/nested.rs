//! A dynamic supervisor as the child of another supervisor.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{DynamicSupervisor, Key};
use crate::{
    ChildRef, ChildSpec, ChildStartError, LONGEST_WAIT, NoObserver, Shutdown, StandardPolicy,
};

impl<K: Key> DynamicSupervisor<K> {
    /// Returns a dynamic supervisor as a child for another supervisor, and a handle that remains
    /// valid across its restarts.
    ///
    /// The child is permanent. As in OTP, it is restarted without its children, and its shutdown
    /// takes as long as their own timeouts allow.
    ///
    /// ```
    /// use streamkeeper_supervisor::{ChildSpec, DynamicSupervisor, StandardPolicy, Supervisor};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), streamkeeper_supervisor::ChildStartError> {
    /// let (child, jobs) = DynamicSupervisor::child_spec("jobs");
    /// let tree = Supervisor::start_children([child]).await?;
    /// let job = ChildSpec::task("job", StandardPolicy::transient(), |_| async { Ok(()) });
    /// jobs.start_child(7, job).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn child_spec(id: impl Into<String>) -> (ChildSpec, DynamicRef<K>) {
        let handle = DynamicRef(Arc::default());
        let latest = handle.0.clone();
        let spec = ChildSpec::new(id, StandardPolicy::permanent(), move |parent| {
            let latest = latest.clone();
            async move {
                let supervisor = Self::start(Arc::new(NoObserver), 0, Some(parent)).await?;
                let cell = supervisor.cell();
                *latest.lock() = Some(supervisor);
                Ok(cell)
            }
        });
        (spec.shutdown(Shutdown::Drain { timeout: LONGEST_WAIT }), handle)
    }
}

/// A handle to the supervisor of [`DynamicSupervisor::child_spec`]. Cheap to clone.
#[derive(Clone)]
pub struct DynamicRef<K: Key>(Arc<Mutex<Option<DynamicSupervisor<K>>>>);

impl<K: Key> DynamicRef<K> {
    /// Returns the latest incarnation, or `None` before the first start. A restart replaces it, so
    /// ask again instead of keeping it.
    pub fn current(&self) -> Option<DynamicSupervisor<K>> {
        self.0.lock().clone()
    }

    /// Calls [`DynamicSupervisor::start_child`] on the latest incarnation.
    ///
    /// # Errors
    ///
    /// Also [`ChildStartError::ShuttingDown`] if the supervisor is not running.
    pub async fn start_child(&self, key: K, spec: ChildSpec) -> Result<ChildRef, ChildStartError> {
        self.current().ok_or(ChildStartError::ShuttingDown)?.start_child(key, spec).await
    }

    /// Calls [`DynamicSupervisor::find_or_start`] on the latest incarnation.
    ///
    /// # Errors
    ///
    /// Also [`ChildStartError::ShuttingDown`] if the supervisor is not running.
    pub async fn find_or_start<H: Clone + Send + Sync + 'static>(
        &self,
        key: K,
        child: (ChildSpec, H),
    ) -> Result<H, ChildStartError> {
        self.current().ok_or(ChildStartError::ShuttingDown)?.find_or_start(key, child).await
    }

    /// Calls [`DynamicSupervisor::find`] on the latest incarnation.
    pub async fn find<H: Clone + 'static>(&self, key: &K) -> Option<H> {
        self.current()?.find(key).await
    }

    /// Calls [`DynamicSupervisor::child`] on the latest incarnation.
    pub async fn child(&self, key: &K) -> Option<ChildRef> {
        self.current()?.child(key).await
    }
}

impl<K: Key> fmt::Debug for DynamicRef<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DynamicRef").field(&self.current()).finish()
    }
}
