//! The feed of the journal: reports its durable end to a follower, and keeps segments readable
//! until the follower has copied them.
//!
//! A held segment is one more reference to its file. So its file is removed after compaction, not
//! overwritten (see `spare`), and stays readable.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::{SEGMENT_HEADER_BYTES, Segment};

/// A position in the journal: a segment and an offset in its file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct JournalPosition {
    /// The number of the segment.
    pub segment: u64,
    /// The offset in its file.
    pub offset: u64,
}

impl JournalPosition {
    /// Creates a position.
    #[must_use]
    pub fn new(segment: u64, offset: u64) -> Self {
        Self { segment, offset }
    }

    /// Whether its segment has records before it.
    #[must_use]
    pub fn follows_records(self) -> bool {
        self.offset > SEGMENT_HEADER_BYTES
    }
}

/// Consecutive bytes of one journal segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct JournalRange {
    /// The number of the segment.
    pub segment: u64,
    /// The salt of the segment. No other log has a segment with this number and this salt.
    pub salt: u64,
    /// The offset of the first byte.
    pub from: u64,
    /// The offset after the last byte.
    pub to: u64,
}

impl JournalRange {
    /// Creates a range.
    #[must_use]
    pub fn new(segment: u64, salt: u64, from: u64, to: u64) -> Self {
        Self { segment, salt, from, to }
    }

    /// Number of bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.to.saturating_sub(self.from)
    }

    /// The position after the last byte.
    #[must_use]
    pub fn end(&self) -> JournalPosition {
        JournalPosition::new(self.segment, self.to)
    }
}

/// Connects the journal with its follower. Without one, a commit only checks a flag.
#[derive(Default)]
pub(crate) struct Feed {
    is_followed: AtomicBool,
    /// Maximum size of the files that exist only for the follower.
    max_bytes: AtomicU64,
    /// The segments that the follower may still read.
    held: Mutex<BTreeMap<u64, Segment>>,
    /// Only the newest position is kept, so a slow follower delays nothing.
    end: watch::Sender<JournalPosition>,
}

impl Feed {
    /// Starts the feed. The caller keeps the journal from being written in the meantime. Returns
    /// `None` if it has a follower.
    pub(crate) fn start(
        &self,
        segments: BTreeMap<u64, Segment>,
        end: JournalPosition,
        max_bytes: u64,
    ) -> Option<watch::Receiver<JournalPosition>> {
        if self.is_followed.swap(true, Ordering::Relaxed) {
            return None;
        }
        self.max_bytes.store(max_bytes, Ordering::Relaxed);
        *self.held.lock() = segments;
        self.end.send_replace(end);
        Some(self.end.subscribe())
    }

    /// Ends the feed. The next follower starts with the segments that still exist.
    pub(crate) fn stop(&self) {
        self.is_followed.store(false, Ordering::Relaxed);
        self.held.lock().clear();
    }

    pub(crate) fn is_followed(&self) -> bool {
        self.is_followed.load(Ordering::Relaxed)
    }

    /// Holds a segment that has begun.
    pub(super) fn begun(&self, segment: &Segment) {
        if self.is_followed() {
            self.held.lock().insert(segment.number, segment.clone());
            self.end.send_replace(JournalPosition::new(segment.number, SEGMENT_HEADER_BYTES));
        }
    }

    /// Reports that a segment is durable up to an offset.
    pub(super) fn synced(&self, segment: &Segment, offset: u64) {
        if self.is_followed() {
            self.end.send_replace(JournalPosition::new(segment.number, offset));
        }
    }

    /// The durable bytes after a position, one range per segment. `None` if a part of them is no
    /// longer held.
    pub(crate) fn ranges_after(
        &self,
        position: JournalPosition,
    ) -> io::Result<Option<Vec<JournalRange>>> {
        let end = *self.end.borrow();
        if position >= end {
            return Ok(Some(Vec::new()));
        }
        let held = self.held.lock();
        let mut ranges = Vec::new();
        let mut next = position.segment;
        for (number, segment) in held.range(position.segment..=end.segment) {
            if *number != next {
                return Ok(None);
            }
            next = number + 1;
            let from = if *number == position.segment { position.offset } else { 0 };
            // All segments before the last one are sealed, and a sealed segment ends with its file.
            let to = if *number == end.segment { end.offset } else { segment.file.len()? };
            if from < to {
                ranges.push(JournalRange::new(*number, segment.salt.0, from, to));
            }
        }
        // The segment of the end may not exist yet.
        let is_complete = next > end.segment || (next == end.segment && end.offset == 0);
        Ok(is_complete.then_some(ranges))
    }

    /// A held segment.
    pub(crate) fn segment(&self, number: u64) -> Option<Segment> {
        self.held.lock().get(&number).cloned()
    }

    /// The number of the oldest segment from which on all are held. Damage can leave gaps.
    pub(crate) fn first(&self) -> Option<u64> {
        let held = self.held.lock();
        let numbers = held.keys().rev().copied();
        numbers.reduce(|next, number| if number + 1 == next { number } else { next })
    }

    /// Releases the segments before a number.
    pub(crate) fn release_before(&self, number: u64) {
        let mut held = self.held.lock();
        let kept = held.split_off(&number);
        let released = std::mem::replace(&mut *held, kept);
        // Closing the last reference to a removed file frees its blocks, which takes time.
        drop(held);
        drop(released);
    }

    /// Size of the segments that exist only for the follower. `exists` returns whether the log
    /// still has a segment.
    pub(crate) fn removed_bytes(&self, exists: impl Fn(u64) -> bool) -> u64 {
        let held = self.held.lock();
        let removed = held.values().filter(|segment| !exists(segment.number));
        removed.map(|segment| segment.file.len().unwrap_or(0)).sum()
    }

    /// Releases the oldest segments that exist only for the follower, until the others take no more
    /// than a number of bytes, a number of files, and the limit of the feed. `exists` returns
    /// whether the log still has a segment. Returns the number of released segments.
    pub(crate) fn limit(
        &self,
        max_bytes: u64,
        max_files: usize,
        exists: impl Fn(u64) -> bool,
    ) -> usize {
        let max_bytes = max_bytes.min(self.max_bytes.load(Ordering::Relaxed));
        let held = self.held.lock();
        let removed: Vec<&Segment> = held.values().filter(|held| !exists(held.number)).collect();
        let mut bytes = 0;
        let kept = removed.iter().rev().enumerate().take_while(|(files, segment)| {
            bytes += segment.file.len().unwrap_or(0);
            bytes <= max_bytes && *files < max_files
        });
        let released = removed.len() - kept.count();
        let before = released.checked_sub(1).map_or(0, |last| removed[last].number + 1);
        drop(held);
        self.release_before(before);
        released
    }
}
