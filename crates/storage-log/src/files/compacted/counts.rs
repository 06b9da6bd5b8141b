//! The numbers of messages in the blocks of compacted segments, which lead from a message number to
//! a block.

use std::sync::Arc;

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use streamkeeper_protocol::stream::Numbered;
use streamkeeper_storage::{Chunk, StorageError};

use super::{BlockCache, BlockPlace, CompactedReader, Cover, Stretch};
use crate::codec::{Malformed, Reader};

/// Maximum size in bytes: enough for some 30 GB of compacted messages. Indexes of older versions
/// have no counts, so all blocks of such a stretch are read to count their messages.
const MAX_BYTES: u64 = 8 << 20;
/// Typical size of an entry in bytes.
const STRETCH_BYTES: u64 = 8 << 10;

/// The boundaries between the blocks of a stretch, including both ends. Their numbers count from
/// the beginning of the stretch.
type Boundaries = Arc<[Numbered]>;

/// The boundaries of the stretches that were used last.
pub(crate) struct BlockCounts(Cache<(Cover, u64), Boundaries, Bytes>);

#[derive(Clone)]
struct Bytes;

impl Weighter<(Cover, u64), Boundaries> for Bytes {
    fn weight(&self, _: &(Cover, u64), boundaries: &Boundaries) -> u64 {
        100 + size_of_val(&**boundaries) as u64
    }
}

impl BlockCounts {
    pub(crate) fn new() -> Self {
        Self(Cache::with_weighter((MAX_BYTES / STRETCH_BYTES) as usize, MAX_BYTES, Bytes))
    }

    /// The last boundary between blocks at or before a position of a stretch.
    pub(crate) fn block(
        &self,
        reader: &CompactedReader,
        stretch: &Stretch,
        position: u64,
    ) -> Result<Numbered, StorageError> {
        let boundaries = self.boundaries(reader, stretch)?;
        let after = boundaries.partition_point(|known| known.position <= position);
        let found = after.checked_sub(1).and_then(|at| boundaries.get(at)).copied();
        found.ok_or_else(|| reader.corrupt("a stretch begins later than its footer says"))
    }

    /// Number of messages of a stretch that begin before a position.
    pub(crate) fn before(
        &self,
        reader: &CompactedReader,
        stretch: &Stretch,
        position: u64,
        cache: &BlockCache,
    ) -> Result<u64, StorageError> {
        let position = position.clamp(stretch.first, stretch.end);
        let block = self.block(reader, stretch, position)?;
        if block.position == position {
            return Ok(block.messages);
        }
        if stretch.is_gap() {
            return Err(reader.corrupt("messages are counted up to a position in a gap"));
        }
        let chunks = reader.read(stretch, position, 1, cache)?;
        let begins = chunks.iter().flat_map(Chunk::messages).map(|(begin, _)| begin);
        Ok(block.messages + begins.take_while(|begin| *begin < position).count() as u64)
    }

    fn boundaries(
        &self,
        reader: &CompactedReader,
        stretch: &Stretch,
    ) -> Result<Boundaries, StorageError> {
        if let Some(gap) = stretch.gap() {
            return Ok([Numbered::new(gap.from, 0), Numbered::new(gap.until, gap.messages)].into());
        }
        let key = (reader.cover, stretch.offset);
        if let Some(known) = self.0.get(&key) {
            return Ok(known);
        }
        let mut at = Numbered::new(stretch.first, 0);
        let mut boundaries = vec![at];
        for (end, count) in reader.counts(stretch)? {
            at = Numbered::new(end, at.messages + count);
            boundaries.push(at);
        }
        let boundaries = Boundaries::from(boundaries);
        self.0.insert(key, boundaries.clone());
        Ok(boundaries)
    }
}

impl CompactedReader {
    /// The end of each block of a stretch, and the number of messages in it.
    fn counts(&self, stretch: &Stretch) -> Result<Vec<(u64, u64)>, StorageError> {
        let counted = |block: Chunk| (block.end(), block.batch.count());
        if stretch.index == 0 {
            return Ok(vec![counted(self.read_block(stretch.offset, stretch.size)?)]);
        }
        let (blocks, counts) = self.index(stretch)?;
        if counts.is_empty() {
            let read = |block: &BlockPlace| self.read_block(block.offset, block.size);
            return blocks.iter().map(|block| read(block).map(counted)).collect();
        }
        let mut r = Reader(&counts);
        let counts: Result<Vec<u64>, Malformed> = blocks.iter().map(|_| r.varint()).collect();
        let counts = counts.map_err(|_| self.damaged(stretch.index))?;
        let ends = blocks.iter().skip(1).map(|block| block.position).chain([stretch.end]);
        Ok(ends.zip(counts).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use streamkeeper_protocol::{Batch, StreamName};

    use super::*;
    use crate::codec::Writer;
    use crate::env::Env;
    use crate::files::compacted::CompactedWriter;
    use crate::files::{frame, journal};
    use crate::testing::SimEnv;
    use crate::testing::fixture::id;

    #[test]
    fn messages_are_counted_without_the_counts_of_an_index() {
        let env = SimEnv::new(1);
        let cover = Cover { first: 1, last: 1, generation: 0 };
        env.create_dir_all(Path::new("/filed")).unwrap();
        let mut writer = CompactedWriter::create(&env, Path::new("/filed"), cover, None).unwrap();
        let mut begins = vec![50_u64];
        for size in (0..3000).map(|nth| nth % 500 + 1) {
            let position = begins[begins.len() - 1];
            let payload = vec![b'x'; size];
            let batch = Batch::one(payload.into()).unwrap();
            writer.add(&Chunk { position, batch }).unwrap();
            begins.push(position + size as u64);
        }
        let name = StreamName::new("s").unwrap();
        let (stretches, _) = writer.end_stream(id(1), &name, b"state").unwrap();
        let reader = CompactedReader { cover, file: writer.finish().unwrap() };
        let [stretch] = stretches[..] else { panic!("{stretches:?}") };

        // The index as older versions write it.
        let (blocks, counts) = reader.index(&stretch).unwrap();
        assert!(!counts.is_empty() && blocks.len() > 5);
        let mut body = Vec::new();
        BlockPlace::encode_all(&blocks, &mut Writer(&mut body));
        let index = reader.file.len().unwrap();
        journal::write_all(&*reader.file, &frame::seal_body(&body), index).unwrap();
        let older = Stretch { index, ..stretch };
        assert_eq!(reader.counts(&older).unwrap(), reader.counts(&stretch).unwrap());

        let counts = BlockCounts::new();
        let cache = BlockCache::NONE;
        for (number, begin) in begins.iter().enumerate().step_by(77).chain([(3000, &begins[3000])])
        {
            assert_eq!(counts.before(&reader, &older, *begin, &cache), Ok(number as u64));
            assert_eq!(
                counts.before(&reader, &older, begin + 1, &cache),
                Ok((number as u64 + 1).min(3000))
            );
        }
    }
}
