//! The loop of a consumer: read, handle, store the offset; wait after errors.
//!
//! After an error, the loop repeats only the step that failed. So an offset that could not be
//! stored is stored before anything else happens, and its batch is not handled again.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use tokio::sync::watch;
use tokio::time::sleep;

use super::offsets::OffsetError;
use super::progress::{Origin, Progress};
use super::state::{Status, StatusSender};
use super::{BatchHandler, ConsumerError, ConsumerExit, ConsumerState, OffsetStore, OnError};
use crate::retry::Backoff;
use crate::transport::{BoxError, chain};
use crate::writer::handler_scope::Appends;
use crate::{DataBatch, Live, ReadError, RetryPolicy, Stream, StreamOffset, hurry, task};

/// The time that the offset store gets after the consumer was asked to stop.
const LAST_SAVE_TIME: Duration = Duration::from_secs(10);

/// The first and the longest pause between reads of a stream that does not exist yet.
const FIRST_CREATION_POLL: Duration = Duration::from_millis(100);
const LONGEST_CREATION_POLL: Duration = Duration::from_secs(2);

/// The options from the builder.
pub(super) struct Options {
    pub(super) stream: Stream,
    pub(super) from: StreamOffset,
    pub(super) live: Live,
    /// `None` if the handler stores the offsets.
    pub(super) offsets: Option<Arc<dyn OffsetStore>>,
    pub(super) backoff: RetryPolicy,
    pub(super) skip_ahead: bool,
    pub(super) waits_for_stream: bool,
    /// Whether the consumer waits after an error that a restart would only repeat, and for a stream
    /// that its application can create only once the supervisor runs.
    pub(super) is_supervised: bool,
}

/// Runs a consumer. A panic of the handler becomes its exit. Failures are logged, because nobody
/// may be waiting for the exit.
pub(super) async fn consume<H: BatchHandler>(
    options: Options,
    handler: H,
    stopping: watch::Receiver<bool>,
    status: StatusSender,
) -> ConsumerExit {
    let mut consumer = ConsumerLoop {
        backoff: Backoff::new(options.backoff.clone()),
        progress: Progress::new(options.offsets.is_none()),
        options,
        handler,
        stop: StopSignal(stopping),
        status,
    };
    let exit = task::catch(consumer.until_exit()).await.unwrap_or_else(ConsumerExit::Panicked);
    let stream = consumer.options.stream.url();
    match &exit {
        ConsumerExit::Failed(error) if consumer.options.is_supervised && error.ends_child() => {
            tracing::warn!(stream, %error, "consumer ends");
        }
        ConsumerExit::Failed(error) => {
            tracing::error!(stream, error = %chain(error), "consumer failed")
        }
        ConsumerExit::Panicked(panic) => tracing::error!(stream, panic, "consumer panicked"),
        ConsumerExit::EndOfStream { .. } | ConsumerExit::Stopped { .. } => {}
    }
    exit
}

struct ConsumerLoop<H> {
    options: Options,
    handler: H,
    stop: StopSignal,
    /// Counts the errors since the last complete batch.
    backoff: Backoff,
    progress: Progress,
    status: StatusSender,
}

/// The reason why a step did not complete.
enum Interruption {
    Stop,
    Error(ConsumerError),
}

impl<E: Into<ConsumerError>> From<E> for Interruption {
    fn from(error: E) -> Self {
        Self::Error(error.into())
    }
}

impl<H: BatchHandler> ConsumerLoop<H> {
    async fn until_exit(&mut self) -> ConsumerExit {
        loop {
            let error = match self.consume().await {
                Ok(offset) => return ConsumerExit::EndOfStream { offset },
                Err(Interruption::Stop) => return self.stopped().await,
                Err(Interruption::Error(error)) => error,
            };
            if let ControlFlow::Break(exit) = self.recover(error).await {
                return exit;
            }
            // Also after a choice of the handler, because its offset may be lost too.
            let pause = self.backoff.next_pause(&self.options.stream.client.0.random);
            if self.stop.interrupts(sleep(pause)).await.is_err() {
                return self.stopped().await;
            }
        }
    }

    /// Reports an error to the handler, and decides whether another attempt follows.
    async fn recover(&mut self, error: ConsumerError) -> ControlFlow<ConsumerExit> {
        let Err(error) = self.replace_lost_offset(error).await else {
            return ControlFlow::Continue(());
        };
        let is_last_save = self.stop.is_set() && self.progress.unsaved().is_some();
        let stops = self.handler.handle_error(&error).await == OnError::Stop;
        let is_blocked = self.is_blocked_by(&error);
        if (stops && !is_blocked) || is_last_save {
            return ControlFlow::Break(ConsumerExit::Failed(error));
        }
        if matches!(error, ConsumerError::Handler(_)) {
            self.progress.handler_failed();
        }
        let stream = self.options.stream.url();
        if is_blocked {
            if error.is_lost_offset() {
                self.progress.position_is_lost();
            }
            tracing::error!(stream, %error, "consumer is blocked, and waits");
            self.publish(ConsumerState::Blocked(Arc::new(error)));
        } else {
            tracing::warn!(stream, error = %chain(&error), "consumer tries again");
            self.publish(ConsumerState::Retrying(Arc::new(error)));
        }
        ControlFlow::Continue(())
    }

