//! A worker as the child of a supervisor.
//!
//! The server remembers all progress, so a restart needs nothing of its predecessor. A refusal does
//! not end the child: its successor would be refused too, until the supervisor gives up.

use std::num::NonZeroUsize;
use std::time::Duration;

use futures::future::BoxFuture;
use streamkeeper_supervisor::{ChildSpec, Shutdown, StandardPolicy, TaskContext};
use tokio::time::{Instant, sleep};

use super::run::STOP_TIMEOUT;
use super::{Worker, WorkerEvent, WorkerExit, after};
use crate::retry::Backoff;
use crate::subscriptions::{SubscriptionError, WorkItem};
use crate::transport::BoxError;
use crate::{DataBatch, RequestError, RetryPolicy};

/// The first and the longest pause after a refusal.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// A handler whose future is `Send`, which `AsyncFn` cannot demand. Functions and closures
/// implement it by themselves.
pub trait SendHandler<'a>: FnOnce(&'a WorkItem, &'a DataBatch) -> Self::Future {
    /// The future of one call.
    type Future: Future<Output = Result<(), BoxError>> + Send;
}

impl<'a, F, Call> SendHandler<'a> for F
where
    F: FnOnce(&'a WorkItem, &'a DataBatch) -> Call,
    Call: Future<Output = Result<(), BoxError>> + Send,
{
    type Future = Call;
}

impl Worker {
    /// Returns the worker as a child for your supervisor. It works like
    /// [`run_concurrently`](Self::run_concurrently), and clones `handle` for each batch.
    ///
    /// An error or a panic of `handle` fails only its stream. If the subscription is missing, or
    /// the server refuses the worker, the child reports [`WorkerEvent::Interrupted`], and tries
    /// again at least every 10 s. So you can create the subscription after the start. The child
    /// ends normally when its embedded system has ended. With [`until_idle`](Self::until_idle), it
    /// also ends when it is idle, but continues after a failure.
    ///
    /// At a shutdown, the child has its [`grace`](Self::grace) and 5 s more to stop.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use std::num::NonZeroUsize;
    /// use streamkeeper_client::{SubscriptionSpec, supervisor::Supervisor};
    ///
    /// let images = client.subscription("images");
    /// images.create(&SubscriptionSpec::workers().pattern("images/*")).await?;
    /// let child = images.worker("w").child_spec("resizer", NonZeroUsize::MIN, async |item, batch| {
    ///     println!("{}: {} bytes", item.path, batch.data.len());
    ///     Ok(())
    /// });
    /// let tree = Supervisor::start_children([child]).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn child_spec<F>(
        self,
        id: impl Into<String>,
        concurrency: NonZeroUsize,
        handle: F,
    ) -> ChildSpec
    where
        F: AsyncFn(&WorkItem, &DataBatch) -> Result<(), BoxError>,
        F: for<'a> SendHandler<'a> + Clone + Send + Sync + 'static,
    {
        let timeout = self.grace.saturating_add(STOP_TIMEOUT);
        let policy = StandardPolicy::transient();
        let spec = ChildSpec::task(id, policy, move |context| {
            context.task().fit_restart_delays();
            let working = self.clone().run_as_child(concurrency, handle.clone(), context);
            async move {
                working.await;
                Ok(())
            }
        });
        spec.shutdown(Shutdown::Drain { timeout })
    }

    async fn run_as_child<F>(self, concurrency: NonZeroUsize, handle: F, context: TaskContext)
    where
        F: for<'a> SendHandler<'a> + Clone + Send + Sync + 'static,
    {
        let handle =
            async move |item: &WorkItem, batch: &DataBatch| call(handle.clone(), item, batch).await;
        let mut pauses = Backoff::new(RetryPolicy::doubling(FIRST_PAUSE, LONGEST_PAUSE));
        loop {
            let began = Instant::now();
            let stop = context.drain_requested();
            let grace = async {
                tokio::select! {
                    () = after(self.grace) => {}
                    () = context.stop_requested() => {}
                }
            };
            match self.clone().run_with_grace(concurrency, handle.clone(), stop, grace).await {
                WorkerExit::Stopped => return,
                WorkerExit::Idle => return context.task().finish_for_good(),
                WorkerExit::Subscription(SubscriptionError::Request(
                    RequestError::SystemEnded { .. },
                )) => return context.task().finish_for_good(),
                refusal => self.report(&WorkerEvent::Interrupted { reason: refusal.into() }),
            }
            if began.elapsed() >= LONGEST_PAUSE {
                pauses.reset();
            }
            tokio::select! {
                biased;
                () = context.drain_requested() => return,
                () = sleep(pauses.next_pause(&self.subscription.client.0.random)) => {}
            }
        }
    }
}

/// Boxed, because the compiler cannot otherwise prove that the caller's future is `Send`.
fn call<'a>(
    handle: impl SendHandler<'a> + 'a,
    item: &'a WorkItem,
    batch: &'a DataBatch,
) -> BoxFuture<'a, Result<(), BoxError>> {
    Box::pin(handle(item, batch))
}
