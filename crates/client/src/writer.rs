//! A writer that batches appends and writes them exactly once.
//!
//! `machine` contains the decisions. It is pure, and is tested against a simulated network that
//! loses, delays, duplicates and reorders requests. `driver` executes the decisions.

mod builder;
mod driver;
mod error;
mod fence;
pub(crate) mod handler_scope;
mod item;
mod machine;
mod notes;
mod open_batch;
#[cfg(test)]
mod tests;

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use tokio::sync::oneshot;

pub use builder::WriterBuilder;
use driver::Shared;
pub use error::{Unwritten, WriterError};
#[cfg(feature = "json")]
pub(crate) use fence::{Continuation, Fence};

use crate::{InvalidOption, Stream, StreamError, StreamOffset};

/// The confirmation for one item.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let events = client.stream("events");
/// events.create().await?;
/// let writer = events.writer("importer").start()?;
/// let receipt = writer.append_acked("one").await?.await?;
/// assert!(receipt.next_offset.is_some() && !receipt.duplicate);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The end of the stream after the item's batch, if the server reported it.
    pub next_offset: Option<StreamOffset>,
    /// Whether the server already had the batch. An earlier attempt was executed, a replay has
    /// skipped the item, or another writer has used the same producer id, epoch and sequence
    /// number.
    pub duplicate: bool,
}

/// Counters of a writer.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let events = client.stream("events");
/// events.create().await?;
/// let writer = events.writer("importer").start()?;
/// writer.append("one").await?;
/// writer.flush().await?;
/// let stats = writer.stats();
/// assert_eq!((stats.appended, stats.acknowledged, stats.batches), (1, 1, 1));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WriterStats {
    /// Items that were accepted by [`Writer::append`].
    pub appended: u64,
    /// Items that the server confirmed.
    pub acknowledged: u64,
    /// Items that a [replay](WriterBuilder::replay) has skipped. No other counter includes them.
    pub skipped: u64,
    /// Batches that the server confirmed.
    pub batches: u64,
    /// Batches that the server already had.
    pub duplicates: u64,
}

/// A future for the receipt of an item. Dropping it does not cancel the append.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let events = client.stream("events");
/// events.create().await?;
/// let writer = events.writer("importer").start()?;
/// let (first, second) = (writer.append_acked("1").await?, writer.append_acked("2").await?);
/// // Both may be in one batch.
/// futures::future::try_join(first, second).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a receipt says whether the item was written"]
pub struct ReceiptFuture(oneshot::Receiver<Result<Receipt, WriterError>>);

impl Future for ReceiptFuture {
    type Output = Result<Receipt, WriterError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let received = ready!(self.0.poll_unpin(cx));
        // The driver answers every receipt, so an error means that the runtime has shut down.
        Poll::Ready(received.unwrap_or(Err(WriterError::Stopped)))
    }
}

/// Appends to one stream exactly once, in the order of the calls. Sends several batches at a time.
///
/// Items are collected into a batch, which is sent when it is full or after `linger`. A batch with
/// an unknown outcome is sent again unchanged, and the server drops duplicates. If a batch is
/// refused, or the client's [`RetryPolicy`](crate::RetryPolicy) gives up, the writer first
/// completes the earlier batches. Then it fails: it sends nothing more, and all pending receipts
/// and later calls return the error. To continue after an outage, call [`resume`](Self::resume).
/// After other errors, create a writer with a higher epoch. Each failure is also logged as an
/// error, with the number of unconfirmed items.
///
/// With its first item the writer [binds](Stream::bind) itself to the stream that has the name. If
/// that stream is replaced, the writer fails with
/// [`AppendError::Replaced`](crate::AppendError::Replaced). A credential that may not read binds it
/// with the first confirmation.
///
/// Clones are handles for the same writer. When all handles are dropped, accepted items are still
/// sent in the background while the runtime lives; [`detach`](Self::detach) waits for them.
///
/// If the handler of a [`Consumer`](crate::Consumer) or a `Worker` appends, its batch is done only
/// once those items are stored, and fails if they cannot be. That does not include a task or thread
/// that the handler spawns, which must call [`flush`](Self::flush).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let events = client.stream("events");
/// events.create().content_type("application/json").await?;
/// let writer = events.writer("importer").epoch(3).start()?;
/// for number in 0..1000 {
///     writer.append(format!("{{\"number\":{number}}}")).await?;
/// }
/// let receipt = writer.append_acked("{\"last\":true}").await?.await?;
/// assert!(!receipt.duplicate);
/// writer.close().await?;
/// assert_eq!(writer.stats().acknowledged, 1001);
/// # Ok(())
/// # }
/// ```
///
/// # Supervision
///
/// With the feature `ractor`, `WriterBuilder::child_spec` puts a writer under a supervisor. Such a
/// writer outlasts a crash of its task, and an outage of any length.
#[derive(Clone)]
#[must_use = "dropping the last handle ends the writer"]
pub struct Writer {
    shared: Arc<Shared>,
    _handle: Arc<Handle>,
}

