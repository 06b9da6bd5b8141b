//! The journal of a shard, as its writer sees it: decides when records may enter it, and which
//! streams are compacted next. Pure: the caller passes the time.
//!
//! JetStream spends most of its time per message, not per byte. So a round stores the small appends
//! of all its streams as one journal message. *Compaction* later writes the records of each stream
//! as one group.
//!
//! The journal consists of at most two *generations*. The current one grows until it is full or
//! old. It then becomes the previous one, whose streams are compacted between rounds. After the
//! last of them, an empty message raises the *floor*, and the journal is purged below that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::stream::StreamId;
use tokio::time::Instant;

use crate::format::journal::JournalKey;
use crate::format::limits::reading_cost;
use crate::streams::index::Incarnation;
use crate::streams::replay::Replayed;

/// Age at which a generation is compacted although it is not full.
const MAX_AGE: Duration = Duration::from_secs(30);
/// Bytes that the shard stores before a compaction is due in any case. NATS reads all files that
/// the journal spans when it replays or purges it.
const MAX_SPAN: u64 = 32 << 20;
/// Pause after JetStream has refused a part of a compaction. Each attempt delays commits.
const PAUSE: Duration = Duration::from_secs(5);
/// Maximum number of streams that are compacted between two rounds, and their size in bytes.
const STEP_STREAMS: usize = 256;
const STEP_BYTES: u64 = 512 << 10;

/// The journal of one shard in one term.
pub(crate) struct Journal {
    /// The size at which a generation is full.
    generation_bytes: u64,
    key: Option<JournalKey>,
    /// Whether the key may have encrypted a message. An operator may have purged those of an
    /// earlier term.
    is_key_used: bool,
    /// The sequence number of the last message, or 0.
    last: u64,
    /// The bytes that the shard has stored since the floor was last raised, and the time of that.
    span: u64,
    raised_at: Instant,
    previous: Option<Generation>,
    current: Option<Generation>,
    /// The end of the pause after a refusal.
    paused_until: Option<Instant>,
}

/// Consecutive messages of the journal, which are purged together.
struct Generation {
    /// The sequence number of the first message.
    first: u64,
    bytes: u64,
    begun: Instant,
    /// The streams whose oldest journaled record is in this generation, or was. A stream may get a
    /// group and new journaled records meanwhile, but must be compacted only once.
    streams: BTreeMap<StreamId, Arc<Incarnation>>,
}

impl Generation {
    fn new(first: u64, begun: Instant) -> Self {
        Self { first, bytes: 0, begun, streams: BTreeMap::new() }
    }

    fn add(&mut self, bytes: u64, streams: Vec<Arc<Incarnation>>) {
        self.bytes += bytes;
        self.streams.extend(streams.into_iter().map(|incarnation| (incarnation.id, incarnation)));
    }
}

impl Journal {
    /// Continues the journal that a takeover has read.
    pub(crate) fn new(replayed: Replayed, generation_bytes: u64, now: Instant) -> Self {
        let Replayed { bounds, key, bytes, streams } = replayed;
        let mut current = Generation::new(bounds.floor, now);
        current.add(bytes, streams);
        Self {
            generation_bytes,
            is_key_used: key.is_some(),
            key,
            last: bounds.last,
            span: 0,
            raised_at: now,
            previous: None,
            current: (bytes > 0).then_some(current),
            paused_until: None,
        }
    }

    /// The cost of the messages that a takeover would read.
    pub(crate) fn bytes(&self) -> u64 {
        self.generations().map(|generation| generation.bytes).sum()
    }

    fn generations(&self) -> impl Iterator<Item = &Generation> {
        self.previous.iter().chain(&self.current)
    }

    pub(crate) fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Whether the key may have encrypted a message.
    pub(crate) fn is_key_used(&self) -> bool {
        self.is_key_used
    }

    /// Changes the key. No message may need the former one.
    pub(crate) fn set_key(&mut self, key: JournalKey) {
        self.key = Some(key);
        self.is_key_used = false;
    }

    /// The key for the next message. `None` while the journal is full: records are then written as
    /// groups, which bounds the time of a takeover and the memory of a node.
    pub(crate) fn key_if_open(&self) -> Option<&JournalKey> {
        self.key.as_ref().filter(|_| self.bytes() < 2 * self.generation_bytes)
    }

    /// The sequence number of the last message, or 0.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// The floor that a message with records names if it gets a sequence number.
    pub(crate) fn floor(&self, sequence: u64) -> u64 {
        self.generations().next().map_or(sequence, |oldest| oldest.first)
    }

    /// The floor without the previous generation.
    pub(crate) fn next_floor(&self, sequence: u64) -> u64 {
        self.current.as_ref().map_or(sequence, |current| current.first)
    }

    /// Records a stored message with a body of `size` bytes. It contains the first journaled
    /// records of `streams`.
    pub(crate) fn add(
        &mut self,
        sequence: u64,
        size: usize,
        streams: Vec<Arc<Incarnation>>,
        now: Instant,
    ) {
        debug_assert!(sequence > self.last, "journal message {sequence} follows {}", self.last);
        let current = self.current.get_or_insert_with(|| Generation::new(sequence, now));
        current.add(reading_cost(size as u64), streams);
        self.last = sequence;
        self.is_key_used = true;
    }

