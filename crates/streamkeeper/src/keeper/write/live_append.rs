//! Appends that are stored while they are written, an extension.

mod writer;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use streamkeeper_protocol::stream::{Append, AppendRejection, Epochs, StreamId};
use streamkeeper_protocol::{
    Batch, ContentType, IfMatch, MessageSplitter, MessageTooLarge, Offset, StreamName,
};
use tokio::time::Instant;

pub use self::writer::LiveWriter;
use super::framing;
use super::submit::memory_of;
use crate::error::{ReadError, Unavailable};
use crate::runtime::timers::{sleep, timeout_at};
use crate::stream::{Message, Waiter};
use crate::{
    AppendError, AppendOutcome, Appended, IntoStreamName, LiveAppendRequest, Streamkeeper,
    TraceContext,
};

/// Maximum time that messages wait until the requests of others have left room for them.
const ROOM_TIMEOUT: Duration = Duration::from_secs(30);

/// Time after which [`LiveAppend::interrupted`] checks an unavailable stream again.
const UNAVAILABLE_PAUSE: Duration = Duration::from_millis(500);

impl Streamkeeper {
    /// Starts an append whose messages are stored and visible while it is written, such as the
    /// answer of a language model or a build log.
    ///
    /// [`MessageSplitter`] describes where a message ends. The stream stays open if the returned
    /// handle is dropped before [`LiveAppend::finish`]: complete messages stay, an incomplete one
    /// is lost, and another live append can continue at the tail.
    ///
    /// Fails if the stream does not exist, is closed, has another type, or does not end at
    /// [`LiveAppendRequest::if_match`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::{ContentType, LiveAppendRequest};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let events = ContentType::parse("text/event-stream")?;
    /// keeper.create("answer", CreateRequest::of(events)).await?;
    ///
    /// let request = LiveAppendRequest::default().and_close();
    /// let mut answer = keeper.append_live("answer", request).await?;
    /// answer.write("data: Hel").await?;
    /// answer.write("lo\n\ndata: wor").await?;
    /// let page = keeper.read("answer", ReadFrom::Start, 1 << 20).await?;
    /// assert_eq!(page.payloads(), ["data: Hello\n\n"]);
    /// answer.write("ld\n\n").await?;
    /// assert!(answer.finish().await?.closed);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn append_live(
        &self,
        name: impl IntoStreamName,
        request: LiveAppendRequest,
    ) -> Result<LiveAppend, LiveAppendError> {
        let name = name.into_stream_name().map_err(AppendError::from)?;
        self.system.runtime.check_running().map_err(AppendError::from)?;
        let (source, live) = self.find_live(&name).await.map_err(unreadable)?;
        source.into_actor().map_err(AppendError::from)?;
        let tail = live.offset(live.tail);
        if live.closed {
            return Err(rejected(AppendRejection::Closed { next_offset: tail }));
        }
        let content_type = live.config.content_type.clone();
        if let Some(received) = request.content_type
            && !takes(&content_type, &received)
        {
            let expected = content_type;
            return Err(rejected(AppendRejection::ContentTypeMismatch { expected, received }));
        }
        if let Some(expected) = &request.if_match
            && !expected.matches(live.id, tail)
        {
            return Err(rejected(AppendRejection::TailMismatch { id: live.id, next_offset: tail }));
        }
        Ok(LiveAppend {
            keeper: self.bound_to(live.id),
            name,
            id: live.id,
            epochs: live.epochs.clone(),
            splitter: MessageSplitter::new(&content_type, request.max_message_bytes),
            if_match: request.if_match,
            content_type,
            closes: request.close,
            trace: request.trace,
            start: tail,
            tail,
            has_begun: false,
            failed: None,
        })
    }
}

/// An append whose messages are stored while it is written. Created by
/// [`Streamkeeper::append_live`].
///
/// Holds no permit and no actor between two calls.
#[derive(Debug)]
#[must_use = "the append ends when this is dropped"]
pub struct LiveAppend {
    keeper: Streamkeeper,
    name: StreamName,
    id: StreamId,
    epochs: Epochs,
    content_type: ContentType,
    splitter: MessageSplitter,
    /// The tail that the next message requires, if no other writer may append.
    if_match: Option<IfMatch>,
    closes: bool,
    trace: Option<Arc<TraceContext>>,
    start: Offset,
    tail: Offset,
    /// Whether a message was stored.
    has_begun: bool,
    /// The reason why no more messages are accepted: the append is finished, or has a gap.
    failed: Option<LiveAppendError>,
}

