//! The decision at the start: whether a server may write to an archive.

use crate::format::{ArchiveId, WriterKind};

/// The term that a directory has claimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) id: ArchiveId,
    pub(super) term: u64,
}

/// The writer of the newest step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Writer {
    pub(super) id: ArchiveId,
    pub(super) term: u64,
    pub(super) kind: WriterKind,
}

/// The relation of the log to the newest step of the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// The log has the bytes of the step, and the journal after them.
    Complete,
    /// The log has filed the segment of the step, so the journal after it may be incomplete.
    Filed,
    /// The log ends before the step.
    Short,
    /// The log has another segment in the place of the step's.
    Other,
}

/// The way in which a server begins to write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// The next step follows the newest one.
    Continue,
    /// A new term begins, with a complete copy.
    Claim,
}

/// The reason why a server may not write to an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveRefusal {
    /// Another server or another log has the archive.
    #[error(
        "another server writes to this archive, or it belongs to another log. Stop that server and \
         give --archive-take-over once, or choose another prefix"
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
}

/// Decides how a log continues an archive.
pub(super) fn decide(
    owner: Option<Owner>,
    newest: Writer,
    reach: Reach,
    takes_over: bool,
) -> Result<Start, ArchiveRefusal> {
    let claimed = owner.filter(|owner| owner.id == newest.id).map(|owner| owner.term);
    if claimed > Some(newest.term) {
        // The claim was interrupted, or the directory was just restored.
        return Ok(Start::Claim);
    }
    match (claimed == Some(newest.term), reach) {
        (true, Reach::Complete) => Ok(Start::Continue),
        (true, Reach::Filed) => Ok(Start::Claim),
        // Backups of this log: no server writes there.
        (false, Reach::Complete) if newest.kind == WriterKind::Backup => Ok(Start::Claim),
        _ if takes_over => Ok(Start::Claim),
        (true, Reach::Short) => Err(ArchiveRefusal::Older),
        (true, Reach::Other) | (false, _) => Err(ArchiveRefusal::Taken),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_owner_goes_on_without_taking_over() {
        let id = ArchiveId(1);
        let server = Writer { id, term: 5, kind: WriterKind::Server };
        let backup = Writer { kind: WriterKind::Backup, ..server };
        let owner = |term| Some(Owner { id, term });
        let other = Some(Owner { id: ArchiveId(2), term: 9 });
        for (owner, newest, reach, expected) in [
            (owner(5), server, Reach::Complete, Ok(Start::Continue)),
            (owner(5), server, Reach::Filed, Ok(Start::Claim)),
            (owner(5), server, Reach::Short, Err(ArchiveRefusal::Older)),
            (owner(5), server, Reach::Other, Err(ArchiveRefusal::Taken)),
            (owner(6), server, Reach::Complete, Ok(Start::Claim)),
            // The newest step began a term that has no complete copy.
            (owner(6), server, Reach::Short, Ok(Start::Claim)),
            // Another server has taken over, or the directory is a restored copy.
            (owner(4), server, Reach::Complete, Err(ArchiveRefusal::Taken)),
            (None, server, Reach::Complete, Err(ArchiveRefusal::Taken)),
            (other, server, Reach::Filed, Err(ArchiveRefusal::Taken)),
            (None, backup, Reach::Complete, Ok(Start::Claim)),
            (None, backup, Reach::Filed, Err(ArchiveRefusal::Taken)),
            (None, backup, Reach::Short, Err(ArchiveRefusal::Taken)),
        ] {
            let case = format!("{owner:?} {newest:?} {reach:?}");
            assert_eq!(decide(owner, newest, reach, false), expected, "{case}");
            let taking_over = expected.or(Ok(Start::Claim));
            assert_eq!(decide(owner, newest, reach, true), taking_over, "{case}");
        }
    }
}