/// Notifies the task when the last handle is dropped.
struct Handle(Arc<Shared>);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

impl Stream {
    /// Returns a builder for a writer with this producer id, which appends exactly once and in
    /// batches.
    pub fn writer(&self, producer_id: impl Into<String>) -> WriterBuilder {
        WriterBuilder::new(self.clone(), producer_id.into())
    }

    /// Returns a builder for a writer with a new producer id, for a program whose runs have no
    /// stable name.
    ///
    /// A stream keeps every id that you pass to [`writer`](Self::writer), and accepts only 500,000.
    /// It forgets a temporary producer after an idle hour, and the writer then continues with a new
    /// epoch. If a batch is without a response for that long, the writer can fail with an
    /// [unknown outcome](WriterError::outcome_unknown). It never writes the batch twice.
    pub fn temporary_writer(&self) -> WriterBuilder {
        WriterBuilder::temporary(self.clone())
    }
}

impl Writer {
    /// Accepts one item. Only waits while too many bytes are unacknowledged (backpressure).
    ///
    /// For a JSON stream an item is one JSON value, and an array is one item. For other streams
    /// items are bytes, which are written without separators.
    ///
    /// Cancel safe: the item is accepted if and only if the call returns `Ok`.
    ///
    /// # Errors
    ///
    /// The item is empty, too large or not valid JSON, or the writer was closed or has failed. A
    /// worker's writer can also return [`WriterError::CountOrReplay`].
    pub async fn append(&self, item: impl Into<Bytes>) -> Result<(), WriterError> {
        self.shared.append(item.into(), None).await
    }

    /// Accepts one item, like [`append`](Self::append), and returns a future for its receipt.
    ///
    /// # Errors
    ///
    /// As for [`append`](Self::append). The receipt reports whether the item was written.
    pub async fn append_acked(&self, item: impl Into<Bytes>) -> Result<ReceiptFuture, WriterError> {
        let (sender, receiver) = oneshot::channel();
        self.shared.append(item.into(), Some(sender)).await?;
        Ok(ReceiptFuture(receiver))
    }

    /// Serializes one item as JSON and accepts it.
    ///
    /// # Errors
    ///
    /// As for [`append`](Self::append), or `item` cannot be serialized as JSON.
    #[cfg(feature = "json")]
    pub async fn append_json<T: serde::Serialize + ?Sized>(
        &self,
        item: &T,
    ) -> Result<(), WriterError> {
        let json = serde_json::to_vec(item);
        let json = json.map_err(|error| WriterError::InvalidItem(error.to_string()))?;
        self.append(json).await
    }

    /// Sends all accepted items and waits until the server has confirmed them.
    ///
    /// # Errors
    ///
    /// The writer has failed.
    pub async fn flush(&self) -> Result<(), WriterError> {
        self.shared.flush().await
    }

