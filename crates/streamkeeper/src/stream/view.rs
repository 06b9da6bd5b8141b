//! The view of a stream: what its actor publishes to readers.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use streamkeeper_protocol::stream::{
    self, Ancestor, Epochs, Expiry, StreamConfig, StreamId, StreamState,
};
use streamkeeper_protocol::{Offset, ReadFrom, Timestamp};
use streamkeeper_storage::Chunk;

use super::as_stored::AsStored;
use super::last_access::LastAccess;
use super::tail_cache::TailCache;
use crate::runtime::Evict;

/// The durable state of a stream at one moment. It is immutable, so the offset, the data and the
/// closure in one response are always consistent.
#[derive(Debug, Clone)]
pub(crate) enum View {
    /// The stream does not exist, either not yet or no longer.
    Absent,
    /// The stream was deleted and is kept for its forks.
    SoftDeleted,
    /// The stream can be read.
    Live(Live),
}

/// A stream that can be read.
#[derive(Debug, Clone)]
pub(crate) struct Live {
    pub(crate) incarnation: Arc<Incarnation>,
    pub(crate) earliest: u64,
    pub(crate) tail: u64,
    /// Number of messages that can be read, if it is known.
    pub(crate) messages: Option<u64>,
    /// Number of the stream's own messages, including dropped ones.
    pub(crate) written: u64,
    /// Number of own messages that were dropped.
    pub(crate) dropped: u64,
    pub(crate) closed: bool,
    pub(crate) fork_count: u32,
    /// Time of the last append with messages.
    pub(crate) appended_at: Timestamp,
    /// Time of the last use according to the stream's records.
    touched_at: Timestamp,
}

/// State shared by all views of one incarnation.
#[derive(Debug)]
pub(crate) struct Incarnation {
    pub(crate) id: StreamId,
    pub(crate) created_at: Timestamp,
    pub(crate) config: StreamConfig,
    /// The ancestors whose data precedes the stream's own; `None` unless the stream is a fork.
    pub(crate) lineage: Option<Arc<[Ancestor]>>,
    pub(crate) epochs: Epochs,
    pub(crate) recent: TailCache,
    pub(crate) as_stored: AsStored,
    /// Number of messages before the end of each ancestor's data, once a reader has asked.
    pub(crate) inherited: OnceLock<Box<[u64]>>,
    /// Time of the last use. Each incarnation has its own, because views of the previous one may
    /// still be in use.
    pub(crate) access: Arc<LastAccess>,
    is_published: AtomicBool,
}

impl Incarnation {
    /// Creates the incarnation of a state, with its tail cache.
    pub(crate) fn of(state: &StreamState, recent: TailCache, access: Arc<LastAccess>) -> Arc<Self> {
        Arc::new(Self {
            id: state.id,
            created_at: state.created_at,
            config: state.config.clone(),
            lineage: state.origin.as_ref().map(|origin| origin.lineage.clone()),
            epochs: state.epochs.clone(),
            recent,
            as_stored: AsStored::default(),
            inherited: OnceLock::new(),
            access,
            is_published: AtomicBool::new(false),
        })
    }

    /// Whether a running actor publishes its views. If not, the stream may have been deleted.
    pub(crate) fn is_published(&self) -> bool {
        self.is_published.load(Ordering::SeqCst)
    }

    pub(super) fn begin_publishing(&self) {
        self.is_published.store(true, Ordering::SeqCst);
    }

    /// Also empties the tail cache: readers may keep their views, but no erasure can find them.
    pub(super) fn end_publishing(&self) {
        self.is_published.store(false, Ordering::SeqCst);
        self.recent.clear();
    }
}

impl Deref for Live {
    type Target = Incarnation;

    fn deref(&self) -> &Incarnation {
        &self.incarnation
    }
}

