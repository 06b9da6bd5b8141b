//! Figures of the log for operators.

use streamkeeper_storage::{DataSizes, FileStats, MEMOS_PREFIX, StorageStats};

use crate::engine::Engine;

impl Engine {
    /// Figures of the files, the cache and the commits. Does not wait for a commit or a sync.
    pub(crate) fn stats(&self) -> StorageStats {
        let mut stats = StorageStats {
            streams: self.index.len() as u64,
            cache: self.cache.stats(),
            commits: self.commits.counts(),
            ..StorageStats::default()
        };
        let segments = self.segments.read().clone();
        // The last segment is being written to; all others are sealed.
        let written = segments.last_key_value().map(|(number, _)| *number);
        for (number, segment) in segments {
            let size = segment.file.len().unwrap_or_default();
            stats.journal = stats.journal.with(size);
            if Some(number) != written {
                stats.uncompacted = stats.uncompacted.with(size);
            }
        }
        let compacted = self.compacted.read();
        stats.segments =
            compacted.values().fold(FileStats::default(), |all, one| all.with(one.size));
        let garbage = compacted.values().map(|one| self.garbage_of(one));
        stats.garbage_bytes = garbage.map(|garbage| garbage.stretches + garbage.entries).sum();
        stats
    }

    /// The size of all messages, without the server's memos. Those for forks lag until the next
    /// round of compaction.
    pub(crate) fn data_sizes(&self) -> DataSizes {
        let memos = self.index.filter_map(MEMOS_PREFIX, None, usize::MAX, |memo| {
            memo.peek(|slot| slot.state().ok().map(|state| state.stored_bytes()))
        });
        let mut sizes = self.ledger.sizes();
        sizes.readable_bytes = sizes.readable_bytes.saturating_sub(memos.iter().sum());
        sizes
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    use super::*;
    use crate::engine::index::usage::needed_bytes;

    impl Engine {
        /// The unneeded stretches of each segment, as counted and as calculated from the live
        /// streams. `None` if the state of a stream is unknown.
        pub(crate) fn garbage(&self) -> Option<Vec<(u64, u64)>> {
            let needed = RefCell::new(Some(BTreeMap::new()));
            self.index.select("", None, usize::MAX, |stream| {
                let mut needed = needed.borrow_mut();
                stream.peek(|slot| match (slot.state().map(|state| state.kept()), &mut *needed) {
                    (Ok(kept), Some(needed)) => {
                        for (cover, stretch) in &slot.compacted {
                            let bytes = needed_bytes(stretch, kept, &slot.unread);
                            *needed.entry(*cover).or_default() += bytes;
                        }
                    }
                    (Ok(_), None) | (Err(_), _) => *needed = None,
                });
                false
            });
            let needed: BTreeMap<_, u64> = needed.into_inner()?;
            let garbage = |(cover, compacted): (_, &crate::engine::CompactedSegment)| {
                let needed = needed.get(cover).copied().unwrap_or_default();
                (self.garbage_of(compacted).stretches, compacted.stretches.bytes - needed)
            };
            Some(self.compacted.read().iter().map(garbage).collect())
        }
    }
}
