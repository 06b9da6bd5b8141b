//! The pending streams, ordered by the time since which they wait for an acknowledgement.
//!
//! The queue of holds has another order, because a failure sends a stream to its end.

use std::collections::{BTreeSet, HashMap};
use std::ops::Bound;

use super::BacklogCursor;
use crate::stream::StreamId;
use crate::subscription::{Link, Tail};
use crate::{StreamName, Timestamp};

/// The pending data of one stream.
#[derive(Debug, Clone, Copy)]
pub(in crate::subscription) struct Wait {
    life: StreamId,
    /// The position of the cursor.
    pub(in crate::subscription) acked: u64,
    pub(super) bytes: u64,
    /// In the future while the stream is deferred.
    pub(super) since: Timestamp,
    deferred_until: Option<Timestamp>,
}

/// The waits of all pending streams.
#[derive(Debug, Clone, Default)]
pub(in crate::subscription) struct Waits {
    by_name: HashMap<StreamName, Wait>,
    order: BTreeSet<BacklogCursor>,
    /// Forks share their data, so the sum can exceed the size of any storage.
    bytes: u128,
}

impl Waits {
    /// Sets the wait of a stream whose tail is past its cursor. It keeps its beginning unless the
    /// cursor or the deferral has changed. `created` is the time at which the subscription was created.
    pub(in crate::subscription) fn update(
        &mut self,
        stream: &StreamName,
        link: &Link,
        tail: &Tail,
        created: Timestamp,
    ) {
        let Link { acked, deferred_until, .. } = *link;
        let bytes = tail.position - acked;
        let stored = deferred_until.or(link.acked_at).unwrap_or(created);
        let known = self.by_name.get_mut(stream);
        let since = match known.filter(|known| known.life == tail.life && known.acked == acked) {
            Some(known) if known.deferred_until == deferred_until => {
                self.bytes = self.bytes - u128::from(known.bytes) + u128::from(bytes);
                known.bytes = bytes;
                return;
            }
            Some(_) => stored,
            None => stored.max(tail.appended_at),
        };
        let wait = Wait { life: tail.life, acked, bytes, since, deferred_until };
        self.remove(stream);
        self.by_name.insert(stream.clone(), wait);
        self.order.insert(wait.cursor(stream));
        self.bytes += u128::from(bytes);
    }

    pub(in crate::subscription) fn remove(&mut self, stream: &StreamName) {
        if let Some(wait) = self.by_name.remove(stream) {
            self.order.remove(&wait.cursor(stream));
            self.bytes -= u128::from(wait.bytes);
        }
    }

    pub(in crate::subscription) fn get(&self, stream: &StreamName) -> Option<&Wait> {
        self.by_name.get(stream)
    }

    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        u64::try_from(self.bytes).unwrap_or(u64::MAX)
    }

    /// The beginning of the longest wait.
    pub(super) fn earliest(&self) -> Option<Timestamp> {
        self.order.first().map(|cursor| cursor.since)
    }

    pub(super) fn cursor_of(&self, stream: &StreamName) -> Option<BacklogCursor> {
        self.get(stream).map(|wait| wait.cursor(stream))
    }

    /// The streams after a cursor, or all, oldest first.
    pub(super) fn after(
        &self,
        cursor: Option<&BacklogCursor>,
    ) -> impl Iterator<Item = &BacklogCursor> {
        self.order.range((cursor.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
    }
}

impl Wait {
    fn cursor(&self, stream: &StreamName) -> BacklogCursor {
        BacklogCursor { since: self.since, stream: stream.clone() }
    }
}
