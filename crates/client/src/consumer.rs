//! A task that passes each batch of a stream to a handler and stores its progress.

mod builder;
mod handler;
mod offsets;
mod progress;
mod run;
mod state;
#[cfg(feature = "ractor")]
mod supervised;

use std::fmt;

pub use builder::{ConsumerBuilder, WithOffsets, WithoutOffsets};
pub use handler::{BatchHandler, ConsumerError, OnError};
pub use offsets::{FileOffsets, OffsetStore, StreamOffsets};
pub use state::{ConsumerMonitor, ConsumerState, EndCause};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::StreamOffset;

/// The reason why a consumer ended.
///
/// ```
/// use streamkeeper_client::consumer::ConsumerExit;
///
/// fn needs_a_look(exit: &ConsumerExit) -> bool {
///     matches!(exit, ConsumerExit::Failed(_) | ConsumerExit::Panicked(_))
/// }
/// assert!(needs_a_look(&ConsumerExit::Panicked("a bug".to_owned())));
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub enum ConsumerExit {
    /// The stream was closed and every batch was handled.
    EndOfStream {
        /// The end of the stream.
        offset: StreamOffset,
    },
    /// The consumer was asked to stop, and stopped after a complete batch.
    Stopped {
        /// The offset after the last handled batch; `None` if there was none.
        offset: Option<StreamOffset>,
    },
    /// An error occurred, and the handler decided to stop. Or the consumer was asked to stop, and
    /// could not store its offset.
    Failed(ConsumerError),
    /// The handler panicked.
    Panicked(String),
}

/// A running consumer. Dropping the handle stops it; [`join`](Self::join) waits until it ends.
///
/// ```
/// use streamkeeper_client::consumer::{ConsumerExit, FileOffsets};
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
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// # let directory = tempfile::tempdir()?;
/// # let path = directory.path().join("events.offset");
/// let stream = client.stream("events");
/// stream.create().data("hello").closed().await?;
/// let consumer = Consumer::builder(stream).offsets(FileOffsets::new(path)).start(Print);
/// assert!(matches!(consumer.join().await, ConsumerExit::EndOfStream { .. }));
/// # Ok(())
/// # }
/// ```
///
/// The compiler warns about a handle that is dropped at once:
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// # use streamkeeper_client::{BatchHandler, ConsumerBuilder};
/// fn start(builder: ConsumerBuilder, handler: impl BatchHandler) {
///     builder.start(handler);
/// }
/// ```
#[must_use = "dropping the handle stops the consumer"]
pub struct Consumer {
    stop: watch::Sender<bool>,
    task: JoinHandle<ConsumerExit>,
    monitor: ConsumerMonitor,
}

impl Consumer {
    /// Returns a builder for a consumer of `stream`.
    pub fn builder(stream: crate::Stream) -> ConsumerBuilder<WithoutOffsets> {
        ConsumerBuilder::new(stream)
    }

    /// Waits until the consumer has fixed and stored its start, so that it handles every message
    /// that is appended from then on. Returns `false` if the consumer ends first. Cancellation
    /// safe.
    ///
    /// `start` returns before the first read. So a consumer [`from`](ConsumerBuilder::from) `now`
    /// may miss a message that you append before this moment.
    pub async fn started(&self) -> bool {
        self.monitor.started().await
    }

    /// Stops the consumer after the current batch, and waits for it. If the batch's offset cannot
    /// be stored within 10 s, the exit is [`ConsumerExit::Failed`].
    pub async fn stop(self) -> ConsumerExit {
        self.stop.send_replace(true);
        self.join().await
    }

    /// Waits until the consumer ends by itself.
    pub async fn join(mut self) -> ConsumerExit {
        self.exit().await
    }

    /// Like [`join`](Self::join), but [stops](Self::stop) the consumer when `stop` completes, for
    /// example at a [`shutdown_signal`](crate::shutdown_signal). It then waits for the current
    /// batch, however long that takes.
    pub async fn join_until(mut self, stop: impl Future<Output = ()>) -> ConsumerExit {
        tokio::select! {
            biased;
            exit = self.exit() => return exit,
            () = stop => {}
        }
        self.stop().await
    }

    async fn exit(&mut self) -> ConsumerExit {
        match (&mut self.task).await {
            Ok(exit) => exit,
            // The task catches panics of the handler, so an error means that the runtime has shut
            // down.
            Err(error) => ConsumerExit::Panicked(error.to_string()),
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer").field("finished", &self.task.is_finished()).finish()
    }
}
