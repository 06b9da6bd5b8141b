//! The condition of the log: problems that prevent writes, and background work that has stopped.

use std::io;
use std::mem::DropGuard;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use streamkeeper_storage::{IoFailure, StorageError, StorageHealth, StorageProblemKind};

use super::pace;
use crate::engine::{CurrentSegment, Engine, LogOptions};

/// The reason why a closed log refuses a call.
pub(crate) const CLOSED: &str = "the log is closed";

/// The current problems of the log.
#[derive(Default)]
pub(crate) struct Condition {
    /// A write or a sync failed. This is final.
    poisoned: RwLock<Option<(StorageProblemKind, String)>>,
    /// The last commit failed because the disk was full.
    full: AtomicBool,
    /// The last commit failed because of a temporary shortage.
    shortage: RwLock<Option<String>>,
    /// The reason why the next journal segment cannot be created, so that the current one keeps
    /// growing.
    unsealed: RwLock<Option<String>>,
    /// The sealed journal segment that compaction cannot read because it is damaged.
    damaged: RwLock<Option<u64>>,
    /// A client waits for an erasure.
    erasing: AtomicBool,
}

impl Condition {
    /// Marks an erasure as running until the guard is dropped.
    pub(crate) fn begin_erasing(&self) -> impl Drop {
        self.erasing.store(true, Ordering::Relaxed);
        DropGuard::new(&self.erasing, |erasing| erasing.store(false, Ordering::Relaxed))
    }

    pub(crate) fn is_erasing(&self) -> bool {
        self.erasing.load(Ordering::Relaxed)
    }

    pub(crate) fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
    }

    fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    pub(crate) fn set_unsealed(&self, reason: Option<String>) {
        *self.unsealed.write() = reason;
    }

    pub(crate) fn is_unsealed(&self) -> bool {
        self.unsealed.read().is_some()
    }

    /// Records the damaged journal segment that stops compaction, or that there is none. Returns
    /// whether this is new.
    pub(crate) fn set_damaged(&self, number: Option<u64>) -> bool {
        std::mem::replace(&mut *self.damaged.write(), number) != number
    }

    /// Records a successful write, which ends any shortage.
    pub(crate) fn wrote(&self) {
        if self.shortage.read().is_some() {
            *self.shortage.write() = None;
        }
    }
}

impl Engine {
    /// Fails once a write or a sync has failed: the content of the disk is unknown then, and a
    /// later successful sync proves nothing. Commits refused for this reason were not written.
    pub(crate) fn health(&self) -> Result<(), StorageError> {
        match &*self.condition.poisoned.read() {
            None => Ok(()),
            Some((_, reason)) => Err(StorageError::NotReady(reason.clone())),
        }
    }

    /// Fails once the log is closed, because its successor may overwrite the open files.
    pub(crate) fn check_open(&self) -> Result<(), StorageError> {
        if self.is_closing() { Err(StorageError::NotReady(CLOSED.into())) } else { Ok(()) }
    }

    /// Stops all further writes and unlocks the directory. The threads must have ended.
    pub(crate) fn release_directory(&self) {
        self.free_spare();
        // Waits for a caller that is sealing a segment.
        let _writing = self.journal.lock();
        self.condition.poisoned.write().get_or_insert((StorageProblemKind::Failed, CLOSED.into()));
        self.lock.write().take();
    }

    /// Number of journal bytes that wait for compaction, counted in whole segments.
    pub(crate) fn backlog(&self) -> u64 {
        let sealed = self.segments.read().len().saturating_sub(1) as u64;
        // A health check must not wait for a sync.
        let written = match self.journal.try_lock().as_deref() {
            Some(CurrentSegment::Open(journal)) => journal.end(),
            Some(CurrentSegment::NotCreated(_)) | None => 0,
        };
        sealed.saturating_mul(self.options.segment_bytes).saturating_add(written)
    }

    /// Maximum number of journal bytes that may wait for compaction.
    pub(crate) fn max_backlog(&self) -> u64 {
        let LogOptions { max_journal_bytes, max_files, segment_bytes, .. } = self.options;
        let of_files = (max_files as u64 / 2).saturating_mul(segment_bytes);
        max_journal_bytes.min(of_files).max(2 * segment_bytes)
    }

    /// Fails if too much of the journal waits for compaction, which costs memory, and time at the
    /// next start.
    pub(crate) fn check_backlog(&self) -> Result<(), StorageError> {
        let waiting = self.backlog();
        let limit = self.max_backlog();
        if waiting < limit {
            return Ok(());
        }
        let what =
            format!("{waiting} bytes of the journal wait for compaction; the limit is {limit}");
        Err(StorageError::NotReady(what))
    }

