//! Erasing: the optional part of the contract that overwrites stored messages.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;

use crate::StorageError;

/// The part of a backend that can remove the content of messages
/// ([`Storage::eraser`](crate::Storage::eraser)).
#[async_trait]
pub trait Eraser: Send + Sync {
    /// Replaces the messages of an incarnation that begin in some ranges of positions by
    /// [blanks](streamkeeper_protocol::blank::erase). The ranges are sorted, and do not overlap.
    /// The messages that begin at the sorted positions `placeholders` within the ranges become
    /// [placeholders](streamkeeper_protocol::blank::erase_keeping_type) instead.
    ///
    /// Returns when the backend has no copy of these messages any more, nor of those before
    /// the [kept](streamkeeper_protocol::stream::StreamState::kept) position. After an error or a
    /// crash each message is erased or unchanged, the erased ones are the first ones, and the call
    /// can be repeated. A dropped call may still be executed.
    ///
    /// If the backend drops changes of folded tables, each call for such a table changes the
    /// revision, even without ranges: caches may still have the dropped changes.
    async fn erase(
        &self,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), StorageError>;

    /// Removes every copy of the messages of the incarnations of a name that have ended. Nothing
    /// that can be read changes. Returns `false` if the backend cannot do this, as by default.
    async fn erase_ended(&self, name: &StreamName) -> Result<bool, StorageError> {
        let _ = name;
        Ok(false)
    }

    /// Whether the backend implements [`erase_ended_below`](Self::erase_ended_below). Default: no.
    fn supports_prefixes(&self) -> bool {
        false
    }

    /// Does [`erase_ended`](Self::erase_ended) for all names that begin with a prefix, which may be
    /// empty. Covers the incarnations that have ended before the call. It may also remove messages
    /// that the other streams below the prefix have dropped.
    ///
    /// A backend that takes long calls `on_progress`. A dropped call stops soon, and keeps its
    /// progress.
    async fn erase_ended_below(
        &self,
        prefix: &str,
        on_progress: &(dyn Fn(EraseProgress) + Send + Sync),
    ) -> Result<(), StorageError> {
        let _ = (prefix, on_progress);
        Err(StorageError::NotReady("it cannot erase below a prefix".into()))
    }

    /// The current revision. Does not block.
    fn revision(&self) -> Revision;
}

/// The progress of an erasure, in bytes of the files that it has to rewrite.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct EraseProgress {
    /// The size of the files that are finished.
    pub done: u64,
    /// The size of all files.
    pub total: u64,
}

impl EraseProgress {
    /// Creates the progress after `done` of `total` bytes.
    pub const fn new(done: u64, total: u64) -> Self {
        Self { done, total }
    }
}

/// The version of a backend's stored messages, for caches. Reads of the same positions return the
/// same bytes while the revision is the same and [stable](Self::is_stable).
///
/// It is one number for all streams, because forks read the messages of other streams. Durable
/// backends keep it across restarts, because clients keep it in entity tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Revision {
    number: u64,
}

impl Revision {
    /// The revision after a number of erasures, or during the next one.
    pub const fn new(erasures: u64, is_erasing: bool) -> Self {
        Self { number: 2 * erasures + is_erasing as u64 }
    }

    /// Adds the run of the last erasure. A start may have undone erasures, whose revisions later
    /// ones would otherwise get. Without any erasure, the messages are the original ones.
    #[doc(hidden)]
    #[must_use]
    pub const fn erased_in(self, run: u64) -> Self {
        let added = if self.number == 0 { 0 } else { run << 1 };
        Self { number: self.number.wrapping_add(added) }
    }

    /// Whether no erasure is in progress.
    pub const fn is_stable(self) -> bool {
        self.number.is_multiple_of(2)
    }

    /// The revision as a number; 0 until the first erasure.
    pub const fn get(self) -> u64 {
        self.number
    }
}

/// A [`Revision`] that one thread at a time changes, and others read.
#[derive(Debug, Default)]
pub struct SharedRevision(AtomicU64);

impl SharedRevision {
    /// The current value.
    pub fn get(&self) -> Revision {
        Revision { number: self.0.load(Ordering::SeqCst) }
    }

    /// Replaces the value.
    pub fn set(&self, revision: Revision) {
        self.0.store(revision.number, Ordering::SeqCst);
    }
}
