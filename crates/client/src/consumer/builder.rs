//! The options of a consumer.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::run::{self, Options};
use super::{BatchHandler, Consumer, ConsumerExit, MemoryOffsets, OffsetStore};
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
///     .from("now")
///     .live(Live::Sse)
///     .backoff(Duration::from_millis(100), Duration::from_secs(5))
///     .start(Ignore);
/// consumer.stop().await;
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct ConsumerBuilder(Options);

impl ConsumerBuilder {
    pub(super) fn new(stream: Stream) -> Self {
        Self(Options {
            stream,
            from: StreamOffset::beginning(),
            live: Live::LongPoll,
            offsets: Arc::new(MemoryOffsets::default()),
            backoff: RetryPolicy::doubling(Duration::from_secs(1), Duration::from_secs(30)),
            skip_ahead: false,
            waits_for_stream: false,
        })
    }

    /// The start offset if no offset is stored. Default: the beginning.
    ///
    /// The consumer stores the offset to which `now` or [`StreamOffset::last`] leads before it
    /// calls the handler, so a restart continues there.
    ///
    /// It also does so for `-1`, if the server reports where the stream begins. While it waits for
    /// a missing stream, it stores `-1` in place of `now` or `last(n)`.
    ///
    /// An offset from the handler's `init` takes precedence, and then one from the offset store.
    pub fn from(mut self, offset: impl Into<StreamOffset>) -> Self {
        self.0.from = offset.into();
        self
    }

    /// The mode for live data. Default: long-polling.
    pub fn live(mut self, live: Live) -> Self {
        self.0.live = live;
        self
    }

    /// The store for the consumer's offset. Default: in memory.
    pub fn offsets(mut self, offsets: impl OffsetStore) -> Self {
        self.0.offsets = Arc::new(offsets);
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
    /// also does if it has read the stream before, because then the stream was deleted.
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
    pub fn start<H: BatchHandler>(self, handler: H) -> Consumer {
        let (stop, stopping) = watch::channel(false);
        let run = run::supervised(self.0, handler, stopping);
        let task = task::spawn(run, |exit| exit.unwrap_or_else(ConsumerExit::Panicked));
        Consumer { stop, task }
    }

    /// Runs the consumer in the caller's task until it ends by itself. Dropping the future stops it
    /// immediately, even within a batch.
    pub async fn run<H: BatchHandler>(self, handler: H) -> ConsumerExit {
        let (_stop, stopping) = watch::channel(false);
        run::supervised(self.0, handler, stopping).await
    }

    /// Runs the consumer until it ends by itself or `stopping` becomes true.
    #[cfg(feature = "ractor")]
    pub(super) fn run_until<H: BatchHandler>(
        self,
        handler: H,
        stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = ConsumerExit> + Send + 'static {
        run::supervised(self.0, handler, stopping)
    }
}

impl std::fmt::Debug for ConsumerBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsumerBuilder").field("stream", &self.0.stream).finish_non_exhaustive()
    }
}
