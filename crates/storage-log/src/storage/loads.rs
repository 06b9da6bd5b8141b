//! The memory for loads of large blocks and records.
//!
//! A load from the archive may hang, so such loads have a gate of their own. A load that has passed
//! the gate for the disk may not touch the archive.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper_storage::{LoadGate, StorageError};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::workers::Workers;
use crate::files::load_limit::{self, Exceeded, Limit};

/// A load from the archive that fails after this time shows that the archive is down. A missing
/// object fails sooner, and affects no other load.
const SLOW_FAILURE: Duration = Duration::from_secs(2);

/// The result of a step, unless it needs more than its limit.
type Attempt<T> = Result<Result<T, StorageError>, Exceeded>;

/// The gates of one log.
#[derive(Default)]
pub(super) struct Loads {
    disk: LoadGate,
    archive: LoadGate,
    /// Ends the waiting loads from the archive. Each would otherwise wait for its own timeout, after
    /// those of all loads before it.
    archive_down: Arc<Notify>,
}

impl Loads {
    /// Waits for the memory of a limit, and runs a step that may block within it.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        workers: &Workers,
        limit: Limit,
        step: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<Attempt<T>, StorageError> {
        let workers = workers.clone();
        let archive_down = limit.allows_archive.then(|| self.archive_down.clone());
        let load = async move |permit| {
            let began = Instant::now();
            // The thread owns the permit, because it outlives a cancelled read.
            let attempt = move || {
                let attempt = load_limit::within(limit, step);
                let has_failed = matches!(attempt, Ok(Err(StorageError::Unavailable(_))));
                if has_failed && began.elapsed() >= SLOW_FAILURE {
                    archive_down.inspect(|down| down.notify_waiters());
                }
                (attempt, permit)
            };
            let (attempt, _permit) = workers.run_blocking(attempt).await?;
            Ok(attempt)
        };
        if !limit.allows_archive {
            return self.disk.run(limit.bytes, load).await;
        }
        tokio::select! {
            biased;
            attempt = self.archive.run(limit.bytes, load) => attempt,
            () = self.archive_down.notified() => {
                Err(StorageError::Unavailable("the archive does not answer".into()))
            }
        }
    }
}
