//! Merging: adjacent filed segments are combined into one, without garbage.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::Ordering;

use streamkeeper_protocol::blank;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Chunk, StorageError};

use super::condition::report_damage;
use super::erase::{Erasure, Erasures};
use super::folding::Folding;
use super::large_state::StateToFile;
use super::slot::all_of;
use super::{Engine, Filed, Installed, Part, Runs};
use crate::files::filed::{BlockCache, Cover, FiledReader, FiledWriter, Run};

/// Number of bytes of a run that are copied at once.
const COPY_BYTES: u64 = 1 << 20;

impl Engine {
    /// The merge rate in bytes per second after writing `written` bytes. It equals the compaction
    /// rate, but is lower if no journal segment waits for compaction.
    fn merging_rate(&self, written: u64) -> u64 {
        let rate = self.compaction_rate(written);
        if self.segments.read().len() > 1 || self.is_short_of_space() {
            rate
        } else {
            rate.min(self.options.merging_bytes_per_second)
        }
    }

    /// Merges adjacent filed segments. Safe to interrupt. On a full disk, this borrows the reserve.
    pub(crate) fn merge(&self, covers: &[Cover]) -> Result<(), StorageError> {
        self.with_reserve(|| self.merge_once(covers, &Erasures::default()))
    }

    /// Merges segments, and erases messages in them.
    pub(super) fn merge_once(
        &self,
        covers: &[Cover],
        erasures: &Erasures,
    ) -> Result<(), StorageError> {
        let Some(merged) = Cover::replacing(covers, erasures.number) else { return Ok(()) };
        let readers: Vec<FiledReader> = {
            let filed = self.filed.read();
            covers.iter().filter_map(|cover| filed.get(cover).map(|f| f.reader.clone())).collect()
        };
        let mut ids = BTreeSet::new();
        for reader in &readers {
            let streams = reader.streams();
            ids.extend(streams.inspect_err(|error| self.mark_damaged(reader.cover, error))?);
        }
        let installed = self.write_merged(merged, covers, &readers, &ids, erasures)?;
        self.install_merged(merged, covers, installed);
        self.list_files(false);
        Ok(())
    }

    fn write_merged(
        &self,
        merged: Cover,
        covers: &[Cover],
        readers: &[FiledReader],
        ids: &BTreeSet<StreamId>,
        erasures: &Erasures,
    ) -> Result<Installed, StorageError> {
        let is_oldest = self.filed.read().keys().next() == covers.first();
        let failed = |error: std::io::Error| self.compaction_failed(&error);
        let pace = |bytes| self.wrote_at(self.merging_rate(bytes), bytes);
        let mut writer = FiledWriter::create(&*self.env, &self.filed_dir, merged, Some(&pace))
            .map_err(failed)?;
        let mut installed = Vec::new();
        for id in ids {
            let Some(stream) = self.index.get(*id) else {
                // Segments before the merged ones may still contain the stream.
                if !is_oldest {
                    writer.tombstone(*id).map_err(failed)?;
                }
                continue;
            };
            // The runs come first: those that are dropped in between end before the kept position.
            let is_merged = |(at, _): &&(Cover, Run)| covers.contains(at);
            let runs: Vec<(Cover, Run)> =
                stream.peek(|slot| slot.filed.iter().filter(is_merged).copied().collect());
            let StateToFile { encoded, kept, producers } = self.state_to_file(&stream)?;
            let reader_of = |cover| readers.iter().find(|reader| reader.cover == cover);
            let runs = runs.into_iter().filter_map(|(cover, run)| Some((reader_of(cover)?, run)));
            let runs: Vec<(&FiledReader, Run)> = runs.collect();
            let left_out = self.left_out(&encoded, &runs)?;
            for (reader, run) in runs {
                self.each_chunk(reader, &run, kept, |chunk| {
                    let chunk = chunk.overwritten(&left_out, blank::leave_out).unwrap_or(chunk);
                    let erased = erasures.of(*id).and_then(|Erasure { config, ranges, .. }| {
                        chunk.overwritten(ranges, |message| blank::erase(message, config))
                    });
                    writer.add(&erased.unwrap_or(chunk)).map_err(failed)
                })?;
            }
            let ended = writer.end_stream(*id, &stream.name, &encoded);
            let (runs, state) = ended.map_err(failed)?;
            let state = producers.map(|producers| (state, producers));
            installed.push(Part { id: *id, kept, runs, state });
        }
        if readers.iter().any(|reader| self.is_damaged(reader.cover)) {
            return Err(StorageError::Corrupt("a state is damaged, so nothing is merged".into()));
        }
        let file = writer.finish().map_err(|unfinished| {
            if unfinished.is_named {
                self.stop_merging(merged);
            }
            failed(unfinished.error)
        })?;
        Ok((FiledReader { cover: merged, file }, installed))
    }

