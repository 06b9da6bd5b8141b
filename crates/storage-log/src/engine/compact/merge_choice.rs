//! The choice of the compacted segments that are merged next.

use std::sync::atomic::Ordering;

use crate::engine::{CompactedSegment, Engine};
use crate::files::compacted::Cover;

/// Segments have a similar size if none is this many times smaller than another.
const LIKE_SIZE_FACTOR: u64 = 8;
/// If stretches have this average size in bytes, a merge makes no read faster; it only reduces the
/// number of files.
const LONG_STRETCH_BYTES: u64 = 1 << 20;
/// A merge of segments with such long stretches takes this many times more segments.
const LONG_WIDTH_FACTOR: usize = 4;
/// This many segments are never too many, however little data they contain.
const FREE_SEGMENTS: usize = 8;
/// Up to this many bytes are small.
const MAX_SMALL_BYTES: u64 = 64 * 1024;
/// In a log with small journal segments, only this fraction (1/64) of one is small.
const SMALL_PART: u64 = 64;
/// On a full disk, an eighth of a segment is enough, because there may be only small segments.
const MIN_GARBAGE_PART: u64 = 8;

/// Adjacent segments, oldest first.
type Group<'a> = [(Cover, &'a CompactedSegment)];

impl CompactedSegment {
    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Whether its messages are on the disk, not in object storage.
    fn is_local(&self) -> bool {
        self.reader.file.offloaded().is_none()
    }

    /// Whether a copy that is smaller by `freed` bytes can be written into `room` bytes.
    pub(super) fn can_be_rewritten(&self, freed: u64, room: u64) -> bool {
        self.is_local() && !self.is_damaged() && self.size.saturating_sub(freed) <= room
    }
}

/// The garbage in a segment, in bytes.
pub(crate) struct Garbage {
    /// Messages that no stream can read.
    pub(crate) stretches: u64,
    /// Entries of ended streams, and tombstones that are not needed.
    pub(crate) entries: u64,
}

impl Engine {
    pub(crate) fn garbage_of(&self, segment: &CompactedSegment) -> Garbage {
        let balance = self.ledger.balance(segment.reader.cover);
        let stretches = segment.stretches.bytes.saturating_sub(balance.needed_stretches);
        Garbage { stretches, entries: balance.dead_entries }
    }

    /// Number of bytes that a rewrite of a segment alone would save.
    pub(super) fn frees(&self, segment: &CompactedSegment) -> u64 {
        let growth = self.ledger.balance(segment.reader.cover).entry_growth;
        self.droppable(segment).saturating_sub(growth)
    }

    /// Number of bytes of garbage that a merge of a segment would leave out.
    fn droppable(&self, segment: &CompactedSegment) -> u64 {
        let Garbage { stretches, entries } = self.garbage_of(segment);
        let uncut = if stretches < segment.stretches.bytes { segment.stretches.uncut } else { 0 };
        stretches.saturating_sub(uncut) + entries
    }

    /// Whether more than half of a segment, or of its messages, is garbage.
    fn is_mostly_garbage(&self, segment: &CompactedSegment) -> bool {
        let Garbage { stretches, entries } = self.garbage_of(segment);
        let is_most =
            stretches > segment.stretches.bytes / 2 || stretches + entries > segment.size / 2;
        is_most && !segment.is_damaged() && self.frees(segment) > self.small_bytes()
    }

    /// The size in bytes up to which garbage is not worth a rewrite, and segments count as equal.
    pub(crate) fn small_bytes(&self) -> u64 {
        (self.options.segment_bytes / SMALL_PART).min(MAX_SMALL_BYTES)
    }

