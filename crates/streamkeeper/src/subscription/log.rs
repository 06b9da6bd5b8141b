//! The log of a subscription: a stream of its events under a reserved name.
//!
//! This makes subscriptions as durable as streams on every backend, without additions to the
//! storage interface. The events of one decision are one record, which is written atomically.

use streamkeeper_protocol::stream::{Expiry, Record, Retention, StreamConfig, StreamId};
use streamkeeper_protocol::subscription::{
    Replay, SubscriptionEvent, SubscriptionId, SubscriptionState, encode_events,
};
use streamkeeper_protocol::{Batch, ContentType, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Range, StorageError};

use crate::runtime::Runtime;

/// Page size when reading the log, in bytes.
const PAGE_BYTES: u64 = 1 << 20;

/// Minimum size of a log for compaction, in bytes.
const COMPACT_BYTES: u64 = 64 << 10;

/// Ratio of the log's size to its last snapshot at which it is compacted.
const COMPACT_FACTOR: u64 = 4;

/// The position and counters of the log.
#[derive(Debug)]
pub(crate) struct EventLog {
    name: StreamName,
    incarnation: StreamId,
    /// Number of accepted records.
    version: u64,
    earliest: u64,
    tail: u64,
    /// Number of written events.
    messages: u64,
    /// Size of the snapshot at the start of the log, in bytes.
    snapshot: u64,
    /// Number of links in that snapshot.
    snapshot_links: u64,
}

/// A position between two records of the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogPosition {
    bytes: u64,
    messages: u64,
}

impl EventLog {
    /// Creates an empty log.
    pub(crate) fn new(id: &SubscriptionId, incarnation: StreamId) -> Self {
        let name = id.stream_name();
        Self {
            name,
            incarnation,
            version: 0,
            earliest: 0,
            tail: 0,
            messages: 0,
            snapshot: 0,
            snapshot_links: 0,
        }
    }

    /// Loads a subscription from storage; `None` if it does not exist.
    pub(crate) async fn load(
        runtime: &Runtime,
        id: &SubscriptionId,
    ) -> Result<Option<(Self, SubscriptionState)>, StorageError> {
        let storage = &*runtime.storage;
        let name = id.stream_name();
        let Some(stored) = runtime.attached.load_unsupervised(&name).await? else {
            return Ok(None);
        };
        let mut log = Self {
            version: stored.version,
            earliest: stored.earliest,
            tail: stored.tail,
            messages: stored.messages,
            ..Self::new(id, stored.id)
        };
        let mut replay = Replay::default();
        let mut from = log.earliest;
        while from < log.tail {
            let range = Range {
                name: Some(log.name.clone()),
                id: log.incarnation,
                from,
                until: log.tail,
                max_bytes: PAGE_BYTES,
            };
            let page = storage.read(range).await?;
            let Some(end) = page.last().map(|chunk| chunk.end()) else {
                return Err(corrupt(id, &format!("no events at position {from}")));
            };
            if replay.state.is_none() {
                let first = page.first().and_then(|chunk| chunk.messages().next());
                log.snapshot = from - log.earliest + first.map_or(0, |(begin, end)| end - begin);
            }
            let payloads: Vec<_> = page.iter().map(|c| c.batch.payload().clone()).collect();
            replay.apply(&payloads).map_err(|error| corrupt(id, &error))?;
            from = end;
        }
        let state = replay.state.ok_or_else(|| corrupt(id, &"the first event is missing"))?;
        log.snapshot_links = state.links.len() as u64;
        Ok(Some((log, state)))
    }

    pub(crate) fn incarnation(&self) -> StreamId {
        self.incarnation
    }

    /// Creates the record of a decision and advances the log.
    pub(crate) fn append(&mut self, events: &[SubscriptionEvent], at: Timestamp) -> Entry {
        self.append_batch(encode_events(events), at)
    }

    /// Creates the record of encoded events and advances the log.
    pub(crate) fn append_batch(&mut self, batch: Option<Batch>, at: Timestamp) -> Entry {
        self.tail += batch.as_ref().map_or(0, |batch| batch.size());
        self.messages += batch.as_ref().map_or(0, |batch| batch.count());
        let record = match self.version {
            0 => Record::Created {
                id: self.incarnation,
                config: StreamConfig {
                    content_type: ContentType::json(),
                    expiry: Expiry::Never,
                    retention: Retention::default(),
                    size_limit: None,
                    folded: false,
                },
                origin: None,
                batch,
                closed: false,
                at,
            },
            _ => {
                Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
            }
        };
        self.entry(record)
    }

    /// Creates the record that ends the log.
    pub(crate) fn delete(&mut self) -> Entry {
        self.entry(Record::Deleted)
    }

    /// Whether a snapshot of a state with this number of links is due.
    pub(crate) fn is_long(&self, links: usize) -> bool {
        // After streams were deleted, a new snapshot is smaller than the last one.
        let remaining = self.snapshot_links.min(links as u64);
        let expected = self.snapshot.saturating_mul(remaining + 1) / (self.snapshot_links + 1);
        self.tail - self.earliest > COMPACT_BYTES.max(COMPACT_FACTOR * expected)
    }

    /// The position of the next event.
    pub(crate) fn tail(&self) -> LogPosition {
        LogPosition { bytes: self.tail, messages: self.messages }
    }

    /// Creates the record that drops all events before the snapshot at `start`, which ends the log
    /// and has this number of links.
    pub(crate) fn truncate(&mut self, start: LogPosition, links: usize) -> Entry {
        self.earliest = start.bytes;
        self.snapshot = self.tail - start.bytes;
        self.snapshot_links = links as u64;
        self.entry(Record::Truncated { before: start.bytes, messages: start.messages })
    }

    fn entry(&mut self, record: Record) -> Entry {
        let follows = self.version;
        self.version += 1;
        Entry { name: self.name.clone(), id: self.incarnation, follows, record }
    }
}

fn corrupt(id: &SubscriptionId, why: &dyn std::fmt::Display) -> StorageError {
    StorageError::Corrupt(format!("subscription {id}: {why}"))
}
