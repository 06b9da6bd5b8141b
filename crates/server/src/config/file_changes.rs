//! Detects changes of files.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// Files that are checked regularly.
#[derive(Debug)]
pub(crate) struct WatchedFiles {
    paths: Vec<PathBuf>,
    seen: Mutex<Vec<Option<Version>>>,
}

/// Identifies a version of a file. A replaced file has another inode, and an edited file another
/// modification time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Version {
    inode: u64,
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl From<Metadata> for Version {
    fn from(found: Metadata) -> Self {
        Self {
            inode: found.ino(),
            size: found.size(),
            modified: (found.mtime(), found.mtime_nsec()),
            changed: (found.ctime(), found.ctime_nsec()),
        }
    }
}

impl WatchedFiles {
    /// Records the current versions. Call it before reading the files.
    pub(crate) fn new<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Self {
        let paths: Vec<PathBuf> = paths.into_iter().map(Path::to_owned).collect();
        let version = |path: &PathBuf| std::fs::metadata(path).ok().map(Version::from);
        let seen = paths.iter().map(version).collect();
        Self { paths, seen: Mutex::new(seen) }
    }

    /// Whether any file has changed since the last call.
    pub(crate) async fn changed(&self) -> bool {
        let mut found = Vec::with_capacity(self.paths.len());
        for path in &self.paths {
            found.push(tokio::fs::metadata(path).await.ok().map(Version::from));
        }
        let mut seen = self.seen.lock();
        let changed = *seen != found;
        *seen = found;
        changed
    }
}
