//! The journal of a restored log: the parts of the steps, joined.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;

use bytes::Bytes;

use super::files::{Files, checksum_of};
use crate::ArchiveError;
use crate::bucket::Bucket;
use crate::format::{Content, Manifest, Name, Part, Unreadable, checksum};

/// The journal files while they are written.
pub(super) struct Journal<'a> {
    manifest: &'a Manifest,
    files: &'a Files,
    /// The open segments, each with the position up to which it is written.
    written: BTreeMap<u64, (File, u64)>,
}

impl<'a> Journal<'a> {
    pub(super) fn new(manifest: &'a Manifest, files: &'a Files) -> Self {
        Self { manifest, files, written: BTreeMap::new() }
    }

    /// Writes a part to its position.
    pub(super) fn write(&mut self, part: &Part, bytes: &[u8]) -> Result<(), ArchiveError> {
        let path = self.files.journal(part.segment);
        let failed = ArchiveError::disk(&path);
        let (file, end) = match self.written.entry(part.segment) {
            std::collections::btree_map::Entry::Occupied(written) => written.into_mut(),
            std::collections::btree_map::Entry::Vacant(new) => {
                let mut options = OpenOptions::new();
                let file = options.read(true).write(true).create(true).truncate(true).open(&path);
                new.insert((file.map_err(&failed)?, 0))
            }
        };
        if part.from > *end {
            let missing = io::Error::other("the archive lacks a part of this journal segment");
            return Err(failed(missing));
        }
        file.write_all_at(bytes, part.from).map_err(&failed)?;
        *end = part.end().max(*end);
        Ok(())
    }

    /// Truncates the segments to the ends in the manifest, and verifies their checksums.
    pub(super) fn verify(&mut self, bucket: &Bucket) -> Result<(), ArchiveError> {
        for end in &self.manifest.journal {
            let path = self.files.journal(end.segment);
            let failed = ArchiveError::disk(&path);
            let file = File::options().write(true).create(true).truncate(false).open(&path);
            let file = file.map_err(&failed)?;
            let has_all = file.metadata().map_err(&failed)?.len() >= end.end;
            file.set_len(end.end).map_err(&failed)?;
            if let Some((_, written)) = self.written.get_mut(&end.segment) {
                *written = end.end;
            }
            let file = File::open(&path).map_err(&failed)?;
            if !has_all || checksum_of(file).map_err(&failed)? != end.checksum {
                let name = Name::Step(self.manifest.next_step.saturating_sub(1));
                let reason =
                    "the steps up to this one do not give the journal that the manifest lists";
                return Err(ArchiveError::object(bucket, name)(Unreadable::Damaged(reason)));
            }
        }
        Ok(())
    }

    /// Makes the segments durable.
    pub(super) fn finish(self) -> Result<(), ArchiveError> {
        for (segment, (file, _)) in self.written {
            file.sync_all().map_err(ArchiveError::disk(&self.files.journal(segment)))?;
        }
        Ok(())
    }
}

/// Reads the bytes of a part, and verifies them.
pub(super) async fn read(bucket: &Bucket, part: &Part) -> Result<Bytes, ArchiveError> {
    let bytes = match &part.content {
        Content::Inline(bytes) => bytes.clone(),
        Content::Object => bucket.expect(part.name()).await?,
    };
    if bytes.len() as u64 != part.length || checksum(&bytes) != part.checksum {
        let damaged = Unreadable::Damaged("checksum mismatch");
        return Err(ArchiveError::object(bucket, part.name())(damaged));
    }
    Ok(bytes)
}
