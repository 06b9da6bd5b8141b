//! The spare file: the file of a compacted segment, which the next segment overwrites. Its blocks
//! are allocated and its length stays the same, so a sync writes only the batch.
//!
//! Old data remains after the end of the new data, but is never valid, because frames are salted.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{JournalDir, SEGMENT_HEADER_BYTES, Segment, path, segment_header, write_all};
use crate::env::{Env, File};
use crate::files::frame::Salt;

/// The file extension while the file belongs to no segment.
pub(super) const UNFINISHED: &str = "tmp";

/// Page size in bytes. A batch is followed by zeros up to the end of its page: to write a part of a
/// page, the system might have to read the page first.
const PAGE_BYTES: u64 = 4 << 10;
/// Minimum number of zeros that mark the end of the written data.
pub(super) const END_BYTES: usize = 8;

/// The file of a segment that is no longer needed.
pub(crate) struct Spare {
    file: Arc<dyn File>,
    path: PathBuf,
    /// The salt of its old frames.
    salt: Salt,
}

impl Spare {
    /// Keeps the file of a segment that is no longer referenced. Returns `None` and removes the
    /// file if another process reads it, or if its content may still be in transit to a client.
    pub(crate) fn keep(
        env: &dyn Env,
        dir: &JournalDir,
        segment: Segment,
    ) -> io::Result<Option<Self>> {
        let Segment { number, salt, mut file, is_lent } = segment;
        let segment = path(&dir.path, number);
        if Arc::get_mut(&mut file).is_none() || is_lent.load(Ordering::Acquire) {
            return env.remove(&segment).map(|()| None);
        }
        // A unique name, because the previous spare file may be about to become a segment.
        let spare = Self { file, path: segment.with_extension(UNFINISHED), salt };
        env.rename(&segment, &spare.path)?;
        // Otherwise, a crash could restore the old name with the new data.
        let is_ours = dir.names.sync().and_then(|()| spare.file.is_ours());
        match is_ours {
            Ok(true) => Ok(Some(spare)),
            Ok(false) => spare.remove(env).map(|()| None),
            Err(error) => spare.remove(env).and(Err(error)),
        }
    }

    /// Uses a file of zeros for the segment with this number. `rename` moves it to a path.
    pub(crate) fn of_zeros(
        dir: &JournalDir,
        number: u64,
        rename: impl FnOnce(&Path) -> io::Result<Arc<dyn File>>,
    ) -> io::Result<Self> {
        let path = path(&dir.path, number).with_extension(UNFINISHED);
        Ok(Self { file: rename(&path)?, path, salt: Salt(0) })
    }

    /// Disk space of the file in bytes, or 0 if unknown.
    pub(crate) fn bytes(&self) -> u64 {
        self.file.len().unwrap_or_default()
    }

    /// Deletes the file.
    pub(crate) fn remove(self, env: &dyn Env) -> io::Result<()> {
        env.remove(&self.path)
    }

    /// Converts the file to a new segment. It is durable except for its name. On failure, removes
    /// the file and returns `None`.
    pub(super) fn begin(self, env: &dyn Env, path: &Path, number: u64) -> Option<Segment> {
        let salt = self.other_salt(env);
        let begun = write_all(&*self.file, &first_page(number, salt), 0)
            .and_then(|()| self.file.sync())
            .and_then(|()| env.rename(&self.path, path));
        if let Err(error) = begun {
            tracing::warn!(%error, segment = number, "cannot reuse the spare journal file");
            let _ = self.remove(env);
            return None;
        }
        Some(Segment::created(number, salt, self.file))
    }

    /// Draws a salt that invalidates all old frames. Different salts can have the same checksum.
    fn other_salt(&self, env: &dyn Env) -> Salt {
        loop {
            let salt = Salt(env.draw());
            if salt.at(0) != self.salt.at(0) {
                return salt;
            }
        }
    }
}

fn first_page(number: u64, salt: Salt) -> Vec<u8> {
    let mut page = segment_header(number, salt).to_vec();
    page.resize(zeros_until(SEGMENT_HEADER_BYTES) as usize, 0);
    page
}

/// The end of the zeros that follow a batch.
pub(super) fn zeros_until(end: u64) -> u64 {
    (end + END_BYTES as u64).next_multiple_of(PAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::read_header;
    use super::*;
    use crate::env::RealEnv;
    use crate::testing::SimEnv;

    /// Tries to keep the file of a segment after `before` was called. Returns whether it can be
    /// overwritten.
    fn keep(env: &dyn Env, before: impl FnOnce(&Segment, &Path) -> Option<Arc<dyn File>>) -> bool {
        let dir = tempfile::tempdir().unwrap();
        let journal = JournalDir::open(env, dir.path().to_owned()).unwrap();
        let at = path(dir.path(), 7);
        let file = env.create(&at).unwrap();
        write_all(&*file, b"a segment", 0).unwrap();
        let segment = Segment::created(7, Salt(1), file);
        let reader = before(&segment, &at);
        let spare = Spare::keep(env, &journal, segment).unwrap();
        assert!(!at.exists());
        assert_eq!(at.with_extension(UNFINISHED).exists(), spare.is_some());
        if let Some(reader) = reader {
            assert_eq!(reader.read(0, 100).unwrap(), b"a segment");
        }
        spare.is_some()
    }

    /// One file is kept while the other one is about to become a segment.
    #[test]
    fn two_files_may_wait_at_once() {
        let env = SimEnv::new(1);
        let at = Path::new("/journal");
        env.create_dir_all(at).unwrap();
        let journal = JournalDir::open(&env, at.to_owned()).unwrap();
        let spares = [7, 8].map(|number| {
            let file = env.create(&path(at, number)).unwrap();
            let segment = Segment::created(number, Salt(number), file);
            Spare::keep(&env, &journal, segment).unwrap().expect("no reader has it open")
        });
        for (spare, number) in spares.into_iter().zip([9, 10]) {
            let segment = spare.begin(&env, &path(at, number), number).expect("it is written");
            let found = read_header(&*env.open(&path(at, number)).unwrap()).unwrap();
            assert_eq!(found, Some((number, segment.salt)));
        }
    }

    #[test]
    fn a_file_is_overwritten_only_if_no_other_reader_can_read_it() {
        assert!(keep(&RealEnv, |_, _| None));
        assert!(
            !keep(&RealEnv, |segment, _| Some(segment.file.clone())),
            "a reader of this process"
        );
        let held = |_: &Segment, path: &Path| {
            let file = RealEnv.open_to_read(path).unwrap();
            file.hold().unwrap();
            Some(file)
        };
        assert!(!keep(&RealEnv, held), "a backup");
        let lent = |segment: &Segment, _: &Path| {
            drop(segment.lend(0, 1));
            None
        };
        assert!(!keep(&RealEnv, lent), "a client that is still sent what it held");
        let linked = |_: &Segment, path: &Path| {
            fs::hard_link(path, path.with_extension("copy")).unwrap();
            Some(RealEnv.open_to_read(&path.with_extension("copy")).unwrap())
        };
        assert!(!keep(&RealEnv, linked), "a copy by a link");
    }
}
