//! Erasing: the segments that contain some messages are rewritten with blanks in their place. So
//! are those with messages that cannot be named any more: a stream has dropped them, or has ended.
//!
//! No record is written. Each rewrite replaces a file atomically, so after a crash a message is
//! erased or unchanged. Only the thread that compacts may erase.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamConfig, StreamId, StreamState};
use streamkeeper_storage::{Chunk, IoFailure, StorageError};

use crate::engine::{CompactedSegment, Engine};
use crate::files::compacted::{CompactedReader, Cover, FooterEntry, Stretch};

/// The messages to erase in one pass.
#[derive(Default)]
pub(crate) struct Erasures {
    streams: BTreeMap<StreamId, Erasure>,
    /// The names whose earlier incarnations are erased.
    pub(crate) ended: BTreeSet<StreamName>,
    /// Whether the whole journal is compacted, which drops the streams that have ended.
    pub(crate) empties_journal: bool,
    /// Segments to rewrite, unless a merge has replaced them already.
    pub(crate) segments: BTreeSet<Cover>,
    /// The number of this pass among all of the log, from 1; 0 for a plain merge.
    pub(crate) number: u64,
}

/// The messages to erase in one stream.
pub(crate) struct Erasure {
    config: StreamConfig,
    /// The position before which the stream has dropped its messages.
    kept: u64,
    /// Sorted, and without overlaps.
    ranges: Vec<Range<u64>>,
    /// The sorted positions of the messages that become placeholders.
    placeholders: Vec<u64>,
}

impl Erasures {
    pub(crate) fn of(&self, id: StreamId) -> Option<&Erasure> {
        self.streams.get(&id)
    }

    fn has_folded_table(&self) -> bool {
        self.streams.values().any(|erasure| erasure.config.folded)
    }

    /// Whether the index may know nothing of some messages, so that all files must be examined.
    fn is_thorough(&self) -> bool {
        !self.ended.is_empty() || self.has_folded_table()
    }
}

impl Erasure {
    /// Returns a chunk with its blanks; `None` if it has none of the messages.
    pub(crate) fn apply(&self, chunk: &Chunk) -> Option<Chunk> {
        chunk.erased(&self.ranges, &self.placeholders, &self.config)
    }

    fn add(&mut self, ranges: Vec<Range<u64>>, placeholders: Vec<u64>) {
        self.placeholders.extend(placeholders);
        self.placeholders.sort_unstable();
        self.ranges.extend(ranges);
        self.ranges.sort_by_key(|range| range.start);
        self.ranges.dedup_by(|next, range| {
            let overlaps = next.start <= range.end;
            if overlaps {
                range.end = range.end.max(next.end);
            }
            overlaps
        });
    }

    /// Whether any of the messages may begin between two positions.
    fn touches(&self, first: u64, end: u64) -> bool {
        let next = self.ranges.partition_point(|range| range.end <= first);
        self.ranges.get(next).is_some_and(|range| range.start < end)
    }
}

/// Whether stretches store a message that begins before a position.
fn begins_before(stretches: &[Stretch], position: u64) -> bool {
    stretches
        .iter()
        .find(|stretch| !stretch.is_gap())
        .is_some_and(|stretch| stretch.first < position)
}

impl Engine {
    /// Number of erasures that have changed the files.
    pub(crate) fn erasures(&self) -> u64 {
        self.compacted.read().keys().map(Cover::erasures).max().unwrap_or(0)
    }

    /// Adds messages of a stream to a pass.
    pub(crate) fn plan_erasure(
        &self,
        erasures: &mut Erasures,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), StorageError> {
        let stream = self.index.get(id).ok_or(StorageError::NotFound)?;
        let new = |state: &mut StreamState| Erasure {
            config: state.config.clone(),
            kept: state.kept(),
            ranges: Vec::new(),
            placeholders: Vec::new(),
        };
        let new = stream.peek_if_alive(|slot| slot.state().map(new));
        let erasure = erasures.streams.entry(id).or_insert(new.ok_or(StorageError::NotFound)??);
        erasure.add(ranges, placeholders);
        Ok(())
    }

