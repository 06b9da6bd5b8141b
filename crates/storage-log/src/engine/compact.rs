//! Compaction: sealed journal segments are rewritten sorted by stream, and then removed. One file
//! may be kept for the next segment to overwrite.
//!
//! Waiting segments are compacted together, up to a size limit. They share the cost of making a
//! file durable, so compaction catches up even if segments are small.

pub(super) mod erase;
mod folding;
mod forks;
mod last_resort;
mod merge;
mod merge_choice;
mod removal;
mod segment_writer;
mod stream_writer;

use std::io;
use std::sync::atomic::Ordering;

use streamkeeper_storage::{IoFailure, StorageError};

use super::upkeep::condition::report_damage;
use super::upkeep::pace;
use super::{Engine, Erasures};
use crate::files::compacted::{self, Cover};
use crate::files::journal::{self, Segment, Spare};

/// Maximum size in bytes of the segments that are compacted together. All of their messages are in
/// memory at that time.
const GROUP_BYTES: u64 = 32 << 20;
/// Maximum number of segments that are compacted together.
pub(crate) const GROUP_SEGMENTS: usize = 512;
/// Compaction keeps up with any commit rate once 1/8 of the maximum backlog waits.
const HASTE_PART: u64 = 8;
/// Pauses after reading are this many times shorter than after writing the same number of bytes.
const READING_PART: u64 = 8;
/// Number of syncs per second of writing. Frequent syncs are small, so commits never wait long for
/// one.
const SYNCS_A_SECOND: u64 = 128;

impl Engine {
    /// Compacts the oldest sealed journal segments. Returns `false` if there are none. Safe to
    /// interrupt.
    ///
    /// Compaction proceeds in order only, because a compacted segment is assumed to contain
    /// everything before it. On a full disk, this borrows the reserve.
    pub(crate) fn compact_oldest(&self) -> Result<bool, StorageError> {
        self.review_forks();
        let compacted = self.with_reserve(|| self.compact_next());
        // Also lists segments that were sealed but not compacted.
        self.list_files(false);
        compacted
    }

    /// Runs a step of compaction. If there is no space, retries without the spare file, and then
    /// with the space of the reserve.
    pub(crate) fn with_reserve<T>(
        &self,
        step: impl Fn() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let mut done = step();
        if matches!(done, Err(StorageError::Full)) && self.free_spare() {
            done = step();
        }
        let done = match done {
            Err(StorageError::Full) if self.reserve.lend() => {
                let done = step();
                self.reserve.give_back();
                done
            }
            done => done,
        };
        self.reserve.fill();
        // The new segment may be the largest.
        let largest = self.compacted.read().values().map(|segment| segment.size).max();
        self.reserve.grow(&*self.env, &self.dir, largest.unwrap_or(0));
        done
    }

    /// Called after a round of compaction. Checks whether there is space for data again.
    pub(crate) fn check_for_space(&self) {
        if self.is_short_of_space() && self.reserve.has_room() {
            self.condition.set_full(false);
        }
    }

    fn compact_next(&self) -> Result<bool, StorageError> {
        if let Some(number) = self.unreadable_segment {
            let what = format!("journal segment {number:x} is damaged, so nothing is compacted");
            return Err(StorageError::Corrupt(what));
        }
        let mut group = self.next_group().map_err(|error| self.compaction_failed(&error))?;
        if group.is_empty() {
            return Ok(false);
        }
        let together = group.len();
        match self.compact(&mut group) {
            // There may be enough space for the oldest segment alone, and it may be undamaged.
            Err(StorageError::Full | StorageError::Corrupt(_)) if together > 1 => {
                self.max_group.store(together / 2, Ordering::Relaxed);
                group.truncate(1);
                self.compact(&mut group)?;
            }
            done => {
                done?;
                self.max_group.fetch_max(2 * together, Ordering::Relaxed);
            }
        }
        Ok(true)
    }

    /// The next sealed segments to compact, oldest first, without missing numbers.
    fn next_group(&self) -> io::Result<Vec<Segment>> {
        let sealed = self.sealed();
        let sealed: Vec<Segment> = {
            let segments = self.segments.read();
            sealed.iter().filter_map(|number| segments.get(number).cloned()).collect()
        };
        let most = if self.is_short_of_space() {
            1
        } else {
            self.max_group.load(Ordering::Relaxed).min(GROUP_SEGMENTS)
        };
        // On a small disk, a group must not undo the limit of the entries in a segment.
        let max_bytes = GROUP_BYTES.min(self.max_entry_bytes / 2);
        let mut group: Vec<Segment> = Vec::new();
        let mut bytes = 0;
        for segment in sealed.into_iter().take(most) {
            bytes += segment.file.len()?;
            let follows = |last: &Segment| last.number + 1 == segment.number;
            if group.last().is_some_and(|last| !follows(last) || bytes > max_bytes) {
                break;
            }
            group.push(segment);
        }
        Ok(group)
    }

