//! The memory for loads of large blocks and records.
//!
//! A load from the archive may hang, so such loads have a gate of their own. A load that has passed
//! the gate for the disk may not touch the archive.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_storage::{LoadGate, StorageError};
use tokio::time::Instant;

use super::workers::Workers;
use crate::files::load_limit::{self, Exceeded, Limit};

/// The archive counts as down if a load fails after this time, in which no other has succeeded. A
/// missing object fails sooner, and beside one that hangs, others succeed.
const SILENCE: Duration = Duration::from_secs(2);

/// The result of a step, unless it needs more than its limit.
type Attempt<T> = Result<Result<T, StorageError>, Exceeded>;

/// The gates of one log.
#[derive(Default)]
pub(super) struct Loads {
    disk: LoadGate,
    archive: LoadGate,
    history: Arc<Mutex<ArchiveHistory>>,
}

/// The latest outcomes of loads from the archive.
#[derive(Default)]
struct ArchiveHistory {
    succeeded: Option<Instant>,
    was_down: Option<Instant>,
}

impl ArchiveHistory {
    fn add<T>(&mut self, began: Instant, attempt: &Attempt<T>) {
        match attempt {
            Ok(Ok(_)) => self.succeeded = Some(Instant::now()),
            Ok(Err(StorageError::Unavailable(_))) => {
                let silent_since = self.succeeded.map_or(began, |succeeded| succeeded.max(began));
                if silent_since.elapsed() >= SILENCE {
                    self.was_down = Some(Instant::now());
                }
            }
            Ok(Err(_)) | Err(_) => {}
        }
    }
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
        let history = limit.allows_archive.then(|| self.history.clone());
        let queued = Instant::now();
        let load = async move |permit| {
            // Otherwise each load would wait for its own timeout, after those of all before it.
            if history.as_ref().is_some_and(|history| history.lock().was_down > Some(queued)) {
                return Err(StorageError::Unavailable("the archive does not answer".into()));
            }
            // The thread owns the permit, because it outlives a cancelled read.
            let attempt = move || {
                let began = Instant::now();
                let attempt = load_limit::within(limit, step);
                history.inspect(|history| history.lock().add(began, &attempt));
                (attempt, permit)
            };
            let (attempt, _permit) = workers.run_blocking(attempt).await?;
            Ok(attempt)
        };
        let gate = if limit.allows_archive { &self.archive } else { &self.disk };
        gate.run(limit.bytes, load).await
    }
}
