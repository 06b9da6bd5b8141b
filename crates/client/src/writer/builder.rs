//! The options of a writer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use streamkeeper_protocol::ProducerId;

use super::driver::{self, Options};
use super::machine::{BatchLimits, MAX_NUMBER};
use super::notes::Replay;
use super::{Unwritten, Writer, WriterError, positive};
use crate::random::Random;
use crate::{InvalidOption, Stream};

/// Options of a [`Writer`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use std::time::Duration;
///
/// let stream = client.stream("events");
/// stream.create().content_type("text/plain").await?;
/// let writer = stream
///     .writer("importer")
///     .linger(Duration::from_millis(20))
///     .max_batch_items(1000)
///     .on_error(|error, unwritten| {
///         eprintln!("{error}: {} batches are not confirmed", unwritten.len());
///     })
///     .start()?;
/// writer.append("one").await?;
/// writer.flush().await?;
/// assert_eq!(writer.stats().acknowledged, 1);
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct WriterBuilder {
    options: Options,
    /// The value of `auto_claim`, if it was called.
    auto_claim: Option<bool>,
}

impl WriterBuilder {
    pub(super) fn new(stream: Stream, producer_id: String) -> Self {
        let options = Options {
            stream,
            producer_id,
            is_temporary: false,
            epoch: None,
            auto_claim: false,
            replay: Replay::Nothing,
            fence: None,
            limits: BatchLimits { max_items: 10_000, max_bytes: 1 << 20, max_in_flight: 5 },
            max_item_bytes: usize::MAX,
            linger: Duration::from_millis(5),
            max_unacknowledged_bytes: 5 << 20,
            on_send: None,
            on_error: None,
        };
        Self { options, auto_claim: None }
    }

    pub(super) fn temporary(stream: Stream) -> Self {
        // Not the client's generator: two clients may have the same seed.
        let id = ProducerId::temporary(Random::unpredictable().next());
        let mut builder = Self::new(stream, id.to_string());
        builder.options.is_temporary = true;
        builder
    }

    /// Epoch of the producer. Raise it at each start, so that an earlier instance that still runs
    /// cannot write. A writer with an epoch that another one has used fails with
    /// [`AppendError::StaleEpoch`](crate::AppendError::StaleEpoch).
    ///
    /// A reuse can go unnoticed if the earlier writer sent only one batch, and the first response
    /// to the new writer is lost.
    ///
    /// Default: the writer claims a later epoch than the producer has used. That takes two requests
    /// before its first batch.
    pub fn epoch(mut self, epoch: u64) -> Self {
        self.options.epoch = Some(epoch);
        self
    }

    /// If the server knows this epoch or a higher one, takes a later one. Default: on without
    /// an [`epoch`](Self::epoch), off with one. If you turn it off without one, the epoch is 0.
    pub fn auto_claim(mut self, claim: bool) -> Self {
        self.auto_claim = Some(claim);
        self
    }

    /// Skips the first [`count`](Writer::count) items, which the name has stored before. A job that
    /// repeats its items can so start again after a crash, or after its end, on any machine.
    ///
    /// The writer compares a checksum of the skipped items with that of the stored ones. If they
    /// differ, it fails with [`WriterError::OtherInput`] before it stores anything. So does
    /// [`close`](Writer::close) after too few items. [`detach`](Writer::detach) does not, because a
    /// job may be interrupted during its replay.
    ///
    /// Only a Rust writer with this option and the command `append` keep that checksum. If another
    /// kind of writer has written last, the items are skipped without the comparison.
    ///
    /// If the count is unknown, the first item fails with [`WriterError::UnknownCount`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let log = client.stream("log");
    /// log.create().content_type("text/plain").await?;
    /// for run in [&["a"][..], &["a", "b"]] {
    ///     let writer = log.writer("job").replay().start()?;
    ///     for item in run {
    ///         writer.append(*item).await?;
    ///     }
    ///     writer.detach().await?;
    /// }
    /// assert_eq!(log.read_all("-1").await?.text()?, "ab");
    /// # Ok(())
    /// # }
    /// ```
    pub fn replay(mut self) -> Self {
        self.options.replay = Replay::Checked;
        self
    }

    /// Like [`replay`](Self::replay), but only counts the skipped items. Use it if they differ
    /// between runs, for example because they contain times. If the input has really changed, its
    /// first items are lost without an error.
    pub fn replay_unchecked(mut self) -> Self {
        self.options.replay = Replay::Unchecked;
        self
    }

    /// Like [`replay`](Self::replay), but also refuses a name without a checksum, and too few items
    /// at [`detach`](Writer::detach). For the command `append`, whose input is often a new job.
    #[doc(hidden)]
    pub fn replay_strict(mut self) -> Self {
        self.options.replay = Replay::Strict;
        self
    }

    /// Maximum items of a batch. Default: 10,000, so that even batches of small items are usually
    /// limited by their bytes.
    pub fn max_batch_items(mut self, items: usize) -> Self {
        self.options.limits.max_items = items;
        self
    }

    /// Maximum size of a batch's body, including the brackets and commas of JSON. An item that does
    /// not fit is a batch of its own. Default: 1 MiB.
    pub fn max_batch_bytes(mut self, bytes: usize) -> Self {
        self.options.limits.max_bytes = bytes;
        self
    }

    /// Maximum size of an item. [`Writer::append`] rejects a larger one, and the writer continues.
    /// If the server refuses an item instead, the writer fails. Default: no limit.
    ///
    /// The client does not know the size limit of your server or proxy. If items may reach it,
    /// choose two bytes less than that limit.
    pub fn max_item_bytes(mut self, bytes: usize) -> Self {
        self.options.max_item_bytes = bytes;
        self
    }

