//! The space on the file system of the data directory.

use std::path::Path;

/// A disk is nearly full if less than this fraction (1/10) is free, and also less than
/// [`AMPLE_BYTES`].
const FREE_PART: u64 = 10;

/// Free space that causes no warning, however large the disk is.
const AMPLE_BYTES: u64 = 1 << 30;

/// The size and the free space of a file system, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DiskSpace {
    pub(crate) size: u64,
    pub(crate) free: u64,
}

impl DiskSpace {
    /// Asks the file system of a directory; `None` if that fails.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let found = rustix::fs::statvfs(dir).ok()?;
        Some(Self {
            size: found.f_blocks.saturating_mul(found.f_frsize),
            free: found.f_bavail.saturating_mul(found.f_frsize),
        })
    }

    pub(crate) fn is_nearly_full(self) -> bool {
        self.free < AMPLE_BYTES.min(self.size / FREE_PART)
    }
}
