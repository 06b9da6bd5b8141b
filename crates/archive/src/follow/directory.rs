//! Files in the directory of the log that concern its archive.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::{fs, str};

use streamkeeper_protocol::Timestamp;

use super::trouble::Trouble;
use crate::format::{ArchiveId, Keys, StoredKey};

/// The file with the archive that the log belongs to, and its term. Its modification time is that
/// up to which the archive is complete.
const OWNER: &str = "ARCHIVE";
const KEYS: &str = "keys";
const FORMAT: &str = "FORMAT";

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
    /// The term that this directory has claimed. A damaged file counts as none: then only a
    /// take-over continues the archive.
    pub(super) fn owner(&self) -> Result<Option<Owner>, Trouble> {
        let path = self.0.join(OWNER);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(Trouble::disk(&path))?,
        };
        let owner = text.trim_end().split_once(' ').and_then(|(id, term)| {
            let id = ArchiveId(u128::from_str_radix(id, 16).ok()?);
            Some(Owner { id, term: term.parse().ok()? })
        });
        Ok(owner)
    }

    /// Records a claim durably, or that there is none.
    pub(super) fn set_owner(&self, owner: Option<Owner>) -> Result<(), Trouble> {
        let path = self.0.join(OWNER);
        let new = path.with_extension("tmp");
        let write = || {
            match owner {
                Some(Owner { id, term }) => {
                    let complete_until = fs::metadata(&path).and_then(|found| found.modified());
                    let mut file = fs::File::create(&new)?;
                    writeln!(file, "{id} {term}")?;
                    if let Ok(time) = complete_until {
                        file.set_modified(time)?;
                    }
                    file.sync_all()?;
                    fs::rename(&new, &path)?;
                }
                None => fs::remove_file(&path)?,
            }
            fs::File::open(&self.0)?.sync_all()
        };
        write().map_err(Trouble::disk(&path))
    }

    /// The time up to which the archive is complete; `None` if there is none.
    pub(super) fn complete_until(&self) -> Option<Timestamp> {
        fs::metadata(self.0.join(OWNER)).and_then(|found| found.modified()).ok().map(Into::into)
    }

    /// Records the time up to which the archive is complete. It need not be durable: an older one
    /// only makes the next process report a longer delay.
    pub(super) fn set_complete_until(&self, time: Timestamp) -> Result<(), Trouble> {
        let path = self.0.join(OWNER);
        let file = fs::File::options().write(true).open(&path);
        file.and_then(|file| file.set_modified(time.into())).map_err(Trouble::disk(&path))
    }

    /// The version of the log's files.
    pub(super) fn format(&self) -> Result<u64, Trouble> {
        let path = self.0.join(FORMAT);
        let read = || {
            let text = fs::read_to_string(&path)?;
            let version = text.trim_end().rsplit(' ').next().and_then(|text| text.parse().ok());
            version.ok_or_else(|| io::Error::from(ErrorKind::InvalidData))
        };
        read().map_err(Trouble::disk(&path))
    }

    /// The private keys of webhooks; `None` if there are none.
    pub(super) fn keys(&self) -> Result<Option<Keys>, Trouble> {
        let dir = self.0.join(KEYS);
        let files = match files(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            files => files.map_err(Trouble::disk(&dir))?,
        };
        Ok(Some(Keys::new(files)).filter(|keys| !keys.files.is_empty()))
    }
}

fn files(dir: &Path) -> io::Result<Vec<StoredKey>> {
    let file = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        Ok(StoredKey { name, content: fs::read(entry.path())? })
    };
    fs::read_dir(dir)?.map(file).collect()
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
