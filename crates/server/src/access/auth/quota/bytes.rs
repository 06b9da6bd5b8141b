//! The bytes that count towards a quota.
//!
//! A stream counts with all that it can read, including what it inherits. A source also counts with
//! the trimmed messages that the storage keeps for its forks, unless a fork under the same quota
//! counts them already.

use std::collections::HashMap;
use std::ops::Range;

use streamkeeper::protocol::stream::{StreamId, StreamState};
use streamkeeper_storage::forks::{self, bytes_outside};

/// A running count of the streams under one quota.
#[derive(Default)]
pub(super) struct ByteCount {
    bytes: u64,
    /// The positions that each source has trimmed and keeps.
    trimmed: Vec<(StreamId, Range<u64>)>,
    /// The positions of each source that are unread, or that count for one of its forks.
    exempt: HashMap<StreamId, Vec<Range<u64>>>,
}

impl ByteCount {
    /// Counts a stream. `unread` returns the ranges whose space the storage reclaims.
    pub(super) fn add(&mut self, state: &StreamState, unread: impl FnOnce() -> Vec<Range<u64>>) {
        let hidden = forks::hidden(state);
        if !hidden.is_empty() {
            self.exempt.entry(state.id).or_default().extend(unread());
            self.trimmed.push((state.id, hidden));
        }
        if state.soft_deleted {
            return;
        }
        self.bytes = self.bytes.saturating_add(state.stored_bytes());
        let mut at = state.earliest;
        for ancestor in state.origin.iter().flat_map(|origin| origin.lineage.iter()) {
            if at < ancestor.until {
                self.exempt.entry(ancestor.id).or_default().push(at..ancestor.until);
                at = ancestor.until;
            }
        }
    }

    pub(super) fn total(mut self) -> u64 {
        let kept = self
            .trimmed
            .into_iter()
            .map(|(id, range)| bytes_outside(range, self.exempt.remove(&id).unwrap_or_default()));
        kept.fold(self.bytes, u64::saturating_add)
    }
}
