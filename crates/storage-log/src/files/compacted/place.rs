//! The entries of a stretch's index.

use crate::codec::{Malformed, Reader, Writer};

/// The place of a block in its stream and in its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BlockPlace {
    /// The position of its first message.
    pub(crate) position: u64,
    /// The file offset of its frame.
    pub(crate) offset: u64,
    /// The size of its frame in bytes.
    pub(crate) size: u32,
}

impl BlockPlace {
    /// The file offset after the block.
    pub(crate) fn end_offset(&self) -> u64 {
        self.offset.saturating_add(self.size.into())
    }

    /// Writes the number of blocks, and the place of each.
    pub(super) fn encode_all(places: &[Self], w: &mut Writer<'_>) {
        w.varint(places.len() as u64);
        for place in places {
            w.varint(place.position);
            w.varint(place.offset);
            w.varint(place.size.into());
        }
    }

    /// Reads what [`encode_all`](Self::encode_all) has written.
    pub(crate) fn decode_all(r: &mut Reader<'_>) -> Result<Vec<Self>, Malformed> {
        (0..r.count()?).map(|_| Self::decode(r)).collect()
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let position = r.varint()?;
        let offset = r.varint()?;
        let size = u32::try_from(r.varint()?).map_err(|_| Malformed("a block is too large"))?;
        Ok(Self { position, offset, size })
    }
}