    /// Compacts segments together, up to the first damaged one. Removes them from the group.
    fn compact(&self, group: &mut Vec<Segment>) -> Result<(), StorageError> {
        let Some(first) = group.first().map(|segment| segment.number) else { return Ok(()) };
        let gathered = journal::gather(group, &|bytes| self.throttle_reading(bytes))
            .map_err(|error| self.compaction_failed(&error))?;
        let gathered = gathered.ok_or_else(|| self.found_damaged(first))?;
        self.condition.set_damaged(None);
        let count = gathered.segments;
        let cover = Cover { first, last: first + count - 1, generation: 0 };
        // No older segment contains a stream that was created in these segments, so it needs no
        // tombstone.
        let streams =
            gathered.into_streams().map(|(id, part)| (id, !part.is_created, part.into_chunks()));
        self.write_segment(cover, &[], streams, &Erasures::default(), Self::compaction_rate, None)?;
        self.segments.write().retain(|number, _| !(cover.first..=cover.last).contains(number));
        group.drain(..count as usize).for_each(|segment| self.retire(segment));
        Ok(())
    }

    /// Reports a damaged segment. It stays where a repair can find it, and compaction has to wait.
    fn found_damaged(&self, number: u64) -> StorageError {
        let what = format!("journal segment {number:x} is damaged, so nothing is compacted");
        if self.condition.set_damaged(Some(number)) {
            report_damage(&what);
        }
        StorageError::Corrupt(what)
    }

    /// Pauses after reading, for a fraction of the time that writing the same amount may take.
    pub(crate) fn throttle_reading(&self, bytes: u64) -> io::Result<()> {
        let written = bytes / READING_PART;
        self.pace.wrote(&*self.env, written, self.compaction_rate(written))
    }

    /// Pauses after writing, to keep a rate. Returns the number of bytes to write before the next
    /// sync.
    pub(crate) fn wrote_at(&self, rate: u64, bytes: u64) -> io::Result<u64> {
        self.pace.wrote(&*self.env, bytes, rate)?;
        Ok(rate / SYNCS_A_SECOND)
    }

    /// The compaction rate in bytes per second after writing `written` bytes. It is reduced while
    /// requests are served.
    pub(crate) fn compaction_rate(&self, written: u64) -> u64 {
        let most = self.options.compaction_bytes_per_second;
        let commits = self.traffic.commits.since_last(written);
        let reads = self.traffic.reads.since_last(written);
        let is_alone = commits.is_none() && reads.is_none();
        let behind = self.backlog();
        let limit = self.max_backlog();
        // Appends wait for space if it is short, and for compaction if it is far behind.
        if is_alone || self.is_short_of_space() || behind >= limit / 2 {
            return most;
        }
        let income = self.pace.income(commits.unwrap_or(0), written);
        let rate = pace::throttled_rate(most, income, behind, limit / HASTE_PART);
        if self.condition.is_erasing() {
            rate.max(self.options.merging_bytes_per_second.min(most))
        } else {
            rate
        }
    }

    /// Removes the file of a compacted segment, or keeps it as the spare file.
    fn retire(&self, segment: Segment) {
        let number = segment.number;
        let is_large = segment.file.len().is_ok_and(|length| length >= self.options.segment_bytes);
        // A spare file would keep the messages that are being erased.
        let may_keep = self.options.prepared_bytes > 0 && !self.condition.is_erasing();
        let is_wanted = may_keep && self.spare.lock().is_none();
        let retired = if is_wanted && is_large && !self.is_short_of_space() {
            Spare::keep(&*self.env, &self.journal_dir, segment).map(|kept| {
                *self.spare.lock() = kept;
            })
        } else {
            self.env.remove(&journal::path(&self.journal_dir.path, number))
        };
        // If a crash undoes the removal, the next opening repeats it.
        if let Err(error) = retired {
            tracing::warn!(%error, segment = number, "cannot remove a compacted journal segment");
        }
    }

    /// Disk space of the spare file in bytes, or 0.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.spare.lock().as_ref().map_or(0, Spare::bytes)
    }

    /// Deletes the spare file. Returns `false` if there is none.
    pub(crate) fn free_spare(&self) -> bool {
        let Some(spare) = self.spare.lock().take() else { return false };
        spare
            .remove(&*self.env)
            .inspect_err(|error| tracing::warn!(%error, "cannot remove the spare journal file"))
            .is_ok()
    }

    /// Handles a failed compaction. The journal is unchanged, and compaction is retried later.
    pub(crate) fn compaction_failed(&self, error: &io::Error) -> StorageError {
        // The unfinished file only takes space. If it cannot be removed now, the next compaction
        // removes it.
        if let Err(error) = compacted::discard(&*self.env, &self.compacted_dir) {
            tracing::warn!(%error, "cannot remove an unfinished compacted segment");
        }
        IoFailure::storage_error("compaction failed", error)
    }
}
