//! The space that streams need: the pure part of the [`Ledger`](super::ledger::Ledger).

use std::ops::Range;

use streamkeeper_protocol::stream::StreamId;

use super::slot::Slot;
use crate::codec::Extent;
use crate::files::compacted::{Cover, Stretch};

/// The space that one or more streams need, in bytes.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// Messages that can be read in the stream that stores them.
    pub(crate) readable: u64,
    /// Messages that are kept only for forks.
    pub(crate) for_forks: u64,
    /// The needed parts of stretches, by segment. A segment may occur repeatedly.
    pub(crate) stretches: Vec<(Cover, u64)>,
    /// The entries of which a later segment has a newer one, by segment.
    pub(crate) outdated: Vec<(Cover, u64)>,
    /// The bytes by which the newest entry is larger than such an entry, by segment.
    pub(crate) growth: Vec<(Cover, u64)>,
    /// The streams that keep messages only for forks.
    pub(crate) sources: Vec<StreamId>,
}

impl Usage {
    pub(crate) fn of(id: StreamId, slot: &Slot) -> Self {
        let mut usage = Self::default();
        usage.add(id, slot);
        usage
    }

    /// Adds a stream. Returns the bytes of its stretches that it needs.
    pub(crate) fn add(&mut self, id: StreamId, slot: &Slot) -> u64 {
        if slot.ended {
            return 0;
        }
        let Extent { kept, own_start, readable_from, tail } = slot.extent();
        let readable_from = readable_from.max(own_start);
        self.readable += tail.saturating_sub(readable_from);
        let hidden = kept.max(own_start)..readable_from;
        if !hidden.is_empty() {
            let unread = overlap(&slot.unread, &hidden).map(|range| range.end - range.start);
            self.for_forks += hidden.end - hidden.start - unread.sum::<u64>();
            self.sources.push(id);
        }
        self.add_entries(&slot.entries);
        let mut all = 0;
        for (cover, stretch) in &slot.compacted {
            let bytes = needed_bytes(stretch, kept, &slot.unread);
            match self.stretches.last_mut() {
                Some((last, sum)) if last == cover => *sum += bytes,
                _ => self.stretches.push((*cover, bytes)),
            }
            all += bytes;
        }
        all
    }

    /// Adds the entries of one stream, each with its segment and its size.
    fn add_entries(&mut self, entries: &[(Cover, u32)]) {
        let Some(&(newest, newest_bytes)) = entries.iter().max() else { return };
        for &(cover, bytes) in entries.iter().filter(|(cover, _)| *cover != newest) {
            self.outdated.push((cover, u64::from(bytes)));
            if newest_bytes > bytes {
                self.growth.push((cover, u64::from(newest_bytes - bytes)));
            }
        }
    }
}

/// The bytes of a stretch that lie neither before the position `kept` nor in sorted `unread`
/// ranges.
pub(crate) fn needed_bytes(stretch: &Stretch, kept: u64, unread: &[Range<u64>]) -> u64 {
    let rest = kept.max(stretch.first)..stretch.end;
    let bytes =
        |range: Range<u64>| stretch.bytes_before(range.end) - stretch.bytes_before(range.start);
    let unneeded = stretch.bytes_before(kept) + overlap(unread, &rest).map(bytes).sum::<u64>();
    // A rewrite keeps a message that is only partly in a range. If the stretch then counted as pure
    // garbage, its segment would be rewritten again and again.
    let is_dropped = stretch.is_gap()
        || stretch.end <= kept
        || containing(unread, stretch.first..stretch.end).is_some();
    (u64::from(stretch.size) - unneeded).max(u64::from(!is_dropped))
}

/// The one of some sorted ranges that contains all of some positions.
pub(crate) fn containing(ranges: &[Range<u64>], positions: Range<u64>) -> Option<&Range<u64>> {
    let at = ranges.partition_point(|range| range.end <= positions.start);
    ranges.get(at).filter(|range| range.start <= positions.start && positions.end <= range.end)
}

/// The parts of sorted ranges that lie within another one.
pub(crate) fn overlap<'a>(
    ranges: &'a [Range<u64>],
    within: &'a Range<u64>,
) -> impl Iterator<Item = Range<u64>> + 'a {
    let first = ranges.partition_point(|range| range.end <= within.start);
    let cut = |range: &Range<u64>| range.start.max(within.start)..range.end.min(within.end);
    ranges[first..].iter().map(cut).take_while(|range| !range.is_empty())
}
