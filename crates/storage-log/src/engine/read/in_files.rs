//! Finds the messages of a page in files, so that they can be sent without copying.

use streamkeeper_storage::{FilePart, Range, StorageError};

use super::locate::{Location, Seeking, Span, do_not_wait};
use super::read_records;
use crate::engine::Engine;
use crate::files::compacted::{BlockPlace, InFile, Source};

impl Engine {
    /// Implements [`streamkeeper_storage::Storage::find_in_files`].
    pub(crate) fn find_in_files(&self, range: &Range) -> Vec<FilePart> {
        let mut found = FileParts { parts: Vec::new(), at: range.from, until: range.until };
        // The read that follows reports the error.
        let Ok((span, mut locations, _)) = self.find(range, Seeking::Files) else {
            return found.parts;
        };
        if span.from == range.from {
            self.traffic.reads.note(1);
            do_not_wait(&mut locations);
            let _ =
                locations.iter().try_for_each(|location| self.find_in(location, span, &mut found));
        }
        found.parts
    }

    /// Adds the messages of a location, up to the first part that cannot be sent from its file.
    fn find_in(
        &self,
        location: &Location,
        span: Span,
        found: &mut FileParts,
    ) -> Result<(), StorageError> {
        match location {
            Location::Compacted(reader, stretch) => {
                let room = span.max_bytes.saturating_sub(found.at - span.from);
                let blocks = reader.blocks_from(stretch, found.at, room, &self.cache)?;
                for BlockPlace { offset, size, .. } in blocks {
                    let read = || reader.read_plain_block(offset, size);
                    let source = Source::Compacted(reader.cover);
                    let block = self.checked.find(source, (offset, size), read)?;
                    found.add(block, |offset, length| reader.file.part(offset, length))?;
                }
                Ok(())
            }
            Location::Journal(segment, records, _) => records.iter().try_for_each(|record| {
                let read = || read_records(segment, &[*record]);
                let source = Source::Journal(record.segment);
                let block = self.checked.find(source, (record.offset, record.length), read)?;
                found.add(block, |offset, length| segment.lend(offset, length))
            }),
            Location::Cached(_) => Ok(()),
        }
    }
}

/// Contiguous file parts.
struct FileParts {
    parts: Vec<FilePart>,
    /// The position after the last part.
    at: u64,
    until: u64,
}

impl FileParts {
    /// Adds the next messages of a block. `part` returns the file part for an offset and a length.
    fn add(
        &mut self,
        block: InFile,
        part: impl FnOnce(u64, u64) -> Option<FilePart>,
    ) -> Result<(), StorageError> {
        let end = block.end.min(self.until);
        let is_next = (block.position..end).contains(&self.at);
        let part = is_next.then(|| part(block.offset + self.at - block.position, end - self.at));
        let part = part.flatten().ok_or(StorageError::NotFound)?;
        self.parts.push(part);
        self.at = end;
        Ok(())
    }
}