impl View {
    /// Creates the view of a state and its incarnation. Both must be durable.
    pub(crate) fn of(
        state: Option<&StreamState>,
        incarnation: Option<&Arc<Incarnation>>,
    ) -> Arc<Self> {
        debug_assert!(
            state.zip(incarnation).is_none_or(|(state, incarnation)| state.id == incarnation.id),
            "a view describes one incarnation"
        );
        Arc::new(match state.zip(incarnation) {
            None => Self::Absent,
            Some((state, _)) if state.soft_deleted => Self::SoftDeleted,
            Some((state, incarnation)) => Self::Live(Live {
                incarnation: incarnation.clone(),
                earliest: state.earliest,
                tail: state.tail,
                messages: state.message_count(),
                written: state.messages,
                dropped: state.dropped,
                closed: state.closed,
                fork_count: u32::try_from(state.forks.len()).unwrap_or(u32::MAX),
                appended_at: state.appended_at,
                touched_at: state.touched_at,
            }),
        })
    }

    pub(crate) fn live(&self) -> Option<&Live> {
        match self {
            Self::Live(live) => Some(live),
            Self::Absent | Self::SoftDeleted => None,
        }
    }

    /// Checks the invariants between two consecutive views. `added` has the new messages.
    pub(super) fn assert_follows(&self, previous: &Self, added: Option<&Chunk>) {
        let (Self::Live(old), Self::Live(new)) = (previous, self) else { return };
        // A creation or a reload may replace the whole state.
        if !Arc::ptr_eq(&old.incarnation, &new.incarnation) {
            return;
        }
        let positions = added.map_or(old.tail..old.tail, |chunk| chunk.position..chunk.end());
        let messages = added.map_or(0, |chunk| chunk.batch.count());
        debug_assert_eq!(old.tail..new.tail, positions, "the tail moves by the new messages");
        debug_assert_eq!(new.written, old.written + messages, "each message is counted once");
        debug_assert!(new.earliest >= old.earliest, "removed messages do not return");
        debug_assert!(new.earliest <= new.tail, "a removal does not pass the tail");
        debug_assert!(!old.closed || (new.closed && added.is_none()), "closing is final");
    }

    /// Whether the view has news for a reader of `id` that has everything before `position`.
    pub(crate) fn has_news(&self, id: StreamId, position: u64) -> bool {
        match self {
            Self::Live(live) => live.id != id || live.closed || live.tail > position,
            Self::Absent | Self::SoftDeleted => true,
        }
    }
}

impl Incarnation {
    /// Converts a position to an offset.
    pub(crate) fn offset(&self, position: u64) -> Offset {
        self.epochs.offset(position)
    }

    /// Refuses a stale offset. A read from it is more lenient, because Yjs needs that.
    pub(crate) fn check(&self, from: ReadFrom) -> Result<(), stream::Misplaced> {
        match from {
            ReadFrom::At(offset) | ReadFrom::Before(offset, _) if !self.epochs.has(offset) => {
                Err(stream::Stale.into())
            }
            _ => Ok(()),
        }
    }
}

impl Evict for Incarnation {
    fn evict(&self) -> bool {
        self.recent.evict()
    }
}

impl Live {
    /// Time of the last use.
    pub(crate) fn last_used(&self) -> Timestamp {
        self.touched_at.max(self.access.latest())
    }

    /// Adds the newest messages to the tail cache, and notes whether they are served as stored.
    pub(crate) fn remember(&self, chunk: Chunk) {
        if self.config.content_type.is_json() {
            self.as_stored.search(&chunk);
        }
        self.recent.push(chunk, &self.incarnation);
    }

    /// Returns the position at which a read starts.
    pub(crate) fn start(&self, from: ReadFrom) -> Result<u64, stream::Misplaced> {
        stream::resolve_start(from, &self.epochs, self.earliest, self.tail)
    }

    /// Whether the stream has a TTL or an expiry time. Most streams have neither, so their readers
    /// need not read the clock.
    pub(crate) fn may_expire(&self) -> bool {
        self.config.expiry != Expiry::Never
    }

    /// Whether the stream has expired.
    pub(crate) fn is_expired(&self, now: Timestamp) -> bool {
        self.config.expiry.deadline(self.access.latest()).is_some_and(|deadline| deadline <= now)
    }
}
