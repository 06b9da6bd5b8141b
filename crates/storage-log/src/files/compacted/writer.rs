//! Writes compacted segments. A segment gets its final name only when it is complete, so it exists
//! completely or not at all.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Lengths, StreamName};
use streamkeeper_storage::{Chunk, IoFailure};

use super::entry::{self, FooterEntry};
use super::{
    BLOCK_BYTES, BlockPlace, CompactedState, Cover, Gap, HEADER_BYTES, MAGIC, Stretch,
    TRAILER_BYTES, block,
};
use crate::OpenError;
use crate::codec::Writer;
use crate::env::{Directory, Env, File};
use crate::files::crc32c;
use crate::files::frame::{NO_SALT, Salt};
use crate::files::{frame, journal};

/// Maximum size of a stretch in bytes. Longer ones are split, so that sizes fit their fields and
/// indexes stay small.
const MAX_STRETCH_BYTES: u64 = 32 << 20;

/// Number of bytes per write. It is small, because the thread pauses after each write: a committing
/// thread then waits for the processor no longer than it takes to prepare this many bytes.
const WRITE_BYTES: usize = BLOCK_BYTES;

/// Maximum number of bytes between two syncs, so that each sync is short.
const SYNC_BYTES: u64 = 2 << 20;

/// The name of a compacted segment until it is complete. `filing` means compaction.
pub(crate) const TEMPORARY: &str = "filing.tmp";

/// Called with the number of bytes after each write. May pause, and fails if the writer is to stop.
/// Returns the number of bytes to write before the next sync.
pub(crate) type Throttle<'a> = dyn Fn(u64) -> io::Result<u64> + 'a;

/// A compacted segment under construction. Add streams in ascending order of their ids.
pub(crate) struct CompactedWriter<'a> {
    env: &'a dyn Env,
    dir: PathBuf,
    cover: Cover,
    temporary: PathBuf,
    file: Arc<dyn File>,
    /// The directory, kept open because no descriptor may be left at the end.
    names: Arc<dyn Directory>,
    salt: Salt,
    written: u64,
    buffer: Vec<u8>,
    footer: Vec<u8>,
    streams: u64,
    stretch: Option<OpenStretch>,
    stretches: Vec<Stretch>,
    /// The incomplete block at the end of the stretch.
    lengths: Lengths,
    messages: Vec<u8>,
    pace: Option<&'a Throttle<'a>>,
    unsynced: u64,
    /// Number of bytes that may be written before the next sync.
    most_unsynced: u64,
}

/// The error of an incomplete segment.
#[derive(Debug)]
pub(crate) struct Unfinished {
    pub(crate) error: io::Error,
    /// Whether the file has its final name already, which may be durable or not.
    pub(crate) is_named: bool,
}

impl From<Unfinished> for io::Error {
    fn from(unfinished: Unfinished) -> Self {
        unfinished.error
    }
}

impl From<Unfinished> for OpenError {
    fn from(unfinished: Unfinished) -> Self {
        Self::Io(unfinished.error)
    }
}

struct OpenStretch {
    first: u64,
    /// The position after the last complete block.
    end: u64,
    offset: u64,
    blocks: Vec<BlockPlace>,
    /// Number of messages in each block.
    counts: Vec<u64>,
}

impl<'a> CompactedWriter<'a> {
    /// Creates the temporary file of a segment.
    pub(crate) fn create(
        env: &'a dyn Env,
        dir: &Path,
        cover: Cover,
        pace: Option<&'a Throttle<'a>>,
    ) -> io::Result<Self> {
        discard(env, dir)?;
        let file = env.create(&dir.join(TEMPORARY))?;
        Self::overwrite(env, dir, cover, pace, file)
    }

    /// Writes a segment into a file that has the temporary name, and may be longer than needed.
    pub(crate) fn overwrite(
        env: &'a dyn Env,
        dir: &Path,
        cover: Cover,
        pace: Option<&'a Throttle<'a>>,
        file: Arc<dyn File>,
    ) -> io::Result<Self> {
        let temporary = dir.join(TEMPORARY);
        let names = env.open_dir(dir)?;
        let mut buffer = Vec::with_capacity(WRITE_BYTES + BLOCK_BYTES);
        buffer.extend_from_slice(MAGIC);
        for number in [cover.first, cover.last, cover.generation] {
            buffer.extend_from_slice(&number.to_le_bytes());
        }
        let salt = Salt(env.draw());
        buffer.extend_from_slice(&entry::salt_header(cover, salt));
        Ok(Self {
            env,
            dir: dir.to_path_buf(),
            cover,
            temporary,
            file,
            names,
            salt,
            written: 0,
            buffer,
            footer: Vec::new(),
            streams: 0,
            stretch: None,
            stretches: Vec::new(),
            lengths: Lengths::default(),
            messages: Vec::new(),
            pace,
            unsynced: 0,
            most_unsynced: SYNC_BYTES,
        })
    }

