//! Compacted segments: history sorted by stream, written once from sealed journal segments or from
//! smaller compacted segments.
//!
//! ```text
//! header   magic and format (8), first journal segment covered (8), last (8), generation (8)
//! salt     twice: salt (8), CRC-32C of the header and the salt (4), zeros (4)
//! blocks   stream after stream; frames with messages (see `block`)
//! indexes  for each stretch of several blocks: frame of (varint: count,
//!          (position, offset, size) each, number of messages in each)
//! copies   behind each stream:
//!          salted frame of (tag, varint: ordinal, the stream's entry of the footer)
//! footer   frame of the streams: id, state or tombstone, stretches
//! trailer  offset of the footer (8), CRC-32C of those bytes and the header (4), zeros (4)
//! ```
//!
//! A frame is a length, a CRC-32C and a body, as in the journal. The state of a stream in a segment
//! may be newer than the journal it was compacted from, never older. Replay skips records that the
//! state already includes.

mod block;
mod cache;
mod checked;
mod counts;
mod entry;
mod gap;
mod place;
mod reader;
mod salvage;
mod writer;

use std::path::{Path, PathBuf};

pub(crate) use self::cache::{BlockCache, Source};
pub(crate) use self::checked::{CheckedBlocks, InFile};
pub(crate) use self::counts::BlockCounts;
pub(crate) use self::entry::{FooterEntry, TOMBSTONE_BYTES, entries, entry_bytes, unknown_version};
pub use self::gap::Gap;
pub(crate) use self::place::BlockPlace;
pub(crate) use self::reader::CompactedReader;
pub(crate) use self::salvage::{Damage, identity, read_footer, walk};
pub(crate) use self::writer::{CompactedWriter, TEMPORARY, discard};
use crate::files::crc32c;

const MAGIC: &[u8; 8] = b"SKFILED\x01";
const HEADER_BYTES: u64 = 32;
const TRAILER_BYTES: u64 = 16;

/// A block is closed when it has this many bytes of messages, so that a read checks little more
/// than it returns.
const BLOCK_BYTES: usize = 64 * 1024;

/// The range of journal segments that a compacted segment covers, and its generation among
/// compacted segments with the same range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Cover {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) generation: u64,
}

/// Number of low bits of a generation that count rewrites. The higher ones count erasures, so that
/// every copy of the files has their number.
const REWRITE_BITS: u32 = 32;

impl Cover {
    /// Number of erasures in the log up to the last one that changed this segment.
    pub(crate) fn erasures(&self) -> u64 {
        self.generation >> REWRITE_BITS
    }

    /// The segment that replaces adjacent ones; `None` if there are none. `erasures` is the number
    /// of the erasure that changes them, or 0.
    pub(crate) fn replacing(covers: &[Self], erasures: u64) -> Option<Self> {
        let generation = covers.iter().map(|cover| cover.generation).max()? + 1;
        let generation = generation.max(erasures << REWRITE_BITS);
        Some(Self { first: covers.first()?.first, last: covers.last()?.last, generation })
    }

    /// Whether this segment replaces the other one.
    pub(crate) fn supersedes(&self, other: &Self) -> bool {
        self != other
            && self.first <= other.first
            && self.last >= other.last
            && (self.generation > other.generation
                || (self.first, self.last) != (other.first, other.last))
    }

    pub(crate) fn path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{:016x}-{:016x}-{:04x}.filed", self.first, self.last, self.generation))
    }

    /// Parses a file name; `None` if it is not the name of a compacted segment.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.strip_suffix(".filed")?.split('-');
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        let cover = Self { first: number()?, last: number()?, generation: number()? };
        parts.next().is_none().then_some(cover)
    }
}

/// Consecutive messages of one stream in a compacted segment. A stretch without blocks is a
/// [`Gap`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stretch {
    /// The position of the first message.
    pub(crate) first: u64,
    /// The position after the last message.
    pub(crate) end: u64,
    /// File offset of the first block. In a gap: the number of its messages.
    pub(crate) offset: u64,
    /// Size of the blocks in bytes.
    pub(crate) size: u32,
    /// File offset of the index of the blocks; zero if there is only one block.
    pub(crate) index: u64,
}

/// The location of a stream's encoded state in a compacted segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CompactedState {
    pub(crate) offset: u64,
    pub(crate) size: u32,
    /// The CRC-32C of the state, so that it can be verified alone.
    pub(crate) checksum: u32,
}

impl CompactedState {
    pub(crate) fn new(offset: u64, state: &[u8]) -> Self {
        Self { offset, size: state.len() as u32, checksum: crc32c::of(state) }
    }

    fn is(&self, state: &[u8]) -> bool {
        state.len() == self.size as usize && crc32c::of(state) == self.checksum
    }
}

impl Stretch {
    /// Number of its bytes that belong to messages before a position. An estimate, because messages
    /// differ in their overhead.
    pub(crate) fn bytes_before(&self, position: u64) -> u64 {
        let length = self.end - self.first;
        let before = position.clamp(self.first, self.end) - self.first;
        let bytes = u128::from(self.size) * u128::from(before) / u128::from(length.max(1));
        // No more than the size.
        bytes as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn covers_are_named_and_supersede_what_they_replace() {
        let cover = |first, last, generation| Cover { first, last, generation };
        let path = cover(1, 255, 2).path(Path::new(""));
        assert_eq!(Cover::parse(path.to_str().unwrap()), Some(cover(1, 255, 2)));
        assert_eq!(Cover::parse("x.filed"), None);
        assert!(cover(1, 4, 1).supersedes(&cover(2, 3, 0)));
        assert!(cover(1, 4, 1).supersedes(&cover(1, 4, 0)));
        assert!(!cover(1, 4, 0).supersedes(&cover(1, 4, 1)));
        assert!(!cover(1, 4, 0).supersedes(&cover(1, 4, 0)));
        assert!(!cover(1, 2, 9).supersedes(&cover(2, 3, 0)));
    }
}
