//! Writes a compacted segment and makes reads use it, for compaction, merging and erasing.
//!
//! The messages of a stream are its stretches in the replaced segments, followed by its chunks from
//! the journal. Compaction replaces no segments, and a merge has no chunks.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use streamkeeper_protocol::stream::{Producers, StreamId};
use streamkeeper_storage::{Chunk, StorageError};

use super::erase::Erasures;
use super::folding::Folding;
use super::stream_writer::StreamWriter;
use crate::engine::index::large_state::StateToCompact;
use crate::engine::index::slot::Slot;
use crate::engine::index::stream::Stream;
use crate::engine::index::usage::{containing, needed_bytes};
use crate::engine::{CompactedSegment, Engine, Stretches};
use crate::env::File;
use crate::files::compacted::{
    BlockCache, BlockPlace, CompactedReader, CompactedState, CompactedWriter, Cover, Gap, Stretch,
    entry_bytes,
};

/// Number of bytes of a stretch that are copied at once.
const COPY_BYTES: u64 = 1 << 20;

/// The data of a living stream in the new segment.
struct Part {
    id: StreamId,
    stretches: Vec<Stretch>,
    /// The space of its entry.
    entry_bytes: u32,
    /// The location of the state if it is large, and the producers that memory held then.
    state: Option<(CompactedState, Producers)>,
}

impl Engine {
    /// Writes and installs a segment. Each stream comes with whether an older segment may have an
    /// entry of it, and with its chunks. `rate` gives the bytes per second after a write. The
    /// segment overwrites `reserved`, or else is a new file.
    pub(crate) fn write_segment(
        &self,
        cover: Cover,
        replaced: &[CompactedReader],
        streams: impl Iterator<Item = (StreamId, bool, impl IntoIterator<Item = Chunk>)>,
        erasures: &Erasures,
        rate: fn(&Self, u64) -> u64,
        reserved: Option<Arc<dyn File>>,
    ) -> Result<(), StorageError> {
        let failed = |error: io::Error| self.compaction_failed(&error);
        let pace = |bytes| self.wrote_at(rate(self, bytes), bytes);
        let dir = &self.compacted_dir;
        let writer = match reserved {
            Some(file) => CompactedWriter::overwrite(&*self.env, dir, cover, Some(&pace), file),
            None => CompactedWriter::create(&*self.env, dir, cover, Some(&pace)),
        };
        let mut writer = writer.map_err(failed)?;
        let mut parts = Vec::new();
        let mut tombstones = Vec::new();
        let mut all_stretches = Stretches::default();
        for (id, may_have_entries, chunks) in streams {
            let Some(stream) = self.index.get(id) else {
                if may_have_entries && self.ledger.needs_tombstone(cover, id) {
                    writer.tombstone(id).map_err(failed)?;
                    tombstones.push(id);
                }
                continue;
            };
            // The stretches come first: those that are dropped in between end before the kept
            // position.
            let stretches = stretches_in(replaced, &stream);
            let StateToCompact { encoded, kept, unread, producers } =
                self.state_to_compact(&stream)?;
            let chunks: Vec<Chunk> = chunks.into_iter().collect();
            let mut messages = StreamWriter {
                segment: &mut writer,
                kept,
                unread: &unread,
                left_out: &self.left_out(&encoded, &stretches, &chunks)?,
                erasure: erasures.of(id),
            };
            for (reader, stretch) in stretches {
                self.copy_stretch(reader, &stretch, &mut messages)?;
            }
            chunks.iter().try_for_each(|chunk| messages.add(chunk)).map_err(failed)?;
            let (stretches, state) =
                writer.end_stream(id, &stream.name, &encoded).map_err(failed)?;
            debug_assert!(
                stretches.is_sorted_by(|a, b| a.end <= b.first),
                "stretches do not overlap"
            );
            all_stretches.add(
                &stretches,
                stretches.iter().map(|stretch| needed_bytes(stretch, kept, &unread)).sum(),
            );
            let entry_bytes = entry_bytes(&stream.name, &encoded, &stretches);
            let state = producers.map(|producers| (state, producers));
            parts.push(Part { id, stretches, entry_bytes, state });
        }
        debug_assert!(parts.is_sorted_by(|a, b| a.id < b.id), "a footer is sorted by stream id");
        let is_damaged =
            |cover| self.compacted.read().get(cover).is_some_and(CompactedSegment::is_damaged);
        if replaced.iter().any(|reader| is_damaged(&reader.cover)) {
            return Err(StorageError::Corrupt("a state is damaged, so nothing is merged".into()));
        }
        // From its rename to its installation, the ledger does not know the entries of the file.
        let was_incomplete = self.ledger.set_incomplete(true);
        let file = writer.finish().map_err(|unfinished| {
            self.ledger.set_incomplete(was_incomplete || unfinished.is_named);
            // The merged segment may or may not exist when the log is opened again, and no other
            // merge may run in between.
            if unfinished.is_named && !replaced.is_empty() {
                tracing::error!(merged = ?cover, "merging stops until the log is reopened");
                self.merging_stopped.store(true, Ordering::Relaxed);
            }
            failed(unfinished.error)
        })?;
        let size = file.len().unwrap_or(0);
        self.ledger.open(cover, tombstones);
        self.compacted.write().insert(
            cover,
            CompactedSegment::new(CompactedReader { cover, file }, size, all_stretches),
        );
        parts.into_iter().for_each(|part| self.install(cover, replaced, part));
        self.ledger.set_incomplete(was_incomplete);
        Ok(())
    }

