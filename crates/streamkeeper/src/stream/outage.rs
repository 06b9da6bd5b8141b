//! The state of an actor whose storage does not accept writes, and the classes of storage errors.

use std::time::Duration;

use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::Backoff;

use super::commits::EndedFork;
use crate::error::Unavailable;

/// Delay before reloading a stream after a failed write.
const BACKOFF: Backoff = Backoff::doubling(Duration::from_millis(10), Duration::from_secs(1));

/// Whether the error may end without a restart: the storage rejected a record or is unavailable.
pub(crate) fn is_passing(error: &StorageError) -> bool {
    is_refusal(error) || is_outage(error)
}

/// Whether the storage works but rejected this record.
pub(super) fn is_refusal(error: &StorageError) -> bool {
    matches!(error, StorageError::Full | StorageError::TooLarge { .. })
}

/// Whether the storage is unavailable, or another writer came first.
pub(super) fn is_outage(error: &StorageError) -> bool {
    matches!(
        error,
        StorageError::Unavailable(_) | StorageError::NotReady(_) | StorageError::Conflict
    )
}

/// Returns the outcome of a commit for its caller. After the `failure` of another commit, a
/// written record is not published until a reload shows it. Its caller must then learn neither that
/// it is visible, nor that nothing was written.
pub(super) fn outcome_after(
    failure: Option<StorageError>,
    outcome: Result<(), StorageError>,
) -> Result<(), StorageError> {
    // An earlier commit failed on a full disk, which caused this conflict. No other server has
    // changed the stream.
    if failure == Some(StorageError::Full) && outcome == Err(StorageError::Conflict) {
        return Err(StorageError::Full);
    }
    outcome?;
    match failure {
        None => Ok(()),
        Some(error) if error.outcome_unknown() => Err(error),
        Some(error) => Err(StorageError::Unavailable(format!("another commit failed: {error}"))),
    }
}

/// Delay before the next attempt, after `attempt` failed ones.
pub(crate) fn wait_before(attempt: u32, random: u64) -> Duration {
    #[expect(clippy::cast_precision_loss, reason = "jitter needs no precision")]
    let random = random as f64 / u64::MAX as f64;
    attempt.checked_sub(1).map_or(Duration::ZERO, |earlier| BACKOFF.delay(earlier, random))
}

/// The time from a failed commit until the state is reloaded.
#[derive(Default)]
pub(super) struct Outage {
    /// The error with which writes fail; `None` while the storage accepts them.
    error: Option<Box<StorageError>>,
    /// A fork that was ending when the storage failed. Its end may or may not be durable.
    fork: Option<EndedFork>,
    /// Number of failures since the last durable commit.
    failures: u32,
}

/// The facts of an outage that has ended.
pub(super) struct EndedOutage {
    /// Whether the stored state may differ from the published one.
    pub(super) may_have_written: bool,
    pub(super) fork: Option<EndedFork>,
}

impl Outage {
    pub(super) fn error(&self) -> Option<StorageError> {
        self.error.as_deref().cloned()
    }

    /// The error for a new write, of which nothing is written.
    pub(super) fn refusal(&self) -> Option<Unavailable> {
        self.error().map(|error| error.before_it_began().into())
    }

    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) fn begin(&mut self, error: StorageError) {
        if is_outage(&error) {
            self.count_failure();
        }
        self.error = Some(Box::new(error));
    }

    pub(super) fn count_failure(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// Remembers the fork that a failed commit would have ended.
    pub(super) fn note_fork(&mut self, fork: Option<EndedFork>) {
        self.fork = self.fork.take().or(fork);
    }

    pub(super) fn end(&mut self) -> EndedOutage {
        let may_have_written = self.error.take().is_some_and(|error| is_outage(&error));
        EndedOutage { may_have_written, fork: self.fork.take() }
    }

    /// Resets the count after a durable commit. Returns whether there were failures.
    pub(super) fn forget_failures(&mut self) -> bool {
        std::mem::take(&mut self.failures) > 0
    }
}
