//! Merging: adjacent compacted segments are combined into one, without garbage.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use streamkeeper_storage::StorageError;

use super::erase::Erasures;
use crate::engine::Engine;
use crate::engine::upkeep::condition::report_damage;
use crate::env::File;
use crate::files::compacted::{CompactedReader, Cover};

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

    /// Merges adjacent compacted segments. Safe to interrupt. On a full disk, this borrows the
    /// reserve.
    pub(crate) fn merge(&self, covers: &[Cover]) -> Result<(), StorageError> {
        self.with_reserve(|| self.merge_once(covers, &Erasures::default(), None))
    }

    /// Merges segments, and erases messages in them. Overwrites `reserved`, if it is given.
    pub(crate) fn merge_once(
        &self,
        covers: &[Cover],
        erasures: &Erasures,
        reserved: Option<Arc<dyn File>>,
    ) -> Result<(), StorageError> {
        let Some(merged) = Cover::replacing(covers, erasures.number) else { return Ok(()) };
        let readers: Vec<CompactedReader> = {
            let compacted = self.compacted.read();
            covers
                .iter()
                .filter_map(|cover| compacted.get(cover).map(|f| f.reader.clone()))
                .collect()
        };
        let mut ids = BTreeSet::new();
        for reader in &readers {
            let streams = reader.streams();
            ids.extend(streams.inspect_err(|error| self.mark_damaged(reader.cover, error))?);
        }
        // Segments before the merged ones may still contain a stream that has ended.
        let has_older = self.compacted.read().keys().next() != covers.first();
        let streams = ids.into_iter().map(|id| (id, has_older, []));
        self.write_segment(merged, &readers, streams, erasures, Self::merging_rate, reserved)?;
        self.compacted.write().retain(|cover, _| !covers.contains(cover));
        self.ledger.close(covers);
        for cover in covers {
            // If a crash undoes the removal, the next opening repeats it.
            if let Err(error) = self.env.remove(&cover.path(&self.compacted_dir)) {
                tracing::warn!(%error, ?cover, "cannot remove a merged segment");
            }
        }
        self.list_files(false);
        Ok(())
    }

    /// Reports damage, and records it, so that other segments are merged without this one. Damaged
    /// data must stay where a repair can find it.
    pub(crate) fn mark_damaged(&self, cover: Cover, error: &StorageError) {
        if let (StorageError::Corrupt(what), Some(compacted)) =
            (error, self.compacted.read().get(&cover))
            && !compacted.damaged.swap(true, Ordering::Relaxed)
        {
            report_damage(what);
        }
    }
}
