//! The trait of the methods for servers and clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use streamkeeper_protocol::stream::{ProducerState, StreamId};
use streamkeeper_protocol::{Offset, ProducerId, ReadFrom, StreamName, Timestamp};
use streamkeeper_storage::{Revision, StorageError};
use streamkeeper_supervisor::RestartPolicy;

use crate::fork_sources::Relative;
use crate::keeper::{
    Follower, GroupFollower, NumberedOffset, PageReader, PendingAppend, ReadAccount, Stamp,
    UsagePage,
};
use crate::runtime::{ClockStatus, MessageCache, Permit};
use crate::{
    AppendError, AppendRequest, Appended, CreateError, CreateRequest, Created, IntoStreamName,
    Page, ReadError, Streamkeeper, Unavailable,
};

/// The methods with which a server sends large pages, watches its limits, and passes streams between
/// systems that share a storage.
///
/// Its variants of [`append`](Streamkeeper::append) and [`create`](Streamkeeper::create)
/// count a request body against the system's limits from its first byte.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper::prelude::*;
/// use streamkeeper::server::ServerExt;
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let name = StreamName::new("orders")?;
/// keeper.create(&name, CreateRequest::text()).await?;
///
/// // Before the body is read; it grows as pieces of the body arrive.
/// let mut permit = keeper.permit(0)?;
/// permit.grow(5)?;
/// keeper.append_permitted(&name, AppendRequest::text("hello"), permit).await?;
/// # Ok(())
/// # }
/// ```
///
/// The trait is sealed: it cannot be implemented elsewhere, and methods may be added.
pub trait ServerExt: sealed::Sealed {
    /// Acquires a permit for a request with a body of `bytes` bytes, before the body is read.
    /// Dropping the permit releases it.
    ///
    /// # Errors
    ///
    /// [`Unavailable::Overloaded`] if the limit on waiting requests is reached, and
    /// [`TooLarge`](crate::storage::StorageError::TooLarge) if this request alone exceeds it.
    fn permit(&self, bytes: usize) -> Result<Permit, Unavailable>;

    /// Like [`append`](Streamkeeper::append), with a permit acquired before the body was read.
    fn append_permitted(
        &self,
        name: &StreamName,
        request: AppendRequest,
        permit: Permit,
    ) -> impl Future<Output = Result<Appended, AppendError>> + Send;

