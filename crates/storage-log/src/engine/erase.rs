//! Erasing: the segments that contain some messages are rewritten with blanks in their place.
//!
//! No record is written. Each rewrite replaces a file atomically, so after a crash a message is
//! erased or unchanged. Only the thread that compacts may erase.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering;

use streamkeeper_protocol::stream::{StreamConfig, StreamId};
use streamkeeper_storage::{IoFailure, StorageError};

use super::{Engine, Filed};
use crate::files::filed::Cover;

/// The messages to erase in one pass.
#[derive(Default)]
pub(crate) struct Erasures {
    streams: BTreeMap<StreamId, Erasure>,
    /// The number of this pass among all of the log, from 1; 0 for a plain merge.
    pub(super) number: u64,
}

/// The messages to erase in one stream.
pub(super) struct Erasure {
    pub(super) config: StreamConfig,
    /// Sorted, and without overlaps.
    pub(super) ranges: Vec<Range<u64>>,
}

impl Erasures {
    pub(super) fn of(&self, id: StreamId) -> Option<&Erasure> {
        self.streams.get(&id)
    }
}

impl Erasure {
    fn add(&mut self, ranges: Vec<Range<u64>>) {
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

impl Engine {
    /// Number of erasures that have changed the files.
    pub(crate) fn erasures(&self) -> u64 {
        self.filed.read().keys().map(Cover::erasures).max().unwrap_or(0)
    }

    /// Adds messages of a stream to a pass.
    pub(crate) fn plan_erasure(
        &self,
        erasures: &mut Erasures,
        id: StreamId,
        ranges: Vec<Range<u64>>,
    ) -> Result<(), StorageError> {
        let stream = self.index.get(id).ok_or(StorageError::NotFound)?;
        let config = stream.peek_if_alive(|slot| slot.state().map(|state| state.config.clone()));
        let config = config.ok_or(StorageError::NotFound)??;
        erasures.streams.entry(id).or_insert(Erasure { config, ranges: Vec::new() }).add(ranges);
        Ok(())
    }

    /// Removes every copy of the messages from the files. Blocks on the disk.
    pub(crate) fn erase(&self, mut erasures: Erasures) -> Result<(), StorageError> {
        self.health()?;
        if self.merging_stopped.load(Ordering::Relaxed) {
            let why = "no segment can be rewritten until the log is reopened";
            return Err(StorageError::NotReady(why.into()));
        }
        erasures.number = self.erasures() + 1;
        let _erasing = self.condition.begin_erasing();
        self.clear_journal(&erasures)?;
        for covers in self.to_rewrite(&erasures) {
            self.with_reserve(|| self.merge_once(&covers, &erasures))?;
        }
        self.remove_replaced().map_err(|error| IoFailure::storage_error("erasing failed", &error))
    }

    /// Files the part of the journal that has any of the messages. Also removes the bytes of
    /// earlier segments that reused files still have.
    fn clear_journal(&self, erasures: &Erasures) -> Result<(), StorageError> {
        let last_segment = |(id, erasure): (&StreamId, &Erasure)| {
            self.index.get(*id)?.peek(|slot| {
                let mut records = slot.journal.iter().rev();
                records.find(|at| erasure.touches(at.first, at.end)).map(|at| at.segment)
            })
        };
        let last = erasures.streams.iter().filter_map(last_segment).max();
        self.free_spare();
        self.end_journal(last)?;
        while self.sealed().first().is_some_and(|oldest| Some(*oldest) <= last) {
            self.compact_oldest()?;
        }
        Ok(())
    }

    /// The filed segments with any of the messages, in groups that each become one segment.
    fn to_rewrite(&self, erasures: &Erasures) -> Vec<Vec<Cover>> {
        let mut covers = BTreeSet::new();
        for (id, erasure) in &erasures.streams {
            let Some(stream) = self.index.get(*id) else { continue };
            stream.peek(|slot| {
                let runs = slot.filed.iter().filter(|(_, run)| erasure.touches(run.first, run.end));
                covers.extend(runs.map(|(cover, _)| *cover));
            });
        }
        let pair = self.small_newest_pair().filter(|[_, newest]| covers.contains(newest));
        covers.retain(|cover| pair.is_none_or(|pair| !pair.contains(cover)));
        covers.into_iter().map(|cover| vec![cover]).chain(pair.map(Vec::from)).collect()
    }

    /// The two newest filed segments, if the older one is small. Erasing seals the journal early,
    /// so it would otherwise leave a small file each time.
    fn small_newest_pair(&self) -> Option<[Cover; 2]> {
        let filed = self.filed.read();
        let mut newest = filed.iter().rev();
        let ((newer, _), (older, file)) = (newest.next()?, newest.next()?);
        let is_small = |file: &Filed| file.size < self.options.segment_bytes / 2;
        let is_whole = !file.is_damaged() && !self.hides_missing_file(older.first, newer.last);
        (is_small(file) && is_whole).then_some([*older, *newer])
    }

    /// Removes the files that compaction and merging have replaced but failed to remove, and makes
    /// all removals durable.
    fn remove_replaced(&self) -> std::io::Result<()> {
        let covers: Vec<Cover> = self.filed.read().keys().copied().collect();
        for name in self.env.list(&self.filed_dir)? {
            let is_replaced = |old| covers.iter().any(|new| new.supersedes(&old));
            // The older segment is in use if the newer one is damaged.
            if Cover::parse(&name).is_some_and(|old| is_replaced(old) && !covers.contains(&old)) {
                self.env.remove(&self.filed_dir.join(name))?;
            }
        }
        let journal = &self.journal_dir.path;
        for name in self.env.list(journal)? {
            let number = name.strip_suffix(".journal");
            let number = number.and_then(|number| u64::from_str_radix(number, 16).ok());
            let is_filed = |number| {
                covers.iter().any(|cover| (cover.first..=cover.last).contains(&number))
                    && !self.segments.read().contains_key(&number)
            };
            if number.is_some_and(is_filed) || name.ends_with(".tmp") {
                self.env.remove(&journal.join(name))?;
            }
        }
        self.env.sync_dir(&self.filed_dir)?;
        self.env.sync_dir(journal)
    }
}
