//! Finds the messages of a page. The locations are determined under the lock of the stream, and
//! read without it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use streamkeeper_storage::{Chunk, FilePart, StorageError};

use crate::engine::Engine;
use crate::engine::index::slot::{Group, JournalRef, LARGE_BYTES, Slot};
use crate::env::NoWait;
use crate::files::compacted::{CompactedReader, Source, Stretch};
use crate::files::journal::Segment;

/// Maximum number of stretches and records for a page. Records may be as small as a byte, and each
/// one costs time and memory in addition to its bytes.
const MAX_LOCATIONS: usize = 4096;

/// If a range ends within this many records of a group, the rest of the group is not read. The
/// caller may have it in memory.
const FIRST_RECORDS: usize = 32;

/// The requested range of positions, and the maximum number of bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Span {
    pub(crate) from: u64,
    pub(crate) until: u64,
    pub(crate) max_bytes: u64,
}

/// The purpose of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Seeking {
    /// To read the messages.
    Messages,
    /// To send large messages directly from their files. The search ends at the first small one.
    Files,
}

/// The location of messages, with a handle that keeps their file open.
pub(crate) enum Location {
    /// In the cache.
    Cached(Chunk),
    Compacted(CompactedReader, Stretch),
    /// Contiguous records, and whether to cache them after reading.
    Journal(Segment, Vec<JournalRef>, bool),
}

impl Engine {
    /// Finds the locations of a page, in order. Also returns the stream's tail. There may be more
    /// locations than the page needs, because stretches are not measured here.
    pub(crate) fn locate(
        &self,
        slot: &mut Slot,
        range: &mut Span,
        seeking: Seeking,
    ) -> Result<(Vec<Location>, u64), StorageError> {
        let (kept, tail) = slot.bounds(range.from)?;
        // Some data that retention has dropped may still exist.
        range.from = range.from.max(kept);
        let compacted = self.compacted.read();
        let segments = self.segments.read();
        let missing = || StorageError::Corrupt("a file of the log is missing".into());
        let is_small = |first, end| seeking == Seeking::Files && end - first < FilePart::MIN_BYTES;
        let mut locations = Vec::new();
        let mut bytes = 0;
        let first = slot.compacted.partition_point(|(_, stretch)| stretch.end <= range.from);
        for (cover, stretch) in &slot.compacted[first..] {
            // A page begins after a gap, and ends before the next one.
            if stretch.is_gap() && locations.is_empty() && stretch.first <= range.from {
                range.from = stretch.end;
                // The data behind the gap may be lost.
                slot.bounds(range.from)?;
                continue;
            }
            let enough = bytes > range.max_bytes || locations.len() >= MAX_LOCATIONS;
            if stretch.first >= range.until
                || stretch.is_gap()
                || is_small(stretch.first, stretch.end)
                || enough
            {
                return Ok((locations, tail));
            }
            let compacted = compacted.get(cover).ok_or_else(missing)?;
            locations.push(Location::Compacted(compacted.reader.clone(), *stretch));
            bytes += stretch.end - stretch.first.max(range.from);
        }
        let mut at = range.from;
        let mut count = locations.len();
        while let [group, later @ ..] = slot.journal.groups_from(at)
            && let Some(record) = group.records().find(|record| record.end() > at)
        {
            let size = record.end() - record.first.max(at);
            let is_left = bytes > 0 && size >= LARGE_BYTES && bytes + size > range.max_bytes;
            let enough = bytes > range.max_bytes || count >= MAX_LOCATIONS || is_left;
            if record.first >= range.until || is_small(record.first, record.end()) || enough {
                break;
            }
            let segment = segments.get(&record.segment).ok_or_else(missing)?.clone();
            let location = match seeking {
                Seeking::Messages => self.locate_in_group(
                    segment,
                    group,
                    later.is_empty(),
                    record.first..range.until,
                ),
                Seeking::Files => Location::Journal(segment, vec![record], false),
            };
            let end = location.end();
            bytes += end - record.first.max(at);
            count += location.records();
            at = end;
            locations.push(location);
        }
        Ok((locations, tail))
    }

    /// The location of the `wanted` positions of a group. They begin with a record.
    fn locate_in_group(
        &self,
        segment: Segment,
        group: &Group,
        is_growing: bool,
        wanted: Range<u64>,
    ) -> Location {
        let first = group.first();
        let early_end =
            group.records().take(FIRST_RECORDS).find(|record| record.end() >= wanted.end);
        let end = early_end.map_or(group.end(), |record| record.end());
        let records_from = |from| {
            let records = group.records().skip_while(|record| record.first < from);
            records.take_while(|record| record.first < end).collect()
        };
        let cached = self.cache.get(Source::Journal(first.segment), first.offset);
        // The cached chunk may lack newer records. The group is read again once it has doubled in
        // size, or is complete.
        let cached = cached.filter(|cached| {
            cached.end() >= end
                || (is_growing && 2 * (cached.end() - first.first) > end - first.first)
        });
        match cached {
            Some(chunk) if chunk.end() > wanted.start => Location::Cached(chunk),
            Some(_) => Location::Journal(segment, records_from(wanted.start), false),
            None => Location::Journal(segment, records_from(first.first), true),
        }
    }
}

impl Location {
    /// The position after the last message.
    fn end(&self) -> u64 {
        match self {
            Self::Cached(chunk) => chunk.end(),
            Self::Compacted(_, stretch) => stretch.end,
            Self::Journal(_, records, _) => records.last().map_or(0, |record| record.end()),
        }
    }

    /// Number of records to read.
    pub(crate) fn records(&self) -> usize {
        match self {
            Self::Journal(_, records, _) => records.len(),
            Self::Cached(_) | Self::Compacted(..) => 1,
        }
    }
}

/// Makes reads of these locations fail instead of waiting for the disk. The returned flag is set if
/// one did.
pub(crate) fn do_not_wait(locations: &mut [Location]) -> Arc<AtomicBool> {
    let would_wait = Arc::new(AtomicBool::new(false));
    for location in locations {
        if let Location::Compacted(CompactedReader { file, .. }, _)
        | Location::Journal(Segment { file, .. }, ..) = location
        {
            *file = Arc::new(NoWait { file: file.clone(), would_wait: would_wait.clone() });
        }
    }
    would_wait
}
