//! Reclaiming without any free space.
//!
//! Compaction normally borrows space from the reserve, but another process may take that space
//! first. The two steps here need none of it:
//!
//! 1. A segment that is all garbage is removed without a replacement.
//! 2. Segments with little live data are merged into the blocks that the reserve still holds.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::Ordering;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{IoFailure, StorageError};

use super::erase::Erasures;
use crate::engine::index::slot::Slot;
use crate::engine::{CompactedSegment, Engine};
use crate::files::compacted::{self, CompactedReader, Cover};

/// This fraction (1/8) of the reserve's file is not planned for, because sizes are estimates.
const MARGIN_PART: u64 = 8;

/// The estimated result of rewriting a segment, in bytes.
#[derive(Debug, Clone, Copy)]
struct Rewrite {
    live: u64,
    freed: u64,
}

impl Engine {
    /// Frees space if the reserve cannot be filled. Returns whether it has freed any. Safe to
    /// interrupt.
    pub(crate) fn reclaim_without_space(&self) -> Result<bool, StorageError> {
        if self.reserve.fill() { Ok(false) } else { self.reclaim_in_place() }
    }

    /// Takes the first of the two steps that frees something. Returns whether one has.
    pub(crate) fn reclaim_in_place(&self) -> Result<bool, StorageError> {
        if self.merging_stopped.load(Ordering::Relaxed) || !self.listing.missing().is_empty() {
            return Ok(false);
        }
        self.review_forks();
        let reclaim = || Ok(self.remove_garbage_segments()? || self.merge_into_reserve()?);
        let has_freed = reclaim();
        self.reserve.fill();
        has_freed
    }

    /// Removes the segments that are all garbage. Returns whether there were any.
    ///
    /// Two segments always remain. The newest shows how far the journal is compacted, and the one
    /// of the last erasure has the number of erasures in its name.
    fn remove_garbage_segments(&self) -> Result<bool, StorageError> {
        let covers: Vec<Cover> = self.compacted.read().keys().copied().collect();
        let last_erased = covers.iter().copied().max_by_key(Cover::erasures);
        let mut has_removed = false;
        // Oldest first, because each removal can make later tombstones needless.
        for (cover, next) in covers.iter().zip(covers.iter().skip(1)) {
            if Some(*cover) != last_erased
                && let Some(streams) = self.streams_if_garbage(*cover, *next)?
            {
                self.remove_segment(*cover, &streams)
                    .map_err(|error| IoFailure::storage_error("compaction failed", &error))?;
                has_removed = true;
            }
        }
        self.list_files(false);
        Ok(has_removed)
    }

    /// The streams that a segment names, if none of them needs it.
    fn streams_if_garbage(
        &self,
        cover: Cover,
        next: Cover,
    ) -> Result<Option<Vec<StreamId>>, StorageError> {
        let Some(readers) = self.readers_if_unread(cover, next) else { return Ok(None) };
        let [streams, in_next] = readers.map(|reader| {
            reader.streams().inspect_err(|error| self.mark_damaged(reader.cover, error))
        });
        let streams = streams?;
        let in_next: BTreeSet<StreamId> = in_next?.into_iter().collect();
        // Only the next segment can replace an entry, because an archive may end with any segment
        // and continue with the journal.
        let is_garbage = |id: &StreamId| match self.index.get(*id) {
            Some(stream) => in_next.contains(id) && stream.peek(|slot| !reads_from(slot, cover)),
            None => in_next.contains(id) || !self.ledger.needs_tombstone(cover, *id),
        };
        Ok(streams.iter().all(is_garbage).then_some(streams))
    }

    /// The readers of a segment and of the next one, if the ledger counts no needed message in the
    /// first, and both are undamaged.
    fn readers_if_unread(&self, cover: Cover, next: Cover) -> Option<[CompactedReader; 2]> {
        let compacted = self.compacted.read();
        let segment = compacted.get(&cover)?;
        let next = compacted.get(&next).filter(|next| !next.is_damaged())?;
        let is_unread = self.ledger.balance(cover).needed_runs == 0;
        let is_worth = self.rewrite_of(segment)?.freed > 0;
        (is_unread && is_worth).then(|| [segment.reader.clone(), next.reader.clone()])
    }