    /// Sends all accepted items, waits until the server has confirmed them, and ends the writer.
    /// The stream stays open. Repeated calls succeed.
    ///
    /// A worker's writer is only flushed, because it ends with its attempt.
    ///
    /// # Errors
    ///
    /// The writer has failed.
    pub async fn detach(&self) -> Result<(), WriterError> {
        self.shared.detach().await
    }

    /// The number of items that writers of this name have stored in the stream, including this
    /// writer's confirmed ones. A restarted job can continue there. The first call claims the name,
    /// and so stops an earlier writer. A worker's writer counts only the items for its
    /// input message.
    ///
    /// `None` if the writer is temporary or has a chosen epoch, if the name has ever written
    /// without a count, or if the server keeps none.
    ///
    /// # Errors
    ///
    /// The claim failed, or a worker's writer [replays](WriterError::CountOrReplay).
    pub async fn count(&self) -> Result<Option<u64>, WriterError> {
        self.shared.count().await
    }

    /// Sends all accepted items and closes the stream atomically with the last batch. Returns the
    /// end of the stream. Repeated calls succeed.
    ///
    /// # Errors
    ///
    /// The writer was detached or has failed, or a [replay](WriterBuilder::replay) has received
    /// fewer items than its name has stored.
    pub async fn close(&self) -> Result<Option<StreamOffset>, WriterError> {
        self.shared.close(None).await
    }

    /// Like [`close`](Self::close), with one more item before the end.
    ///
    /// # Errors
    ///
    /// As for [`append`](Self::append) and [`close`](Self::close), or the writer was closed before
    /// without this item.
    pub async fn close_with(
        &self,
        item: impl Into<Bytes>,
    ) -> Result<Option<StreamOffset>, WriterError> {
        self.shared.close(Some(item.into())).await
    }

    /// Continues after a failed request, such as one in a long outage. The writer sends its
    /// unconfirmed batches again with the same epoch, so each item is stored once. Does nothing if
    /// the writer has not failed.
    ///
    /// Do not append those items again. Their receipts have already returned the error; call
    /// [`flush`](Self::flush) to wait for them.
    ///
    /// # Errors
    ///
    /// The failure of the writer, unless it is an [`AppendError::Request`](crate::AppendError).
    /// For example, the stream is closed, or another writer has taken over.
    pub fn resume(&self) -> Result<(), WriterError> {
        self.shared.resume()
    }

    /// The current epoch of the writer. It increases when the writer claims the stream
    /// (`auto_claim`).
    pub fn epoch(&self) -> u64 {
        self.shared.epoch()
    }

    /// The counters of this writer.
    pub fn stats(&self) -> WriterStats {
        self.shared.stats()
    }
}

impl Writer {
    fn new(shared: Arc<Shared>) -> Self {
        Self { _handle: Arc::new(Handle(shared.clone())), shared }
    }

    /// Binds the writer now instead of with its first item.
    pub(crate) async fn bind(&self) -> Result<(), StreamError> {
        self.shared.bind().await.map(drop)
    }

    /// Claims the producer now instead of with the first item.
    #[cfg(feature = "json")]
    pub(crate) async fn claim(&self) -> Result<(), WriterError> {
        self.shared.claim_now().await
    }

    /// Chooses how a fenced writer continues the output of earlier attempts.
    #[cfg(feature = "json")]
    pub(crate) fn continue_by(&self, way: Continuation) -> Result<(), WriterError> {
        self.shared.continue_by(way)
    }

    /// Accepts no more items, and waits until the accepted ones are stored.
    #[cfg(feature = "json")]
    pub(crate) async fn finish(&self) -> Result<(), WriterError> {
        self.shared.finish().await
    }

    /// Ends the writer without sending its unconfirmed items.
    #[cfg(feature = "json")]
    pub(crate) fn discard(&self) {
        self.shared.end(WriterError::Stopped);
        self.shared.stop_taking();
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").field("stats", &self.stats()).finish_non_exhaustive()
    }
}

fn positive(option: &'static str, value: usize) -> Result<(), InvalidOption> {
    match value {
        0 => Err(InvalidOption::new(option, "must be above zero")),
        _ => Ok(()),
    }
}