    fn is_blocked_by(&self, error: &ConsumerError) -> bool {
        let outlasts =
            !error.ends_child() || (error.is_deletion() && self.options.waits_for_stream);
        self.options.is_supervised && error.is_final() && outlasts
    }

    /// Lets the handler choose another offset if the current one is lost. Returns the error that
    /// remains.
    async fn replace_lost_offset(&mut self, error: ConsumerError) -> Result<(), ConsumerError> {
        let ConsumerError::Read(lost) = &error else { return Err(error) };
        if !error.is_lost_offset() {
            return Err(error);
        }
        let chosen = call(self.handler.handle_lost_offset(lost)).await?;
        let Some(chosen) = chosen else { return Err(error) };
        if !self.progress.is_untried_choice() {
            self.backoff.reset();
        } else if self.progress.position().as_ref() == Some(&chosen) {
            // This very choice has just failed.
            return Err(error);
        }
        tracing::warn!(stream = self.options.stream.url(), %error, %chosen, "consumer begins again");
        self.options.from = chosen.clone();
        self.progress.replace_lost(chosen);
        self.status.send_replace(Status::default());
        Ok(())
    }

    fn publish(&self, state: ConsumerState) {
        self.status.send_modify(|status| status.state = state);
    }

    /// Publishes that the position is stored. An error remains visible until its batch is handled.
    fn mark_started(&self) {
        self.status.send_modify(|status| {
            if matches!(status.state, ConsumerState::Starting | ConsumerState::WaitingForStream) {
                status.state = ConsumerState::Running;
            }
            status.has_started = true;
        });
    }

    async fn stopped(&mut self) -> ConsumerExit {
        match self.save().await {
            Ok(()) => ConsumerExit::Stopped { offset: self.progress.handled() },
            Err(error) => ConsumerExit::Failed(error),
        }
    }

    /// Handles batches up to the end of the stream, and returns that end.
    async fn consume(&mut self) -> Result<StreamOffset, Interruption> {
        let mut creation_polls =
            Backoff::new(RetryPolicy::doubling(FIRST_CREATION_POLL, LONGEST_CREATION_POLL));
        loop {
            self.save().await?;
            let position = self.position().await?;
            let error = match self.follow(position).await {
                Err(Interruption::Error(ConsumerError::Read(error))) => error,
                ended => return ended,
            };
            let may_skip = matches!(error, ReadError::Gone { .. }) && self.may_skip().await?;
            match error {
                ReadError::Gone { offset, earliest, .. } if may_skip => {
                    tracing::warn!(stream = self.options.stream.url(), %earliest, "data was removed, skipping ahead");
                    call(self.handler.handle_gap(&offset, &earliest)).await?;
                    self.progress.skip(offset, earliest);
                }
                error if self.waits_after(&error) => {
                    self.progress.stream_is_missing();
                    self.save().await?;
                    let state = ConsumerState::WaitingForStream;
                    self.status.send_replace(Status {
                        state,
                        has_started: true,
                        ..Status::default()
                    });
                    let pause = creation_polls.next_pause(&self.options.stream.client.0.random);
                    self.stop.interrupts(sleep(pause)).await?;
                }
                error => return Err(error.into()),
            }
        }
    }

    /// Whether the consumer continues after a trim.
    async fn may_skip(&mut self) -> Result<bool, Interruption> {
        if self.options.skip_ahead {
            return Ok(true);
        }
        if self.progress.origin() == Origin::Stored
            && let Some(offsets) = &self.options.offsets
        {
            let is_start = self.stop.interrupts(offsets.is_at_start()).await?;
            self.progress.stored_is_start(is_start.map_err(not_loaded)?);
        }
        Ok(self.progress.origin() == Origin::ChosenStart)
    }

    /// Whether the error means that the expected stream does not exist yet. A handler that has
    /// chosen an offset after a deletion expects the next stream of that name.
    fn waits_after(&self, error: &ReadError) -> bool {
        let is_choice = self.progress.is_untried_choice();
        let may_wait = match error {
            ReadError::NotFound { .. } => {
                is_choice || self.options.waits_for_stream || self.options.is_supervised
            }
            ReadError::Deleted { .. } => is_choice,
            _ => false,
        };
        may_wait && self.progress.is_before_stream(&self.options.from)
    }

