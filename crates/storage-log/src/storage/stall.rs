//! Notices a disk that stops completing writes. It reports no error, so nothing else would.

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Time after which waiting commits count as stalled. A slow disk needs seconds for a sync.
const STALLED_AFTER: Duration = Duration::from_secs(30);

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Measures how long the commit thread has been writing the commits that it took last.
pub(super) struct Watchdog {
    dir: PathBuf,
    writing_since: Mutex<Option<Instant>>,
}

impl Watchdog {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, writing_since: Mutex::new(None) }
    }

    #[expect(clippy::disallowed_methods, reason = "the disk works in real time")]
    pub(super) fn begin_writing(&self) {
        *self.writing_since.lock() = Some(Instant::now());
    }

    pub(super) fn end_writing(&self) {
        *self.writing_since.lock() = None;
    }

    /// Describes the stall, if there is one.
    pub(super) fn stall(&self) -> Option<String> {
        let waited = (*self.writing_since.lock())?.elapsed();
        (waited >= STALLED_AFTER).then(|| {
            let seconds = waited.as_secs();
            format!("commits have waited {seconds} s for the disk of {}", self.dir.display())
        })
    }

    /// Logs the beginning and the end of each stall, until the sender of `running` is dropped. It
    /// needs a thread of its own, because the others wait for the disk.
    pub(super) fn run(&self, running: &Receiver<()>) {
        let mut was_stalled = false;
        while running.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let stall = self.stall();
            match (&stall, was_stalled) {
                (Some(cause), false) => tracing::error!(cause, "the storage has stalled"),
                (None, true) => tracing::info!("the stall of the storage has ended"),
                _ => {}
            }
            was_stalled = stall.is_some();
        }
    }
}
