//! A consumer as an actor, so that a supervisor can restart it by its policy.
//!
//! The actor polls the consumer itself: each wake-up is a message. In a task of its own, the
//! handler could still be running when the supervisor starts the successor of a killed actor.

use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_supervisor::ChildFailure;
use tokio::sync::watch;

use super::builder::HasOffsets;
use super::run::{self, Options};
use super::{BatchHandler, ConsumerBuilder, ConsumerError, ConsumerExit, OffsetStore};
use crate::ReadError;

type Make<H> = dyn Fn() -> (Options, H) + Send + Sync;

/// A consumer as an actor. It ends normally at the end of the stream. It fails when the handler
/// panics or decides to stop, and the supervisor applies its restart policy. Stopping the actor
/// waits for the current batch. A kill ends the handler at its next await point.
///
/// With `streamkeeper-supervisor` a child is
/// `ChildSpec::actor("orders", policy, move || (ConsumerActor::default(), start.clone()))`.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use ractor::Actor;
/// use streamkeeper_client::consumer::{ConsumerActor, ConsumerStart, MemoryOffsets};
/// use streamkeeper_client::{BatchHandler, Consumer, DataBatch};
///
/// struct Print;
///
/// impl BatchHandler for Print {
///     type Error = std::convert::Infallible;
///
///     async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), Self::Error> {
///         println!("{} bytes", batch.data.len());
///         Ok(())
///     }
/// }
///
/// let events = client.stream("events");
/// events.create().data("hello").closed().await?;
/// let start = ConsumerStart::new(move || {
///     (Consumer::builder(events.clone()).offsets(MemoryOffsets::default()), Print)
/// });
/// let (_, ended) = Actor::spawn(None, ConsumerActor::default(), start).await?;
/// // It ends with its stream.
/// ended.await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct ConsumerActor<H>(PhantomData<fn() -> H>);

impl<H> Default for ConsumerActor<H> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

/// A factory that creates the consumer and its handler for each start. See [`ConsumerActor`].
pub struct ConsumerStart<H> {
    make: Arc<Make<H>>,
    kept: Arc<Mutex<Option<KeptOffsets>>>,
}

/// The offset store of an earlier start, and the URL of its stream.
struct KeptOffsets {
    url: String,
    store: Arc<dyn OffsetStore>,
}

impl<H> ConsumerStart<H> {
    /// `make` returns the options and a new handler. While it returns the same stream, all starts
    /// of this value and its clones use the first offset store, so offsets in memory survive a
    /// restart. After the stream was deleted, the next start uses the store that `make` returns.
    pub fn new<O: HasOffsets>(
        make: impl Fn() -> (ConsumerBuilder<O>, H) + Send + Sync + 'static,
    ) -> Self {
        let make = Arc::new(move || {
            let (builder, handler) = make();
            (builder.into_options(), handler)
        });
        Self { make, kept: Arc::default() }
    }
}

impl<H: BatchHandler> ConsumerStart<H> {
    fn run(self, stopping: watch::Receiver<bool>) -> BoxFuture<'static, ConsumerExit> {
        let (mut options, handler) = (self.make)();
        options.offsets = options.offsets.map(|new| self.store_for(options.stream.url(), new));
        Box::pin(async move {
            let exit = run::supervised(options, handler, stopping).await;
            if let ConsumerExit::Failed(ConsumerError::Read(
                ReadError::NotFound { .. } | ReadError::Deleted { .. } | ReadError::Replaced { .. },
            )) = exit
            {
                // With these offsets, every restart would fail until the supervisor gives up.
                self.kept.lock().take();
            }
            exit
        })
    }

    fn store_for(&self, url: &str, new: Arc<dyn OffsetStore>) -> Arc<dyn OffsetStore> {
        let mut kept = self.kept.lock();
        kept.take_if(|kept| kept.url != url);
        kept.get_or_insert_with(|| KeptOffsets { url: url.to_owned(), store: new }).store.clone()
    }
}

impl<H> Clone for ConsumerStart<H> {
    fn clone(&self) -> Self {
        Self { make: self.make.clone(), kept: self.kept.clone() }
    }
}

impl<H> std::fmt::Debug for ConsumerStart<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ConsumerStart(..)")
    }
}

/// The message that a [`ConsumerActor`] sends to itself when its consumer can continue or end.
#[derive(Debug)]
pub struct ConsumerEnded(());

local_message!(ConsumerEnded);

/// The state of a [`ConsumerActor`].
pub struct ConsumerRunning {
    stop: watch::Sender<bool>,
    /// `None` after the consumer has ended. The mutex only makes the state `Sync`.
    consumer: Mutex<Option<BoxFuture<'static, ConsumerExit>>>,
    waker: Waker,
}

impl std::fmt::Debug for ConsumerRunning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsumerRunning").finish_non_exhaustive()
    }
}

/// Wakes the consumer through the mailbox of its actor.
struct MailboxWaker(ActorRef<ConsumerEnded>);

impl Wake for MailboxWaker {
    fn wake(self: Arc<Self>) {
        // The send fails if the actor is stopping. `post_stop` then polls the consumer.
        let _ = self.0.send_message(ConsumerEnded(()));
    }
}

#[async_trait]
impl<H: BatchHandler> Actor for ConsumerActor<H> {
    type Msg = ConsumerEnded;
    type State = ConsumerRunning;
    type Arguments = ConsumerStart<H>;

    async fn pre_start(
        &self,
        myself: ActorRef<ConsumerEnded>,
        start: ConsumerStart<H>,
    ) -> Result<ConsumerRunning, ActorProcessingErr> {
        let (stop, stopping) = watch::channel(false);
        let consumer = Mutex::new(Some(start.run(stopping)));
        let waker = Waker::from(Arc::new(MailboxWaker(myself)));
        waker.wake_by_ref();
        Ok(ConsumerRunning { stop, consumer, waker })
    }

    async fn handle(
        &self,
        myself: ActorRef<ConsumerEnded>,
        _: ConsumerEnded,
        running: &mut ConsumerRunning,
    ) -> Result<(), ActorProcessingErr> {
        let slot = running.consumer.get_mut();
        let Some(consumer) = slot else { return Ok(()) };
        let polled = consumer.poll_unpin(&mut Context::from_waker(&running.waker));
        let Poll::Ready(exit) = polled else { return Ok(()) };
        *slot = None;
        into_result(exit)?;
        myself.stop(None);
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<ConsumerEnded>,
        running: &mut ConsumerRunning,
    ) -> Result<(), ActorProcessingErr> {
        running.stop.send_replace(true);
        if let Some(consumer) = running.consumer.get_mut().take() {
            // It logs a failure itself.
            consumer.await;
        }
        Ok(())
    }
}

fn into_result(exit: ConsumerExit) -> Result<(), ActorProcessingErr> {
    match exit {
        ConsumerExit::EndOfStream { .. } | ConsumerExit::Stopped { .. } => Ok(()),
        ConsumerExit::Failed(error) => Err(ChildFailure::new(error).into()),
        ConsumerExit::Panicked(panic) => Err(panic.into()),
    }
}
