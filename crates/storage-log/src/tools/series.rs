//! Writes streams to consecutive compacted segments of limited size.
//!
//! To erase a message or to free space, the server rewrites a whole segment. It may find no room
//! for one that is larger than its own.

use std::io;
use std::path::{Path, PathBuf};

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::Chunk;

use crate::engine::FileBounds;
use crate::env::Env;
use crate::files::compacted::{CompactedWriter, Cover, Gap, entry_bytes};

/// Messages are added in parts of at most this fraction (1/16) of a segment.
const PARTS: u64 = 16;

/// Segments under construction. Add streams in ascending order of their ids.
pub(super) struct SegmentSeries<'a> {
    env: &'a dyn Env,
    dir: PathBuf,
    bounds: FileBounds,
    /// The numbers of the first segment, the current one, and the last possible one.
    first: u64,
    current: u64,
    last: Option<u64>,
    /// The current segment, unless nothing was added to it yet.
    writer: Option<CompactedWriter<'a>>,
    /// The space of the entries in the current segment.
    entry_bytes: u64,
}

/// A stream whose messages are being added. Each of its segments receives its final state.
pub(super) struct SeriesStream<'s, 'a> {
    series: &'s mut SegmentSeries<'a>,
    id: StreamId,
    name: &'s StreamName,
    state: &'s [u8],
}

impl<'a> SegmentSeries<'a> {
    /// Starts a series in a log. With `last`, it covers exactly the numbers up to that one, and the
    /// last segment has no size limit.
    pub(super) fn new(
        env: &'a dyn Env,
        log: &Path,
        first: u64,
        last: Option<u64>,
        bounds: FileBounds,
    ) -> Self {
        let dir = log.join("filed");
        Self { env, dir, bounds, first, current: first, last, writer: None, entry_bytes: 0 }
    }

    /// Begins the next stream, which has this encoded state.
    pub(super) fn stream<'s>(
        &'s mut self,
        id: StreamId,
        name: &'s StreamName,
        state: &'s [u8],
    ) -> io::Result<SeriesStream<'s, 'a>> {
        let bytes = u64::from(entry_bytes(name, state, &[]));
        if self.lacks_room(bytes) {
            self.end_segment()?;
        }
        Ok(SeriesStream { series: self, id, name, state })
    }

    /// Records that a stream of earlier segments has ended.
    pub(super) fn tombstone(&mut self, id: StreamId) -> io::Result<()> {
        self.writer()?.tombstone(id)
    }

    /// Makes all segments durable, and returns them.
    pub(super) fn finish(mut self) -> io::Result<Vec<Cover>> {
        self.end_segment()?;
        let mut covers: Vec<Cover> = (self.first..self.current).map(single).collect();
        if let Some(last) = self.last.filter(|last| *last >= self.current) {
            let unused = Cover { last, ..single(self.current) };
            CompactedWriter::create(self.env, &self.dir, unused, None)?.finish()?;
            covers.push(unused);
        }
        Ok(covers)
    }

    /// Whether the next segment must begin before this many bytes are added.
    fn lacks_room(&self, bytes: u64) -> bool {
        let Some(writer) = &self.writer else { return false };
        let is_full = writer.size() + bytes > self.bounds.segment_bytes
            || self.entry_bytes >= self.bounds.entry_bytes;
        is_full && Some(self.current) != self.last
    }

    fn end_segment(&mut self) -> io::Result<()> {
        self.take_writer()?.finish()?;
        self.current += 1;
        self.entry_bytes = 0;
        Ok(())
    }

    fn writer(&mut self) -> io::Result<&mut CompactedWriter<'a>> {
        let writer = self.take_writer()?;
        Ok(self.writer.insert(writer))
    }

    fn take_writer(&mut self) -> io::Result<CompactedWriter<'a>> {
        match self.writer.take() {
            Some(writer) => Ok(writer),
            None => CompactedWriter::create(self.env, &self.dir, single(self.current), None),
        }
    }
}

impl SeriesStream<'_, '_> {
    /// Adds the next messages.
    pub(super) fn add(&mut self, chunk: &Chunk) -> io::Result<()> {
        let mut at = chunk.position;
        while let Some(part) = chunk.slice(at, u64::MAX, self.series.bounds.segment_bytes / PARTS) {
            if self.series.lacks_room(part.batch.size()) {
                self.write_entry()?;
                self.series.end_segment()?;
            }
            self.series.writer()?.add(&part)?;
            at = part.end();
        }
        Ok(())
    }

    /// Omits the next messages.
    pub(super) fn add_gap(&mut self, gap: Gap) -> io::Result<()> {
        self.series.writer()?.add_gap(gap)
    }

    pub(super) fn end(mut self) -> io::Result<()> {
        self.write_entry()
    }

    fn write_entry(&mut self) -> io::Result<()> {
        let (runs, _) = self.series.writer()?.end_stream(self.id, self.name, self.state)?;
        self.series.entry_bytes += u64::from(entry_bytes(self.name, self.state, &runs));
        Ok(())
    }
}

fn single(number: u64) -> Cover {
    Cover { first: number, last: number, generation: 0 }
}

#[cfg(test)]
mod tests;