    /// The next compacted segments to merge, if any: neighbours of a similar size, the smallest of
    /// too many, or one that is mostly garbage. On a full disk, see [`most_reclaimable`](Self::most_reclaimable).
    pub(crate) fn merge_candidates(&self) -> Option<Vec<Cover>> {
        if self.is_short_of_space() {
            return self.most_reclaimable();
        }
        self.review_forks();
        if self.merging_stopped.load(Ordering::Relaxed) {
            return None;
        }
        // Before the lock of the segments, because the reserve is locked while it grows.
        let lendable = self.reserve.lendable();
        let room = self.free_bytes().saturating_add(lendable).saturating_add(self.spare_bytes());
        let compacted = self.compacted.read();
        let all: Vec<(Cover, &CompactedSegment)> =
            compacted.iter().map(|(cover, segment)| (*cover, segment)).collect();
        let width = self.options.merge_width.max(2);
        // Only neighbours, because a merged segment must cover a range of numbers without gaps.
        let alike = |width: usize| {
            all.windows(width).filter(|group| self.are_alike(group) && self.fits(group, room))
        };
        let group = alike(width).find(|group| !has_long_stretches(group));
        let group = group.or_else(|| alike(width * LONG_WIDTH_FACTOR).next());
        let group = group.or_else(|| self.repeated_states(&all, width, room));
        let group = group.or_else(|| self.cheapest_of_too_many(&all, width, room));
        let is_due = |alone: &Group<'_>| {
            let (_, segment) = alone[0];
            (self.is_mostly_garbage(segment) && self.can_fetch(segment) && self.fits(alone, room))
                || self.averts_shortage(segment, lendable)
        };
        let group = group.or_else(|| all.chunks(1).find(|alone| is_due(alone)));
        group.map(|group| group.iter().map(|(cover, _)| *cover).collect())
    }

    /// Finds the smallest neighbours if there are too many segments for their data. Erasures seal
    /// the journal at any size, so they leave neighbours that are never alike.
    fn cheapest_of_too_many<'a>(
        &self,
        all: &'a Group<'a>,
        width: usize,
        room: u64,
    ) -> Option<&'a Group<'a>> {
        let mergeable = || all.iter().filter(|(_, it)| it.is_local() && !it.is_damaged());
        let bytes: u64 = mergeable().map(|(_, segment)| segment.size).sum();
        // Without the free ones, 24 for each GiB with journal segments of the default size.
        let allowed = (3 * bytes / 2).checked_div(self.options.segment_bytes)?;
        if mergeable().count().saturating_sub(FREE_SEGMENTS) as u64 <= allowed {
            return None;
        }
        let groups = all.windows(width).filter(|it| self.can_merge(it) && self.fits(it, room));
        groups.min_by_key(|group| group.iter().map(|(_, segment)| segment.size).sum::<u64>())
    }

    /// Whether the result of a merge fits into `room` bytes. A merge that fails for lack of space
    /// would be chosen again and again, in place of the rewrites that free space.
    fn fits(&self, group: &Group<'_>, room: u64) -> bool {
        let live =
            group.iter().map(|(_, segment)| segment.size.saturating_sub(self.frees(segment)));
        live.sum::<u64>() <= room
    }

    /// The free space of the disk; unlimited if it is unknown.
    fn free_bytes(&self) -> u64 {
        self.env.space(&self.dir).map_or(u64::MAX, |disk| disk.free)
    }

    /// Finds a segment that consists mostly of outdated states and garbage, with the next one of a
    /// similar size. Only a merge drops such states, and no merge of the usual width includes these
    /// two if they are too large, or if much smaller segments lie between them.
    fn repeated_states<'a>(
        &self,
        all: &'a Group<'a>,
        width: usize,
        room: u64,
    ) -> Option<&'a Group<'a>> {
        (0..all.len()).find_map(|first| {
            let (cover, older) = all[first];
            let outdated = self.ledger.balance(cover).outdated_entries;
            if outdated <= older.size / 4 || outdated + self.droppable(older) <= older.size / 2 {
                return None;
            }
            let mut later = all[first + 1..].iter();
            let between = later.position(|(_, segment)| self.is_near(segment, older.size))?;
            let group = &all[first..=first + between + 1];
            let (_, newer) = group[between + 1];
            let usual_bytes = (older.size + newer.size).saturating_mul(width as u64) / 2;
            let is_left_out = between > 0 || usual_bytes > self.options.max_filed_bytes;
            let is_pair = self.is_near(older, newer.size);
            (is_left_out && is_pair && self.can_merge(group) && self.fits(group, room))
                .then_some(group)
        })
    }

    /// Whether the disk is so full that a rewrite of a segment would at least double its free
    /// space. Otherwise that garbage would remain until appends are refused.
    fn averts_shortage(&self, segment: &CompactedSegment, lendable: u64) -> bool {
        let freed = self.frees(segment);
        if freed <= self.small_bytes().max(segment.size / MIN_GARBAGE_PART) {
            return false;
        }
        let Some(disk) = self.env.space(&self.dir) else { return false };
        disk.free < freed && segment.can_be_rewritten(freed, lendable + disk.free)
    }

    /// On a full disk: the segment that needs the least space for a rewrite, if this frees space
    /// and there is room for it, including the reserve. The freed space makes room for larger
    /// segments.
    pub(crate) fn most_reclaimable(&self) -> Option<Vec<Cover>> {
        if self.merging_stopped.load(Ordering::Relaxed) {
            return None;
        }
        self.review_forks();
        let free = self.env.space(&self.dir).map_or(0, |disk| disk.free);
        let room = self.reserve.lendable().saturating_add(free);
        let live = |segment: &CompactedSegment| {
            let freed = self.frees(segment);
            let is_worth = freed > MAX_SMALL_BYTES.min(segment.size / MIN_GARBAGE_PART);
            let live = segment.size.saturating_sub(freed);
            (is_worth && segment.can_be_rewritten(freed, room)).then_some(live)
        };
        let compacted = self.compacted.read();
        let candidates =
            compacted.iter().filter_map(|(cover, segment)| Some((live(segment)?, *cover)));
        candidates.min().map(|(_, cover)| vec![cover])
    }

    /// Whether a segment can be rewritten now. One in object storage must neither fill the disk,
    /// nor hold up other merges while the store fails.
    fn can_fetch(&self, segment: &CompactedSegment) -> bool {
        let Some(offloaded) = segment.reader.file.offloaded() else { return true };
        let live = segment.size.saturating_sub(self.frees(segment));
        !offloaded.is_failing && live <= self.free_bytes() / 2
    }

    /// Whether segments have a similar size, and can be merged.
    fn are_alike(&self, group: &Group<'_>) -> bool {
        let largest = group.iter().map(|(_, segment)| segment.size).max().unwrap_or(0);
        group.iter().all(|(_, segment)| self.is_near(segment, largest)) && self.can_merge(group)
    }

    /// Whether a segment is not much smaller than a size.
    fn is_near(&self, segment: &CompactedSegment, size: u64) -> bool {
        // Rewrites leave tiny segments of any size, which would otherwise never be merged.
        segment.size.max(self.small_bytes()).saturating_mul(LIKE_SIZE_FACTOR) >= size
    }

    /// Whether segments are local, undamaged and not too large together, and no file between them
    /// is missing.
    fn can_merge(&self, group: &Group<'_>) -> bool {
        let (Some((first, _)), Some((last, _))) = (group.first(), group.last()) else {
            return false;
        };
        let total: u64 = group.iter().map(|(_, segment)| segment.size).sum();
        total <= self.options.max_filed_bytes
            && !self.hides_missing_file(first.first, last.last)
            && group.iter().all(|(_, segment)| !segment.is_damaged() && segment.is_local())
    }
}

fn has_long_stretches(group: &Group<'_>) -> bool {
    let bytes: u64 = group.iter().map(|(_, segment)| segment.stretches.bytes).sum();
    let stretches: u64 = group.iter().map(|(_, segment)| segment.stretches.count).sum();
    stretches > 0 && bytes >= stretches * LONG_STRETCH_BYTES
}
