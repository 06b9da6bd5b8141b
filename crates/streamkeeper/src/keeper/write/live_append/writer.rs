//! A live append as a [`tokio::io::AsyncWrite`].

use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::AsyncWrite;

use super::{LiveAppend, LiveAppendError};
use crate::{AppendError, Unavailable};

/// Maximum number of bytes that one write takes.
const PIECE_BYTES: usize = 64 << 10;

/// A writer whose data is stored and visible as it is written. Created by
/// [`LiveAppend::into_writer`].
///
/// A write returns before its data is durable; `flush` waits for that. `shutdown` finishes the
/// append. A writer that is dropped before leaves the stream open; its complete messages are still
/// stored. After an error, every later call fails with the same one.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper::LiveAppendRequest;
/// use streamkeeper::prelude::*;
/// use tokio::io::AsyncWriteExt;
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// keeper.create("build.log", CreateRequest::text()).await?;
/// let request = LiveAppendRequest::default().and_close();
/// let mut log = keeper.append_live("build.log", request).await?.into_writer();
/// tokio::io::copy(&mut &b"compiling\ndone\n"[..], &mut log).await?;
/// log.shutdown().await?;
/// assert!(keeper.metadata("build.log").await?.closed);
/// # Ok(())
/// # }
/// ```
#[must_use = "the append ends when this is dropped"]
pub struct LiveWriter(State);

enum State {
    Idle(Box<LiveAppend>),
    /// A task stores data. It returns the next state.
    Busy(BoxFuture<'static, State>),
    Finished,
    Failed(LiveAppendError),
}

impl State {
    /// The state after a step that did not return.
    fn unknown() -> Self {
        Self::Failed(AppendError::from(Unavailable::OutcomeUnknown).into())
    }
}

impl LiveWriter {
    pub(super) fn new(append: LiveAppend) -> Self {
        Self(State::Idle(Box::new(append)))
    }

    /// Starts a step if the writer is idle. One that has to wait continues in a task, because the
    /// caller may not poll again.
    fn start(&mut self, step: impl FnOnce(Box<LiveAppend>) -> BoxFuture<'static, State>) {
        self.0 = match std::mem::replace(&mut self.0, State::unknown()) {
            State::Idle(append) => {
                let system = append.keeper.system.clone();
                let mut step = step(append);
                (&mut step).now_or_never().unwrap_or_else(|| {
                    let task = system.runtime.writes.run("live_write", step);
                    State::Busy(task.map(|next| next.unwrap_or_else(|_| State::unknown())).boxed())
                })
            }
            other => other,
        };
    }

    /// Waits until the last step is done. Returns the first error of all steps.
    fn poll_idle(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let State::Busy(step) = &mut self.0 {
            self.0 = ready!(step.poll_unpin(context));
        }
        Poll::Ready(match &self.0 {
            State::Failed(error) => Err(io::Error::other(error.clone())),
            _ => Ok(()),
        })
    }
}

impl AsyncWrite for LiveWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_idle(context))?;
        if matches!(self.0, State::Finished) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let piece = Bytes::copy_from_slice(&bytes[..bytes.len().min(PIECE_BYTES)]);
        let length = piece.len();
        self.start(|mut append| {
            Box::pin(async move {
                append.write(piece).await.map_or_else(State::Failed, |()| State::Idle(append))
            })
        });
        // Reports an error that is known already, but does not wait.
        let _ = self.poll_idle(context)?;
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_idle(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_idle(context))?;
        self.start(|mut append| {
            Box::pin(async move {
                append.finish().await.map_or_else(State::Failed, |_| State::Finished)
            })
        });
        self.poll_idle(context)
    }
}

impl fmt::Debug for LiveWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LiveWriter").finish_non_exhaustive()
    }
}