    /// Removes every copy of the messages from the files. Blocks on the disk.
    pub(crate) fn erase(&self, mut erasures: Erasures) -> Result<(), StorageError> {
        self.health()?;
        if self.merging_stopped.load(Ordering::Relaxed) {
            let why = "no segment can be rewritten until the log is reopened";
            return Err(StorageError::NotReady(why.into()));
        }
        self.review_forks();
        erasures.number = self.erasures() + 1;
        let _erasing = self.condition.begin_erasing();
        let has_compacted = self.clear_journal(&erasures)?;
        let mut covers = self.with_messages(&erasures);
        covers.extend(self.with_dropped_messages(&erasures)?);
        covers
            .extend(self.compacted.read().keys().filter(|cover| erasures.segments.contains(cover)));
        if erasures.has_folded_table() {
            // Caches may have changes that no file has any more. Only a rewrite changes their keys.
            covers.extend(self.compacted.read().keys().next_back());
        }
        let pair = self.small_newest_pair().filter(|_| has_compacted);
        covers.retain(|cover| pair.is_none_or(|pair| !pair.contains(cover)));
        // Oldest first, so that a crash never leaves a change of a row without the later ones.
        for covers in covers.into_iter().map(|cover| vec![cover]).chain(pair.map(Vec::from)) {
            self.with_reserve(|| self.merge_once(&covers, &erasures, None))?;
        }
        self.cache.clear();
        self.remove_replaced().map_err(|error| IoFailure::storage_error("erasing failed", &error))
    }

    /// Compacts the part of the journal that has any of the messages. Also removes the bytes of
    /// earlier segments that reused files still have. Returns whether anything was compacted.
    fn clear_journal(&self, erasures: &Erasures) -> Result<bool, StorageError> {
        let current = self.journal.lock().number();
        let last_segment = |(id, erasure): (&StreamId, &Erasure)| {
            self.index.get(*id)?.peek(|slot| {
                // The locations of dropped records are not known.
                if erasure.kept > 0 && slot.compacted.is_empty() {
                    return Some(current);
                }
                let mut groups = slot.journal.groups_from(0).iter().rev();
                let last = groups.find(|group| erasure.touches(group.first().first, group.end()));
                last.map(|group| group.first().segment)
            })
        };
        let last = erasures.streams.iter().filter_map(last_segment).max();
        let is_whole = erasures.empties_journal || erasures.is_thorough();
        let last = is_whole.then_some(current).or(last);
        self.free_spare();
        self.end_journal(last)?;
        while self.sealed().first().is_some_and(|oldest| Some(*oldest) <= last) {
            self.compact_oldest()?;
        }
        Ok(last.is_some())
    }

    /// The compacted segments with any of the messages.
    fn with_messages(&self, erasures: &Erasures) -> BTreeSet<Cover> {
        let mut covers = BTreeSet::new();
        for (id, erasure) in &erasures.streams {
            let Some(stream) = self.index.get(*id) else { continue };
            stream.peek(|slot| {
                let stretches = slot.compacted.iter().filter(|(_, stretch)| {
                    !stretch.is_gap() && erasure.touches(stretch.first, stretch.end)
                });
                covers.extend(stretches.map(|(cover, _)| *cover));
            });
        }
        covers
    }

