//! The condition of a backend: [`StorageHealth`], with reasons.

use std::fmt;

use crate::StorageError;

/// The condition of a backend. Without problems, commits can be expected to succeed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageHealth {
    problems: Vec<StorageProblem>,
}

/// One reason why a backend is unhealthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorageProblem {
    /// The kind of the problem.
    pub kind: StorageProblemKind,
    /// The failed operation, its file or connection, and the reason.
    pub detail: String,
}

/// The kinds of problems that a backend has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StorageProblemKind {
    /// A write or a sync failed. The backend writes nothing until it is reopened.
    Failed,
    /// The data directory was removed or replaced.
    Gone,
    /// Another process or node owns the data now.
    Fenced,
    /// There is no space for new data.
    Full,
    /// A temporary shortage prevents writes.
    Shortage,
    /// Commits have waited for the disk for a long time, without failing.
    Hanging,
    /// Background work fails and is retried, so the storage grows.
    Stalled,
    /// Background work has stopped until the data is repaired or the storage is reopened.
    Stopped,
    /// A replica may acknowledge data that a power failure would lose.
    Unsynced,
}

impl StorageHealth {
    /// Creates a condition without problems.
    pub fn healthy() -> Self {
        Self::default()
    }

    /// Adds a problem.
    #[must_use]
    pub fn with(mut self, kind: StorageProblemKind, detail: impl Into<String>) -> Self {
        self.problems.push(StorageProblem { kind, detail: detail.into() });
        self
    }

    /// All problems.
    pub fn problems(&self) -> &[StorageProblem] {
        &self.problems
    }

    /// Whether there are no problems.
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty()
    }

    /// Returns the error that a commit would get now, if it is known to fail.
    pub fn writable(&self) -> Result<(), StorageError> {
        let stops = self.problems.iter().find(|problem| problem.kind.stops_writes());
        stops.map_or(Ok(()), |problem| Err(problem.error()))
    }
}

impl StorageProblem {
    fn error(&self) -> StorageError {
        match self.kind {
            StorageProblemKind::Full => StorageError::Full,
            StorageProblemKind::Fenced => StorageError::Fenced,
            // The error is known before a commit starts.
            _ => StorageError::NotReady(self.detail.clone()),
        }
    }
}

impl StorageProblemKind {
    /// Whether no commit succeeds while a backend has a problem of this kind.
    pub fn stops_writes(self) -> bool {
        match self {
            Self::Failed
            | Self::Gone
            | Self::Fenced
            | Self::Full
            | Self::Shortage
            | Self::Hanging => true,
            Self::Stalled | Self::Stopped | Self::Unsynced => false,
        }
    }

    /// A stable name, such as `storage_full`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "storage_failed",
            Self::Gone => "storage_gone",
            Self::Fenced => "storage_fenced",
            Self::Full => "storage_full",
            Self::Shortage => "storage_shortage",
            Self::Hanging => "storage_hanging",
            Self::Stalled => "storage_stalled",
            Self::Stopped => "storage_stopped",
            Self::Unsynced => "storage_unsynced",
        }
    }
}

impl fmt::Display for StorageProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.as_str(), self.detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_some_problems_stop_writes() {
        assert_eq!(StorageHealth::healthy().writable(), Ok(()));
        let stalled = StorageHealth::healthy().with(StorageProblemKind::Stalled, "compaction");
        assert_eq!((stalled.is_healthy(), stalled.writable()), (false, Ok(())));
        let full = stalled.with(StorageProblemKind::Full, "the disk");
        assert_eq!(full.writable(), Err(StorageError::Full));
        assert_eq!(full.problems().len(), 2);
    }
}