impl LiveAppend {
    /// Adds the next piece. Returns when all messages that it completes are durable and visible.
    ///
    /// After an error, every later call fails with the same one. Not cancel safe: after a call that
    /// was dropped, the outcome is unknown, and later calls fail.
    pub async fn write(&mut self, piece: impl Into<Bytes>) -> Result<(), LiveAppendError> {
        let messages = self.splitter.push(piece.into());
        self.store(messages, false).await?;
        let checked = self.splitter.check().map_err(LiveAppendError::from);
        checked.inspect_err(|error| self.failed = Some(error.clone()))
    }

    /// Ends the append: the rest becomes a message, and the stream is closed if the request says
    /// so. Later writes fail with [`LiveAppendError::Finished`]; finishing again has no effect.
    pub async fn finish(&mut self) -> Result<Appended, LiveAppendError> {
        if self.failed != Some(LiveAppendError::Finished) {
            let remaining = self.splitter.finish();
            self.store(remaining, self.closes).await?;
            self.failed = Some(LiveAppendError::Finished);
        }
        let outcome = if self.closes && !self.has_begun {
            AppendOutcome::Closed
        } else {
            AppendOutcome::Appended
        };
        Ok(Appended {
            id: self.id,
            outcome,
            next_offset: self.tail,
            closed: self.closes,
            producer: None,
            note: None,
        })
    }

    /// Waits until the stream is closed or deleted or the system ends, and returns the error that
    /// the next write would get. A writer whose source is silent can then stop it at once. Does not
    /// wait if the append has failed or is finished.
    ///
    /// Keeps the stream active while it waits, but does not renew its TTL. Cancel safe.
    pub async fn interrupted(&self) -> LiveAppendError {
        self.keeper.yield_if_closing().await;
        match &self.failed {
            Some(error) => error.clone(),
            None => self.watch().await,
        }
    }

    /// Like [`interrupted`](Self::interrupted), but the future can be kept across writes, which is
    /// cheaper than a new one in each pause.
    pub fn watch(&self) -> impl Future<Output = LiveAppendError> + Send + use<> {
        let keeper = self.keeper.clone();
        let name = self.name.clone();
        let id = self.id;
        async move {
            loop {
                if let Err(why) = keeper.system.runtime.check_running() {
                    return AppendError::from(why).into();
                }
                // Boxed like the pause, because the future of a writer stays in memory.
                let handle = match Box::pin(keeper.find_live(&name)).await {
                    Ok((_, live)) if live.closed => {
                        let next_offset = live.offset(live.tail);
                        return rejected(AppendRejection::Closed { next_offset });
                    }
                    Ok((source, _)) => source.into_actor().ok(),
                    Err(ReadError::Unavailable(_)) => None,
                    Err(error) => return unreadable(error),
                };
                let Some(handle) = handle else {
                    // The stream may be back before the next write.
                    Box::pin(sleep(UNAVAILABLE_PAUSE)).await;
                    continue;
                };
                let wait = |reply| Message::Wait(Waiter { id, position: u64::MAX, reply });
                if handle.ask(wait).await.is_none() {
                    keeper.system.registry.slots.found_dead(&name, &handle);
                }
            }
        }
    }

    /// The offset at which the messages of this append begin.
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// The offset after the last stored message of this append.
    pub fn next_offset(&self) -> Offset {
        self.tail
    }

    /// Size of the incomplete message in bytes. Dropping the append loses it.
    pub fn pending_bytes(&self) -> usize {
        self.splitter.pending()
    }

    /// Returns a [`tokio::io::AsyncWrite`] for this append.
    pub fn into_writer(self) -> LiveWriter {
        LiveWriter::new(self)
    }