    /// The compacted segments with messages that the streams have dropped, or of those that have
    /// ended. Only their footers still list these.
    fn with_dropped_messages(&self, erasures: &Erasures) -> Result<Vec<Cover>, StorageError> {
        let mut covers = Vec::new();
        if erasures.ended.is_empty() && erasures.streams.values().all(|erasure| erasure.kept == 0) {
            return Ok(covers);
        }
        let is_thorough = erasures.is_thorough();
        let has_garbage =
            |segment: &&CompactedSegment| is_thorough || self.garbage_of(segment).stretches > 0;
        let readers: Vec<CompactedReader> = self
            .compacted
            .read()
            .values()
            .filter(has_garbage)
            .map(|segment| segment.reader.clone())
            .collect();
        let has_dropped = |FooterEntry { id, live }: FooterEntry| {
            let Some((name, _, stretches)) = live else { return false };
            let kept = erasures.of(id).map_or(0, |erasure| erasure.kept);
            begins_before(&stretches, kept)
                || (erasures.ended.contains(&name) && self.index.get(id).is_none())
        };
        for reader in readers {
            if reader.footer()?.into_iter().any(has_dropped) {
                covers.push(reader.cover);
            }
        }
        Ok(covers)
    }

    /// The compacted segments with messages of streams below a prefix that have ended or have
    /// dropped them, oldest first, with their sizes. Any later rewrite of such a segment omits
    /// these.
    pub(crate) fn with_deleted_below(
        &self,
        prefix: &str,
    ) -> Result<Vec<(Cover, u64)>, StorageError> {
        let is_deleted = |FooterEntry { id, live }: FooterEntry| {
            let live = live.filter(|(name, ..)| name.as_str().starts_with(prefix));
            let Some((_, _, stretches)) = live else { return false };
            let Some(stream) = self.index.get(id) else { return true };
            let kept = stream.peek(|slot| slot.state().map_or(0, |state| state.kept()));
            begins_before(&stretches, kept)
        };
        let segments: Vec<(CompactedReader, u64)> = self
            .compacted
            .read()
            .values()
            .map(|segment| (segment.reader.clone(), segment.size))
            .collect();
        let mut found = Vec::new();
        for (reader, size) in segments {
            if reader.footer()?.into_iter().any(is_deleted) {
                found.push((reader.cover, size));
            }
        }
        Ok(found)
    }

    /// The two newest compacted segments, if the older one is small. Erasing seals the journal
    /// early, so it would otherwise leave a small file each time. The older one is small if it is
    /// tiny, or not much larger than the new data. So the work follows the size of that data.
    fn small_newest_pair(&self) -> Option<[Cover; 2]> {
        let compacted = self.compacted.read();
        let mut newest = compacted.iter().rev();
        let (newer, new) = newest.next()?;
        let (older, file) = newest.next()?;
        let segment_bytes = self.options.segment_bytes;
        let limit = (2 * new.size).clamp(segment_bytes / 64, segment_bytes / 2);
        let is_whole = !file.is_damaged() && !self.hides_missing_file(older.first, newer.last);
        (file.size < limit && is_whole).then_some([*older, *newer])
    }

    /// Removes the files that compaction and merging have replaced but failed to remove, and makes
    /// all removals durable.
    pub(super) fn remove_replaced(&self) -> std::io::Result<()> {
        let covers: Vec<Cover> = self.compacted.read().keys().copied().collect();
        for name in self.env.list(&self.compacted_dir)? {
            let is_replaced = |old| covers.iter().any(|new| new.supersedes(&old));
            // The older segment is in use if the newer one is damaged.
            if Cover::parse(&name).is_some_and(|old| is_replaced(old) && !covers.contains(&old)) {
                self.env.remove(&self.compacted_dir.join(name))?;
            }
        }
        let journal = &self.journal_dir.path;
        for name in self.env.list(journal)? {
            let number = name.strip_suffix(".journal");
            let number = number.and_then(|number| u64::from_str_radix(number, 16).ok());
            let is_compacted = |number| {
                covers.iter().any(|cover| (cover.first..=cover.last).contains(&number))
                    && !self.segments.read().contains_key(&number)
            };
            if number.is_some_and(is_compacted) || name.ends_with(".tmp") {
                self.env.remove(&journal.join(name))?;
            }
        }
        self.env.sync_dir(&self.compacted_dir)?;
        self.env.sync_dir(journal)
    }
}
