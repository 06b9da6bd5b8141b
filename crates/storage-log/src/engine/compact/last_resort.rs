//! Reclaiming without any free space.
//!
//! Compaction normally borrows space from the reserve, but another process may take that space
//! first. The two steps here need none of it:
//!
//! 1. A segment that is all garbage is removed without a replacement (see `removal`).
//! 2. Segments with little live data are merged into the blocks that the reserve still holds.

use std::ops::Range;
use std::sync::atomic::Ordering;

use streamkeeper_storage::StorageError;

use super::erase::Erasures;
use crate::engine::{CompactedSegment, Engine};
use crate::files::compacted::{self, Cover};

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
        let has_freed = match self.remove_garbage_segments() {
            Ok(false) => self.merge_into_reserve(),
            removed => removed,
        };
        self.reserve.fill();
        has_freed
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