    /// Stores whole messages. Each token allocates this future, so it is flat, and its rare steps
    /// are boxed.
    async fn store(
        &mut self,
        mut messages: Option<Batch>,
        closes: bool,
    ) -> Result<(), LiveAppendError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        // Stays if this call is dropped.
        self.failed = Some(AppendError::from(Unavailable::OutcomeUnknown).into());
        let mut valid = Ok(());
        if let Some(lines) = messages.as_ref().filter(|_| self.content_type.is_json()) {
            (messages, valid) = framing::frame_lines(&self.keeper.system.runtime, lines).await;
        }
        let committed = match self.append_of(messages, closes && valid.is_ok()) {
            Some(append) => self.commit(&append).await,
            None => Ok(()),
        };
        self.failed = committed.and(valid.map_err(AppendError::from)).err().map(Into::into);
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn append_of(&self, batch: Option<Batch>, close: bool) -> Option<Arc<Append>> {
        (batch.is_some() || close).then(|| {
            let content_type = batch.is_some().then(|| self.content_type.clone());
            let if_match = self.if_match.clone();
            Arc::new(Append { content_type, batch, if_match, close, ..Append::default() })
        })
    }

    async fn commit(&mut self, append: &Arc<Append>) -> Result<(), AppendError> {
        self.tail = match self.submit(append).await {
            Err(AppendError::Unavailable(Unavailable::Overloaded)) => {
                Box::pin(self.submit_when_room(append)).await?.next_offset
            }
            appended => appended?.next_offset,
        };
        if let Some(batch) = &append.batch
            && !std::mem::replace(&mut self.has_begun, true)
        {
            // Others may have appended since this append was started.
            self.start = self.epochs.offset(self.tail.position().saturating_sub(batch.size()));
        }
        self.if_match = self.if_match.take().map(|_| IfMatch::tail(self.tail));
        Ok(())
    }

    fn submit(&self, append: &Arc<Append>) -> impl Future<Output = Result<Appended, AppendError>> {
        self.keeper.append_framed(&self.name, append.clone(), self.trace.as_ref())
    }

    /// Waits instead of failing while too many requests are pending.
    async fn submit_when_room(&self, append: &Arc<Append>) -> Result<Appended, AppendError> {
        let overloaded = AppendError::Unavailable(Unavailable::Overloaded);
        let deadline = Instant::now() + ROOM_TIMEOUT;
        let waiting = self.keeper.system.runtime.permit_notifier().register();
        loop {
            let returned = waiting.returned();
            // A rejected attempt would return its permit, and so end its own wait.
            if self.keeper.system.registry.has_room(&self.name, memory_of(append)) {
                let retried = self.submit(append).await;
                if retried.as_ref().err() != Some(&overloaded) {
                    return retried;
                }
            }
            tokio::select! {
                biased;
                why = self.keeper.writes_stop_waiting() => return Err(why.into()),
                waited = timeout_at(deadline, returned) => waited.map_err(|_| overloaded.clone())?,
            }
        }
    }
}

/// Whether lines of this type can be appended to a stream. JSON streams also take the names of
/// newline-delimited JSON.
fn takes(stream: &ContentType, received: &ContentType) -> bool {
    let is_lines = || {
        matches!(&*received.essence(), "application/x-ndjson" | "application/ndjson")
            && stream.is_json()
    };
    stream.takes(received) || is_lines()
}

fn rejected(rejection: AppendRejection) -> LiveAppendError {
    AppendError::from(rejection).into()
}

/// The error of an append to a stream that cannot be read.
fn unreadable(error: ReadError) -> LiveAppendError {
    match error {
        ReadError::Gone => rejected(AppendRejection::Gone),
        ReadError::Unavailable(why) => AppendError::from(why).into(),
        _ => rejected(AppendRejection::NotFound),
    }
}

/// The reason why a live append ended. Messages that were stored before stay.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LiveAppendError {
    /// A message could not be stored.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A message is larger than allowed.
    #[error(transparent)]
    MessageTooLarge(#[from] MessageTooLarge),
    /// The append was [finished](crate::LiveAppend::finish) before; nothing was stored.
    #[error("the live append is finished; start another one")]
    Finished,
}

impl LiveAppendError {
    /// Whether another live append from the stream's tail may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Append(error) if error.is_retryable())
    }

    /// Whether the last message may have been stored despite the error. Compare the stream's tail.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Append(error) if error.outcome_unknown())
    }
}
