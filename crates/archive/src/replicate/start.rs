//! The decision at the start: whether a server may write to an archive, or must restore it.

/// The data directory, compared with the newest state of the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Local {
    /// It has no log.
    Empty,
    /// Its log has no streams, and has never had an archive.
    Unused,
    /// Its log has everything that the state has.
    Complete,
    /// It has the same log, but lacks a part of the state.
    Older,
    /// It has another log.
    Other,
}

/// The last writer of the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Remote {
    /// No log was written to it.
    Empty,
    /// A backup, so no server writes there.
    Backups,
    /// A server on this directory.
    Own,
    /// A server on another directory, which may still run.
    Foreign,
}

/// The flags that permit a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Permits {
    pub(super) restores: bool,
    pub(super) takes_over: bool,
}

/// The way in which a server starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// It writes its log to the archive, and no archived data is lost.
    Write,
    /// It restores the archive first.
    Restore,
    /// It replaces the newest state by a log that lacks a part of it.
    GiveUp,
}

/// The reason why a server may not write to an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveRefusal {
    /// Another server or another log has the archive.
    #[error(
        "another server writes to this archive, or it belongs to another log. Choose another \
         prefix, or restore it into an empty directory. --archive-take-over, given once, stops that \
         server and gives up the archived data that this log lacks"
    )]
    Taken,
    /// The log ends before the archive does, for example because the disk was reset to an old
    /// snapshot.
    #[error(
        "the archive has newer data than this log. Restore it into an empty directory, or give \
         --archive-take-over once to go on without that data"
    )]
    Older,
    /// The log has stubs, and the archive lacks their segments.
    #[error(
        "the older history of this log is only in object storage (--local-bytes), and this archive \
         lacks it. Give the URL that the log had before, or restore its archive into an empty \
         directory"
    )]
    Elsewhere,
    /// The data directory has no streams, and the archive has a log.
    #[error(
        "the archive has a log, but --data-dir has no streams. Give --archive-restore to restore \
         it, or choose another prefix"
    )]
    NotRestored,
    /// The log has stubs whose segments the archive has deleted, or may be deleting.
    #[error(
        "this directory is a copy from before --archive-history, and the archive no longer keeps \
         files that have left its disk (--local-bytes). Restore the archive into an empty directory"
    )]
    Expired,
}

/// Decides how a server starts. `docs/operations/object-storage.md` shows this as a table.
pub(super) fn decide(
    local: Local,
    remote: Remote,
    permits: Permits,
) -> Result<Start, ArchiveRefusal> {
    match (local, remote) {
        (_, Remote::Empty) | (Local::Complete, Remote::Own | Remote::Backups) => Ok(Start::Write),
        (Local::Empty | Local::Unused, _) if permits.restores => Ok(Start::Restore),
        (Local::Complete, _) if permits.takes_over => Ok(Start::Write),
        (Local::Unused | Local::Older | Local::Other, _) if permits.takes_over => Ok(Start::GiveUp),
        (Local::Empty | Local::Unused, _) => Err(ArchiveRefusal::NotRestored),
        (Local::Older, Remote::Own | Remote::Backups) => Err(ArchiveRefusal::Older),
        (Local::Complete | Local::Older | Local::Other, _) => Err(ArchiveRefusal::Taken),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_start_has_its_outcome() {
        use ArchiveRefusal::{NotRestored, Older, Taken};
        use Start::{GiveUp, Restore, Write};
        let any = &[Remote::Backups, Remote::Own, Remote::Foreign][..];
        let (free, foreign) = any.split_at(2);
        // Without a flag, with --archive-restore, with --archive-take-over, and with both.
        for (local, remotes, expected) in [
            (Local::Empty, any, [Err(NotRestored), Ok(Restore), Err(NotRestored), Ok(Restore)]),
            (Local::Unused, any, [Err(NotRestored), Ok(Restore), Ok(GiveUp), Ok(Restore)]),
            (Local::Complete, free, [Ok(Write); 4]),
            (Local::Complete, foreign, [Err(Taken), Err(Taken), Ok(Write), Ok(Write)]),
            (Local::Older, free, [Err(Older), Err(Older), Ok(GiveUp), Ok(GiveUp)]),
            (Local::Older, foreign, [Err(Taken), Err(Taken), Ok(GiveUp), Ok(GiveUp)]),
            (Local::Other, any, [Err(Taken), Err(Taken), Ok(GiveUp), Ok(GiveUp)]),
        ] {
            for (flags, expected) in expected.into_iter().enumerate() {
                let permits = Permits { restores: flags & 1 != 0, takes_over: flags & 2 != 0 };
                for remote in remotes {
                    assert_eq!(
                        decide(local, *remote, permits),
                        expected,
                        "{local:?} {remote:?} {permits:?}"
                    );
                }
                assert_eq!(decide(local, Remote::Empty, permits), Ok(Write));
            }
        }
    }
}
