//! The locations of a stream's messages, encoded to a fifth of their size.

use crate::codec::{Malformed, Reader, Writer};
use crate::files::compacted::{Cover, Stretch};

/// The location of consecutive messages of a stream.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StoredRange {
    /// In a compacted segment.
    Compacted(Cover, Stretch),
    /// In a frame of a journal segment.
    Journal { number: u64, offset: u64, length: u32, first: u64, end: u64, count: u64 },
}

impl StoredRange {
    /// The positions of the first message and after the last one.
    pub(crate) fn span(&self) -> (u64, u64) {
        match self {
            Self::Compacted(_, stretch) => (stretch.first, stretch.end),
            Self::Journal { first, end, .. } => (*first, *end),
        }
    }

    /// The compacted segment that contains the messages.
    pub(crate) fn cover(&self) -> Option<Cover> {
        match self {
            Self::Compacted(cover, _) => Some(*cover),
            Self::Journal { .. } => None,
        }
    }

    /// Number of bytes in compacted segments.
    pub(crate) fn compacted_bytes(&self) -> u64 {
        match self {
            Self::Compacted(_, stretch) => u64::from(stretch.size),
            Self::Journal { .. } => 0,
        }
    }

    /// Number of messages in the journal.
    pub(crate) fn count(&self) -> u64 {
        match self {
            Self::Compacted(..) => 0,
            Self::Journal { count, .. } => *count,
        }
    }

    fn encode(self, w: &mut Writer<'_>) {
        let numbers: &[u64] = match self {
            Self::Compacted(cover, Stretch { first, end, offset, size, index }) => {
                &[first, end, offset, size.into(), index, cover.first, cover.last, cover.generation]
            }
            Self::Journal { number, offset, length, first, end, count } => {
                &[first, end, offset, length.into(), number, count]
            }
        };
        w.bool(self.cover().is_some());
        numbers.iter().for_each(|number| w.varint(*number));
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let is_compacted = r.bool()?;
        let first = r.varint()?;
        let end = r.varint()?;
        let offset = r.varint()?;
        let size = r.varint()? as u32;
        if is_compacted {
            let stretch = Stretch { first, end, offset, size, index: r.varint()? };
            let cover = Cover { first: r.varint()?, last: r.varint()?, generation: r.varint()? };
            return Ok(Self::Compacted(cover, stretch));
        }
        let number = r.varint()?;
        Ok(Self::Journal { number, offset, length: size, first, end, count: r.varint()? })
    }
}

/// The ranges of a stream: first those in compacted segments, then those in the journal.
#[derive(Debug, Default)]
pub(crate) struct Ranges {
    encoded: Vec<u8>,
    /// Ranges that end at or before this position are dropped.
    kept: u64,
    /// The highest end of a range in a compacted segment.
    compacted_end: u64,
}

impl Ranges {
    pub(crate) fn iter(&self) -> impl Iterator<Item = StoredRange> {
        let mut r = Reader(&self.encoded);
        let all = std::iter::from_fn(move || StoredRange::decode(&mut r).ok());
        all.filter(|range| range.span().1 > self.kept)
    }

    pub(super) fn extend(&mut self, ranges: impl IntoIterator<Item = StoredRange>) {
        for range in ranges {
            if let StoredRange::Compacted(_, stretch) = range {
                self.compacted_end = self.compacted_end.max(stretch.end);
            }
            range.encode(&mut Writer(&mut self.encoded));
        }
    }

    /// Drops the ranges that end at or before a position.
    pub(super) fn drop_before(&mut self, position: u64) {
        self.kept = self.kept.max(position);
    }

    /// Whether a compacted segment contains messages after a position.
    pub(super) fn is_compacted_beyond(&self, position: u64) -> bool {
        self.compacted_end > position
    }
}
