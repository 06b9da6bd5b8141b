//! A worker for a pull-wake subscription. `docs/reference/holds.md` describes its requests.
//!
//! The server gives the next batch of a stream to one worker, as a *hold*, and remembers failures.
//! So a worker keeps nothing about a stream whose hold has ended. Its loop (`run`) repeats these
//! steps:
//!
//! 1. It sends the request `work`, which carries results, extends all holds and receives new ones
//!    (`link`, `exchange`).
//! 2. It compares the response with what it knows, and cancels the work of lost holds (`holds`).
//! 3. For each new hold, it calls a handler (`step`), and flushes the handler's writers (`outputs`).
//!
//! A handler never runs without a hold, and data is never acknowledged before it was handled or
//! reported as skipped.

mod blocking;
mod event;
mod exchange;
mod holds;
mod link;
mod open_writer;
mod outputs;
mod retry_after;
mod run;
mod step;
#[cfg(feature = "ractor")]
mod supervised;
mod wire;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

pub use self::event::WorkerEvent;
pub use self::open_writer::{OpenWriter, Output};
pub(super) use self::outputs::Outputs;
pub use self::retry_after::RetryAfter;
pub use self::step::Unfinished;

use self::event::EventListener;
use self::step::Unit;
use self::wire::Settings;
use super::{Subscription, SubscriptionError, WorkItem};
use crate::random::Random;
use crate::transport::BoxError;
use crate::{DataBatch, RequestContext};

/// The most holds that the server grants to one worker.
const MAX_CONCURRENCY: usize = 10_000;

/// The part of a name that fits into a worker's id, beside its random digits.
const MAX_NAME_BYTES: usize = 239;

/// The range of the first pause that the server accepts.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_hours(24);

/// Passes the data of a subscription to a function, batch by batch. Any number of workers can share
/// a subscription. Each stream is handled in order, by one worker at a time, and waits for no other
/// stream while a handler is free.
///
/// It needs Streamkeeper 0.4 or later. With another server, use [`Subscription::claim`].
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
/// let subscription = client.subscription("resize-images");
/// subscription.create(&SubscriptionSpec::workers().pattern("images/*")).await?;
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
    page_size: usize,
    unit: Unit,
    grace: Duration,
    timeout: Option<Duration>,
    lease: Option<Duration>,
    is_exclusive: bool,
    until_idle: bool,
    listener: Option<EventListener>,
}

/// The reason why a worker ended.
///
/// ```
/// use streamkeeper_client::subscriptions::WorkerExit;
///
/// let exit = WorkerExit::Stopped;
/// assert_eq!(exit.to_string(), "the worker was stopped");
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkerExit {
    /// The worker was stopped. It has returned its unfinished work.
    #[error("the worker was stopped")]
    Stopped,
    /// With [`until_idle`](Worker::until_idle): no stream was ready or running.
    #[error("no stream is ready or running")]
    Idle,
    /// A handler has returned [`CountOrReplay`](crate::WriterError::CountOrReplay), which counts no
    /// attempt. With [`until_idle`](Worker::until_idle), any failure of a batch ends the worker.
    #[error("a batch of {path} has failed: {error}")]
    #[non_exhaustive]
    Failed {
        /// The path of the stream.
        path: String,
        /// The error of the handler or of the request.
        #[source]
        error: BoxError,
    },
    /// The subscription is gone, or the server refuses the worker.
    #[error(transparent)]
    Subscription(#[from] SubscriptionError),
    /// The server is not Streamkeeper 0.4 or later.
    #[error(
        "{context}: the server does not support holds, which a worker needs. Upgrade it to \
         Streamkeeper 0.4 or later. With another server, use `Subscription::claim`"
    )]
    #[non_exhaustive]
    NoHolds {
        /// The refused request.
        context: RequestContext,
    },
    /// The subscription delivers by webhook, so there is nothing to claim.
    #[error("the subscription {0} delivers by webhook; only pull-wake subscriptions have workers")]
    NotPullWake(String),
}

impl Worker {
    pub(super) fn new(subscription: Subscription, name: String) -> Self {
        Self {
            subscription,
            name,
            retry_pause: Duration::from_secs(1),
            page_size: 64 << 10,
            unit: Unit::Page,
            grace: Duration::ZERO,
            timeout: None,
            lease: None,
            is_exclusive: false,
            until_idle: false,
            listener: None,
        }
    }

    /// Passes one message in each batch. A repeated batch is then the same, so the handler can use
    /// [`WorkItem::writer`].
    ///
    /// A stream that is not JSON fails without a call of the handler, because writers join many
    /// appends of text or bytes into one message. The other streams continue.
    pub fn single(mut self) -> Self {
        self.unit = Unit::JsonMessage;
        self
    }

    /// Like [`single`](Self::single), but also accepts streams that are not JSON. A batch is then
    /// all that one request has appended, which may be many lines or items of a writer.
    pub fn single_request(mut self) -> Self {
        self.unit = Unit::AnyMessage;
        self
    }

