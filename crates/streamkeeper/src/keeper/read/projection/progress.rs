//! Waiting until a projection has applied a stream's events up to an offset.

mod offsets;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};
use tokio::sync::{Notify, watch};

use self::offsets::{Offsets, WaiterId};
use crate::runtime::timers;
use crate::stream::Live;
use crate::{IntoStreamName, ReadError, Streamkeeper};

/// The pause before a waiting caller looks at an unavailable stream again.
const UNAVAILABLE_PAUSE: Duration = Duration::from_millis(100);

/// The interval at which a waiting caller checks that its stream still exists. If the stream is
/// replaced before the projection has read any of it, the projection notices nothing.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Shared {
    offsets: Mutex<Offsets>,
    /// Tells the task that a caller waits for a stream whose offset is unknown.
    wanted: Notify,
}

/// The progress of a projection, from [`Streamkeeper::projection_with_progress`]. It remains valid
/// across restarts of the projection. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ProjectionProgress {
    keeper: Streamkeeper,
    prefix: Arc<str>,
    shared: Arc<Shared>,
    /// Carries no values. It is closed when the projection has ended for good.
    task: watch::Receiver<()>,
}

/// The reason why [`ProjectionProgress::reached`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProgressError {
    /// The projection has not reached the offset in time. It may be down, behind, or failing.
    #[error("the projection has not reached the offset in time")]
    TimedOut,
    /// The projection's supervisor has ended or has removed it, or the system shuts down, or
    /// `serve_until` has returned.
    #[error("the projection has ended before it reached the offset")]
    Ended,
    /// The name does not begin with the projection's prefix.
    #[error("the projection does not follow this stream, whose name has another prefix")]
    OtherPrefix,
    /// The stream does not exist, or the offset belongs to an earlier stream of that name.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl ProgressError {
    /// Whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::TimedOut)
    }
}

impl ProjectionProgress {
    /// Waits for up to `timeout` until the projection has applied the events of a stream before
    /// `offset`, such as the result of an append. Events that it has reported as
    /// [trimmed](crate::ProjectionError::Trimmed) count as applied. Renews no TTL. Cancel safe.
    ///
    /// # Errors
    ///
    /// See [`ProgressError`]. An outage or a restart is no error while time remains.
    pub async fn reached(
        &self,
        name: impl IntoStreamName,
        offset: Offset,
        timeout: Duration,
    ) -> Result<(), ProgressError> {
        let name = &name.into_stream_name().map_err(ReadError::from)?;
        if !name.as_str().starts_with(&*self.prefix) {
            return Err(ProgressError::OtherPrefix);
        }
        self.keeper.yield_if_closing().await;
        let reached = timers::timeout(timeout, self.wait(name, offset)).await;
        reached.unwrap_or(Err(ProgressError::TimedOut))
    }

    async fn wait(&self, name: &StreamName, offset: Offset) -> Result<(), ProgressError> {
        let waiter = Waiter::new(&self.shared, name, offset);
        let mut task = self.task.clone();
        let end = &self.keeper.system.runtime.drained;
        loop {
            let applied = self.shared.offsets.lock().get(name).unwrap_or(Offset::ZERO);
            let live = match self.keeper.find_live(name).await {
                Ok((_, live)) => live,
                Err(ReadError::Unavailable(why)) if why.is_end() => {
                    return Err(ProgressError::Ended);
                }
                Err(ReadError::Unavailable(_)) => {
                    timers::sleep(UNAVAILABLE_PAUSE).await;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            check_incarnation(&live, offset)?;
            if applied >= offset && check_incarnation(&live, applied).is_ok() {
                return Ok(());
            }
            if self.shared.offsets.lock().want_if_unknown(name) {
                self.shared.wanted.notify_one();
            }
            tokio::select! {
                biased;
                () = waiter.wake_up.notified() => {}
                _ = task.changed() => return Err(ProgressError::Ended),
                () = end.begun() => return Err(ProgressError::Ended),
                () = timers::sleep(CHECK_INTERVAL) => {}
            }
        }
    }
}

/// A caller of `reached`, registered until it is dropped.
struct Waiter<'a> {
    shared: &'a Shared,
    name: &'a StreamName,
    id: WaiterId,
    wake_up: Arc<Notify>,
}

impl<'a> Waiter<'a> {
    fn new(shared: &'a Shared, name: &'a StreamName, offset: Offset) -> Self {
        let wake_up = Arc::new(Notify::new());
        let id = shared.offsets.lock().add_waiter(name, offset, wake_up.clone());
        Self { shared, name, id, wake_up }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.shared.offsets.lock().remove_waiter(self.name, self.id);
    }
}

/// Fails if an offset belongs to an earlier stream, or to data that a restore has lost.
fn check_incarnation(live: &Live, offset: Offset) -> Result<(), ReadError> {
    match live.start(ReadFrom::At(offset)).map_err(ReadError::from) {
        Err(error @ ReadError::Stale(_)) => Err(error),
        _ => Ok(()),
    }
}

/// The handle with which the projection's task reports its progress. Waiting callers fail once all
/// clones are dropped.
#[derive(Clone)]
pub(super) struct ProgressSender {
    shared: Arc<Shared>,
    handles: watch::Sender<()>,
}

impl ProgressSender {
    pub(super) fn new(keeper: &Streamkeeper, prefix: &str) -> (Self, ProjectionProgress) {
        let shared = Arc::<Shared>::default();
        let (handles, task) = watch::channel(());
        let sender = Self { shared: shared.clone(), handles };
        (sender, ProjectionProgress { keeper: keeper.clone(), prefix: prefix.into(), shared, task })
    }

    /// Forgets all offsets at a start, because the projection's state may have been in memory.
    pub(super) fn reset(&self) {
        self.shared.offsets.lock().clear();
    }

    /// Records that the events before `offset` are applied or reported as trimmed.
    pub(super) fn advanced(&self, name: &StreamName, offset: Offset) {
        if !self.handles.is_closed() {
            self.shared.offsets.lock().advance(name, offset);
        }
    }

    /// Records the offset that the projection has stored, or that it has forgotten the stream.
    pub(super) fn replace(&self, name: &StreamName, offset: Option<Offset>) {
        if offset.is_none() || !self.handles.is_closed() {
            self.shared.offsets.lock().replace(name, offset);
        }
    }

    /// Waits until a caller needs the stored offset of a stream. Cancel safe.
    pub(super) async fn next_wanted(&self) -> StreamName {
        loop {
            if let Some(name) = self.shared.offsets.lock().take_wanted() {
                return name;
            }
            self.shared.wanted.notified().await;
        }
    }
}