    /// Performs the first step of [`append_permitted`](Self::append_permitted): gives the append
    /// its place in the order of its stream. Appends that you submit afterwards cannot overtake it.
    /// The result is a future for its outcome.
    ///
    /// `incarnation` restricts the append like [`bound_to`](Streamkeeper::bound_to). The append may
    /// be submitted before the first poll.
    fn submit_append<'a>(
        &'a self,
        name: &StreamName,
        request: AppendRequest,
        incarnation: Option<StreamId>,
        permit: Permit,
    ) -> impl Future<Output = Result<PendingAppend<'a>, AppendError>> + Send;

    /// Like [`create`](Streamkeeper::create), with a permit acquired before the body was read.
    fn create_permitted(
        &self,
        name: &StreamName,
        request: CreateRequest,
        permit: Permit,
    ) -> impl Future<Output = Result<Created, CreateError>> + Send;

    /// Returns the result of a read if it is available without waiting: the stream has an actor,
    /// and all data from `from` to the tail is in memory and has at most `max_bytes`. Otherwise
    /// `None`.
    ///
    /// # Errors
    ///
    /// The same as for [`Streamkeeper::read`].
    fn page_at_hand(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Option<Result<Page, ReadError>>;

    /// Returns the offset of each of some message numbers, like
    /// [`find_message`](Streamkeeper::find_message). Numbers that are near each other share a read.
    ///
    /// # Errors
    ///
    /// The same as for [`Streamkeeper::find_message`].
    fn find_messages(
        &self,
        name: &StreamName,
        numbers: BTreeSet<u64>,
    ) -> impl Future<Output = Result<BTreeMap<u64, Offset>, ReadError>> + Send;

    /// Returns the number of the message at an offset, like
    /// [`message_number`](Streamkeeper::message_number). Faster if it is near a known message
    /// before it.
    ///
    /// # Errors
    ///
    /// The same as for [`Streamkeeper::message_number`].
    fn message_number_after(
        &self,
        name: &StreamName,
        known: NumberedOffset,
        offset: Offset,
    ) -> impl Future<Output = Result<u64, ReadError>> + Send;

    /// Returns the number of live readers of a stream: long-polls, server-sent events and
    /// followers. Queries no actor.
    fn stream_readers(&self, name: &StreamName) -> usize;

    /// Returns a number from the system's random number generator, so that a simulation can repeat
    /// the server's random choices.
    fn random(&self) -> u64;

    /// Registers a cache that each [erasure](Streamkeeper::erase) empties before it returns.
    fn add_cache(&self, cache: Weak<dyn MessageCache>);

    /// Waits until live reads and live appends are asked to end, for a shutdown. Cancel safe.
    fn live_requests_end(&self) -> impl Future<Output = ()> + Send;

    /// Whether [`live_requests_end`](Self::live_requests_end) would complete. Takes no lock.
    fn ends_live_requests(&self) -> bool;

    /// Follows a stream page by page (section 5.8). Renews its TTL once, not with every page.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
    /// use streamkeeper::server::ServerExt;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text().body("hello").closed()).await?;
    /// let mut follower = keeper.pages(&name, ReadFrom::Start, 1 << 20).await?;
    /// while let Some(page) = follower.next().await? {
    ///     println!("{:?}, closed: {}", page.payloads(), page.closed);
    /// }
    /// assert!(follower.is_complete(), "a shutdown also ends the loop");
    /// # Ok(())
    /// # }
    /// ```
    fn pages(
        &self,
        name: impl IntoStreamName + Send,
        from: impl Into<ReadFrom> + Send,
        max_bytes: u64,
    ) -> impl Future<Output = Result<Follower, ReadError>> + Send;

    /// Creates a reader for many streams. It has none yet.
    fn group(&self) -> GroupFollower;

    /// Whether the messages that were read after a stamp may still be sent. If not, read them again.
    ///
    /// # Errors
    ///
    /// The stream was deleted, or that cannot be ruled out.
    fn is_current(
        &self,
        name: &StreamName,
        stamp: &Stamp,
    ) -> impl Future<Output = Result<bool, ReadError>> + Send;

    /// The stored state of a producer; `None` if it is unknown or cannot be read. Asks the actor
    /// first, because the storage would decode all producers of the stream.
    fn find_producer(
        &self,
        name: &StreamName,
        id: &ProducerId,
    ) -> impl Future<Output = Option<ProducerState>> + Send;

    /// Sums up the next streams with `prefix` after the name `after`.
    fn usage_page(
        &self,
        prefix: &str,
        after: Option<StreamName>,
    ) -> impl Future<Output = Result<UsagePage, Unavailable>> + Send;

    /// Kills a node of the supervision tree, as OTP's observer kills a process. Its supervisor then
    /// restarts it, with the siblings that its strategy selects. Returns `false` if no node with
    /// this [path](crate::TreeNode::path) is running. The top supervisor cannot be killed.
    ///
    /// For a stream, this is [`kill`](Streamkeeper::kill): the kill counts towards the limit of its policy.
    /// Kills of other nodes count towards no limit, so they never end the system.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::Streamkeeper;
    /// use streamkeeper::server::ServerExt;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// assert!(keeper.kill_node("retention_supervisor/scheduler").await);
    /// assert!(!keeper.kill_node("stream_supervisor/no/such/stream").await);
    /// # Ok(())
    /// # }
    /// ```
    fn kill_node(&self, path: &str) -> impl Future<Output = bool> + Send;

    /// Erases messages of a stream that this system serves, on behalf of another system.
    fn erase_here(
        &self,
        name: &StreamName,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Loads an incarnation of this system.
    fn relative_here(
        &self,
        name: Option<StreamName>,
        id: StreamId,
    ) -> impl Future<Output = Result<Option<Relative>, StorageError>> + Send;

    /// Describes the restart policy of a stream in one line, such as
    /// `5 restarts in 60s, then quarantine`. The stream need not exist.
    fn describe_policy(&self, name: &StreamName) -> String;

    /// Returns the state of the clock.
    fn clock_status(&self) -> ClockStatus;

    /// Returns the time of the machine's clock, for comparison with times that others have set,
    /// such as the expiry of a credential. It differs from [`now`](Streamkeeper::now) after the machine's
    /// clock has jumped.
    fn machine_time(&self) -> Timestamp;

    /// Returns the number of live readers: long-polls, SSE connections, followers and listeners. A
    /// reader of many streams counts once.
    fn reader_count(&self) -> usize;

    /// Whether the task of a stream is running.
    fn has_task(&self, name: &StreamName) -> bool;

    /// Applies an erasure that another system on the storage has reported.
    fn note_erasure_elsewhere(&self);

    /// Returns a handle whose large pages carry a [`Reservation`](crate::server::Reservation).
    /// Its caller must pass each page on
    /// or drop it before the next read.
    fn charged_to(&self, account: Arc<ReadAccount>) -> Self;

    /// Returns a handle whose live reads return pages of only one epoch. A reader can then compute
    /// the offset of each message from the end of its page.
    #[must_use]
    fn within_epochs(self) -> Self;

    /// Opens a page as [`read`](Streamkeeper::read) defines it, for reading in pieces. Renews the stream's
    /// TTL, but reads no messages yet.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
    /// use streamkeeper::server::ServerExt;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("orders")?;
    /// keeper.create(&name, CreateRequest::json().body("[1, 22, 333]")).await?;
    ///
    /// let mut reader = keeper.open_page(&name, ReadFrom::Start, 64 << 20).await?;
    /// let page = reader.begin(1 << 20).await?;
    /// let mut bytes = 0;
    /// while let Some(piece) = reader.next(1 << 20).await? {
    ///     bytes += piece.iter().map(|shared| shared.chunk.batch.size()).sum::<u64>();
    /// }
    /// assert_eq!(bytes, page.next_offset.position());
    /// # Ok(())
    /// # }
    /// ```
    fn open_page(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> impl Future<Output = Result<PageReader, ReadError>> + Send;

    /// Announces an append of a producer that is still on its way, until the returned guard is
    /// dropped.
    ///
    /// A producer may send without waiting for answers, so its appends may overtake each other. An
    /// append after a sequence gap waits for an earlier one that was announced, for at most
    /// [`SystemConfig::gap_patience`]. Without an announcement the gap is an error
    /// ([`AppendRejection::SequenceGap`]). A server announces an append when its headers have
    /// arrived, and attaches the guard to the request with [`Permit::hold`].
    ///
    /// [`SystemConfig::gap_patience`]: crate::SystemConfig::gap_patience
    /// [`AppendRejection::SequenceGap`]: crate::protocol::stream::AppendRejection::SequenceGap
    /// [`Permit::hold`]: crate::server::Permit::hold
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::protocol::{Producer, ProducerId};
    /// use streamkeeper::server::ServerExt;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("log", CreateRequest::text()).await?;
    /// let id = ProducerId::parse(b"till-1")?;
    /// let append =
    ///     |seq| AppendRequest::text("line").producer(Producer { id: id.clone(), epoch: 0, seq });
    ///
    /// let first_is_on_its_way = keeper.announce(&id);
    /// let second = keeper.append("log", append(1));
    /// let first = async {
    ///     let first = keeper.append("log", append(0)).await;
    ///     drop(first_is_on_its_way);
    ///     first
    /// };
    /// let (second, first) = tokio::join!(second, first);
    /// assert!(first?.next_offset < second?.next_offset);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use = "the append is no longer announced when this is dropped"]
    fn announce(&self, producer: &ProducerId) -> impl Send + Sync + use<Self>;

    /// The revision of the stored messages. Programs that cache messages get it before they read,
    /// and make it a part of their keys.
    fn revision(&self) -> Revision;

    /// Returns the bytes of all waiting requests, out of
    /// [`SystemConfig::pending_bytes`](crate::SystemConfig::pending_bytes).
    fn pending_bytes(&self) -> usize;

    /// Returns the bytes in the tail caches of all streams, out of
    /// [`SystemConfig::recent_bytes`](crate::SystemConfig::recent_bytes).
    fn tail_cache_bytes(&self) -> u64;

    /// Sets the byte limit of all tail caches together. Data above the limit is evicted at once.
    /// The initial limit is [`SystemConfig::recent_bytes`](crate::SystemConfig::recent_bytes).
    fn set_tail_cache_bytes(&self, most: usize);

    /// Returns the number of [quarantined](Streamkeeper::quarantined) streams. Cheap enough for a health
    /// check: its cost does not grow with the number of streams.
    fn quarantined_count(&self) -> usize;

    /// Returns the number of producers of each stream that has reached a fifth of
    /// [`MAX_PRODUCERS`](crate::protocol::stream::MAX_PRODUCERS). Only streams that were active
    /// since the start are included. A warning in the log names each of them.
    fn high_producer_counts(&self) -> Vec<usize>;

    /// Replaces the restart policies and the quarantine times of all prefixes, for the reload of a
    /// server. They apply from each stream's next crash.
    fn set_prefix_policies(&self, by_prefix: Vec<(String, impl RestartPolicy, Duration)>);

    /// Releases the streams selected by `wanted`, because another system takes them over. Their
    /// actors answer the queued requests and stop. Live reads end, so that readers reconnect and
    /// can be sent to the new owner. A subscription moves with the stream that stores its
    /// [events](crate::protocol::subscription::SubscriptionId::stream_name).
    ///
    /// Returns the number of these streams that had an actor.
    ///
    /// Before this call, the storage must start to fail each [`load`] of these streams with
    /// [`StorageError::Fenced`]; otherwise the next request starts them again. It must accept
    /// commits until this returns. `wanted` is called under a lock and must not block.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::server::ServerExt;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("chat/1", CreateRequest::text()).await?;
    /// keeper.create("orders", CreateRequest::json()).await?;
    /// let stopped = keeper.hand_over(|name| name.as_str().starts_with("chat/")).await;
    /// assert_eq!(stopped, 1);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// [`load`]: crate::storage::Storage::load
    /// [`StorageError::Fenced`]: crate::storage::StorageError::Fenced
    fn hand_over(
        &self,
        wanted: impl Fn(&StreamName) -> bool + Send + Sync,
    ) -> impl Future<Output = usize> + Send;

    /// Takes over the streams selected by `wanted`, which another system served before. Finds those
    /// that expire or have a retention policy, as a start does for all streams, and starts their
    /// subscriptions. Requests need not wait for this.
    ///
    /// Nothing could renew a TTL while the streams had no owner. So each of them lives for at least
    /// its TTL or an hour, whichever is shorter.
    ///
    /// Returns once all are found. Retries while the storage fails. Cancel safe, but an interrupted
    /// scan must be repeated.
    fn take_over(
        &self,
        wanted: impl Fn(&StreamName) -> bool + Send + Sync,
    ) -> impl Future<Output = ()> + Send;

    /// Does at once what [`take_over`](Self::take_over) does for TTLs. Call it before requests can
    /// reach the streams.
    fn expect_take_over(&self);

    /// Keeps TTLs from ending while other systems refuse the requests for this one's streams. Call
    /// it several times a second while that lasts.
    fn note_outage(&self);

    /// Checks again whether the forks of soft-deleted streams still exist. Call this after another
    /// system on the same storage has crashed: it may have deleted forks without releasing their
    /// sources. Cancel safe.
    fn check_deleted_sources(&self) -> impl Future<Output = ()> + Send;
}

mod sealed {
    /// Prevents implementations outside this crate.
    pub trait Sealed {}

    impl Sealed for super::Streamkeeper {}
}
