//! Reads a part of a large journal record.
//!
//! A record is verified as a whole. If it is too large for the cache, this would make each page of
//! it as expensive as all pages together. So the pages that follow a verification soon read only
//! their own messages.

use streamkeeper_protocol::{Batch, Lengths};
use streamkeeper_storage::Chunk;

use super::locate::Span;
use crate::engine::index::slot::JournalRef;
use crate::files::compacted::{CheckedBlocks, Source};
use crate::files::frame::{self, HEADER_BYTES};
use crate::files::journal::Segment;
use crate::files::load_limit;

/// Minimum size in bytes of a record that is read in parts. Others are verified for each page.
const MIN_BYTES: u64 = 512 << 10;
/// A record is read in parts if it has at least this many times the size of the page.
const MIN_PAGES: u64 = 2;

/// Whether a record may be read in parts for pages of this size in bytes.
pub(crate) fn is_large(record: &JournalRef, page_bytes: u64) -> bool {
    let size = u64::from(record.size);
    size >= MIN_BYTES && size / MIN_PAGES >= page_bytes
}

/// Reads the messages of a record in a range. Returns `None` if the whole record must be read: it
/// was not verified recently, or it is a single message.
pub(crate) fn read_part(
    segment: &Segment,
    record: &JournalRef,
    range: Span,
    checked: &CheckedBlocks,
) -> Option<Chunk> {
    let messages = checked.get(Source::Journal(record.segment), record.offset)?;
    load_limit::check(messages.offset - record.offset).ok()?;
    let head = usize::try_from(messages.offset - record.offset).ok()?;
    let head = segment.file.read(record.offset, head).ok()?;
    let mut lengths = Lengths::default();
    let header = frame::decode_messages(head.get(HEADER_BYTES..)?).ok()??;
    header.read_lengths_for(record.size as usize, &mut lengths).ok()?;
    if lengths.count() < MIN_PAGES {
        return None;
    }
    let [from, until] =
        [range.from, range.until].map(|position| position.saturating_sub(record.first));
    let (begin, lengths) = select(&lengths, from, until, range.max_bytes);
    load_limit::check(lengths.total()).ok()?;
    let size = usize::try_from(lengths.total()).ok()?;
    let payload = segment.file.read(messages.offset + begin, size).ok()?;
    let batch = Batch::many(payload.into(), lengths).filter(|batch| batch.size() == size as u64)?;
    Some(Chunk { position: record.first + begin, batch })
}

/// Selects messages by their lengths, like [`Batch::slice`]. Returns the offset of the first one,
/// and the lengths.
fn select(lengths: &Lengths, from: u64, until: u64, bytes: u64) -> (u64, Lengths) {
    let mut begin = 0;
    let mut at = 0;
    let mut selected = Lengths::default();
    for length in lengths.iter() {
        let end = at + u64::from(length);
        if end <= from {
            begin = end;
        } else {
            // Less than the length, because only the message at the end may be cut.
            let kept = end.min(until).saturating_sub(at);
            if kept == 0 || !selected.is_empty() && selected.total() + kept > bytes {
                break;
            }
            selected.push(kept as u32);
        }
        at = end;
    }
    (begin, selected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_selected_messages_are_those_of_a_slice() {
        let lengths = Lengths::from(vec![3, 4, 5, 6]);
        let batch = Batch::many(vec![b'x'; 18].into(), lengths.clone()).unwrap();
        for (from, until) in (0..18).flat_map(|from| (from + 1..20).map(move |until| (from, until)))
        {
            for bytes in 0..20 {
                let (begin, selected) = select(&lengths, from, until, bytes);
                let (expected_begin, expected) = batch.slice(from, until, bytes).unwrap();
                assert_eq!(begin, expected_begin, "{from}..{until}, {bytes} bytes");
                assert!(selected.iter().eq(expected.lengths()), "{from}..{until}, {bytes} bytes");
            }
        }
    }
}
