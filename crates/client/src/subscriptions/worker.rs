//! A worker for a pull-wake subscription: claims work, extends the lease, and acknowledges.
//!
//! The server gives one lease for all streams of a subscription, and wakes the workers whenever
//! work is pending and no lease is held. A worker repeats these steps (`run`):
//!
//! 1. It claims the work, and extends the lease in the background (`heartbeat`).
//! 2. It passes each batch to the handler, and queues its acknowledgement at once (`claim`).
//! 3. It skips a stream that has failed until its pause has ended (`unfinished`).
//! 4. It ends the lease. If no cursor has moved, it first waits for up to a second, because the
//!    failing streams cause the next wake immediately.
//!
//! The handler never runs without a lease, and data is never acknowledged before it was handled or
//! reported as skipped.

mod claim;
mod event;
mod heartbeat;
mod run;
mod unfinished;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::subscription::MAX_WAKE_STREAMS;

pub use self::event::WorkerEvent;

use self::event::EventListener;
use self::run::Run;
use super::{Subscription, SubscriptionError, WorkItem};
use crate::transport::BoxError;
use crate::{DataBatch, ReadError};

/// Claims work continuously and passes it to a function, batch by batch.
///
/// ```
/// use streamkeeper_client::SubscriptionSpec;
/// use streamkeeper_client::subscriptions::WorkerExit;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// client.stream("wakes").create().content_type("application/json").await?;
/// let subscription = client.subscription("resize-images");
/// subscription.create(&SubscriptionSpec::pull_wake("wakes").pattern("images/*")).await?;
/// client.stream("images/1").create().data("a cat").await?;
///
/// let (done, all_done) = tokio::sync::oneshot::channel();
/// let mut done = Some(done);
/// let work = async |item: &_, batch: &streamkeeper_client::DataBatch| {
/// #     let item: &streamkeeper_client::subscriptions::WorkItem = item;
///     println!("{}: {} bytes", item.path, batch.data.len());
///     done.take().map(|done| done.send(()));
///     Ok(())
/// };
/// let worker = subscription.worker("worker-1");
/// let exit = worker.run_until(work, async { drop(all_done.await) }).await;
/// assert!(matches!(exit, WorkerExit::Stopped));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a worker works when it is run"]
pub struct Worker {
    subscription: Subscription,
    name: String,
    retry_pause: Duration,
    listener: Option<EventListener>,
}

/// The reason why a worker ended.
///
/// ```
/// use streamkeeper_client::subscriptions::WorkerExit;
///
/// let exit = WorkerExit::WakeStreamClosed;
/// assert_eq!(exit.to_string(), "the wake stream was closed");
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkerExit {
    /// The worker was stopped. Its claimed work was released.
    #[error("the worker was stopped")]
    Stopped,
    /// An operation on the subscription failed.
    #[error(transparent)]
    Subscription(#[from] SubscriptionError),
    /// The wake stream cannot be read.
    #[error("the wake stream cannot be read: {0}")]
    WakeStream(#[source] ReadError),
    /// The wake stream was closed.
    #[error("the wake stream was closed")]
    WakeStreamClosed,
    /// The subscription delivers by webhook, so there is nothing to claim.
    #[error("the subscription {0} delivers by webhook; only pull-wake subscriptions have workers")]
    NotPullWake(String),
}

impl Worker {
    pub(super) fn new(subscription: Subscription, name: String) -> Self {
        Self { subscription, name, retry_pause: Duration::from_secs(1), listener: None }
    }

    /// Delay before the worker tries a failed stream again. It doubles with each further failure,
    /// up to 60 s. Default: 1 s.
    pub fn retry_pause(mut self, pause: Duration) -> Self {
        self.retry_pause = pause;
        self
    }

    /// Calls `listener` when the worker skips removed data, and after each failure that it retries.
    /// Skipped data is acknowledged after the call, which must not block. The worker also logs each
    /// event as a warning.
    pub fn on_event(mut self, listener: impl Fn(&WorkerEvent) + Send + Sync + 'static) -> Self {
        self.listener = Some(EventListener(Arc::new(listener)));
        self
    }

    /// Runs until the subscription is gone. `handle` receives the batches of each stream in order,
    /// one at a time. A batch is acknowledged when `handle` returns `Ok`. The next stream does not
    /// wait for that, so several streams share one request.
    ///
    /// After an `Err`, the worker continues with other streams. This or another worker later reads
    /// again from the same [`start_offset`](DataBatch::start_offset), so the repeated batch may
    /// contain newer data as well.
    ///
    /// The lease is extended while `handle` runs, so `handle` must not block the thread. If the
    /// server does not extend the lease, the running call is dropped before another worker can
    /// claim its work. A finished batch is handled again only if this worker ends, or another one
    /// claims the batch, before the server receives the acknowledgement.
    pub async fn run<F>(self, handle: F) -> WorkerExit
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        self.run_until(handle, std::future::pending()).await
    }

    /// Like [`run`](Self::run), but stops when `stop` completes. A running call of `handle` is then
    /// dropped and its work released, so that another worker can claim it before the lease ends.
    /// Returns within 5 s, even if the server is unavailable.
    pub async fn run_until<F>(self, handle: F, stop: impl Future<Output = ()>) -> WorkerExit
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        Run::new(self, vec![handle]).until(stop).await
    }

    /// Like [`run_until`](Self::run_until), but calls `handle` for up to `concurrency` streams at
    /// once, within the caller's task. The batches of one stream still run in order, one at a time.
    pub async fn run_concurrently<F>(
        self,
        concurrency: NonZeroUsize,
        handle: F,
        stop: impl Future<Output = ()>,
    ) -> WorkerExit
    where
        F: AsyncFn(&WorkItem, &DataBatch) -> Result<(), BoxError> + Clone,
    {
        let handlers = vec![handle; concurrency.get().min(MAX_WAKE_STREAMS)];
        Run::new(self, handlers).until(stop).await
    }

    fn report(&self, event: &WorkerEvent) {
        tracing::warn!(subscription = self.subscription.id(), "{event}");
        if let Some(EventListener(listener)) = &self.listener {
            listener(event);
        }
    }
}

impl WorkerExit {
    fn is_transient(&self) -> bool {
        match self {
            Self::Subscription(error) => error.is_retryable(),
            Self::WakeStream(error) => error.is_retryable(),
            Self::Stopped | Self::WakeStreamClosed | Self::NotPullWake(_) => false,
        }
    }
}
