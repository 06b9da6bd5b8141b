//! Tiering: reads the compacted segments that are only in the archive.
//!
//! Such a segment leaves a stub on the disk. [`Tier`] is the file system of the log, and opens a
//! stub as the whole segment. So reading and merging need not know where the messages are. A failed
//! request is an I/O error, which the log reports as temporary, never as damage.
//!
//! A read fails with 503 if it waits longer than 10 s, or if `--archive-reads` others are waiting.
//! Erasing, retention, forks and subscriptions fail in the same way if they need offloaded
//! messages. `--archive-restore` downloads the newest segments, up to `--local-bytes`, and creates
//! stubs for the rest.

mod file;
mod pieces;
pub(crate) mod transfer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_storage_log::env::{Directory, DiskSpace, Env, File, LockGuard, RealEnv};

use self::pieces::Pieces;
use crate::bucket::Bucket;

/// Limits for reads from the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierOptions {
    /// Memory for pieces of segments, in bytes. Default: 64 MiB.
    pub cache_bytes: u64,
    /// Maximum number of reads that wait for the store, each on a thread. Further ones fail at
    /// once. Default: 64.
    pub max_reads: usize,
    /// Maximum wait of a read for its next piece. Default: 10 s.
    pub timeout: Duration,
}

impl Default for TierOptions {
    fn default() -> Self {
        Self { cache_bytes: 64 << 20, max_reads: 64, timeout: Duration::from_secs(10) }
    }
}

/// The file system of a log whose older compacted segments may be only in its archive. Cheap to
/// clone.
#[derive(Clone)]
pub struct Tier {
    pieces: Arc<Pieces>,
}

impl Tier {
    /// Reads from an archive. The requests run on the current runtime.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn new(bucket: Bucket, options: TierOptions) -> Self {
        Self { pieces: Arc::new(Pieces::new(bucket, options)) }
    }

    /// Updates the metrics.
    pub fn measure(&self) {
        self.pieces.measure();
    }
}

impl Env for Tier {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        file::resolve(RealEnv.open(path)?, path, &self.pieces)
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        file::resolve(RealEnv.open_to_read(path)?, path, &self.pieces)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealEnv.create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        RealEnv.create(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        RealEnv.list(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealEnv.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealEnv.remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        RealEnv.sync_dir(path)
    }

    fn open_dir(&self, path: &Path) -> io::Result<Arc<dyn Directory>> {
        RealEnv.open_dir(path)
    }

    fn space(&self, path: &Path) -> Option<DiskSpace> {
        RealEnv.space(path)
    }

    fn draw(&self) -> u64 {
        RealEnv.draw()
    }

    fn pause(&self, duration: Duration) {
        RealEnv.pause(duration);
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        RealEnv.lock(path)
    }

    fn lock_to_read(&self, path: &Path) -> io::Result<Option<Box<dyn LockGuard>>> {
        RealEnv.lock_to_read(path)
    }
}
