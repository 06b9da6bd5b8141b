//! Continuous archive: sends the journal of a running server to object storage.
//!
//! Two loops share the state of a `Writer`: one sends a step for each interval in which something
//! became durable, the other one (`upkeep`) sends compacted segments and manifests, audits the
//! archive and deletes garbage. The decisions are pure functions: `start` (whether the server may
//! write), `machine` (what follows from success and failure), `journal` (what a step contains),
//! `settled` (which compacted segments a manifest names) and `needed` (which objects are garbage).

mod audit;
mod claim;
mod directory;
mod error;
mod garbage;
mod journal;
mod machine;
mod manifests;
mod names;
mod needed;
mod offload;
mod restore;
mod settled;
mod start;
mod status;
mod steps;
mod upkeep;
mod writer;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_storage_log::{JournalFollower, LogStorage};
use streamkeeper_supervisor::{LONGEST_WAIT, restart_after_panic};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

pub use self::error::ArchiverError;
pub use self::machine::ArchivePhase;
pub use self::restore::{exists, has_log, move_log, prepare, restore};
pub use self::start::ArchiveRefusal;
pub use self::status::ArchiveStatus;
pub use self::writer::Clock;

use self::directory::Directory;
use self::writer::{Progress, Writer};
use crate::ArchiveError;
use crate::bucket::Bucket;

/// Time that a start waits for the answer of the store.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before the archiver is restarted after a panic.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Configuration of a continuous archive.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveOptions {
    /// Time between steps. Default: 1 s.
    pub interval: Duration,
    /// Whether to take over an archive that another server or another log has. Default: `false`.
    pub takes_over: bool,
    /// Whether [`prepare`] restores a directory without streams. Default: `false`.
    pub restores: bool,
    /// Number of journal bytes that a restore may have to read before a manifest is due. Default: 1
    /// GiB.
    pub max_replay: u64,
    /// Size from which on compacted segments are sent at once, because they are rarely merged.
    /// Default: a third of the size up to which the log merges.
    pub settled_bytes: u64,
    /// Whether to send the private keys of webhooks. Default: `true`.
    pub keys: bool,
    /// Time for which earlier states can be restored. Objects that only older states need are
    /// deleted. Default: one day.
    pub history: Duration,
    /// Maximum size of the compacted segments on the disk, in bytes. Older ones are only in the
    /// archive. The log must be opened in a [`Tier`](crate::tier::Tier). Default: no limit.
    pub local_bytes: Option<u64>,
    /// Maximum number of bytes that one step adds to the archive.
    step_bytes: u64,
}

impl Default for ArchiveOptions {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(1),
            takes_over: false,
            restores: false,
            max_replay: 1 << 30,
            settled_bytes: (1280 << 20) / 3,
            keys: true,
            history: Duration::from_secs(86_400),
            local_bytes: None,
            step_bytes: journal::STEP_BYTES,
        }
    }
}

/// An open log and its directory.
pub struct FollowedLog {
    dir: PathBuf,
    storage: Arc<LogStorage>,
    follower: JournalFollower,
}

impl FollowedLog {
    /// A log in a directory, and its follower. The log is fenced when another server takes over the
    /// archive.
    pub fn new(dir: PathBuf, storage: Arc<LogStorage>, follower: JournalFollower) -> Self {
        Self { dir, storage, follower }
    }
}

/// Keeps an archive up to date while a server runs.
pub struct Archiver {
    writer: Arc<Writer>,
    stop: watch::Sender<bool>,
    task: Mutex<JoinHandle<()>>,
}

