//! The choice of the filed segments that are merged next.

use std::sync::atomic::Ordering;

use crate::engine::{Engine, Filed};
use crate::files::filed::Cover;

/// Segments have a similar size if none is this many times smaller than another.
const LIKE_SIZE_FACTOR: u64 = 8;
/// If runs have this average size in bytes, a merge makes no read faster; it only reduces the
/// number of files.
const LONG_RUN_BYTES: u64 = 1 << 20;
/// A merge of segments with such long runs takes this many times more segments.
const LONG_WIDTH_FACTOR: usize = 4;
/// Minimum garbage in bytes that is worth a rewrite.
const MIN_GARBAGE_BYTES: u64 = 64 * 1024;
/// On a full disk, a quarter of a segment is enough, because there may be only small segments.
const MIN_GARBAGE_PART: u64 = 4;

impl Filed {
    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Whether its messages are on the disk, not in object storage.
    fn is_local(&self) -> bool {
        self.reader.file.offloaded().is_none()
    }

    fn is_mostly_garbage(&self) -> bool {
        let dead = self.dead.load(Ordering::Relaxed);
        !self.is_damaged() && dead > self.runs.bytes / 2 && self.frees() > MIN_GARBAGE_BYTES
    }

    /// Number of bytes that a rewrite would save.
    fn frees(&self) -> u64 {
        let dead = self.dead.load(Ordering::Relaxed);
        if dead < self.runs.bytes {
            dead.saturating_sub(self.runs.uncut)
        } else {
            // All of it is garbage.
            dead
        }
    }
}

impl Engine {
    /// The next filed segments to merge, if any: neighbours of a similar size, or one that is
    /// mostly garbage. On a full disk, see [`most_reclaimable`](Self::most_reclaimable).
    pub(crate) fn merge_candidates(&self) -> Option<Vec<Cover>> {
        if self.is_short_of_space() {
            return self.most_reclaimable();
        }
        if self.merging_stopped.load(Ordering::Relaxed) {
            return None;
        }
        let filed = self.filed.read();
        let all: Vec<(Cover, &Filed)> =
            filed.iter().map(|(cover, filed)| (*cover, filed)).collect();
        let width = self.options.merge_width.max(2);
        // Only neighbours, because a merged segment must cover a range of numbers without gaps.
        let alike = |width: usize| all.windows(width).filter(|group| self.are_alike(group));
        let group = alike(width).find(|group| !has_long_runs(group));
        let group = group.or_else(|| alike(width * LONG_WIDTH_FACTOR).next());
        let is_due = |filed: &Filed| filed.is_mostly_garbage() && self.can_fetch(filed);
        let group = group.or_else(|| all.chunks(1).find(|alone| is_due(alone[0].1)));
        group.map(|group| group.iter().map(|(cover, _)| *cover).collect())
    }

    /// On a full disk: the segment that needs the least space for a rewrite, if this frees space
    /// and there is room for it, including the reserve. The freed space makes room for larger
    /// segments.
    pub(crate) fn most_reclaimable(&self) -> Option<Vec<Cover>> {
        if self.merging_stopped.load(Ordering::Relaxed) {
            return None;
        }
        let free = self.env.space(&self.dir).map_or(0, |disk| disk.free);
        let room = self.reserve.lendable().saturating_add(free);
        let live = |filed: &Filed| {
            let worth = MIN_GARBAGE_BYTES.min(filed.size / MIN_GARBAGE_PART);
            let frees = filed.is_local() && !filed.is_damaged() && filed.frees() > worth;
            let live = filed.size.saturating_sub(filed.frees());
            (frees && live <= room).then_some(live)
        };
        let filed = self.filed.read();
        let candidates = filed.iter().filter_map(|(cover, filed)| Some((live(filed)?, *cover)));
        candidates.min().map(|(_, cover)| vec![cover])
    }

    /// Whether a segment can be rewritten now. One in object storage must neither fill the disk,
    /// nor hold up other merges while the store fails.
    fn can_fetch(&self, filed: &Filed) -> bool {
        let Some(offloaded) = filed.reader.file.offloaded() else { return true };
        let free = self.env.space(&self.dir).map_or(u64::MAX, |disk| disk.free);
        !offloaded.is_failing && filed.size.saturating_sub(filed.frees()) <= free / 2
    }

    /// Whether segments are local and undamaged, have a similar size, and are not too large
    /// together, and no file between them is missing.
    fn are_alike(&self, group: &[(Cover, &Filed)]) -> bool {
        let (Some((first, _)), Some((last, _))) = (group.first(), group.last()) else {
            return false;
        };
        if self.hides_missing_file(first.first, last.last) {
            return false;
        }
        let largest = group.iter().map(|(_, filed)| filed.size).max().unwrap_or(0);
        let total: u64 = group.iter().map(|(_, filed)| filed.size).sum();
        let alike = |filed: &Filed| filed.size.saturating_mul(LIKE_SIZE_FACTOR) >= largest;
        total <= self.options.max_filed_bytes
            && group
                .iter()
                .all(|(_, filed)| alike(filed) && !filed.is_damaged() && filed.is_local())
    }
}

fn has_long_runs(group: &[(Cover, &Filed)]) -> bool {
    let bytes: u64 = group.iter().map(|(_, filed)| filed.runs.bytes).sum();
    let runs: u64 = group.iter().map(|(_, filed)| filed.runs.count).sum();
    runs > 0 && bytes >= runs * LONG_RUN_BYTES
}