    /// Adds messages of the current stream, in order.
    pub(crate) fn add(&mut self, chunk: &Chunk) -> io::Result<()> {
        let offset = self.offset();
        let gathered = self.messages.len() as u64;
        let ends = |stretch: &OpenStretch| {
            stretch.end + gathered != chunk.position || offset - stretch.offset >= MAX_STRETCH_BYTES
        };
        if self.stretch.as_ref().is_some_and(ends) {
            self.end_stretch()?;
        }
        let first = chunk.position;
        let offset = self.offset();
        let blocks = Vec::new();
        let counts = Vec::new();
        let new = || OpenStretch { first, end: first, offset, blocks, counts };
        let mut stretch = self.stretch.take().unwrap_or_else(new);
        let payload = chunk.batch.payload();
        // Copied up to the end of a block at once, because messages may be tiny.
        let mut begin = 0;
        let mut end = 0;
        for length in chunk.batch.lengths() {
            self.lengths.push(length);
            end += length as usize;
            if self.messages.len() + end - begin >= BLOCK_BYTES {
                self.end_block(&mut stretch, &payload[begin..end])?;
                begin = end;
            }
        }
        self.messages.extend_from_slice(&payload[begin..]);
        self.stretch = Some(stretch);
        Ok(())
    }

    /// Omits the next messages of the current stream.
    pub(crate) fn add_gap(&mut self, gap: Gap) -> io::Result<()> {
        self.join_gap(gap, u64::MAX)
    }

    /// Like [`add_gap`](Self::add_gap), but extends an adjacent gap that lies after `start`.
    pub(crate) fn join_gap(&mut self, mut gap: Gap, start: u64) -> io::Result<()> {
        self.end_stretch()?;
        let last = self.stretches.last().and_then(Stretch::gap);
        if let Some(last) = last.filter(|last| last.until == gap.from && last.from >= start) {
            self.stretches.pop();
            gap.from = last.from;
            gap.messages += last.messages;
        }
        self.stretches.push(gap.into());
        Ok(())
    }

    /// Ends the current stream, which exists with this state. Returns the locations of its messages
    /// and of the state.
    pub(crate) fn end_stream(
        &mut self,
        id: StreamId,
        name: &StreamName,
        state: &[u8],
    ) -> io::Result<(Vec<Stretch>, CompactedState)> {
        self.end_stretch()?;
        let stretches = std::mem::take(&mut self.stretches);
        let live = Some((name.clone(), state.into(), stretches.clone()));
        let state_end = self.end_entry(&FooterEntry { id, live })?;
        Ok((stretches, CompactedState::new(state_end - state.len() as u64, state)))
    }

    /// Records that a stream of earlier segments has ended.
    pub(crate) fn tombstone(&mut self, id: StreamId) -> io::Result<()> {
        self.end_entry(&FooterEntry { id, live: None }).map(drop)
    }

    /// Adds an entry to the footer, and writes a copy of it after the messages of its stream.
    /// Returns the file offset after the state in the copy.
    fn end_entry(&mut self, entry: &FooterEntry) -> io::Result<u64> {
        let start = self.footer.len();
        let state_end = entry.encode(&mut Writer(&mut self.footer));
        let offset = self.offset();
        let copy = entry::seal_copy(self.salt, offset, self.streams, &self.footer[start..]);
        self.buffer.extend_from_slice(&copy);
        self.streams += 1;
        let after_state = self.offset() - (self.footer.len() - state_end) as u64;
        self.flush_pieces()?;
        Ok(after_state)
    }

    /// Completes the segment, and makes it durable under its final name.
    pub(crate) fn finish(mut self) -> Result<Arc<dyn File>, Unfinished> {
        self.complete().map_err(|error| Unfinished { error, is_named: false })?;
        let named = self.env.rename(&self.temporary, &self.cover.path(&self.dir));
        let may_be = |error: &io::Error| IoFailure::of(error) == IoFailure::Fatal;
        named.map_err(|error| Unfinished { is_named: may_be(&error), error })?;
        self.names.sync().map_err(|error| Unfinished { error, is_named: true })?;
        Ok(self.file)
    }

