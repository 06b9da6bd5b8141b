//! Blank messages that fill a gap, for a storage that cannot omit messages. They are never read,
//! but they give the other messages their positions and their numbers.

use streamkeeper_protocol::Batch;
use streamkeeper_storage::Chunk;

use super::{Gap, LINE_BYTES};

/// Returns the next blanks of a gap, and removes them from it; `None` if it is empty.
pub(super) fn take_blanks(gap: &mut Gap) -> Option<Chunk> {
    let position = gap.from;
    let mut bytes = Vec::new();
    let mut lengths = Vec::new();
    while gap.messages > 0 && bytes.len() < LINE_BYTES {
        let length = u32::try_from((gap.until - gap.from) / gap.messages).ok()?;
        // Also valid as the stored form of a JSON message.
        let end = bytes.len() + length as usize;
        bytes.push(b'0');
        bytes.resize(end.saturating_sub(1), b' ');
        bytes.push(b',');
        lengths.push(length);
        gap.from += u64::from(length);
        gap.messages -= 1;
    }
    Some(Chunk { position, batch: Batch::many(bytes.into(), lengths)? })
}
