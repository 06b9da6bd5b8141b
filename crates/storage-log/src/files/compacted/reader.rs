//! Reads compacted segments: the footer once, when the segment is opened, and blocks on demand.
//! Each block is verified.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Chunk, StorageError};

use super::entry::{FooterEntry, entries};
use super::writer::trailer;
use super::{
    BlockCache, BlockPlace, CompactedState, Cover, HEADER_BYTES, MAGIC, Source, Stretch,
    TRAILER_BYTES, block, read_footer,
};
use crate::codec::Reader;
use crate::env::File;
use crate::files::{frame, journal, load_limit};

/// Reads of at least this size in bytes are expected to continue, so they trigger a read-ahead.
const READ_AHEAD_BYTES: u64 = 256 << 10;

/// The blocks of a stretch, and the encoded numbers of messages in them.
type Index = (Vec<BlockPlace>, Bytes);

/// An open compacted segment.
#[derive(Clone)]
pub(crate) struct CompactedReader {
    pub(crate) cover: Cover,
    pub(crate) file: Arc<dyn File>,
}

impl CompactedReader {
    /// Reads and decodes the footer.
    pub(crate) fn footer(&self) -> Result<Vec<FooterEntry>, StorageError> {
        let entries = entries(&self.footer_body()?.1, FooterEntry::new);
        entries.map_err(|error| self.corrupt(&error.to_string()))
    }

    /// The ids of the streams in the footer.
    pub(crate) fn streams(&self) -> Result<Vec<StreamId>, StorageError> {
        let ids = entries(&self.footer_body()?.1, |id, _| id);
        ids.map_err(|error| self.corrupt(&error.to_string()))
    }

    /// Verifies header and trailer, and reads the bytes of the footer for [`entries`]. Also returns
    /// their offset.
    pub(crate) fn footer_body(&self) -> Result<(u64, Bytes), StorageError> {
        let length = self.file.len().map_err(unavailable)?;
        let mut header = [0; HEADER_BYTES as usize];
        journal::read_full(&*self.file, &mut header, 0).map_err(unavailable)?;
        let mut ending = [0; TRAILER_BYTES as usize];
        let at = length.saturating_sub(TRAILER_BYTES);
        journal::read_full(&*self.file, &mut ending, at).map_err(unavailable)?;
        let footer = u64::from_le_bytes(ending[..8].try_into().unwrap_or_default());
        if &header[..8] != MAGIC || ending != trailer(self.cover, footer) || footer > at {
            return Err(self.corrupt("its header or trailer is damaged"));
        }
        Ok((footer + frame::HEADER_BYTES as u64, self.frame(footer, at - footer)?))
    }

    /// Reads the encoded state of a stream. If its bytes are damaged, reads the other copy in the
    /// segment.
    pub(crate) fn read_state(
        &self,
        id: StreamId,
        at: &CompactedState,
    ) -> Result<Box<[u8]>, StorageError> {
        let bytes = self.file.read(at.offset, at.size as usize).map_err(unavailable)?;
        if at.is(&bytes) {
            return Ok(bytes.into());
        }
        let footer = read_footer(self.cover, &self.file, false).map_err(unavailable)?;
        let entry = footer.entries.iter().find(|entry| entry.id == id);
        let state = entry.and_then(|entry| entry.live).map(|(_, state, _)| state);
        state.filter(|state| at.is(state)).ok_or_else(|| self.damaged(at.offset))
    }

    /// Reads messages of a stretch from a position on: up to `bytes`, but at least one block.
    pub(crate) fn read(
        &self,
        stretch: &Stretch,
        from: u64,
        bytes: u64,
        cache: &BlockCache,
    ) -> Result<Vec<Chunk>, StorageError> {
        let blocks = self.blocks_from(stretch, from, bytes, cache)?;
        let size: u64 = blocks.iter().map(|block| u64::from(block.size)).sum();
        if let Some(first) = blocks.first()
            && stretch.index != 0
            && size >= READ_AHEAD_BYTES
        {
            self.file.will_read(first.offset, 2 * size);
        }
        let cached = |BlockPlace { offset, size, .. }| {
            cache.block(Source::Compacted(self.cover), offset, || self.read_block(offset, size))
        };
        blocks.into_iter().map(cached).collect()
    }

