//! The loop of a consumer: read, handle, store the offset; wait after errors.

use std::sync::Arc;

use futures::StreamExt;
use tokio::sync::watch;
use tokio::time::sleep;

use super::offsets::OffsetError;
use super::{BatchHandler, ConsumerError, ConsumerExit, OffsetStore, OnError};
use crate::transport::BoxError;
use crate::{Live, RetryPolicy, Stream, StreamOffset, task};

/// The options from the builder.
pub(super) struct Options {
    pub(super) stream: Stream,
    pub(super) from: StreamOffset,
    pub(super) live: Live,
    pub(super) offsets: Arc<dyn OffsetStore>,
    pub(super) backoff: RetryPolicy,
    pub(super) skip_ahead: bool,
}

/// Runs a consumer. A panic of the handler becomes its exit.
pub(super) async fn supervised<H: BatchHandler>(
    options: Options,
    handler: H,
    stopping: watch::Receiver<bool>,
) -> ConsumerExit {
    let mut run = Run { failures: 0, options, handler, stopping, position: None, handled: None };
    task::catch(run.until_exit()).await.unwrap_or_else(ConsumerExit::Panicked)
}

struct Run<H> {
    options: Options,
    handler: H,
    stopping: watch::Receiver<bool>,
    /// Errors since the last handled batch.
    failures: u32,
    /// The offset of the next read; `None` until it is loaded.
    position: Option<StreamOffset>,
    handled: Option<StreamOffset>,
}

/// The reason why a connection ended.
enum Ended {
    EndOfStream(StreamOffset),
    Stopped,
}

impl<H: BatchHandler> Run<H> {
    async fn until_exit(&mut self) -> ConsumerExit {
        loop {
            let error = match self.connection().await {
                Ok(Ended::EndOfStream(offset)) => return ConsumerExit::EndOfStream { offset },
                Ok(Ended::Stopped) => return self.stopped(),
                Err(error) => error,
            };
            if self.handler.handle_error(&error).await == OnError::Stop {
                return ConsumerExit::Failed(error);
            }
            let pause = self
                .options
                .backoff
                .backoff(self.failures, self.options.stream.client.0.random.fraction());
            self.failures = self.failures.saturating_add(1);
            tracing::warn!(stream = self.options.stream.url(), %error, ?pause, "consumer reconnects");
            let mut stopping = self.stopping.clone();
            tokio::select! {
                () = sleep(pause) => {}
                () = until_stop(&mut stopping) => return self.stopped(),
            }
        }
    }

    fn stopped(&self) -> ConsumerExit {
        ConsumerExit::Stopped { offset: self.handled.clone() }
    }

    async fn connection(&mut self) -> Result<Ended, ConsumerError> {
        let position = self.position().await?;
        let mut follow = self.options.stream.follow(position.clone(), self.options.live);
        if self.options.skip_ahead {
            follow = follow.skip_ahead();
        }
        let mut last = position;
        loop {
            let next = tokio::select! {
                biased;
                () = until_stop(&mut self.stopping) => return Ok(Ended::Stopped),
                next = follow.next() => next,
            };
            let Some(batch) = next else { return Ok(Ended::EndOfStream(last)) };
            let batch = batch?;
            if !batch.data.is_empty() {
                self.handler.handle_batch(&batch).await.map_err(handler_error)?;
                self.handled = Some(batch.next_offset.clone());
                let saved = self.options.offsets.save(batch.next_offset.clone()).await;
                saved.map_err(|source| OffsetError { operation: "kept", source })?;
            }
            // Also after an empty batch, because it resolves `now` to an offset.
            self.position = Some(batch.next_offset.clone());
            self.failures = 0;
            if batch.up_to_date {
                let handled_result = self.handler.handle_up_to_date(&batch.next_offset).await;
                handled_result.map_err(handler_error)?;
            }
            last = batch.next_offset;
        }
    }

    /// Returns the start offset: from the handler, the offset store or the builder, in this order.
    async fn position(&mut self) -> Result<StreamOffset, ConsumerError> {
        if let Some(position) = &self.position {
            return Ok(position.clone());
        }
        let own = self.handler.init().await.map_err(handler_error)?;
        let position = match own {
            Some(own) => own,
            None => {
                let kept = self.options.offsets.load().await;
                let kept = kept.map_err(|source| OffsetError { operation: "loaded", source })?;
                kept.unwrap_or_else(|| self.options.from.clone())
            }
        };
        self.position = Some(position.clone());
        Ok(position)
    }
}

fn handler_error(error: impl Into<BoxError>) -> ConsumerError {
    ConsumerError::Handler(error.into())
}

async fn until_stop(stopping: &mut watch::Receiver<bool>) {
    // An error means that the handle was dropped, which also stops the consumer.
    let _ = stopping.wait_for(|stop| *stop).await;
}