    /// Maximum unconfirmed batches. Default: 5.
    pub fn max_in_flight(mut self, batches: usize) -> Self {
        self.options.limits.max_in_flight = batches;
        self
    }

    /// Maximum time that a batch waits for more items. Default: 5 ms.
    pub fn linger(mut self, linger: Duration) -> Self {
        // Capped, because it is added to a time.
        self.options.linger = linger.min(Duration::from_secs(u32::MAX.into()));
        self
    }

    /// Backpressure: [`Writer::append`] waits while this many bytes are unconfirmed. Default: 5
    /// MiB.
    pub fn max_unacknowledged_bytes(mut self, bytes: usize) -> Self {
        self.options.max_unacknowledged_bytes = bytes;
        self
    }

    /// Called with each batch before it is sent: its epoch, its sequence number and its items. A
    /// program that stores them can send the same batches again after a crash, with
    /// [`Append::producer`](crate::Append::producer), and the server drops duplicates. Called again
    /// if the batch is sent again. It must not block.
    pub fn on_send<F>(mut self, on_send: F) -> Self
    where
        F: Fn(u64, u64, &[Bytes]) + Send + Sync + 'static,
    {
        self.options.on_send = Some(Arc::new(on_send));
        self
    }

    /// Called when the writer fails, with all items that are not confirmed, in order. Only a
    /// [resumed](Writer::resume) writer can fail again.
    pub fn on_error<F>(mut self, on_error: F) -> Self
    where
        F: Fn(&WriterError, Vec<Unwritten>) + Send + Sync + 'static,
    {
        self.options.on_error = Some(Arc::new(on_error));
        self
    }

    /// Starts the writer. Nothing is sent before the first item.
    ///
    /// # Errors
    ///
    /// An option has an impossible value.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn start(self) -> Result<Writer, InvalidOption> {
        Ok(driver::start(self.checked_options()?))
    }

    /// Returns the writer as a transient child for a supervisor, and a handle that remains valid
    /// when the supervisor restarts the child.
    ///
    /// The child retries for as long as an outage lasts, whatever limits the client's
    /// [`RetryPolicy`](crate::RetryPolicy) has. After a restart it continues with the unconfirmed
    /// items, and stores each once. While the child is down, the handle accepts items up to
    /// [`max_unacknowledged_bytes`](Self::max_unacknowledged_bytes).
    ///
    /// The first `append` waits for the stream's content type, unless you have set it with
    /// `with_content_type`. The items are in memory, so a crash of the process loses them.
    ///
    /// At a shutdown, the child sends its items for up to 5 s. The remaining ones fail with
    /// [`WriterError::SupervisorEnded`] once all clones of the child spec are dropped.
    ///
    /// If the server refuses a batch, the writer fails as usual. Its child then ends with
    /// `ExitReason::Failed`, and no policy restarts it, because that would not help. After a
    /// failure that you can [resume](Writer::resume), the child ends only when it is asked to.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use std::time::Duration;
    /// use streamkeeper_client::supervisor::Supervisor;
    ///
    /// let events = client.stream("events");
    /// events.create().content_type("text/plain").await?;
    /// let (child, writer) = events.writer("importer").child_spec("writer")?;
    /// let supervisor = Supervisor::start_children([child]).await?;
    ///
    /// writer.append("one").await?;
    /// supervisor.kill_child("writer").await;
    /// writer.flush().await?;
    /// assert_eq!(events.read_all("-1").await?.text()?, "one");
    /// supervisor.shutdown(Duration::from_secs(10)).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// An option has an impossible value.
    #[cfg(feature = "ractor")]
    pub fn child_spec(
        self,
        id: impl Into<String>,
    ) -> Result<(streamkeeper_supervisor::ChildSpec, Writer), InvalidOption> {
        let mut options = self.checked_options()?;
        let client = &options.stream.client;
        let endless = client.0.retry.clone().max_retries(None).max_elapsed(None);
        options.stream.client = client.with_retry(endless)?;
        Ok(driver::child_spec(id.into(), options))
    }

    /// Starts the writer of a worker's attempt, with the default options.
    #[cfg(feature = "json")]
    pub(crate) fn start_fenced(self, fence: super::Fence) -> Writer {
        driver::start(Options { auto_claim: true, fence: Some(fence), ..self.options })
    }

    fn checked_options(self) -> Result<Options, InvalidOption> {
        if self.options.producer_id.is_empty() {
            return Err(InvalidOption::new("producer_id", "must not be empty"));
        }
        if self.options.is_temporary && self.options.replay != Replay::Nothing {
            return Err(InvalidOption::new("replay", "needs a writer with a name"));
        }
        if self.options.epoch > Some(MAX_NUMBER) {
            return Err(InvalidOption::new("epoch", "must be at most 2^53 - 1"));
        }
        positive("max_batch_items", self.options.limits.max_items)?;
        positive("max_batch_bytes", self.options.limits.max_bytes)?;
        positive("max_item_bytes", self.options.max_item_bytes)?;
        positive("max_in_flight", self.options.limits.max_in_flight)?;
        positive("max_unacknowledged_bytes", self.options.max_unacknowledged_bytes)?;
        let auto_claim = self.auto_claim.unwrap_or(self.options.epoch.is_none());
        Ok(Options { auto_claim, ..self.options })
    }
}

impl std::fmt::Debug for WriterBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriterBuilder")
            .field("stream", &self.options.stream)
            .field("producer_id", &self.options.producer_id)
            .field("epoch", &self.options.epoch)
            .finish_non_exhaustive()
    }
}