    /// Copies a stretch of a replaced segment. Does not read one that becomes a gap.
    fn copy_stretch(
        &self,
        reader: &CompactedReader,
        stretch: &Stretch,
        to: &mut StreamWriter<'_, '_>,
    ) -> Result<(), StorageError> {
        let failed = |error: io::Error| self.compaction_failed(&error);
        let damaged = |error: &StorageError| self.mark_damaged(reader.cover, error);
        if stretch.is_gap() || containing(to.unread, stretch.first..stretch.end).is_some() {
            let messages = self.counts.before(reader, stretch, stretch.end, &BlockCache::NONE);
            let messages = messages.inspect_err(damaged)?;
            return to
                .add_gap(Gap { from: stretch.first, until: stretch.end, messages })
                .map_err(failed);
        }
        let mut from = stretch.first.max(to.kept);
        while from < stretch.end {
            let read =
                reader.read(stretch, from, COPY_BYTES, &BlockCache::NONE).inspect_err(damaged)?;
            from = read.last().map_or(stretch.end, Chunk::end);
            read.iter().try_for_each(|chunk| to.add(chunk)).map_err(failed)?;
        }
        Ok(())
    }

    /// The changes that a folded table with this encoded state does not need.
    fn left_out(
        &self,
        state: &[u8],
        stretches: &[(&CompactedReader, Stretch)],
        chunks: &[Chunk],
    ) -> Result<Vec<Range<u64>>, StorageError> {
        let Some(mut folding) = Folding::of(state) else { return Ok(Vec::new()) };
        chunks.iter().rev().for_each(|chunk| folding.examine(chunk));
        for (reader, stretch) in stretches.iter().rev().filter(|(_, stretch)| !stretch.is_gap()) {
            let damaged = |error: &StorageError| self.mark_damaged(reader.cover, error);
            let blocks = reader.blocks_from(stretch, stretch.first, u64::MAX, &BlockCache::NONE);
            for BlockPlace { offset, size, .. } in blocks.inspect_err(damaged)?.into_iter().rev() {
                folding.examine(&reader.read_block(offset, size).inspect_err(damaged)?);
                self.throttle_reading(size.into())
                    .map_err(|error| self.compaction_failed(&error))?;
            }
        }
        Ok(folding.into_ranges())
    }

    /// Makes the reads of a stream use the new segment.
    fn install(&self, cover: Cover, replaced: &[CompactedReader], part: Part) {
        let Part { id, stretches, entry_bytes, state } = part;
        // An interrupted compaction has left stretches with the same cover.
        let is_replaced =
            |at: &Cover| *at == cover || replaced.iter().any(|reader| reader.cover == *at);
        let install = |slot: &mut Slot| {
            if let Some((state, producers)) = &state {
                slot.leave_producers((cover, *state), producers);
            }
            if replaced.is_empty() {
                slot.drop_journal_refs(|segment| (cover.first..=cover.last).contains(&segment));
            }
            let at = slot.compacted.iter().position(|(at, _)| is_replaced(at));
            slot.compacted.retain(|(at, _)| !is_replaced(at));
            slot.insert_stretches(at.unwrap_or(slot.compacted.len()), cover, &stretches);
            slot.entries.retain(|(at, _)| !is_replaced(at));
            slot.entries.reserve_exact(1);
            slot.entries.push((cover, entry_bytes));
        };
        // The stream may have ended in the meantime.
        let installed = self.index.get(id).and_then(|stream| {
            stream.edit(|slot| (!slot.ended).then(|| self.ledger.track(id, slot, install)))
        });
        if installed.is_none() {
            self.ledger.add_dead_entry(id, (cover, entry_bytes));
        }
    }
}

/// The stretches of a stream in some segments.
fn stretches_in<'a>(
    segments: &'a [CompactedReader],
    stream: &Stream,
) -> Vec<(&'a CompactedReader, Stretch)> {
    if segments.is_empty() {
        // Looking at a stream that is inactive decodes it.
        return Vec::new();
    }
    let reader_of = |cover: &Cover| segments.iter().find(|reader| reader.cover == *cover);
    stream.peek(|slot| {
        slot.compacted.iter().filter_map(|(at, stretch)| Some((reader_of(at)?, *stretch))).collect()
    })
}
