//! [`StorageStats`], the figures of a backend for operators.

use serde::Serialize;

use crate::DurationCounts;

/// Figures of a backend. Fields that do not apply to a backend are zero.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct StorageStats {
    /// Stored streams, including soft-deleted ones.
    pub streams: u64,
    /// The journal, which receives every commit.
    pub journal: FileStats,
    /// Sealed journal segments that wait for compaction: the lag of compaction.
    pub uncompacted: FileStats,
    /// Segments, in which messages are sorted by stream.
    pub segments: FileStats,
    /// Bytes in segments that no stream needs any more: unreadable messages, and the
    /// names, states and tombstones of ended streams. Merging reclaims them.
    pub garbage_bytes: u64,
    /// The cache of segment blocks.
    pub cache: CacheStats,
    /// Time to write and sync a batch of commits.
    pub commits: DurationCounts,
}

/// The size of the messages that a backend has to keep, in bytes. Each message counts once, however
/// many forks read it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DataSizes {
    /// Messages that can be read in the stream that stores them.
    pub readable_bytes: u64,
    /// Messages that their stream has trimmed or deleted, and that remain for its forks.
    pub fork_bytes: u64,
}

/// Number and size of files of one kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct FileStats {
    /// Number of files.
    pub files: u64,
    /// Total size in bytes.
    pub bytes: u64,
}

/// Counters of a cache since it was opened, and its size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct CacheStats {
    /// Reads that were served from the cache.
    pub hits: u64,
    /// Reads that were not.
    pub misses: u64,
    /// Bytes in the cache.
    pub bytes: u64,
}

impl StorageStats {
    /// Adds the figures of another backend.
    #[doc(hidden)]
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        let files = |first: FileStats, second: FileStats| FileStats {
            files: first.files + second.files,
            bytes: first.bytes + second.bytes,
        };
        Self {
            streams: self.streams + other.streams,
            journal: files(self.journal, other.journal),
            uncompacted: files(self.uncompacted, other.uncompacted),
            segments: files(self.segments, other.segments),
            garbage_bytes: self.garbage_bytes + other.garbage_bytes,
            cache: CacheStats {
                hits: self.cache.hits + other.cache.hits,
                misses: self.cache.misses + other.cache.misses,
                bytes: self.cache.bytes + other.cache.bytes,
            },
            commits: self.commits.plus(&other.commits),
        }
    }
}

impl FileStats {
    /// Adds one file.
    #[must_use]
    pub fn with(self, bytes: u64) -> Self {
        Self { files: self.files + 1, bytes: self.bytes + bytes }
    }
}
