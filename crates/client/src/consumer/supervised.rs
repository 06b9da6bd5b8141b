//! A consumer as the child of a supervisor.
//!
//! Nothing passes from one start to the next, so an offset cannot outlive the result that it
//! describes. Only an error that a new handler or store may cure reaches the restart policy.

use std::pin::pin;
use std::sync::Arc;

use streamkeeper_supervisor::{ChildFailure, ChildSpec, StandardPolicy, TaskContext};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::builder::HasOffsets;
use super::run::{self, Options};
use super::state::{Status, StatusSender};
use super::{
    BatchHandler, Consumer, ConsumerBuilder, ConsumerExit, ConsumerMonitor, ConsumerState, EndCause,
};
use crate::task;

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
    /// | the stream does not exist yet, and no offset in it is stored | [waits](ConsumerState::WaitingForStream), and then handles all of its messages |
    /// | the stream is deleted | ends normally, unless the handler chooses an offset in the next stream of that name. With [`wait_for_stream`](ConsumerBuilder::wait_for_stream), it is blocked instead |
    /// | the stream is closed and handled, or the embedded system has ended | ends normally |
    ///
    /// The policy is not asked about a normal end. Its default delays are
    /// [shortened](streamkeeper_supervisor::FittedDelays), also if you replace it. At a shutdown,
    /// the child has 5 s to finish its batch. A kill ends the handler at its next await point.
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
        let turn = Arc::new(Semaphore::new(1));
        let child = Arc::new(Child { make: Box::new(make), status, turn });
        let policy = StandardPolicy::transient();
        (ChildSpec::task(id, policy, move |context| child.clone().start(context)), monitor)
    }
}

struct Child<H> {
    make: Box<dyn Fn() -> (Options, H) + Send + Sync>,
    status: StatusSender,
    /// One permit, so that a handler never runs beside a predecessor that is still being killed.
    turn: Arc<Semaphore>,
}

/// Publishes the last state of a start when it is dropped, and so also after a kill or a panic.
struct LastState {
    status: StatusSender,
    has_ended: bool,
    cause: EndCause,
    /// Released after the state is published, so that it cannot replace that of a successor.
    turn: Option<OwnedSemaphorePermit>,
}

impl Drop for LastState {
    fn drop(&mut self) {
        self.status.send_modify(|status| {
            status.has_started &= self.has_ended;
            status.cause = self.cause.clone();
            status.state = if self.has_ended {
                ConsumerState::Ended(self.cause.clone())
            } else {
                ConsumerState::Down
            };
        });
    }
}

impl<H: BatchHandler> Child<H> {
    /// Prepares a start. The monitor shows it as soon as the supervisor reports it.
    fn start(
        self: Arc<Self>,
        context: TaskContext,
    ) -> impl Future<Output = Result<(), ChildFailure>> {
        context.task().fit_restart_delays();
        self.status.send_replace(Status::default());
        let last_state = LastState {
            status: self.status.clone(),
            has_ended: false,
            cause: EndCause::Killed,
            turn: None,
        };
        self.run(context, last_state)
    }

    async fn run(
        self: Arc<Self>,
        context: TaskContext,
        mut last_state: LastState,
    ) -> Result<(), ChildFailure> {
        last_state.turn = self.turn.clone().acquire_owned().await.ok();
        // The predecessor may have published its last state meanwhile.
        self.status.send_replace(Status::default());
        let exit = task::catch(self.consume(&context)).await;
        last_state.cause = cause_of(exit.unwrap_or_else(ConsumerExit::Panicked));
        match &last_state.cause {
            EndCause::Stopped => return Ok(()),
            EndCause::Failed(error) => return Err(ChildFailure::new(error)),
            EndCause::Panicked(panic) => std::panic::resume_unwind(Box::new(panic.clone())),
            _ => {}
        }
        context.task().finish_for_good();
        last_state.has_ended = true;
        // The supervisor must learn of the end first. Otherwise it would refuse the key to an
        // application that reacts to `Ended` with a new child.
        let reported = async move { context.task().wait().await };
        drop(task::spawn(reported, move |_| drop(last_state)));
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

fn cause_of(exit: ConsumerExit) -> EndCause {
    match exit {
        ConsumerExit::EndOfStream { .. } => EndCause::StreamClosed,
        ConsumerExit::Stopped { .. } => EndCause::Stopped,
        ConsumerExit::Failed(error) if error.is_deletion() => EndCause::StreamDeleted,
        ConsumerExit::Failed(error) if error.ends_child() => EndCause::SystemEnded,
        ConsumerExit::Failed(error) => EndCause::Failed(Arc::new(error)),
        ConsumerExit::Panicked(panic) => EndCause::Panicked(panic),
    }
}
