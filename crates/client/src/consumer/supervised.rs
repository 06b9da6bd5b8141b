//! A consumer as the child of a supervisor.
//!
//! Nothing passes from one start to the next, so an offset cannot outlive the result that it
//! describes. Only an error that a new handler or store may cure reaches the restart policy.

use std::mem::DropGuard;
use std::pin::pin;
use std::sync::Arc;

use streamkeeper_supervisor::{ChildFailure, ChildSpec, FittedDelays, StandardPolicy, TaskContext};
use tokio::sync::{Semaphore, watch};

use super::builder::HasOffsets;
use super::run::{self, Options};
use super::state::{Status, StatusSender};
use super::{
    BatchHandler, Consumer, ConsumerBuilder, ConsumerExit, ConsumerMonitor, ConsumerState,
};

impl Consumer {
    /// Returns a consumer as a child for your supervisor, and a view of its state.
    ///
    /// Each start calls `make` for a new builder, with its offset store, and a new handler. So a
    /// handler with its result and its offset in memory begins again, and one that stores them
    /// continues. `make` must not block. Open connections in the first call of the handler or the
    /// store, where the consumer retries after an error.
    ///
    /// | if | the child |
    /// |---|---|
    /// | the handler panics, or [stops](super::OnError::Stop) at an error that it could retry | crashes, and its policy decides. Default: five restarts a minute |
    /// | the stream is replaced or trimmed past the offset, or another error is final | logs it, and is [blocked](ConsumerState::Blocked). The handler can [choose another offset](BatchHandler::handle_lost_offset) |
    /// | the stream is missing or deleted | ends normally. With [`wait_for_stream`](ConsumerBuilder::wait_for_stream), it waits for a missing stream, and a deletion blocks it |
    /// | the stream is closed and handled, or the embedded system has ended | ends normally |
    ///
    /// The policy is not asked about a normal end. At a shutdown, the child has 5 s to finish its
    /// batch. A kill ends the handler at its next await point.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use streamkeeper_client::consumer::StreamOffsets;
    /// use streamkeeper_client::supervisor::Supervisor;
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
    /// client.stream("events").create().await?;
    /// let (child, printer) = Consumer::child_spec("printer", move || {
    ///     let offsets = StreamOffsets::new(client.stream("offsets/printer"));
    ///     (Consumer::builder(client.stream("events")).from("now").offsets(offsets), Print)
    /// });
    /// let tree = Supervisor::start_children([child]).await?;
    /// assert!(printer.started().await);
    /// # Ok(())
    /// # }
    /// ```
    pub fn child_spec<O: HasOffsets, H: BatchHandler>(
        id: impl Into<String>,
        make: impl Fn() -> (ConsumerBuilder<O>, H) + Send + Sync + 'static,
    ) -> (ChildSpec, ConsumerMonitor) {
        let make = move || {
            let (builder, handler) = make();
            (Options { is_supervised: true, ..builder.into_options() }, handler)
        };
        let (status, monitor) = ConsumerMonitor::new();
        let child = Arc::new(Child { make: Box::new(make), status, turn: Semaphore::new(1) });
        let policy = FittedDelays::new(StandardPolicy::transient());
        (ChildSpec::task(id, policy, move |context| child.clone().run(context)), monitor)
    }
}

struct Child<H> {
    make: Box<dyn Fn() -> (Options, H) + Send + Sync>,
    status: StatusSender,
    /// One permit, so that a handler never runs beside a predecessor that is still being killed.
    turn: Semaphore,
}

impl<H: BatchHandler> Child<H> {
    async fn run(self: Arc<Self>, context: TaskContext) -> Result<(), ChildFailure> {
        let _turn = self.turn.acquire().await;
        self.status.send_replace(Status::default());
        // Also set after a kill or a panic.
        let mut last_state = DropGuard::new(ConsumerState::Down, |state| {
            self.status.send_modify(|status| {
                status.has_started &= matches!(state, ConsumerState::Ended);
                status.state = state;
            });
        });
        match self.consume(&context).await {
            ConsumerExit::Stopped { .. } => return Ok(()),
            ConsumerExit::EndOfStream { .. } => {}
            ConsumerExit::Failed(error) if error.ends_child() => {}
            ConsumerExit::Failed(error) => return Err(ChildFailure::new(error)),
            ConsumerExit::Panicked(panic) => std::panic::resume_unwind(Box::new(panic)),
        }
        context.task().finish_for_good();
        *last_state = ConsumerState::Ended;
        Ok(())
    }

    async fn consume(&self, context: &TaskContext) -> ConsumerExit {
        let (options, handler) = (self.make)();
        let (stop, stopping) = watch::channel(false);
        let mut consuming = pin!(run::consume(options, handler, stopping, self.status.clone()));
        tokio::select! {
            biased;
            () = context.drain_requested() => stop.send_replace(true),
            exit = &mut consuming => return exit,
        };
        consuming.await
    }
}
