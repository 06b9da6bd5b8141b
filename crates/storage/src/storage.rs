//! The contract between streams and storage backends.

use async_trait::async_trait;
use streamkeeper_protocol::stream::{Numbered, Record, Run, StreamId, StreamState};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};

use crate::{
    Chunk, Commit, DataSizes, Eraser, Feature, FilePart, StorageError, StorageHealth, StorageStats,
    StreamSize,
};

/// A record to be written to a stream.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The stream's name.
    pub name: StreamName,
    /// The incarnation of the stream that the record belongs to.
    pub id: StreamId,
    /// The version that the record follows: [`StreamState::version`], or 0 to create the stream.
    pub follows: u64,
    /// The record.
    pub record: Record,
}

impl Entry {
    /// Whether storage can reclaim space after the record: a deletion, a truncation, or the release
    /// of a fork.
    pub fn frees_space(&self) -> bool {
        match self.record {
            Record::Deleted
            | Record::SoftDeleted
            | Record::ForkReleased { .. }
            | Record::Truncated { .. } => true,
            Record::Created { .. }
            | Record::Appended { .. }
            | Record::Touched { .. }
            | Record::ForkAdded { .. }
            | Record::RunStarted { .. } => false,
        }
    }
}

/// A range of messages to read from one incarnation of a stream. Positions are bytes from the
/// beginning of the stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    /// The stream's name, if known; for ancestors of a fork, only the id is known. A backend that
    /// distributes streams by name finds the stream faster with it.
    pub name: Option<StreamName>,
    /// The incarnation that holds the messages.
    pub id: StreamId,
    /// Position to read from. Inside a message, the whole message is read.
    pub from: u64,
    /// Position to read up to. A message that extends past it is cut; only the point of a fork lies
    /// inside a message.
    pub until: u64,
    /// Maximum number of bytes to read. The first message is returned even if it is larger.
    pub max_bytes: u64,
}