impl Archiver {
    /// Claims the archive, and starts to follow the log. If the store does not answer, this is
    /// repeated in the background.
    ///
    /// # Errors
    ///
    /// The server may not write to the archive, or the store refuses the first request of a log
    /// that has no archive yet.
    pub async fn start(
        log: FollowedLog,
        bucket: Bucket,
        options: ArchiveOptions,
        clock: Clock,
    ) -> Result<Self, ArchiverError> {
        let FollowedLog { dir, storage, follower } = log;
        let options = ArchiveOptions { interval: options.interval.min(LONGEST_WAIT), ..options };
        let log = Arc::new(follower);
        let dir = Directory(dir);
        let nonce = storage.history().run();
        // What the last process has not sent is missing since then.
        let age = dir.complete_until().map_or(Duration::ZERO, |time| clock().since(time));
        let restorable = Instant::now().checked_sub(age).unwrap_or_else(Instant::now);
        let (progress, _) = watch::channel(Progress::new(options.takes_over, restorable));
        let writer = Writer { bucket, storage, log, dir, options, clock, nonce, progress };
        let had_archive =
            writer.dir.owner().map_err(ArchiverError::disk(writer.dir.file()))?.is_some();
        let claim = async {
            loop {
                match writer.claim().await {
                    Ok(machine::Event::Lost) => {}
                    outcome => return outcome,
                }
            }
        };
        match timeout(START_TIMEOUT, claim).await {
            Ok(Err(error)) if error.suggests_wrong_settings() && !had_archive => return Err(error),
            Ok(Err(
                error @ (ArchiverError::Refused { .. }
                | ArchiverError::Archive(ArchiveError::Unconditional(_))),
            )) => return Err(error),
            Ok(claimed) => writer.apply(claimed),
            // The loop of the steps begins with another attempt.
            Err(_) => {}
        }
        let writer = Arc::new(writer);
        let (stop, stopping) = watch::channel(false);
        let task = tokio::spawn(supervise(writer.clone(), stopping));
        Ok(Self { writer, stop, task: Mutex::new(task) })
    }

    /// The current state.
    #[must_use]
    pub fn status(&self) -> ArchiveStatus {
        self.writer.status()
    }

    /// Updates the metrics.
    pub fn measure(&self) {
        self.writer.measure();
    }

    /// Sends what is left without waiting for the interval, and continues afterwards. Returns
    /// whether the archive has everything.
    pub(crate) async fn flush(&self, limit: Duration) -> bool {
        let mut progress = self.writer.progress.subscribe();
        let mut settled = pin!(async {
            loop {
                let status = self.status();
                if status.lag.is_zero() || status.phase == ArchivePhase::Fenced {
                    return status.lag.is_zero();
                }
                // Fails only if the sender is dropped, which the writer owns.
                let _ = progress.changed().await;
            }
        });
        let hurried = async {
            loop {
                // Ends the pause before the next step, also the long one after failures.
                self.stop.send_modify(|_| {});
                if let Ok(is_complete) = timeout(steps::LAST_PAUSE, &mut settled).await {
                    return is_complete;
                }
            }
        };
        timeout(limit, hurried).await.unwrap_or(false)
    }

    /// Sends what is left, after the last commit. Returns whether the archive has everything.
    pub async fn finish(&self, limit: Duration) -> bool {
        self.stop.send_replace(true);
        let mut task = self.task.lock().await;
        if !task.is_finished() && timeout(limit, &mut *task).await.is_err() {
            // The status says what is missing.
            task.abort();
            drop((&mut *task).await);
        }
        // A seal may have begun another segment since, which has no data.
        let is_finished = self.writer.progress.borrow().is_finished;
        is_finished || self.status().lag.is_zero()
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.task.get_mut().abort();
    }
}

/// Runs both loops, and restarts them after a panic.
async fn supervise(writer: Arc<Writer>, stopping: watch::Receiver<bool>) {
    let writer = &writer;
    let stopping = &stopping;
    let run = |is_restart| async move {
        if is_restart {
            writer.apply(Ok(machine::Event::Lost));
        }
        tokio::select! {
            () = writer.send_steps(stopping.clone()) => {}
            () = writer.keep_up() => {}
        }
    };
    restart_after_panic("the archiver", RESTART_PAUSE, run).await;
    if writer.progress.borrow().is_finished {
        writer.mark_stop().await;
    }
}

#[cfg(test)]
mod tests;
