//! The state of a stream, and the effect of records on it.

use std::collections::BTreeMap;

use super::retention::is_step_back;
use super::run::inherit_points;
use super::{Epochs, Marks, Origin, Producers, Record, StreamConfig, StreamId};
use crate::stream::Expiry;
use crate::{Batch, Offset, StreamSeq, Timestamp};

/// The state of a stream: everything except its messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamState {
    /// The id of this incarnation.
    pub id: StreamId,
    /// Number of records folded so far. Commits are conditional on it.
    pub version: u64,
    /// The configuration from the creation.
    pub config: StreamConfig,
    /// The origin, if the stream is a fork.
    pub origin: Option<Box<Origin>>,
    /// The epochs of its offsets.
    pub epochs: Epochs,
    /// The creation time.
    pub created_at: Timestamp,
    /// The time of the last recorded read or write.
    pub touched_at: Timestamp,
    /// The earliest available position.
    pub earliest: u64,
    /// The position after the last message.
    pub tail: u64,
    /// Number of messages appended in this incarnation, including removed ones.
    pub messages: u64,
    /// Number of messages that retention has removed.
    pub dropped: u64,
    /// The time of the last append.
    pub appended_at: Timestamp,
    /// Approximate ages of the messages.
    pub marks: Marks,
    /// Whether the stream is closed.
    pub closed: bool,
    /// The state of the idempotent producers.
    pub producers: Producers,
    /// The last `Stream-Seq`.
    pub last_seq: Option<StreamSeq>,
    /// The forks that hold a reference, each with the position from which it may read.
    pub forks: BTreeMap<StreamId, u64>,
    /// Whether the stream was deleted, but its data is kept for its forks.
    pub soft_deleted: bool,
}

impl StreamState {
    /// Applies a record to a state; `None` is a stream that does not exist.
    ///
    /// Invalid records change nothing, such as a record for a missing stream or a second creation.
    /// The `decide_*` functions never return them.
    pub fn fold(state: &mut Option<Self>, record: &Record) {
        match (state.as_mut(), record) {
            (None, Record::Created { .. }) => *state = Self::created(record),
            (Some(live), record) if live.ends_with(record) => *state = None,
            (Some(live), record) => live.apply(record),
            (None, _) => {}
        }
    }

    /// Whether the stream no longer exists after this record.
    pub fn ends_with(&self, record: &Record) -> bool {
        match record {
            Record::Deleted => true,
            Record::SoftDeleted => self.forks.is_empty(),
            Record::ForkReleased { fork } => {
                self.soft_deleted && self.forks.keys().all(|held| held == fork)
            }
            _ => false,
        }
    }

    /// The offset after the last message.
    pub fn next_offset(&self) -> Offset {
        self.epochs.offset(self.tail)
    }

    /// The position before which neither readers nor forks need the messages. Storage may remove
    /// them.
    pub fn kept(&self) -> u64 {
        self.forks.values().copied().fold(self.earliest, u64::min)
    }

    /// Number of available messages. `None` for a fork with inherited messages, because those are
    /// not counted.
    pub fn message_count(&self) -> Option<u64> {
        let inherits = self.origin.as_ref().is_some_and(|origin| self.earliest < origin.point());
        (!inherits).then(|| self.messages.saturating_sub(self.dropped))
    }

    /// Size of the available messages in bytes, in stored form. Includes inherited messages.
    pub fn stored_bytes(&self) -> u64 {
        self.tail.saturating_sub(self.earliest)
    }

    /// Whether the stream can change without a request: it can expire, has retention limits, or was
    /// soft-deleted and ends with its last fork.
    pub fn is_scheduled(&self) -> bool {
        let StreamConfig { expiry, retention, .. } = &self.config;
        self.soft_deleted || *expiry != Expiry::Never || !retention.is_unlimited()
    }

    /// Whether the stream has expired.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.config.expiry.deadline(self.touched_at).is_some_and(|deadline| deadline <= now)
    }

    /// Notes a use that is not recorded yet, so that expiry is exact between records.
    pub fn touch(&mut self, at: Timestamp) {
        self.touched_at = self.touched_at.max(at);
    }

    fn created(record: &Record) -> Option<Self> {
        let Record::Created { id, config, origin, batch, closed, at } = record else {
            return None;
        };
        let start = origin.as_ref().map_or(0, |origin| origin.point());
        let mut origin = origin.clone();
        let inherited = origin.as_mut().and_then(|origin| inherit_points(*id, origin));
        let mut state = Self {
            id: *id,
            version: 1,
            config: config.clone(),
            epochs: inherited.unwrap_or_else(|| Epochs::of(*id)),
            created_at: *at,
            touched_at: *at,
            earliest: origin.as_ref().map_or(0, |origin| origin.earliest),
            tail: start,
            messages: 0,
            dropped: 0,
            appended_at: *at,
            marks: Marks::default(),
            closed: *closed,
            producers: Producers::default(),
            last_seq: None,
            forks: BTreeMap::new(),
            soft_deleted: false,
            origin,
        };
        state.add(batch.as_ref(), *at);
        Some(state)
    }

    /// Applies a record that does not end the stream (see [`ends_with`](Self::ends_with)).
    pub fn apply(&mut self, record: &Record) {
        match record {
            Record::Appended { batch, producer, note, seq, closes, at } => {
                self.add(batch.as_ref(), *at);
                match batch {
                    Some(_) => self.touch(*at),
                    None => self.record_use(*at),
                }
                if let Some(producer) = producer {
                    self.producers.accept(producer, note.clone(), self.touched_at);
                }
                if seq.is_some() {
                    self.last_seq.clone_from(seq);
                }
                self.closed |= closes;
            }
            Record::Touched { at } => self.record_use(*at),
            Record::Truncated { before, messages } => {
                self.earliest = self.earliest.max(*before).min(self.tail);
                self.dropped = self.dropped.max(*messages).min(self.messages);
                self.marks.truncate_before(self.earliest);
            }
            Record::ForkAdded { fork, keeps } => {
                self.forks.insert(*fork, *keeps);
            }
            Record::ForkReleased { fork } => {
                self.forks.remove(fork);
            }
            Record::RunStarted { point } => {
                self.epochs.add_point(*point);
            }
            Record::SoftDeleted => self.soft_deleted = true,
            Record::Created { .. } | Record::Deleted => return,
        }
        self.producers.forget_idle(self.touched_at);
        self.version += 1;
    }

    /// Applies a use that leaves no other time in the state. After a step back of the clock, it
    /// replaces the later time, which would hide all uses until the clock has caught up.
    fn record_use(&mut self, at: Timestamp) {
        if at > self.touched_at || is_step_back(self.touched_at, at) {
            self.touched_at = at;
        }
    }

    fn add(&mut self, batch: Option<&Batch>, at: Timestamp) {
        let Some(batch) = batch else { return };
        let earliest = self.earliest_mark();
        let tail = self.tail_mark();
        self.marks.note(&self.config.retention, earliest, tail, at);
        self.tail += batch.size();
        self.messages += batch.count();
        self.appended_at = at;
    }
}
