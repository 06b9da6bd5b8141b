//! Reads the indexes and blocks of a compacted segment without relying on intact data.

use std::io;

use bytes::Bytes;
use streamkeeper_storage::{Chunk, StorageError};

use crate::codec::Reader;
use crate::env::File;
use crate::files::compacted::{BlockCache, BlockPlace, CompactedReader, Damage, Stretch, walk};
use crate::files::{frame, journal};

/// A block of a stretch, which may be damaged.
pub(crate) struct Block {
    pub(crate) first: u64,
    pub(crate) end: u64,
    pub(crate) offset: u64,
    /// The messages, or a description of the damage.
    pub(crate) chunk: Result<Chunk, String>,
}

/// Reads every block of a stretch and passes it to `take`. Returns the damage of the index, if any.
pub(crate) fn read_blocks(
    reader: &CompactedReader,
    stretch: &Stretch,
    mut take: impl FnMut(Block) -> io::Result<()>,
) -> io::Result<Option<Damage>> {
    if stretch.index == 0 {
        let place =
            BlockPlace { position: stretch.first, offset: stretch.offset, size: stretch.size };
        take(read_block(reader, place, stretch.end))?;
        return Ok(None);
    }
    let (blocks, damage) = match index(&*reader.file, stretch) {
        Some(blocks) => (blocks, None),
        None => {
            let end = stretch.offset + u64::from(stretch.size);
            let frames = walk(&*reader.file, stretch.offset, end);
            let whole = frames.iter().map(|(_, size)| size).sum::<u64>() == u64::from(stretch.size);
            let what = if whole {
                "the index of a stretch is damaged; its blocks were found without it"
            } else {
                "the index of a stretch is damaged, and so are its blocks"
            };
            (positions(reader, stretch, &frames), Some((stretch.index, what.to_owned())))
        }
    };
    for (at, place) in blocks.iter().enumerate() {
        let end = blocks.get(at + 1).map_or(stretch.end, |next| next.position);
        take(read_block(reader, *place, end))?;
    }
    if blocks.is_empty() {
        let chunk = Err("no block of the stretch can be found".into());
        take(Block { first: stretch.first, end: stretch.end, offset: stretch.offset, chunk })?;
    }
    Ok(damage)
}

fn read_block(reader: &CompactedReader, place: BlockPlace, end: u64) -> Block {
    let BlockPlace { position: first, offset, size } = place;
    let alone = Stretch { first, end, offset, size, index: 0 };
    let chunk = match reader
        .read(&alone, first, u64::MAX, &BlockCache::NONE)
        .map(|mut chunks| chunks.pop())
    {
        Ok(Some(chunk)) if chunk.position == first && chunk.end() == end => Ok(chunk),
        Ok(_) => Err("a block does not hold what its stretch says".into()),
        Err(StorageError::Unavailable(error)) => Err(format!("a block cannot be read: {error}")),
        Err(_) => Err("a block is damaged".into()),
    };
    Block { first, end, offset, chunk }
}

/// Reads the place of each block from the index; `None` if the index is damaged.
fn index(file: &dyn File, stretch: &Stretch) -> Option<Vec<BlockPlace>> {
    let mut header = [0; frame::HEADER_BYTES];
    journal::read_full(file, &mut header, stretch.index).ok()?;
    let size = frame::HEADER_BYTES + frame::body_length(header)?;
    if stretch.index.checked_add(size as u64)? > file.len().ok()? {
        return None;
    }
    let mut framed = vec![0; size];
    journal::read_full(file, &mut framed, stretch.index).ok()?;
    let body = frame::unseal(&Bytes::from(framed))?;
    let blocks = BlockPlace::decode_all(&mut Reader(&body)).ok()?;
    let first = blocks.first()?;
    let follows = |before: &BlockPlace, next: &BlockPlace| {
        before.end_offset() == next.offset && before.position < next.position
    };
    let sound = first.position == stretch.first
        && first.offset == stretch.offset
        && blocks.is_sorted_by(follows)
        && blocks.last()?.end_offset() == stretch.offset + u64::from(stretch.size);
    sound.then_some(blocks)
}

/// Finds the positions of blocks without an index. The list ends before a damaged block, because
/// the position after it is unknown unless the next block contains it.
fn positions(
    reader: &CompactedReader,
    stretch: &Stretch,
    frames: &[(u64, u64)],
) -> Vec<BlockPlace> {
    let place = |&(offset, size): &(u64, u64)| {
        let size = u32::try_from(size).ok()?;
        let alone = Stretch { first: 0, end: 0, offset, size, index: 0 };
        let chunks = reader.read(&alone, 0, u64::MAX, &BlockCache::NONE).ok()?;
        Some(BlockPlace { position: chunks.first()?.position, offset, size })
    };
    // A damaged block is merged with the one before it, whose check then fails.
    let mut blocks: Vec<BlockPlace> = frames.iter().filter_map(place).collect();
    if blocks.first().is_some_and(|first| first.position > stretch.first) {
        blocks.insert(0, BlockPlace { position: stretch.first, offset: stretch.offset, size: 1 });
    }
    blocks
}
