//! Removes compacted segments that are all garbage. Unlike a rewrite, that needs no space.
//!
//! A segment without needed messages still has entries. Opening replays the journal on top of the
//! newest state of a stream, and reports damage if records are missing in between. So an entry can
//! go in these cases:
//!
//! | the stream | its entry can go if |
//! |---|---|
//! | exists | a later segment has an entry of it |
//! | has ended | a later segment has one, or no older segment, or the journal has only its deletion |
//!
//! An archive may end with any segment, and continue with its own copy of the journal. While the
//! log has a follower, only the next segment therefore counts as a later one, and the journal proves
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;

use streamkeeper_protocol::stream::{Record, StreamId};
use streamkeeper_storage::{IoFailure, StorageError};

use crate::engine::index::slot::Slot;
use crate::engine::{CompactedSegment, Engine};
use crate::files::compacted::{CompactedReader, Cover, FooterEntry};
use crate::files::journal;

/// The ended streams that have entries. Each has the segment with the one entry that the journal
/// still needs, if there is one.
type EndedStreams = BTreeMap<StreamId, Option<Cover>>;

impl Engine {
    /// Removes the segments that are all garbage. Returns whether there were any.
    pub(super) fn remove_garbage_segments(&self) -> Result<bool, StorageError> {
        let failed = |error: io::Error| IoFailure::storage_error("compaction failed", &error);
        let unread = self.unread_segments();
        if unread.is_empty() {
            return Ok(false);
        }
        let is_followed = self.journal_dir.feed.is_followed();
        let ended = (!is_followed).then(|| self.ended_streams()).transpose().map_err(failed)?;
        let mut has_removed = false;
        // Oldest first, because each removal can make later tombstones needless.
        for (segment, next) in unread {
            if let Some(streams) = self.streams_if_garbage(&segment, &next, ended.as_ref())? {
                self.remove_segment(segment.cover, &streams).map_err(failed)?;
                has_removed = true;
            }
        }
        self.list_files(false);
        Ok(has_removed)
    }

    /// The segments without needed messages, each with the next one.
    ///
    /// Two segments always remain. The newest shows how far the journal is compacted, and the one
    /// of the last erasure has the number of erasures in its name.
    fn unread_segments(&self) -> Vec<(CompactedReader, CompactedReader)> {
        let compacted = self.compacted.read();
        let last_erased = compacted.keys().copied().max_by_key(Cover::erasures);
        let is_unread = |segment: &CompactedSegment| {
            let cover = segment.reader.cover;
            let freed = self.frees(segment);
            Some(cover) != last_erased
                && self.ledger.balance(cover).needed_stretches == 0
                && freed > 0
                && segment.can_be_rewritten(freed, u64::MAX)
        };
        let pairs = compacted.values().zip(compacted.values().skip(1));
        let pairs = pairs.filter(|(segment, next)| is_unread(segment) && !next.is_damaged());
        pairs.map(|(segment, next)| (segment.reader.clone(), next.reader.clone())).collect()
    }

    /// Reads the journal, to find the entries of ended streams that its records follow.
    fn ended_streams(&self) -> io::Result<EndedStreams> {
        // This comes first, so that the journal has the last records of all these streams.
        let newest = self.ledger.newest_dead_entries();
        let mut in_journal = BTreeSet::new();
        let current = self.journal.lock().number();
        let segments = self.segments.read().clone();
        for (number, segment) in segments {
            let scan = journal::scan(&segment, number < current)?;
            // An unreadable record may be that of any stream.
            if !scan.corrupt.is_empty() {
                in_journal.extend(newest.keys());
            }
            let frames = scan.records.into_iter().map(|(_, _, frame)| frame);
            let others = frames.filter(|frame| !matches!(frame.record, Record::Deleted));
            in_journal.extend(others.map(|frame| frame.id));
        }
        let needed = |(id, cover)| (id, in_journal.contains(&id).then_some(cover));
        Ok(newest.into_iter().map(needed).collect())
    }

    /// The streams that a segment names, if none of them needs it. `ended` is `None` if the log has
    /// a follower.
    fn streams_if_garbage(
        &self,
        segment: &CompactedReader,
        next: &CompactedReader,
        ended: Option<&EndedStreams>,
    ) -> Result<Option<Vec<StreamId>>, StorageError> {
        let cover = segment.cover;
        let entries = segment.footer().inspect_err(|error| self.mark_damaged(cover, error))?;
        let in_next = next.streams().inspect_err(|error| self.mark_damaged(next.cover, error))?;
        let in_next: BTreeSet<StreamId> = in_next.into_iter().collect();
        let is_garbage = |FooterEntry { id, live }: &FooterEntry| match self.index.get(*id) {
            Some(stream) => stream.peek(|slot| {
                let has_later = ended.is_some() && slot.entries.iter().any(|(at, _)| *at > cover);
                (in_next.contains(id) || has_later) && !reads_from(slot, cover)
            }),
            None if in_next.contains(id) || !self.ledger.needs_tombstone(cover, *id) => true,
            // A tombstone may be the only record of the deletion.
            None if live.is_none() => false,
            None => {
                let needed = ended.and_then(|ended| ended.get(id));
                needed.is_some_and(|needed| *needed != Some(cover))
            }
        };
        let is_all_garbage = entries.iter().all(is_garbage);
        Ok(is_all_garbage.then(|| entries.iter().map(|entry| entry.id).collect()))
    }

    fn remove_segment(&self, cover: Cover, streams: &[StreamId]) -> io::Result<()> {
        self.free_spare();
        {
            // Files that this segment has replaced would count again without it. The lock protects
            // a temporary file that is becoming a journal segment.
            let _writing = self.journal.lock();
            self.remove_replaced()?;
        }
        self.without_manifest(|| {
            self.env.remove(&cover.path(&self.compacted_dir))?;
            self.compacted.write().remove(&cover);
            Ok(())
        })?;
        let forget = |slot: &mut Slot| slot.entries.retain(|(at, _)| *at != cover);
        for stream in streams.iter().filter_map(|id| self.index.get(*id)) {
            stream.edit(|slot| self.ledger.track(stream.id, slot, forget));
        }
        // If a crash can still restore the file, the tombstones of its streams remain needed.
        let synced = self.env.sync_dir(&self.compacted_dir).inspect_err(|_| {
            tracing::error!(removed = ?cover, "merging stops until the log is reopened");
            self.merging_stopped.store(true, Ordering::Relaxed);
            self.ledger.set_incomplete(true);
        });
        self.ledger.close(&[cover]);
        synced
    }
}

/// Whether a stream needs messages, gaps or producers from a segment. A damaged stream may.
fn reads_from(slot: &mut Slot, cover: Cover) -> bool {
    slot.compacted.iter().any(|(at, _)| *at == cover)
        || slot.producers.is_some_and(|(at, _)| at == cover)
        || slot.state().is_err()
}