    fn complete(&mut self) -> io::Result<()> {
        let offset = self.offset();
        let mut count = Vec::new();
        Writer(&mut count).varint(self.streams);
        if count.len() + self.footer.len() > frame::MAX_BODY_BYTES {
            return Err(io::Error::other("too many streams for one compacted segment"));
        }
        // Not copied, because the footer of a million streams is large.
        let footer = std::mem::take(&mut self.footer);
        self.buffer.extend_from_slice(&frame::header_of(&[&count, &footer]));
        self.buffer.extend_from_slice(&count);
        self.flush(self.buffer.len())?;
        for piece in footer.chunks(WRITE_BYTES) {
            self.write(piece)?;
        }
        self.buffer.extend_from_slice(&trailer(self.cover, offset));
        self.flush(self.buffer.len())?;
        if self.file.len()? > self.written {
            self.file.set_len(self.written)?;
        }
        self.file.sync()
    }

    /// Approximate size in bytes that the segment would have if it ended now.
    pub(crate) fn size(&self) -> u64 {
        self.offset() + (self.messages.len() + self.footer.len()) as u64
    }

    fn offset(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Writes the current block, with `last` as its last messages.
    fn end_block(&mut self, stretch: &mut OpenStretch, last: &[u8]) -> io::Result<()> {
        if self.lengths.is_empty() {
            return Ok(());
        }
        let offset = self.offset();
        let start = self.buffer.len();
        self.buffer.extend_from_slice(&[0; frame::HEADER_BYTES]);
        block::encode(&mut self.buffer, stretch.end, &self.lengths, [&self.messages, last]);
        frame::seal(&mut self.buffer[start..], NO_SALT);
        let size = (self.offset() - offset) as u32;
        stretch.blocks.push(BlockPlace { position: stretch.end, offset, size });
        stretch.counts.push(self.lengths.count());
        stretch.end += (self.messages.len() + last.len()) as u64;
        self.lengths.clear();
        self.messages.clear();
        self.flush_pieces()
    }

    fn end_stretch(&mut self) -> io::Result<()> {
        let Some(mut stretch) = self.stretch.take() else { return Ok(()) };
        self.end_block(&mut stretch, &[])?;
        let end = self.offset();
        let size = u32::try_from(end - stretch.offset).map_err(io::Error::other)?;
        let mut index = 0;
        if stretch.blocks.len() > 1 {
            index = end;
            let mut body = Vec::with_capacity(15 * stretch.blocks.len());
            let mut w = Writer(&mut body);
            BlockPlace::encode_all(&stretch.blocks, &mut w);
            stretch.counts.iter().for_each(|count| w.varint(*count));
            self.buffer.extend_from_slice(&frame::seal_body(&body));
        }
        self.stretches.push(Stretch {
            first: stretch.first,
            end: stretch.end,
            offset: stretch.offset,
            size,
            index,
        });
        Ok(())
    }

    /// Writes full pieces only, so that each begins at a page of the file. The rest stays in the
    /// buffer.
    fn flush_pieces(&mut self) -> io::Result<()> {
        self.flush(self.buffer.len() / WRITE_BYTES * WRITE_BYTES)
    }

    /// Writes the first `bytes` bytes of the buffer, in small pieces.
    fn flush(&mut self, bytes: usize) -> io::Result<()> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let written = buffer[..bytes].chunks(WRITE_BYTES).try_for_each(|piece| self.write(piece));
        buffer.drain(..bytes);
        self.buffer = buffer;
        written
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        journal::write_all(&*self.file, bytes, self.written)?;
        self.written += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= self.most_unsynced {
            self.file.sync()?;
            self.unsynced = 0;
        }
        if let Some(pace) = self.pace {
            self.most_unsynced = pace(bytes.len() as u64)?.min(SYNC_BYTES);
        }
        Ok(())
    }
}

/// Removes the temporary file of an incomplete segment, if there is one.
pub(crate) fn discard(env: &dyn Env, dir: &Path) -> io::Result<()> {
    if env.list(dir)?.iter().any(|name| name == TEMPORARY) {
        env.remove(&dir.join(TEMPORARY))
    } else {
        Ok(())
    }
}

pub(super) fn trailer(cover: Cover, footer: u64) -> [u8; TRAILER_BYTES as usize] {
    let mut trailer = [0; TRAILER_BYTES as usize];
    trailer[..8].copy_from_slice(&footer.to_le_bytes());
    let mut covered = Vec::with_capacity(HEADER_BYTES as usize);
    for number in [footer, cover.first, cover.last, cover.generation] {
        covered.extend_from_slice(&number.to_le_bytes());
    }
    trailer[8..12].copy_from_slice(&crc32c::of(&covered).to_le_bytes());
    trailer
}