/// A storage backend for streams.
///
/// ```text
///        commit(follows: 7) -> accepted            durable -> Commit resolves
///  records  ... 6  7 | 8  9                    ... 6  7  8 | 9
///                    ^ load and read see no further        ^ now they do
/// ```
///
/// * A commit is one record, written completely or not at all. It resolves once it is durable.
/// * A commit is conditional: it fails with [`StorageError::Conflict`] unless it follows the last
///   record that was *accepted*. So a stream may have several commits in flight; if one fails, all
///   later ones fail.
/// * Commits of one stream become durable in order. `load` and `read` return only durable ones.
///   `load` waits for commits that were accepted before it, so a restarted actor sees those that
///   its predecessor had in flight.
/// * [`Record::Deleted`], or the last [`Record::ForkReleased`] of a soft-deleted stream, frees the
///   name and the data. Soft-deleted data stays readable by its id.
/// * A backend may drop the messages before [`StreamState::kept`], and those in its
///   [`unread_ranges`](Self::unread_ranges). It keeps all others.
/// * After a failed sync, a backend rejects commits until it is reopened. Commits that it never
///   started fail with [`StorageError::NotReady`], and nothing of them was written. A temporary
///   shortage is different: its commits also fail with [`StorageError::NotReady`], but later ones
///   may succeed.
/// * On a full disk, a backend still accepts records that free space ([`Entry::frees_space`]), as
///   far as it can.
/// * In a [folded](streamkeeper_protocol::stream::StreamConfig::folded) table without forks, a
///   backend may replace the changes that readers do not need by
///   [blanks](streamkeeper_protocol::blank::leave_out).
///
/// A backend is complete when it passes the tests of the module `contract` (feature `contract`).
///
/// # Wrappers
///
/// A wrapper of another backend implements the five required methods and
/// [`wrapped`](Self::wrapped). All other methods, including those of later versions, then call the
/// wrapped backend. Without `wrapped`, their defaults apply: no erasing, no statistics, no health
/// checks, and slower searches.
///
/// The forwarded methods bypass those of the wrapper. One that intercepts `load` also implements
/// [`load_without_producers`](Self::load_without_producers), and one that intercepts `read` also
/// [`find_in_files`](Self::find_in_files). One that changes names or messages must not implement
/// `wrapped`.
///
/// If a log's wrapper implements neither `wrapped` nor `close`, the directory is released only when
/// the wrapper is dropped. Running calls prevent that drop, and a shutdown waits only 1 s for them.
///
/// # Errors
///
/// Most errors of `commit` never reach the restart policy of a stream:
///
/// | error | the write | the stream |
/// |---|---|---|
/// | `Full`, `TooLarge` | fails | continues |
/// | `NotReady`, `Conflict` | fails | refuses writes, loads its state again with growing delays, and resumes |
/// | `Unavailable` | has an unknown outcome | the same |
/// | `Fenced` | fails | ends, because another node owns it |
/// | `Corrupt`, `NotFound` | fails | crashes, and its policy decides |
///
/// The same applies to errors of `load` when a stream reloads or restarts. If `load` fails at the
/// first start of a stream, only that call fails. An error of any other method fails only its call.
/// The system's events report an outage of a stream as `Degraded`, and its end as `Resumed`.
///
/// # Panics
///
/// A panic never reaches the task of the application. In `commit`, and in `load` at a restart, it
/// is a crash of that stream. Elsewhere the call fails with a retryable error, or omits an optional
/// result, such as the statistics.
#[async_trait]
pub trait Storage: Send + Sync + 'static {
    /// The backend that this one wraps, see [wrappers](#wrappers). Default: none.
    fn wrapped(&self) -> Option<&dyn Storage> {
        None
    }

    /// Loads the state of a stream; `None` if no stream has that name.
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError>;

    /// Like [`load`](Self::load), but the state may lack any of its
    /// [producers](StreamState::producers), which are most of a large state. For callers that do
    /// not need them.
    async fn load_without_producers(
        &self,
        name: &StreamName,
    ) -> Result<Option<StreamState>, StorageError> {
        match self.wrapped() {
            Some(wrapped) => wrapped.load_without_producers(name).await,
            None => self.load(name).await,
        }
    }

    /// Accepts one record. Does not block; the returned commit reports the outcome.
    fn commit(&self, entry: Entry) -> Commit;

    /// The run of the backend that has a stream: a number that changes whenever the backend may
    /// have lost acknowledged data. Offsets beyond the end that the run has found are then refused.
    /// Does not block.
    ///
    /// * If the data can be restored from a backup, choose a random number at each start.
    /// * A wrapper returns the run of its backend.
    /// * Return `None` only if streams can never return to an earlier state, as in memory.
    ///   Otherwise a reader whose offset lies in the lost data would skip new messages.
    fn run(&self, name: &StreamName) -> Option<Run>;

    /// Accepts a part of a stream that comes from another storage, with its id and its positions:
    /// messages that end at the tail of `state`, and the state after them. Does not block.
    ///
    /// The first part creates the stream. Each later one follows without a gap, once the one before
    /// is durable. No system of streams may use the backend meanwhile. By default a backend refuses
    /// with [`StorageError::NotReady`].
    fn import(&self, name: StreamName, state: StreamState, messages: Option<Batch>) -> Commit {
        match self.wrapped() {
            Some(wrapped) => wrapped.import(name, state, messages),
            None => Commit::ready(Err(StorageError::NotReady("it cannot import streams".into()))),
        }
    }

    /// Deletes a stream whose [`load`](Self::load) fails with [`StorageError::Corrupt`], unless it
    /// is another `incarnation`. Does not block. By default a backend refuses with
    /// [`StorageError::NotFound`], and needs a repair tool.
    #[doc(hidden)]
    fn delete_corrupt(&self, name: &StreamName, incarnation: Option<StreamId>) -> Commit {
        match self.wrapped() {
            Some(wrapped) => wrapped.delete_corrupt(name, incarnation),
            None => Commit::ready(Err(StorageError::NotFound)),
        }
    }

    /// Reads a bounded page of messages, in order and without gaps; empty if there are none.
    ///
    /// Each chunk ends with a whole message. If retention has dropped the beginning of the range,
    /// the first chunk begins later than requested. A page ends before dropped messages.
    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError>;

    /// Finds the messages that [`read`](Self::read) would return in files, so that they can be sent
    /// without copying. They have passed the same checks.
    ///
    /// The parts begin at `range.from`, which must be the start of a message. They are ordered,
    /// have no gaps, and end with a whole message. They may cover only a part of the range, or
    /// nothing: `read` the rest. Does not block on a disk or a network.
    fn find_in_files(&self, range: &Range) -> Vec<FilePart> {
        self.wrapped().map_or_default(|wrapped| wrapped.find_in_files(range))
    }

    /// Returns a message boundary at or before a position, as close as possible, with its number:
    /// how many messages of the incarnation are before it. Readers count on from there, so the cost
    /// of a read from a message number depends on the distance. `None` if no number is known there.
    ///
    /// Messages from the boundary on can be read. `name` is the stream's name, if it is known, as
    /// in [`Range`].
    ///
    /// The default finds only the few numbers in the state of the stream.
    async fn numbered_before(
        &self,
        name: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Result<Option<Numbered>, StorageError> {
        if let Some(wrapped) = self.wrapped() {
            return wrapped.numbered_before(name, id, position).await;
        }
        let Some(name) = name.cloned().or_else(|| self.name_of(id)) else { return Ok(None) };
        let state = self.load_without_producers(&name).await?;
        let state = state.filter(|state| state.id == id).ok_or(StorageError::NotFound)?;
        Ok(state.numbered_before(position))
    }

    /// Lists at most `limit` names that begin with `prefix` and come after `after`, sorted.
    /// Includes soft-deleted streams.
    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError>;

    /// Like [`list`](Self::list), with the size of each stream. Need not wait for commits in
    /// flight. The default loads the states one after the other.
    async fn sizes(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<(StreamName, StreamSize)>, StorageError> {
        if let Some(wrapped) = self.wrapped() {
            return wrapped.sizes(prefix, after, limit).await;
        }
        let mut sizes = Vec::new();
        for name in self.list(prefix, after, limit).await? {
            let size = StreamSize::load(self, &name).await?;
            sizes.push((name, size));
        }
        Ok(sizes)
    }

    /// Lists streams that time can change ([`StreamState::is_scheduled`]): at most `limit` names
    /// after `after`, sorted; empty if there are no more. May include other streams if the backend
    /// does not know which ones time can change.
    ///
    /// [`StreamState::is_scheduled`]: streamkeeper_protocol::stream::StreamState::is_scheduled
    async fn scheduled(
        &self,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        match self.wrapped() {
            Some(wrapped) => wrapped.scheduled(after, limit).await,
            None => self.list("", after, limit).await,
        }
    }

    /// Whether the stream exists and time cannot change it, if the backend knows this without
    /// reading its state. A listing then needs no [`load`](Self::load). `false` if the backend
    /// would have to read the state.
    fn is_unscheduled(&self, name: &StreamName) -> bool {
        self.wrapped().is_some_and(|wrapped| wrapped.is_unscheduled(name))
    }

    /// Whether a stream exists, if the backend knows this without blocking; otherwise `false`. A
    /// system that starts asks this about its memos, so that it need not wait for a `load`.
    #[doc(hidden)]
    fn has_stream(&self, name: &StreamName) -> bool {
        self.wrapped().is_some_and(|wrapped| wrapped.has_stream(name))
    }

    /// Whether [`has_stream`](Self::has_stream) finds the system's memos. If not, it writes none.
    #[doc(hidden)]
    fn keeps_memos(&self) -> bool {
        self.wrapped().is_some_and(Storage::keeps_memos)
    }

    /// Whether the backend must not get records that need a feature, because older releases may
    /// still read its data. Does not block.
    #[doc(hidden)]
    fn refuses(&self, feature: Feature) -> bool {
        self.wrapped().is_some_and(|wrapped| wrapped.refuses(feature))
    }

    /// Raises the stored format, so that the backend no longer [refuses](Self::refuses) a feature.
    /// Returns `false` if an older release still uses the data.
    #[doc(hidden)]
    async fn allow(&self, feature: Feature) -> Result<bool, StorageError> {
        match self.wrapped() {
            Some(wrapped) => wrapped.allow(feature).await,
            None => Ok(true),
        }
    }

    /// The part of the backend that erases messages; `None` if it cannot remove every copy of one.
    fn eraser(&self) -> Option<&dyn Eraser> {
        self.wrapped()?.eraser()
    }

    /// The time that [`set_unstored_use`](Self::set_unstored_use) has set last, also before a
    /// restart. Does not block.
    fn unstored_use(&self) -> Option<Timestamp> {
        self.wrapped()?.unstored_use()
    }

    /// Remembers the time up to which streams were used without a [`Record::Touched`], because
    /// their commits failed. `None` clears it. After a restart, each TTL counts from that time at
    /// the earliest.
    ///
    /// It is called about once a second while commits fail, so it should work on a full disk. The
    /// default does nothing: if the process ends during an outage, TTLs then count from the last
    /// stored use.
    async fn set_unstored_use(&self, time: Option<Timestamp>) -> Result<(), StorageError> {
        match self.wrapped() {
            Some(wrapped) => wrapped.set_unstored_use(time).await,
            None => Ok(()),
        }
    }

    /// The condition of the backend, with reasons. Does not block on a network.
    fn health(&self) -> StorageHealth {
        self.wrapped().map_or_else(StorageHealth::healthy, Storage::health)
    }

    /// Figures for operators, if the backend has any. Cheap; does not block on a disk or a network.
    fn stats(&self) -> Option<StorageStats> {
        self.wrapped()?.stats()
    }

    /// The size of all messages, if the backend knows it. Cheap; does not block on a disk or a
    /// network.
    fn data_sizes(&self) -> Option<DataSizes> {
        self.wrapped()?.data_sizes()
    }

    /// The sorted positions from [`StreamState::kept`] on whose space the backend reclaims, because
    /// neither the stream nor any of its forks can read them. Quotas do not count them. Does not
    /// block on a disk or a network. Default: none.
    fn unread_ranges(&self, id: StreamId) -> Vec<std::ops::Range<u64>> {
        self.wrapped().map_or_default(|wrapped| wrapped.unread_ranges(id))
    }

    /// Changes the maximum size of the read cache in bytes. Does not block on a disk or a network.
    /// A backend without a cache ignores it.
    fn set_cache_bytes(&self, most: u64) {
        if let Some(wrapped) = self.wrapped() {
            wrapped.set_cache_bytes(most);
        }
    }

    /// Frees memory that only a stream in use needs. Called when a stream has been idle for a
    /// while. The default does nothing.
    fn set_idle(&self, id: StreamId) {
        if let Some(wrapped) = self.wrapped() {
            wrapped.set_idle(id);
        }
    }

    /// The name of a stream's incarnation, if the backend knows it without a search. For operators.
    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.wrapped()?.name_of(id)
    }

    /// Completes the work that follows commits in the background, such as the upload to an archive.
    /// The backend remains usable. The default does nothing.
    ///
    /// A system of streams calls this when it stops but cannot [close](Self::close) the storage:
    /// its supervisor may start it again, or the program still has an `Arc` of the storage. The
    /// program may exit right afterwards.
    async fn flush(&self) {
        if let Some(wrapped) = self.wrapped() {
            wrapped.flush().await;
        }
    }

    /// Completes the accepted commits, and releases what excludes another instance, such as the
    /// lock of a directory. Later calls may fail. Closing again has no effect. The default does
    /// nothing.
    ///
    /// A system of streams calls this at its end, unless the program still has an `Arc` of the
    /// storage. A wrapper of a backend that others still use overrides it.
    async fn close(&self) {
        if let Some(wrapped) = self.wrapped() {
            wrapped.close().await;
        }
    }
}
