//! The methods that exist for servers and clusters.

use std::time::Duration;

use streamkeeper_protocol::{ProducerId, ReadFrom, StreamName};
use streamkeeper_storage::Revision;
use streamkeeper_supervisor::RestartPolicy;

use crate::{PageReader, ReadError, Streamkeeper};

/// # For servers and clusters
///
/// A program that only uses streams needs none of these methods. They let a server send large
/// pages, watch its limits, and pass streams between systems that share a storage. See also
/// [`ServerExt`](crate::server::ServerExt).
impl Streamkeeper {
    /// Opens a page as [`read`](Self::read) defines it, for reading in pieces. Renews the stream's
    /// TTL, but reads no messages yet.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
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
    pub async fn open_page(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Result<PageReader, ReadError> {
        PageReader::open(self, name, from, max_bytes).await
    }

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
    /// [`Permit::hold`]: crate::Permit::hold
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::protocol::{Producer, ProducerId};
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
    pub fn announce(&self, producer: &ProducerId) -> impl Send + Sync + use<> {
        self.system.runtime.arrivals.announce(producer.as_str())
    }

    /// The revision of the stored messages. Programs that cache messages get it before they read,
    /// and make it a part of their keys.
    pub fn revision(&self) -> Revision {
        self.system.runtime.storage.eraser().map(|eraser| eraser.revision()).unwrap_or_default()
    }

    /// Returns the bytes of all waiting requests, out of
    /// [`SystemConfig::pending_bytes`](crate::SystemConfig::pending_bytes).
    pub fn pending_bytes(&self) -> usize {
        let left = self.system.runtime.pending.left();
        self.system.runtime.config.pending_bytes.saturating_sub(left)
    }

    /// Returns the bytes in the tail caches of all streams, out of
    /// [`SystemConfig::recent_bytes`](crate::SystemConfig::recent_bytes).
    pub fn tail_cache_bytes(&self) -> u64 {
        self.system.runtime.tail_caches.used()
    }

    /// Sets the byte limit of all tail caches together. Data above the limit is evicted at once.
    /// The initial limit is [`SystemConfig::recent_bytes`](crate::SystemConfig::recent_bytes).
    pub fn set_tail_cache_bytes(&self, most: usize) {
        self.system.runtime.tail_caches.set_limit(most);
    }

    /// Returns the number of [quarantined](Self::quarantined) streams. Cheap enough for a health
    /// check: its cost does not grow with the number of streams.
    pub fn quarantined_count(&self) -> usize {
        let supervisor = self.system.registry.supervisor();
        supervisor.map_or(0, |supervisor| supervisor.count_quarantined())
    }

    /// Returns the number of producers of each stream that has reached a fifth of
    /// [`MAX_PRODUCERS`](crate::protocol::stream::MAX_PRODUCERS). Only streams that were active
    /// since the start are included. A warning in the log names each of them.
    pub fn high_producer_counts(&self) -> Vec<usize> {
        self.system.runtime.many_producers.counts()
    }

    /// Replaces the restart policies and the quarantine times of all prefixes, for the reload of a
    /// server. They apply from each stream's next crash.
    #[doc(hidden)]
    pub fn set_prefix_policies(&self, by_prefix: Vec<(String, impl RestartPolicy, Duration)>) {
        self.system.registry.set_prefix_policies(by_prefix);
    }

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
    pub async fn hand_over(&self, wanted: impl Fn(&StreamName) -> bool + Send + Sync) -> usize {
        self.system.subscriptions.hand_over(&wanted).await;
        let stopped = self.system.registry.hand_over(&wanted).await;
        self.system.retention.schedule.forget_all(&wanted);
        stopped
    }

    /// Takes over the streams selected by `wanted`, which another system served before. Finds those
    /// that expire or have a retention policy, as a start does for all streams, and starts their
    /// subscriptions. Requests need not wait for this.
    ///
    /// Nothing could renew a TTL while the streams had no owner. So each of them lives for at least
    /// its TTL or an hour, whichever is shorter.
    ///
    /// Returns once all are found. Retries while the storage fails. Cancel safe, but an interrupted
    /// scan must be repeated.
    pub async fn take_over(&self, wanted: impl Fn(&StreamName) -> bool + Send + Sync) {
        let subscriptions = self.system.subscriptions.take_over(&wanted);
        futures::join!(subscriptions, self.system.registry.take_over(&wanted));
    }

    /// Does at once what [`take_over`](Self::take_over) does for TTLs. Call it before requests can
    /// reach the streams.
    #[doc(hidden)]
    pub fn expect_take_over(&self) {
        self.system.registry.note_outage_of_unknown_streams();
    }

    /// Keeps TTLs from ending while other systems refuse the requests for this one's streams. Call
    /// it several times a second while that lasts.
    #[doc(hidden)]
    pub fn note_outage(&self) {
        self.system.registry.note_outage();
    }

    /// Checks again whether the forks of soft-deleted streams still exist. Call this after another
    /// system on the same storage has crashed: it may have deleted forks without releasing their
    /// sources. Cancel safe.
    pub async fn check_deleted_sources(&self) {
        self.system.registry.check_deleted_sources().await;
    }
}
