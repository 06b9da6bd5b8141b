//! Journal segments that are kept for a follower of the log.

use tokio::sync::watch;

use crate::engine::{CurrentSegment, Engine};
use crate::files::journal::JournalPosition;

/// The part of the log's files that may stay open only for the follower.
const FILES_PART: usize = 4;

impl Engine {
    /// Starts the feed with all journal segments that exist.
    pub(crate) fn follow(&self, max_backlog: u64) -> Option<watch::Receiver<JournalPosition>> {
        // No segment begins or grows in the meantime.
        let writing = self.journal.lock();
        let end = match &*writing {
            CurrentSegment::Open(journal) => {
                JournalPosition::new(journal.segment.number, journal.end())
            }
            CurrentSegment::NotCreated(number) => JournalPosition::new(*number, 0),
        };
        let segments = self.segments.read().clone();
        self.journal_dir.feed.start(segments, end, max_backlog)
    }

    /// Releases journal segments that only the follower needs, beyond its limit. Called after
    /// compaction, which removes segments.
    pub(crate) fn limit_follower(&self) {
        let max_files = self.options.max_files / FILES_PART;
        self.release_followed(u64::MAX, max_files);
    }

    /// Releases all journal segments that only the follower needs, because the disk is full.
    /// Returns `false` if there are none.
    pub(crate) fn free_followed(&self) -> bool {
        self.release_followed(0, 0)
    }

    fn release_followed(&self, max_bytes: u64, max_files: usize) -> bool {
        let exists = |number| self.segments.read().contains_key(&number);
        let released = self.journal_dir.feed.limit(max_bytes, max_files, exists);
        if released > 0 {
            tracing::warn!(released, "released journal segments that were not copied yet");
        }
        released > 0
    }
}
