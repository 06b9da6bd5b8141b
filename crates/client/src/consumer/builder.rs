//! The options of a consumer.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::run::{self, Options};
use super::state::StatusSender;
use super::{BatchHandler, Consumer, ConsumerExit, ConsumerMonitor, OffsetStore};
use crate::{Live, RetryPolicy, Stream, StreamOffset, task};

/// Options of a [`Consumer`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use std::time::Duration;
/// use streamkeeper_client::consumer::StreamOffsets;
/// use streamkeeper_client::{BatchHandler, Consumer, DataBatch, Live};
///
/// struct Ignore;
///
/// impl BatchHandler for Ignore {
///     type Error = std::convert::Infallible;
///
///     async fn handle_batch(&mut self, _: &DataBatch) -> Result<(), Self::Error> {
///         Ok(())
///     }
/// }
///
/// let stream = client.stream("events");
/// stream.create().await?;
/// let consumer = Consumer::builder(stream)
///     .offsets(StreamOffsets::new(client.stream("offsets/events")))
///     .from("now")
///     .live(Live::Sse)
///     .backoff(Duration::from_millis(100), Duration::from_secs(5))
///     .start(Ignore);
/// consumer.stop().await;
/// # Ok(())
/// # }
/// ```
///
/// A consumer needs a place for its offsets: [`offsets`](Self::offsets) or
/// [`offsets_in_handler`](Self::offsets_in_handler). Without one, it does not compile:
///
/// ```compile_fail,E0277
/// # use streamkeeper_client::{BatchHandler, Consumer, Stream};
/// fn start(stream: Stream, handler: impl BatchHandler) -> Consumer {
///     Consumer::builder(stream).start(handler)
/// }
/// ```
#[must_use]
pub struct ConsumerBuilder<O = WithOffsets>(Options, PhantomData<O>);

/// The state of a [`ConsumerBuilder`] that has no place for its offsets yet.
#[derive(Debug)]
pub enum WithoutOffsets {}

/// The state of a [`ConsumerBuilder`] that can start.
#[derive(Debug)]
pub enum WithOffsets {}

/// The state that a [`ConsumerBuilder`] needs to start.
#[diagnostic::on_unimplemented(
    message = "this consumer has no place for its offsets",
    label = "call `.offsets(..)` or `.offsets_in_handler()` first",
    note = "`.offsets(FileOffsets::new(path))` stores them in a file, and \
            `.offsets(StreamOffsets::new(stream))` in another stream",
    note = "`.offsets_in_handler()` takes them from `BatchHandler::stored_offset`: choose it if \
            the handler keeps its result in memory, or stores both in one transaction"
)]
pub trait HasOffsets {}

impl HasOffsets for WithOffsets {}

impl ConsumerBuilder<WithoutOffsets> {
    pub(super) fn new(stream: Stream) -> Self {
        let options = Options {
            stream,
            from: StreamOffset::beginning(),
            live: Live::LongPoll,
            offsets: None,
            backoff: RetryPolicy::doubling(Duration::from_secs(1), Duration::from_secs(30)),
            skip_ahead: false,
            waits_for_stream: false,
            is_supervised: false,
        };
        Self(options, PhantomData)
    }

    /// Stores the offset after each batch in `offsets`: [`FileOffsets`](super::FileOffsets),
    /// [`StreamOffsets`](super::StreamOffsets), or your own store. Choose it if the handler's
    /// effects outlast the handler.
    pub fn offsets(self, offsets: impl OffsetStore) -> ConsumerBuilder {
        ConsumerBuilder(Options { offsets: Some(Arc::new(offsets)), ..self.0 }, PhantomData)
    }

    /// Leaves the offsets to the handler, so that each batch takes effect exactly once. The handler
    /// must store `next_offset` of each batch in the same transaction as its result, and return it
    /// from [`stored_offset`](BatchHandler::stored_offset). If the result is in memory, keep the
    /// offset in a field beside it.
    ///
    /// If you start [`from`](Self::from) `now` or `last(n)`, the handler first receives an empty
    /// batch, so that it stores the start.
    pub fn offsets_in_handler(self) -> ConsumerBuilder {
        ConsumerBuilder(self.0, PhantomData)
    }
}

impl<O> ConsumerBuilder<O> {
    /// The start offset if no offset is stored. Default: the beginning.
    ///
    /// The consumer stores the offset to which `now` or [`StreamOffset::last`] leads before it
    /// calls the handler, so a restart continues there. [`Consumer::started`] waits for that.
    ///
    /// It also does so for `-1`, if the server reports where the stream begins. While it waits for
    /// a missing stream, it stores `-1` in place of `now` or `last(n)`.
    ///
    /// The handler's `stored_offset` takes precedence, and then the offset store.
    pub fn from(mut self, offset: impl Into<StreamOffset>) -> Self {
        self.0.from = offset.into();
        self
    }

    /// The mode for live data. Default: long-polling.
    pub fn live(mut self, live: Live) -> Self {
        self.0.live = live;
        self
    }

    /// The delay after an error: random between zero and `base`, which doubles after each error up
    /// to `max`. Defaults: 1 s and 30 s.
    pub fn backoff(mut self, base: Duration, max: Duration) -> Self {
        self.0.backoff = RetryPolicy::doubling(base, max);
        self
    }

    /// Continues at the earliest available data if retention has removed the data at the consumer's
    /// offset, after a call of [`BatchHandler::handle_gap`]. By default, the consumer fails with
    /// [`ReadError::Gone`](crate::ReadError::Gone).
    pub fn skip_ahead(mut self) -> Self {
        self.0.skip_ahead = true;
        self
    }

    /// Waits for a stream that does not exist yet, and then handles all of its messages, even
    /// [`from`](Self::from) `now`. The consumer looks for the stream at least every 2 s.
    ///
    /// By default, the consumer fails with [`ReadError::NotFound`](crate::ReadError::NotFound). It
    /// also fails if it has read the stream before, because then the stream was deleted. The
    /// handler can then [continue](BatchHandler::handle_lost_offset) with the next stream of that
    /// name.
    ///
    /// A supervised consumer always waits for its stream. With this option, a deletion
    /// [blocks](super::ConsumerState::Blocked) it instead of ending it.
    ///
    /// Messages that are trimmed before the consumer first reads the new stream are not reported.
    pub fn wait_for_stream(mut self) -> Self {
        self.0.waits_for_stream = true;
        self
    }

    /// Starts the consumer as a task.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn start<H: BatchHandler>(self, handler: H) -> Consumer
    where
        O: HasOffsets,
    {
        let (stop, stopping) = watch::channel(false);
        let (status, monitor) = ConsumerMonitor::new();
        let run = run::consume(self.0, handler, stopping, status);
        let task = task::spawn(run, |exit| exit.unwrap_or_else(ConsumerExit::Panicked));
        Consumer { stop, task, monitor }
    }

    /// Runs the consumer in the caller's task until it ends by itself. Dropping the future stops it
    /// immediately, even within a batch.
    pub async fn run<H: BatchHandler>(self, handler: H) -> ConsumerExit
    where
        O: HasOffsets,
    {
        let (_stop, stopping) = watch::channel(false);
        run::consume(self.0, handler, stopping, StatusSender::default()).await
    }

    #[cfg(feature = "ractor")]
    pub(super) fn into_options(self) -> Options {
        self.0
    }
}

impl<O> std::fmt::Debug for ConsumerBuilder<O> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsumerBuilder").field("stream", &self.0.stream).finish_non_exhaustive()
    }
}
