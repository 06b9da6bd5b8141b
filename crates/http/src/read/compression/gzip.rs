//! Writes a page in the gzip format (RFC 1952).

use std::sync::Arc;

use bytes::Bytes;
use flate2::Crc;
use streamkeeper::Streamkeeper;

use super::blocks::{BLOCK_BYTES, BlockKey, Blocks};

/// The gzip header: DEFLATE, no name, no time, unknown system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// An empty DEFLATE block that is marked as the last.
const END: [u8; 2] = [3, 0];

/// Compresses a page that arrives in pieces.
#[derive(Debug)]
pub(crate) struct Gzip {
    blocks: Arc<Blocks>,
    /// The source of the page, while other readers share its blocks.
    keeper: Option<Streamkeeper>,
    /// The current block. If it is in the cache, its data is not compressed.
    key: BlockKey,
    gathered: Vec<Bytes>,
    compressed: Vec<u8>,
    /// Length and checksum of all data before the current block.
    sum: Crc,
    /// Number of compressed bytes produced so far.
    sent: u64,
    /// Whether the last block was not in the cache.
    was_compressed: bool,
}

impl Gzip {
    /// Starts a page. `first` is the key of its first block.
    pub(super) fn new(blocks: Arc<Blocks>, first: BlockKey) -> Self {
        let (gathered, compressed) = Default::default();
        Self {
            blocks,
            keeper: None,
            key: first,
            gathered,
            compressed,
            sum: Crc::new(),
            sent: 0,
            was_compressed: false,
        }
    }

    /// Stops sharing blocks when an erasure begins. The readers of a page may then get different
    /// messages, which also moves the offsets that are added to them.
    pub(super) fn until_erasure(self, keeper: Streamkeeper) -> Self {
        Self { keeper: Some(keeper), ..self }
    }

    /// Adds the next piece of the page.
    pub(crate) fn push(&mut self, mut piece: Bytes) {
        while !piece.is_empty() {
            // Only when more data follows, because the last block has a different key.
            if self.key.length == BLOCK_BYTES {
                self.compress(false);
            }
            let room = (BLOCK_BYTES - self.key.length) as usize;
            let fits = piece.split_to(room.min(piece.len()));
            self.key.length += fits.len() as u32;
            self.gathered.push(fits);
        }
    }

    /// Copies the data of the current block, so that it does not keep the original pieces in
    /// memory.
    pub(crate) fn copy_input(&mut self) {
        if !self.gathered.is_empty() {
            self.gathered = vec![self.gathered.concat().into()];
        }
    }

    /// Whether compressing the last block took long, because it was not in the cache. Resets the
    /// flag.
    pub(crate) fn took_long(&mut self) -> bool {
        std::mem::take(&mut self.was_compressed)
    }

    /// Number of bytes that [`take`](Self::take) would return.
    pub(crate) fn ready_bytes(&self) -> usize {
        self.compressed.len()
    }

    /// Returns the compressed data since the last call.
    pub(crate) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.compressed).into()
    }

    /// Compresses a complete page.
    pub(crate) fn whole(mut self, pieces: impl IntoIterator<Item = Bytes>) -> Bytes {
        pieces.into_iter().for_each(|piece| self.push(piece));
        self.finish()
    }

    /// Ends the page and returns the remaining compressed data.
    pub(crate) fn finish(mut self) -> Bytes {
        self.compress(true);
        let bytes =
            |form| metrics::counter!("streamkeeper_compression_bytes_total", "form" => form);
        bytes("plain").increment(u64::from(self.sum.amount()));
        bytes("compressed").increment(self.sent);
        self.compressed.extend(END);
        self.compressed.extend(self.sum.sum().to_le_bytes());
        self.compressed.extend(self.sum.amount().to_le_bytes());
        self.compressed.into()
    }

    fn compress(&mut self, is_last: bool) {
        if self.key.index == 0 {
            self.compressed.extend(HEADER);
        }
        let revision = self.key.revision;
        let has_changed = |keeper: &mut Streamkeeper| keeper.revision() != revision;
        if self.keeper.take_if(|keeper| !revision.is_stable() || has_changed(keeper)).is_some() {
            self.blocks = Arc::default();
        }
        let key = BlockKey { is_last, ..self.key };
        let kept = self.blocks.get(&key);
        self.was_compressed = kept.is_none();
        let block = kept.unwrap_or_else(|| self.blocks.add(key, &self.gathered));
        self.compressed.extend_from_slice(&block.deflated);
        self.sum.combine(&block.sum);
        self.sent += block.deflated.len() as u64;
        self.key.index += 1;
        self.key.length = 0;
        self.gathered.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;
    use proptest::prelude::*;
    use streamkeeper_protocol::stream::StreamId;
    use uuid::Uuid;

    use super::*;

    /// Length of the test stream.
    const MOST: usize = 5 * BLOCK_BYTES as usize;

    fn compressed(blocks: &Arc<Blocks>, start: u64, pieces: &[&[u8]]) -> Vec<u8> {
        let stream = StreamId::new(Uuid::nil());
        let key = BlockKey {
            revision: Default::default(),
            stream,
            start,
            with_offsets: false,
            index: 0,
            length: 0,
            is_last: false,
        };
        let mut gzip = Gzip::new(blocks.clone(), key);
        let mut compressed = Vec::new();
        for piece in pieces {
            gzip.push(Bytes::copy_from_slice(piece));
            compressed.extend(gzip.take());
        }
        compressed.extend(gzip.finish());
        compressed
    }

    fn decompressed(mut compressed: &[u8]) -> Vec<u8> {
        let mut data = Vec::new();
        GzDecoder::new(&mut compressed).read_to_end(&mut data).unwrap();
        assert!(compressed.is_empty(), "something follows");
        data
    }

    /// The test stream. From each position on, all readers get the same data.
    fn stream(noise: usize) -> Vec<u8> {
        let mut random = 1_u32;
        let mut byte = |index: usize| {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            if index % 100 < noise { (random >> 24) as u8 } else { b'a' + (index % 7) as u8 }
        };
        (0..MOST).map(&mut byte).collect()
    }

    proptest! {
        /// Readers request pages with various starts and ends, and receive them in pieces of
        /// various sizes.
        #[test]
        fn all_readers_get_what_they_asked_for(
            pages in prop::collection::vec((0..3_usize, 0..MOST, 1..40_000_usize), 1..8),
            noise in prop::sample::select(vec![0, 10, 100]),
        ) {
            let (blocks, stream) = (Arc::default(), stream(noise));
            for (start, length, piece_bytes) in pages {
                let start = start * 100;
                // Like on a JSON page, the last byte differs if more data follows.
                let mut page = stream[start..(start + length).min(stream.len())].to_vec();
                page.push(b']');
                let pieces: Vec<&[u8]> = page.chunks(piece_bytes).collect();
                let compressed = compressed(&blocks, start as u64, &pieces);
                prop_assert_eq!(decompressed(&compressed), page);
            }
        }
    }

    #[test]
    fn incompressible_data_grows_by_a_few_bytes() {
        let noise = stream(100);
        let compressed = compressed(&Arc::default(), 0, &[&noise]);
        assert!(compressed.len() < noise.len() + 64, "{}", compressed.len());
        let text = stream(0);
        let compressed = self::compressed(&Arc::default(), 0, &[&text]);
        assert!(compressed.len() < text.len() / 20, "{}", compressed.len());
    }
}