    /// Records a stored message without records, which names the [floor](Self::floor).
    pub(crate) fn add_empty(&mut self, sequence: u64) {
        if self.is_empty() {
            self.span = 0;
        }
        self.last = sequence;
    }

    /// Records that the shard has stored a message of any kind.
    pub(crate) fn pass(&mut self, bytes: u64) {
        if self.last > 0 {
            self.span += bytes;
        }
    }

    /// Whether all its records are in groups.
    pub(crate) fn is_empty(&self) -> bool {
        self.generations().next().is_none()
    }

    /// The time for the next step of a compaction; `None` if none is needed.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        let due = match self.generations().next() {
            _ if self.span >= MAX_SPAN => self.raised_at,
            None => return None,
            Some(oldest) if self.previous.is_some() || oldest.bytes >= self.generation_bytes => {
                oldest.begun
            }
            Some(oldest) => oldest.begun + MAX_AGE,
        };
        Some(self.paused_until.map_or(due, |until| until.max(due)))
    }

    /// Takes the streams for the next step of a compaction. If there are none, the previous
    /// generation is no longer needed.
    pub(crate) fn next_streams(&mut self) -> Vec<Arc<Incarnation>> {
        if self.previous.is_none() {
            self.previous = self.current.take();
        }
        let mut step = Vec::new();
        let mut bytes = 0;
        while step.len() < STEP_STREAMS
            && bytes < STEP_BYTES
            && let Some(previous) = &mut self.previous
            && let Some((_, incarnation)) = previous.streams.pop_first()
        {
            if let Some(size) = incarnation.journaled_bytes() {
                bytes += size;
                step.push(incarnation);
            }
        }
        step
    }

    /// Records that JetStream has refused a step, and takes back the streams that it has left.
    pub(crate) fn refused(&mut self, streams: Vec<Arc<Incarnation>>, now: Instant) {
        if let Some(previous) = &mut self.previous {
            previous.add(0, streams);
        }
        self.paused_until = Some(now + PAUSE);
    }

    /// Records the stored message that names the [next floor](Self::next_floor).
    pub(crate) fn raise_floor(&mut self, sequence: u64, now: Instant) {
        self.previous = None;
        self.span = 0;
        self.raised_at = now;
        self.last = sequence;
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::stream::Record;
    use streamkeeper_protocol::{StreamName, Timestamp};
    use uuid::Uuid;

    use super::*;

    const GENERATION: u64 = 10_000;

    fn journal(now: Instant) -> Journal {
        let mut journal = Journal::new(Replayed::default(), GENERATION, now);
        journal.set_key(JournalKey::read(&[0; 32]).unwrap());
        journal
    }

    fn stream(number: u128) -> Arc<Incarnation> {
        let id = StreamId::new(Uuid::from_u128(number));
        let stream = Incarnation::new(id, StreamName::new("a").unwrap(), 0, Default::default());
        stream.add_journaled(0, &[Record::Touched { at: Timestamp::from_millis(1) }], None);
        stream
    }

    #[test]
    fn a_generation_is_compacted_when_it_is_full_or_old() {
        let now = Instant::now();
        let mut journal = journal(now);
        assert_eq!((journal.due_at(), journal.is_key_used()), (None, false));
        journal.add(3, 100, vec![stream(1)], now);
        assert_eq!((journal.due_at(), journal.is_key_used()), (Some(now + MAX_AGE), true));
        journal.add(4, GENERATION as usize, Vec::new(), now);
        assert_eq!(journal.due_at(), Some(now));
    }

    #[test]
    fn the_floor_rises_only_after_the_last_stream_of_a_generation() {
        let now = Instant::now();
        let mut journal = journal(now);
        journal.add(3, 100, (0..300).map(stream).collect(), now);
        assert_eq!(journal.next_streams().len(), STEP_STREAMS);
        journal.add(300, 100, vec![stream(300)], now);
        let rest = journal.next_streams();
        journal.refused(rest, now);
        assert_eq!((journal.floor(301), journal.due_at()), (3, Some(now + PAUSE)));
        assert_eq!(journal.next_streams().len(), 300 - STEP_STREAMS);
        assert!(journal.next_streams().is_empty());
        assert_eq!(journal.next_floor(400), 300);
        journal.raise_floor(400, now);
        assert_eq!((journal.floor(401), journal.last()), (300, 400));
    }

    #[test]
    fn a_journal_that_is_not_compacted_stops_growing() {
        let now = Instant::now();
        let mut journal = journal(now);
        for sequence in 3..1000 {
            if journal.key_if_open().is_some() {
                journal.add(sequence, 1, Vec::new(), now);
            }
        }
        assert!((2 * GENERATION..2 * GENERATION + reading_cost(1)).contains(&journal.bytes()));
    }
}