    /// Fails if the log has too many files open, because other parts need descriptors, too. Merging
    /// reduces the number.
    pub(crate) fn check_files(&self) -> Result<(), StorageError> {
        let files = self.compacted.read().len() + self.segments.read().len();
        let limit = self.options.max_files;
        if files < limit {
            return Ok(());
        }
        Err(StorageError::NotReady(format!("the log has {files} files open; the limit is {limit}")))
    }

    /// Pauses after a batch of `bytes` if compaction is far behind, so that later commits are
    /// delayed rather than refused.
    pub(crate) fn throttle(&self, bytes: u64) {
        let most = self.options.compaction_bytes_per_second;
        let pause = pace::throttle(bytes, self.backlog(), self.max_backlog(), most);
        if !pause.is_zero() && !self.is_closing() {
            metrics::counter!("streamkeeper_commits_held_up_total").increment(1);
            self.pauses.add(&*self.env, pause);
        }
    }

    /// All current problems with their reasons.
    pub(crate) fn problems(&self) -> StorageHealth {
        let mut health = StorageHealth::healthy();
        if let Some((kind, reason)) = &*self.condition.poisoned.read() {
            health = health.with(*kind, reason.clone());
        } else if let Err(reason) = self.check_directory() {
            health = health.with(StorageProblemKind::Gone, reason);
        }
        if self.is_short_of_space() {
            let detail = format!("no space is left in {}", self.dir.display());
            health = health.with(StorageProblemKind::Full, detail);
        }
        for shortage in [self.check_backlog(), self.check_files()] {
            if let Err(error) = shortage {
                health = health.with(StorageProblemKind::Shortage, error.to_string());
            }
        }
        if let Some(reason) = &*self.condition.shortage.read() {
            health = health.with(StorageProblemKind::Shortage, reason.clone());
        }
        if let Some(reason) = &*self.condition.unsealed.read() {
            health = health.with(StorageProblemKind::Stalled, reason.clone());
        }
        if let Some(number) = self.unreadable_segment.or(*self.condition.damaged.read()) {
            let detail = format!(
                "journal segment {number:x} is damaged, so nothing is compacted and the journal \
                 grows; `streamkeeper log check DIR --repair` repairs it"
            );
            health = health.with(StorageProblemKind::Stopped, detail);
        }
        if self.merging_stopped.load(Ordering::Relaxed) {
            let detail = "segments are not merged until the log is repaired or reopened";
            health = health.with(StorageProblemKind::Stopped, detail);
        }
        health
    }

    /// Whether there is no space for new data.
    pub(crate) fn is_short_of_space(&self) -> bool {
        self.reserve.exists() && (self.condition.is_full() || !self.reserve.is_whole())
    }

    /// Fails if the directory of the log was moved or replaced: new data could be lost.
    pub(crate) fn check_place(&self) -> Result<(), StorageError> {
        self.check_directory().map_err(StorageError::NotReady)
    }

    fn check_directory(&self) -> Result<(), String> {
        let lock = self.lock.read().clone().ok_or(CLOSED)?;
        lock.check().map_err(|error| gone(&self.dir, &error))?;
        self.journal_dir.check().map_err(|error| gone(&self.journal_dir.path, &error))
    }

    /// Records a temporary shortage. Nothing was written.
    pub(crate) fn record_shortage(&self, what: &str, error: &io::Error) -> StorageError {
        let reason = format!("{what}: {error}");
        tracing::warn!(%error, what, "temporary shortage, cannot write to the log");
        *self.condition.shortage.write() = Some(reason.clone());
        StorageError::NotReady(reason)
    }

    /// Stops all further writes. Returns the reason.
    pub(crate) fn poison(&self, what: &str, error: &io::Error) -> String {
        let reason =
            format!("{what} failed, and nothing is written until the log is reopened: {error}");
        tracing::error!(%error, what, class = ?IoFailure::of(error), "log poisoned");
        let kind = match error.kind() {
            io::ErrorKind::NotFound => StorageProblemKind::Gone,
            _ => StorageProblemKind::Failed,
        };
        self.condition.poisoned.write().get_or_insert((kind, reason.clone()));
        reason
    }
}

/// Reports damage in a file of the log, once for each file or frame.
pub(crate) fn report_damage(what: &str) {
    metrics::counter!("streamkeeper_log_damage_total").increment(1);
    tracing::error!(
        what,
        "damage found in the log; `streamkeeper log check DIR --repair` repairs it"
    );
}

/// Describes why a directory is not usable.
fn gone(dir: &Path, error: &io::Error) -> String {
    let dir = dir.display();
    match error.kind() {
        io::ErrorKind::NotFound => format!("{dir} was removed or replaced"),
        io::ErrorKind::WouldBlock => format!("{dir} is in use by another process"),
        _ => format!("{dir} cannot be accessed: {error}"),
    }
}
