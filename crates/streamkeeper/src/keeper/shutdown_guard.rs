//! A guard that shuts a system down when it goes out of scope.

use std::fmt;
use std::time::Duration;

use streamkeeper_supervisor::ShutdownReport;

use super::Streamkeeper;

impl Streamkeeper {
    /// Returns a guard that shuts the system down when it is dropped, so that an early `return` or
    /// `?` does not skip the shutdown.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::Streamkeeper;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let guard = keeper.shutdown_guard(Duration::from_secs(5));
    /// // ... whatever fails here ends the system, too ...
    /// assert!(guard.shutdown().await.is_clean());
    /// # Ok(())
    /// # }
    /// ```
    pub fn shutdown_guard(&self, deadline: Duration) -> ShutdownGuard {
        ShutdownGuard { keeper: Some(self.clone()), deadline }
    }
}

/// Shuts a system down when it is dropped ([`Streamkeeper::shutdown_guard`]).
///
/// A drop cannot wait: live reads end at once, and the rest of the shutdown runs in the
/// background. To wait for the shutdown, call [`shutdown`](Self::shutdown).
#[must_use = "a guard that is dropped at once shuts the system down at once"]
pub struct ShutdownGuard {
    keeper: Option<Streamkeeper>,
    deadline: Duration,
}

impl ShutdownGuard {
    /// Shuts the system down and waits for it, see [`Streamkeeper::shutdown`].
    pub async fn shutdown(mut self) -> ShutdownReport {
        match self.keeper.take() {
            Some(keeper) => keeper.shutdown(self.deadline).await,
            None => ShutdownReport::default(),
        }
    }

    /// Drops the guard without a shutdown.
    pub fn disarm(mut self) {
        self.keeper = None;
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        if let Some(keeper) = self.keeper.take() {
            keeper.system.request_shutdown(self.deadline);
        }
    }
}

impl fmt::Debug for ShutdownGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShutdownGuard").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}