    /// Returns the offset of the next read: from the handler, the offset store or the builder, in
    /// this order.
    async fn position(&mut self) -> Result<StreamOffset, Interruption> {
        if self.progress.must_ask_handler() {
            self.ask_handler().await?;
        }
        if let Some(position) = self.progress.position() {
            return Ok(position);
        }
        let stored = match &self.options.offsets {
            Some(offsets) => self.stop.interrupts(offsets.load()).await?.map_err(not_loaded)?,
            None => None,
        };
        let origin = if stored.is_some() { Origin::Stored } else { Origin::Fixed };
        let position = stored.unwrap_or_else(|| self.options.from.clone());
        self.progress.start_at(position.clone(), origin);
        Ok(position)
    }

    async fn ask_handler(&mut self) -> Result<(), ConsumerError> {
        let own = self.handler.stored_offset().await.map_err(handler_error)?;
        self.progress.own_offset_is(own);
        Ok(())
    }

    async fn follow(&mut self, mut position: StreamOffset) -> Result<StreamOffset, Interruption> {
        let mut batches = self.options.stream.follow(position.clone(), self.options.live);
        while let Some(batch) = self.stop.interrupts(batches.next()).await? {
            let batch = batch?;
            self.progress.received(&batch);
            self.save().await?;
            self.mark_started();
            self.handle(&batch).await?;
            self.publish(ConsumerState::Running);
            position = batch.next_offset;
        }
        Ok(position)
    }

    async fn handle(&mut self, batch: &DataBatch) -> Result<(), Interruption> {
        if !batch.data.is_empty() {
            call(self.handler.handle_batch(batch)).await?;
            self.progress.handled_until(batch.next_offset.clone());
            self.backoff.reset();
            self.save().await?;
        }
        if batch.up_to_date {
            call(self.handler.handle_up_to_date(&batch.next_offset)).await?;
        }
        self.backoff.reset();
        Ok(())
    }

    /// Stores the position, unless it is already stored.
    async fn save(&mut self) -> Result<(), ConsumerError> {
        let Some(offset) = self.progress.unsaved() else { return Ok(()) };
        match self.options.offsets.clone() {
            Some(offsets) => self.save_in_store(&*offsets, offset).await?,
            None => self.save_in_handler(offset).await?,
        }
        self.progress.saved();
        Ok(())
    }

    /// A handler stores offsets with its batches. Only its first one needs help: a start such as
    /// `now` comes without a batch, and a handler that stores nothing would go unnoticed.
    async fn save_in_handler(&mut self, offset: StreamOffset) -> Result<(), ConsumerError> {
        let is_start = self.progress.handled().is_none();
        if self.progress.has_own_offset() || (is_start && !self.options.from.is_from_end()) {
            return Ok(());
        }
        if is_start {
            let empty = DataBatch { up_to_date: false, ..DataBatch::new("", offset) };
            call(self.handler.handle_batch(&empty)).await?;
        }
        self.ask_handler().await?;
        self.progress.has_own_offset().ok_or(ConsumerError::NoStoredOffset)
    }

    async fn save_in_store(
        &mut self,
        offsets: &dyn OffsetStore,
        offset: StreamOffset,
    ) -> Result<(), OffsetError> {
        let too_late = async {
            self.stop.wait().await;
            sleep(LAST_SAVE_TIME).await;
        };
        let saving = match self.progress.origin() {
            Origin::ChosenStart => offsets.save_start(offset),
            Origin::Stored | Origin::Fixed => offsets.save(offset),
        };
        let saving = hurry::on(self.stop.0.clone(), saving);
        let saved = tokio::select! {
            biased;
            saved = saving => saved,
            () = too_late => Err(format!("no result {LAST_SAVE_TIME:?} after the stop").into()),
        };
        saved.map_err(|source| OffsetError { operation: "kept", source })
    }
}

fn not_loaded(source: BoxError) -> OffsetError {
    OffsetError { operation: "loaded", source }
}

/// Runs a method of the handler, and waits until what it has appended to writers is stored.
async fn call<T, E: Into<BoxError>>(
    method: impl Future<Output = Result<T, E>>,
) -> Result<T, ConsumerError> {
    let (result, appends) = Appends::during(method).await;
    let value = result.map_err(handler_error)?;
    appends.stored().await.map_err(handler_error)?;
    Ok(value)
}

fn handler_error(error: impl Into<BoxError>) -> ConsumerError {
    ConsumerError::Handler(error.into())
}

/// The request to stop.
struct StopSignal(watch::Receiver<bool>);

impl StopSignal {
    fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    async fn wait(&self) {
        // An error means that the handle was dropped, which also stops the consumer.
        let _ = self.0.clone().wait_for(|stop| *stop).await;
    }

    /// Runs `work` unless the consumer is asked to stop first.
    async fn interrupts<T>(&self, work: impl Future<Output = T>) -> Result<T, Interruption> {
        tokio::select! {
            biased;
            () = self.wait() => Err(Interruption::Stop),
            result = work => Ok(result),
        }
    }
}
