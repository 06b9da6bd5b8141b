//! Writes the messages of one stream to a new segment, without the unreadable ones.

use std::io;
use std::ops::Range;

use streamkeeper_protocol::blank;
use streamkeeper_storage::Chunk;

use super::erase::Erasure;
use crate::engine::index::usage::{containing, overlap};
use crate::files::compacted::{CompactedWriter, Gap};

/// Takes the messages of a stream in order.
pub(super) struct StreamWriter<'a, 'w> {
    pub(super) segment: &'a mut CompactedWriter<'w>,
    /// Messages before this position are dropped.
    pub(super) kept: u64,
    /// Messages that lie completely in one of these sorted ranges become gaps.
    pub(super) unread: &'a [Range<u64>],
    /// The changes that a folded table does not need.
    pub(super) left_out: &'a [Range<u64>],
    pub(super) erasure: Option<&'a Erasure>,
}

impl StreamWriter<'_, '_> {
    /// Adds a gap. It joins the previous one only within an unread range, because a fork may begin
    /// between two ranges.
    pub(super) fn add_gap(&mut self, gap: Gap) -> io::Result<()> {
        match containing(self.unread, gap.from..gap.until).map(|range| range.start) {
            _ if gap.until <= self.kept => Ok(()),
            Some(start) => self.segment.join_gap(gap, start),
            None => self.segment.add_gap(gap),
        }
    }

    pub(super) fn add(&mut self, chunk: &Chunk) -> io::Result<()> {
        let mut at = self.kept;
        for gap in gaps(chunk, self.unread) {
            self.store(chunk, at..gap.from)?;
            self.add_gap(gap)?;
            at = at.max(gap.until);
        }
        self.store(chunk, at..u64::MAX)
    }

    fn store(&mut self, chunk: &Chunk, part: Range<u64>) -> io::Result<()> {
        let Some(chunk) = chunk.slice(part.start, part.end, u64::MAX) else { return Ok(()) };
        let chunk = chunk.overwritten(self.left_out, blank::leave_out).unwrap_or(chunk);
        let erased = self.erasure.and_then(|erasure| erasure.apply(&chunk));
        self.segment.add(&erased.unwrap_or(chunk))
    }
}

/// The messages of a chunk that lie completely in one of some sorted ranges.
fn gaps(chunk: &Chunk, unread: &[Range<u64>]) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let mut messages = chunk.messages().peekable();
    for range in overlap(unread, &(chunk.position..chunk.end())) {
        while messages.next_if(|(begin, _)| *begin < range.start).is_some() {}
        let mut gap = None::<Gap>;
        while let Some((from, until)) = messages.next_if(|(_, end)| *end <= range.end) {
            let gap = gap.get_or_insert(Gap { from, until, messages: 0 });
            gap.until = until;
            gap.messages += 1;
        }
        gaps.extend(gap);
    }
    gaps
}
