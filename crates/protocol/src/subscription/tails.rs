//! The tails of streams, as far as a subscription has observed them.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::stream::{Epochs, StreamId};
use crate::{StreamName, Timestamp};

/// The tail of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The incarnation of the stream.
    pub life: StreamId,
    /// The position after its last message.
    pub position: u64,
    /// The epochs of its offsets. `None` if its node does not report them, during an upgrade.
    #[serde(default)]
    pub epochs: Option<Epochs>,
    /// The time of a recent append. A stream that had no pending work waits since then.
    #[serde(default)]
    pub appended_at: Timestamp,
    /// Whether the stream is in JSON mode. `false` if its node does not report that.
    #[serde(default)]
    pub is_json: bool,
}

impl Tail {
    /// Whether the stream no longer has all the data of an earlier observation.
    fn has_lost(&self, earlier: &Self) -> bool {
        let both = self.epochs.as_ref().zip(earlier.epochs.as_ref());
        both.is_some_and(|(now, then)| !now.has(then.offset(earlier.position)))
    }
}

/// How an observed tail relates to the known one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TailChange {
    /// A later observation has overtaken this one, so the known tail remains.
    Overtaken,
    /// The observed tail is the known one from now on.
    Recorded,
    /// Like `Recorded`, and the stream has lost data that the known tail included.
    DataLost,
}

/// The known tails. The tail of an incarnation moves back only if the stream has lost data.
#[derive(Debug, Clone, Default)]
pub(super) struct Tails {
    current: HashMap<StreamName, Tail>,
    /// The tails from before [`outdate`](Self::outdate), until they are observed again.
    former: HashMap<StreamName, Tail>,
}

impl Tails {
    /// The tail of the incarnation that was observed last.
    pub(super) fn get(&self, stream: &StreamName) -> Option<&Tail> {
        self.current.get(stream)
    }

    /// The tail of one incarnation.
    pub(super) fn of(&self, stream: &StreamName, life: StreamId) -> Option<&Tail> {
        self.get(stream).filter(|tail| tail.life == life)
    }

    /// Like [`of`](Self::of), but also a tail that must be observed again.
    pub(super) fn last_of(&self, stream: &StreamName, life: StreamId) -> Option<&Tail> {
        let former = || self.former.get(stream).filter(|tail| tail.life == life);
        self.of(stream, life).or_else(former)
    }

    /// Records a tail, unless a later one is known.
    pub(super) fn observe(&mut self, stream: &StreamName, tail: Tail) -> TailChange {
        let change = match self.of(stream, tail.life) {
            Some(known) if tail.has_lost(known) => TailChange::DataLost,
            Some(known) if known.position > tail.position => return TailChange::Overtaken,
            _ => TailChange::Recorded,
        };
        self.current.insert(stream.clone(), tail);
        change
    }

    pub(super) fn remove(&mut self, stream: &StreamName) {
        self.current.remove(stream);
    }

    /// Turns all tails into former ones.
    pub(super) fn outdate(&mut self) {
        self.former.extend(std::mem::take(&mut self.current));
    }

    pub(super) fn remove_former(&mut self, stream: &StreamName) {
        self.former.remove(stream);
    }
}
