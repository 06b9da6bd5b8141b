//! Reads batches until Ctrl-C, or until the reader of the output closes it.

use std::io;
use std::pin::Pin;

use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::terminal::exit::Failure;
use crate::terminal::{exit_at_second, interrupted};

/// The batches of one or more streams, which end when the output is closed.
pub(crate) struct Incoming<T> {
    batches: BoxStream<'static, Result<T, Failure>>,
    stdout_closed: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// One listener for all batches, so that no signal is lost while one is printed.
    interrupted: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// The failure that has ended the batches. The data before it is still printed.
    pub(crate) failure: Option<Failure>,
}

impl<T> Incoming<T> {
    /// Batches that are printed, or written to a file.
    pub(crate) fn new<E: Into<Failure> + 'static>(
        batches: impl Stream<Item = Result<T, E>> + Send + 'static,
        to_stdout: bool,
    ) -> Self {
        let stdout_closed: Pin<Box<dyn Future<Output = ()> + Send>> =
            if to_stdout { Box::pin(stdout_closed()) } else { Box::pin(std::future::pending()) };
        let batches = batches.map_err(Into::into).boxed();
        exit_at_second(interrupted);
        // Fused, because a caller may ask for a batch again after the end.
        let interrupted = Box::pin(interrupted().fuse());
        Self { batches, stdout_closed, interrupted, failure: None }
    }

    /// The next batch; `None` at the end, or after a failure. A closed output is an error.
    pub(crate) async fn next(&mut self) -> Result<Option<T>, Failure> {
        let next = tokio::select! {
            batch = self.batches.next() => batch.transpose(),
            () = &mut self.interrupted => Err(Failure::interrupted()),
            () = &mut self.stdout_closed => return Err(Failure::quiet()),
        };
        Ok(next.map_err(|failure| self.failure = Some(failure)).ok().flatten())
    }
}

/// Waits until the reader of standard output has closed it, as `grep -m1` does after a match. A
/// write would detect that, but an idle stream causes none.
#[expect(
    deprecated,
    reason = "the descriptor of standard output stays open, which is all that could go wrong"
)]
async fn stdout_closed() {
    // A file has no reader, and cannot be watched.
    let Ok(out) = AsyncFd::with_interest(io::stdout(), Interest::WRITABLE) else {
        return std::future::pending().await;
    };
    while let Ok(mut ready) = out.writable().await {
        if ready.ready().is_write_closed() {
            return;
        }
        ready.clear_ready();
    }
    std::future::pending().await
}