    fn remove_segment(&self, cover: Cover, streams: &[StreamId]) -> std::io::Result<()> {
        self.free_spare();
        {
            // Files that this segment has replaced would count again without it. The lock protects
            // a temporary file that is becoming a journal segment.
            let _writing = self.journal.lock();
            self.remove_replaced()?;
        }
        self.without_manifest(|| {
            self.env.remove(&cover.path(&self.compacted_dir))?;
            self.compacted.write().remove(&cover);
            Ok(())
        })?;
        let forget = |slot: &mut Slot| slot.entries.retain(|(at, _)| *at != cover);
        for stream in streams.iter().filter_map(|id| self.index.get(*id)) {
            stream.edit(|slot| self.ledger.track(stream.id, slot, forget));
        }
        // If a crash can still restore the file, the tombstones of its streams remain needed.
        let synced = self.env.sync_dir(&self.compacted_dir).inspect_err(|_| {
            tracing::error!(removed = ?cover, "merging stops until the log is reopened");
            self.merging_stopped.store(true, Ordering::Relaxed);
            self.ledger.set_incomplete(true);
        });
        self.ledger.close(&[cover]);
        synced
    }

    /// Merges segments into the file of the reserve. Returns `false` if none qualify.
    ///
    /// The other process may take all that this frees, and then the reserve is gone. So one merge
    /// includes as many segments as it can, and must free more than the reserve holds.
    fn merge_into_reserve(&self) -> Result<bool, StorageError> {
        let reserved = self.reserve.size();
        let (covers, rewrites): (Vec<Cover>, Vec<Option<Rewrite>>) = {
            let compacted = self.compacted.read();
            compacted.iter().map(|(cover, segment)| (*cover, self.rewrite_of(segment))).unzip()
        };
        let best = most_freeing(&rewrites, reserved - reserved / MARGIN_PART);
        let Some((group, _)) = best.filter(|(_, freed)| *freed > reserved) else {
            return Ok(false);
        };
        let file = self.reserve.hand_over(&self.compacted_dir.join(compacted::TEMPORARY));
        let file = file.map_err(|error| self.compaction_failed(&error))?;
        self.merge_once(&covers[group], &Erasures::default(), Some(file))?;
        Ok(true)
    }

    /// `None` if the segment cannot be rewritten from the disk.
    fn rewrite_of(&self, segment: &CompactedSegment) -> Option<Rewrite> {
        let freed = self.frees(segment);
        let live = segment.size.saturating_sub(freed);
        segment.can_be_rewritten(freed, u64::MAX).then_some(Rewrite { live, freed })
    }
}

/// Whether a stream needs messages, gaps or producers from a segment. A damaged stream may.
fn reads_from(slot: &mut Slot, cover: Cover) -> bool {
    slot.compacted.iter().any(|(at, _)| *at == cover)
        || slot.producers.is_some_and(|(at, _)| at == cover)
        || slot.state().is_err()
}

/// The adjacent segments whose merge frees the most and fits into `room` bytes, and the bytes that
/// it frees.
fn most_freeing(rewrites: &[Option<Rewrite>], room: u64) -> Option<(Range<usize>, u64)> {
    let group_from = |first: usize| {
        let mut end = first;
        let mut sum = Rewrite { live: 0, freed: 0 };
        while let Some(Some(next)) = rewrites.get(end)
            && sum.live + next.live <= room
        {
            sum = Rewrite { live: sum.live + next.live, freed: sum.freed + next.freed };
            end += 1;
        }
        (first..end, sum.freed)
    };
    (0..rewrites.len()).map(group_from).max_by_key(|(_, freed)| *freed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_merge_that_frees_the_most_fits_and_skips_no_segment() {
        let rewrite = |live, freed| Some(Rewrite { live, freed });
        let all = [rewrite(1, 50), None, rewrite(4, 30), rewrite(4, 30), rewrite(9, 70)];
        assert_eq!(most_freeing(&all, 7), Some((0..1, 50)));
        assert_eq!(most_freeing(&all, 8), Some((2..4, 60)));
        assert_eq!(most_freeing(&all, 99), Some((2..5, 130)));
        assert_eq!(most_freeing(&all, 0).map(|(_, freed)| freed), Some(0));
    }
}
