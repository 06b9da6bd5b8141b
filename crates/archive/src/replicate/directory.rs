//! The file in the directory of the log that names its archive.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;

use streamkeeper_protocol::Timestamp;
use streamkeeper_storage::durable::{Draft, SHARED};

use crate::format::ArchiveId;

/// The file with the archive that the log belongs to, and its term. Its modification time is that
/// up to which the archive is complete.
const OWNER: &str = "ARCHIVE";

/// The term that a directory has claimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) id: ArchiveId,
    pub(super) term: u64,
}

/// The directory of a log. All functions block on the disk.
#[derive(Debug, Clone)]
pub(super) struct Directory(pub(super) PathBuf);

impl Directory {
    /// The path of the file with the claim.
    pub(super) fn file(&self) -> PathBuf {
        self.0.join(OWNER)
    }

    /// The term that this directory has claimed. A damaged file counts as none: then only a
    /// take-over continues the archive.
    pub(super) fn owner(&self) -> io::Result<Option<Owner>> {
        let text = match fs::read_to_string(self.file()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let owner = text.trim_end().split_once(' ').and_then(|(id, term)| {
            let id = ArchiveId(u128::from_str_radix(id, 16).ok()?);
            Some(Owner { id, term: term.parse().ok()? })
        });
        Ok(owner)
    }

    /// Records a claim durably, or that there is none.
    pub(super) fn set_owner(&self, owner: Option<Owner>) -> io::Result<()> {
        let Some(Owner { id, term }) = owner else {
            fs::remove_file(self.file())?;
            return fs::File::open(&self.0)?.sync_all();
        };
        let (draft, mut file) = Draft::file(&self.file(), SHARED)?;
        writeln!(file, "{id} {term}")?;
        self.complete_until().map_or(Ok(()), |time| file.set_modified(time.into()))?;
        draft.finish()
    }

    /// The time up to which the archive is complete; `None` if there is none.
    pub(super) fn complete_until(&self) -> Option<Timestamp> {
        fs::metadata(self.file()).and_then(|found| found.modified()).ok().map(Into::into)
    }

    /// Records the time up to which the archive is complete. It need not be durable: an older one
    /// only makes the next process report a longer delay.
    pub(super) fn set_complete_until(&self, time: Timestamp) -> io::Result<()> {
        fs::File::options().write(true).open(self.file())?.set_modified(time.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_read_as_it_was_written() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = Directory(temporary.path().to_owned());
        assert_eq!(dir.owner().unwrap(), None);
        let owner = |term| Some(Owner { id: ArchiveId(u128::MAX - 1), term });
        for owner in [owner(1), owner(2)] {
            dir.set_owner(owner).unwrap();
            assert_eq!(dir.owner().unwrap(), owner);
        }
        let time = Timestamp::from_millis(1_000_000);
        dir.set_complete_until(time).unwrap();
        dir.set_owner(owner(3)).unwrap();
        assert_eq!(dir.complete_until(), Some(time), "a claim archives nothing");
        dir.set_owner(None).unwrap();
        assert_eq!((dir.owner().unwrap(), dir.complete_until()), (None, None));
        fs::write(temporary.path().join(OWNER), "damaged").unwrap();
        assert_eq!(dir.owner().unwrap(), None);
    }
}