    /// Passes the messages of a run to `take`, without those before `kept`, which retention has
    /// dropped.
    fn each_chunk(
        &self,
        reader: &FiledReader,
        run: &Run,
        kept: u64,
        mut take: impl FnMut(Chunk) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut from = run.first.max(kept);
        while from < run.end {
            let chunks = reader.read(run, from, COPY_BYTES, &BlockCache::NONE);
            let chunks = chunks.inspect_err(|error| self.mark_damaged(reader.cover, error))?;
            let Some(end) = chunks.last().map(Chunk::end) else { break };
            let needed = |chunk: Chunk| chunk.slice(kept, u64::MAX, u64::MAX);
            chunks.into_iter().filter_map(needed).try_for_each(&mut take)?;
            from = end;
        }
        Ok(())
    }

    /// The changes in some runs that a folded table with this encoded state does not need.
    fn left_out(
        &self,
        state: &[u8],
        runs: &[(&FiledReader, Run)],
    ) -> Result<Vec<Range<u64>>, StorageError> {
        let Some(mut folding) = Folding::of(state) else { return Ok(Vec::new()) };
        for (reader, run) in runs.iter().rev() {
            let damaged = |error: &StorageError| self.mark_damaged(reader.cover, error);
            let blocks = reader.blocks_from(run, run.first, u64::MAX).inspect_err(damaged)?;
            for (offset, size) in blocks.into_iter().rev() {
                folding.examine(&reader.read_block(offset, size).inspect_err(damaged)?);
                self.throttle_reading(size.into())
                    .map_err(|error| self.compaction_failed(&error))?;
            }
        }
        Ok(folding.into_ranges())
    }

    /// Handles a merge that failed after its segment was renamed. The segment may or may not exist
    /// when the log is opened again. No other merge may run in between, so merging stops until
    /// then.
    fn stop_merging(&self, merged: Cover) {
        tracing::error!(?merged, "merging stops until the log is reopened");
        self.merging_stopped.store(true, Ordering::Relaxed);
    }

    fn is_damaged(&self, cover: Cover) -> bool {
        self.filed.read().get(&cover).is_some_and(Filed::is_damaged)
    }

    /// Reports damage, and records it, so that other segments are merged without this one. Damaged
    /// data must stay where a repair can find it.
    pub(super) fn mark_damaged(&self, cover: Cover, error: &StorageError) {
        if let (StorageError::Corrupt(what), Some(filed)) = (error, self.filed.read().get(&cover))
            && !filed.damaged.swap(true, Ordering::Relaxed)
        {
            report_damage(what);
        }
    }

    fn install_merged(&self, merged: Cover, covers: &[Cover], (reader, installed): Installed) {
        let size = reader.file.len().unwrap_or(0);
        self.filed.write().insert(merged, Filed::new(reader, size, Runs::of(&installed)));
        for Part { id, runs, state, .. } in installed {
            let garbage = match self.index.get(id) {
                Some(stream) => stream.edit(|slot| {
                    if let Some((state, producers)) = &state {
                        slot.leave_producers((merged, *state), producers);
                    }
                    let at = slot.filed.iter().position(|(at, _)| covers.contains(at)).unwrap_or(0);
                    slot.filed.retain(|(at, _)| !covers.contains(at));
                    slot.insert_runs(at.min(slot.filed.len()), merged, &runs)
                }),
                None => all_of(merged, &runs),
            };
            self.count(&garbage);
        }
        self.filed.write().retain(|cover, _| !covers.contains(cover));
        for cover in covers {
            // If a crash undoes the removal, the next opening repeats it.
            if let Err(error) = self.env.remove(&cover.path(&self.filed_dir)) {
                tracing::warn!(%error, ?cover, "cannot remove a merged segment");
            }
        }
    }
}