    /// Finds the blocks with messages from a position on: up to `bytes`, but at least one.
    pub(crate) fn blocks_from(
        &self,
        stretch: &Stretch,
        from: u64,
        bytes: u64,
        cache: &BlockCache,
    ) -> Result<Vec<BlockPlace>, StorageError> {
        if stretch.index == 0 {
            return Ok(vec![BlockPlace {
                position: stretch.first,
                offset: stretch.offset,
                size: stretch.size,
            }]);
        }
        let blocks = cache.index(self.cover, stretch.index, || Ok(self.index(stretch)?.0))?;
        let at = blocks.partition_point(|block| block.position <= from).saturating_sub(1);
        let Some(first) = blocks.get(at) else { return Ok(Vec::new()) };
        // A sparse block is smaller in the file than in memory.
        let distance =
            |block: &BlockPlace| (block.position - first.position).max(block.offset - first.offset);
        Ok(blocks[at..]
            .iter()
            .take_while(|block| distance(block) < bytes.max(1))
            .copied()
            .collect())
    }

    /// Reads and verifies a block.
    pub(crate) fn read_block(&self, offset: u64, size: u32) -> Result<Chunk, StorageError> {
        load_limit::check(size.into())?;
        let body = self.frame(offset, size.into())?;
        load_limit::check(block::restored_size(&body).unwrap_or(0))?;
        self.block(&body)
    }

    /// Like [`read_block`](Self::read_block), for a block whose messages are to be sent from the
    /// file. Fails with [`StorageError::NotFound`] if the file does not have all of them.
    pub(crate) fn read_plain_block(&self, offset: u64, size: u32) -> Result<Chunk, StorageError> {
        let body = self.frame(offset, u64::from(size))?;
        if block::is_sparse(&body) { Err(StorageError::NotFound) } else { self.block(&body) }
    }

    /// Reads the index of a stretch: the place of each block, and the encoded numbers of messages
    /// in them. Older versions write no numbers.
    pub(super) fn index(&self, stretch: &Stretch) -> Result<Index, StorageError> {
        let mut header = [0; frame::HEADER_BYTES];
        journal::read_full(&*self.file, &mut header, stretch.index).map_err(unavailable)?;
        let length = frame::body_length(header).ok_or_else(|| self.damaged(stretch.index))?;
        let body = self.frame(stretch.index, (frame::HEADER_BYTES + length) as u64)?;
        let mut r = Reader(&body);
        let blocks = BlockPlace::decode_all(&mut r).map_err(|_| self.damaged(stretch.index))?;
        Ok((blocks, body.slice(body.len() - r.0.len()..)))
    }

    fn block(&self, body: &Bytes) -> Result<Chunk, StorageError> {
        block::decode(body).map_err(|error| self.corrupt(&error.to_string()))
    }

    fn frame(&self, offset: u64, size: u64) -> Result<Bytes, StorageError> {
        let framed = self.bytes(offset, size)?.into();
        frame::unseal(&framed).ok_or_else(|| self.damaged(offset))
    }

    fn bytes(&self, offset: u64, size: u64) -> Result<Vec<u8>, StorageError> {
        let size = usize::try_from(size).map_err(|_| self.damaged(offset))?;
        let bytes = self.file.read(offset, size).map_err(unavailable)?;
        if bytes.len() == size { Ok(bytes) } else { Err(self.damaged(offset)) }
    }

    pub(super) fn damaged(&self, offset: u64) -> StorageError {
        self.corrupt(&format!("damage at byte {offset}"))
    }

    pub(crate) fn corrupt(&self, what: &str) -> StorageError {
        self.file.forget_cached();
        let path = self.cover.path(std::path::Path::new(""));
        StorageError::Corrupt(format!("{}: {what}", path.display()))
    }
}

fn unavailable(error: io::Error) -> StorageError {
    StorageError::Unavailable(error.to_string())
}