    /// Maximum bytes of a batch, unless one message is larger. Text continues to the end of its last
    /// line, for up to 1 MiB. Default: 64 KiB.
    pub fn page_size(mut self, bytes: usize) -> Self {
        self.page_size = bytes.max(1);
        self
    }

    /// Time for which running calls may continue after a stop. The worker takes nothing new
    /// meanwhile. Default: 0.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Time limit of one call of the handler, including the wait for its output. After that time,
    /// the call is dropped, and its stream fails with an error that names the limit. Tasks that the
    /// handler has spawned continue. Default: no limit.
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.timeout = Some(limit);
        self
    }

    /// Time after which the streams of this worker go to others if it is silent, from 1 s to
    /// 10 min. Running calls outlast an outage of half this time. Default: the subscription's.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// Lets this worker work only while no other does, and the reverse.
    pub fn exclusive(mut self) -> Self {
        self.is_exclusive = true;
        self
    }

    /// Ends the worker with [`WorkerExit::Idle`] when no stream is ready, or running at any worker.
    /// That suits tests and scheduled jobs. It does not wait for streams that are
    /// [deferred](RetryAfter), or that pause after an earlier failure.
    ///
    /// At the first failure of a batch, the worker reports it to the server, stops with its
    /// [`grace`](Self::grace), and ends with [`WorkerExit::Failed`].
    ///
    /// It needs Streamkeeper 0.4 or later. An older server never reports that it is idle.
    pub fn until_idle(mut self) -> Self {
        self.until_idle = true;
        self
    }

    /// Delay before any worker tries a stream again that has failed at this one, from 1 ms to a
    /// day. It doubles with each further failure, up to 60 s. Default: 1 s.
    pub fn retry_pause(mut self, pause: Duration) -> Self {
        self.retry_pause = pause.clamp(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE);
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
    /// one at a time. A batch is acknowledged once `handle` has returned `Ok`, and each
    /// [`Writer`](crate::Writer) has stored what that call has appended. A task that `handle`
    /// spawns must flush by itself.
    ///
    /// After an `Err`, a panic or the failure of such a writer, only that stream pauses. This or
    /// another worker later reads again from the same [`start_offset`](DataBatch::start_offset).
    /// Without [`single`](Self::single), the repeated batch may contain newer data as well. To
    /// receive the batch again later without a failure, return [`RetryAfter`].
    ///
    /// The lease is extended while `handle` runs, so `handle` must not block the thread. If the
    /// server does not extend the lease, the running call is dropped before another worker can
    /// receive its stream. A finished batch is handled again only if its lease ends before the
    /// server receives the acknowledgement.
    ///
    /// To spawn the worker, pass an `async move` closure that borrows nothing.
    pub async fn run<F>(self, handle: F) -> WorkerExit
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        self.run_until(handle, std::future::pending()).await
    }

    /// Like [`run`](Self::run), but stops when `stop` completes. After the
    /// [`grace`](Self::grace), a running call of `handle` is dropped, and another worker receives its
    /// batch at once. Returns within 5 s of that, even if the server is unavailable.
    ///
    /// `handle` must not watch `stop` itself: an `Ok` during the grace acknowledges the batch.
    pub async fn run_until<F>(self, handle: F, stop: impl Future<Output = ()>) -> WorkerExit
    where
        F: AsyncFnMut(&WorkItem, &DataBatch) -> Result<(), BoxError>,
    {
        let grace = after(self.grace);
        run::run(self, vec![handle], stop, grace).await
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
        let grace = after(self.grace);
        self.run_with_grace(concurrency, handle, stop, grace).await
    }

    /// Like [`run_concurrently`](Self::run_concurrently), but the grace lasts until `grace`
    /// completes, which is first polled after `stop`.
    async fn run_with_grace<F>(
        self,
        concurrency: NonZeroUsize,
        handle: F,
        stop: impl Future<Output = ()>,
        grace: impl Future<Output = ()>,
    ) -> WorkerExit
    where
        F: AsyncFn(&WorkItem, &DataBatch) -> Result<(), BoxError> + Clone,
    {
        let handlers = vec![handle; concurrency.get().min(MAX_CONCURRENCY)];
        run::run(self, handlers, stop, grace).await
    }

    /// The settings of one run.
    fn settings(&self) -> Settings {
        let name = &self.name[..self.name.floor_char_boundary(MAX_NAME_BYTES)];
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Settings {
            // Not the client's generator: two clients may have the same seed.
            worker: format!("{name}.{:016x}", Random::unpredictable().next()),
            page_size: if self.unit == Unit::Page { self.page_size } else { 1 },
            retry_pause_ms: millis(self.retry_pause),
            exclusive: self.is_exclusive,
            lease_ms: self.lease.map(millis),
        }
    }

    fn report(&self, event: &WorkerEvent) {
        tracing::warn!(subscription = self.subscription.id(), "{event}");
        if let Some(EventListener(listener)) = &self.listener {
            listener(event);
        }
    }
}

/// Waits for `time` after its first poll. Unlike a timer, it is ready at once if that is zero.
async fn after(time: Duration) {
    if !time.is_zero() {
        sleep(time).await;
    }
}
