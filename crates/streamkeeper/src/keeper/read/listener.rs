//! A listener: follows one stream for a user interface, across restarts of the stream's actor.

mod actor;
mod following;

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use futures::stream::{BoxStream, StreamExt};
use serde::Serialize;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};
use streamkeeper_supervisor::Backoff;

pub use self::actor::{ActorSubscription, PendingUpdate};
use self::following::{Following, Options, Step};
use super::retries::LISTENER_BACKOFF;
use crate::{IntoStreamName, Message, ReadError, Streamkeeper};

/// The maximum bytes of messages in one [`Update::Data`], unless a single message is larger.
pub const LISTENER_PAGE_BYTES: u64 = 256 << 10;

/// Follows one stream at a time and reports its messages and status as a [`Stream`] of [`Update`]s.
///
/// If the stream's actor crashes, restarts or becomes dormant, no message is lost or repeated.
/// While the stream is unavailable, the listener is [`Disconnected`](ListenerStatus::Disconnected)
/// and retries with increasing delays. It ends with [`Update::Complete`] once the stream is closed
/// and all its messages were delivered, and with [`Update::Error`] if the stream is deleted or
/// expires, or if retention has dropped the next message.
///
/// While idle, it returns `None` as the next update; another [`listen`](Self::listen) starts it
/// again. Waiting for an update is cancel safe, so it can be used in a `select!` beside commands
/// that change the stream. Messages are read only when they are polled for.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use futures::StreamExt;
/// use streamkeeper::{AppendRequest, CreateRequest, ReadFrom, StreamName, Streamkeeper, Update};
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let name = StreamName::new("chat/1")?;
/// keeper.create(&name, CreateRequest::text().body("hello")).await?;
///
/// let mut listener = keeper.listener();
/// listener.listen(&name, ReadFrom::Start);
/// keeper.append(&name, AppendRequest::text("bye").and_close()).await?;
///
/// let mut said = Vec::new();
/// while let Some(update) = listener.next().await {
///     match update {
///         Update::Data(messages) => said.extend(messages.iter().map(|message| message.text())),
///         Update::Status(status) => println!("now {status:?}"),
///         Update::Complete => println!("the stream is closed"),
///         Update::Error(error) => return Err(error.into()),
///     }
/// }
/// assert_eq!(said, ["hello", "bye"]);
/// assert_eq!(listener.offset(), Some(keeper.metadata(&name).await?.next_offset));
/// # Ok(())
/// # }
/// ```
#[must_use = "a listener delivers nothing after it is dropped"]
pub struct Listener {
    keeper: Streamkeeper,
    options: Options,
    stream: Option<StreamName>,
    offset: Option<Offset>,
    status: ListenerStatus,
    /// Updates to return before those of `work`.
    first: VecDeque<Update>,
    work: Option<BoxStream<'static, Step>>,
}

/// The state of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize)]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum ListenerStatus {
    /// No stream is followed.
    #[default]
    Idle,
    /// The listener is opening the stream.
    Connecting,
    /// The listener follows the stream.
    Streaming,
    /// The stream is unavailable; the listener retries.
    Disconnected,
    /// The stream does not exist yet, and the listener [waits](Listener::wait_for_stream) for it.
    Waiting,
}

/// An event from a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// Messages, in order; never empty.
    Data(Vec<Message>),
    /// The status has changed.
    Status(ListenerStatus),
    /// The stream is closed, and all messages were delivered. The listener is idle.
    Complete,
    /// The stream cannot be followed any further. The listener is idle.
    Error(ReadError),
}

impl Streamkeeper {
    /// Creates an idle listener.
    pub fn listener(&self) -> Listener {
        Listener {
            keeper: self.clone(),
            options: Options {
                page_bytes: LISTENER_PAGE_BYTES,
                backoff: LISTENER_BACKOFF,
                waits_for_stream: false,
            },
            stream: None,
            offset: None,
            status: ListenerStatus::Idle,
            first: VecDeque::new(),
            work: None,
        }
    }
}

impl Listener {
    /// Sets the page size in bytes. Default: [`LISTENER_PAGE_BYTES`].
    pub fn page_bytes(self, page_bytes: u64) -> Self {
        Self { options: Options { page_bytes, ..self.options }, ..self }
    }

    /// Sets the backoff before an unavailable stream is tried again. Default: [`LISTENER_BACKOFF`].
    pub fn backoff(self, backoff: Backoff) -> Self {
        Self { options: Options { backoff, ..self.options }, ..self }
    }

    /// Waits for a stream that does not exist yet, and then delivers all of its messages. By
    /// default, the listener ends with [`ReadError::NotFound`]. It also does if it is to continue
    /// at an offset, because then the stream was deleted.
    ///
    /// Messages that are trimmed before the listener first reads the new stream are not reported.
    pub fn wait_for_stream(self) -> Self {
        Self { options: Options { waits_for_stream: true, ..self.options }, ..self }
    }

    /// Listens to a stream from an offset on, and stops listening to the previous one.
    ///
    /// Returns immediately: updates report whether the stream can be followed. An invalid name is
    /// reported as [`Update::Error`]. [`ReadFrom::Now`] and [`ReadFrom::Last`] refer to the moment
    /// of this call, however late the listener is polled.
    pub fn listen(&mut self, name: impl IntoStreamName, from: impl Into<ReadFrom>) {
        self.reset();
        match name.into_stream_name() {
            Ok(name) => self.begin(name, from.into()),
            Err(invalid) => self.first.push_back(Update::Error(invalid.into())),
        }
    }

    /// Listens again to the last stream, from where the listener stopped: no message is repeated or
    /// lost. If the stream had not been found yet, starts with its earliest message. Returns
    /// `false` if there is no last stream.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("chat/1", CreateRequest::text().body("hello")).await?;
    /// let mut listener = keeper.listener();
    /// listener.listen("chat/1", ReadFrom::Start);
    /// while !matches!(listener.next().await, Some(Update::Data(_))) {}
    ///
    /// listener.stop();
    /// assert!(!listener.is_listening());
    /// keeper.append("chat/1", AppendRequest::text("bye").and_close()).await?;
    /// assert!(listener.resume());
    /// while let Some(update) = listener.next().await {
    ///     if let Update::Data(messages) = update {
    ///         assert_eq!(messages[0].text(), "bye");
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn resume(&mut self) -> bool {
        let Some(stream) = self.stream.clone() else { return false };
        let from = self.offset.map_or(ReadFrom::Start, ReadFrom::At);
        self.stop();
        self.begin(stream, from);
        true
    }

    fn begin(&mut self, name: StreamName, from: ReadFrom) {
        self.stream = Some(name.clone());
        self.offset = match from {
            ReadFrom::At(offset) => Some(offset),
            _ => None,
        };
        self.change(ListenerStatus::Connecting);
        let following = Following::new(self.keeper.clone(), name, from, self.options);
        self.work = Some(following.into_steps().boxed());
    }

    /// Whether the listener has a stream: `false` before the first [`listen`](Self::listen), after
    /// [`stop`](Self::stop), and after the last update of a stream.
    pub fn is_listening(&self) -> bool {
        self.work.is_some()
    }

    /// Stops listening. Keeps the stream and the offset, so that [`resume`](Self::resume) can
    /// continue there.
    pub fn stop(&mut self) {
        self.work = None;
        // Discard updates buffered before the stop.
        self.first.clear();
        self.change(ListenerStatus::Idle);
    }

    /// Stops listening, and forgets the stream and the offset.
    pub fn reset(&mut self) {
        self.stop();
        self.stream = None;
        self.offset = None;
    }

    /// Returns the status as of the last update that was taken.
    pub fn status(&self) -> ListenerStatus {
        self.status
    }

    /// Returns the current or last stream.
    pub fn stream(&self) -> Option<&StreamName> {
        self.stream.as_ref()
    }

    /// Returns the offset after the last delivered message; `None` before it is known.
    pub fn offset(&self) -> Option<Offset> {
        self.offset
    }

    fn change(&mut self, status: ListenerStatus) {
        if self.status != status {
            self.status = status;
            self.first.push_back(Update::Status(status));
        }
    }

    /// Applies a step of the work, and returns its update, if any.
    fn apply(&mut self, step: Step) -> Option<Update> {
        match step {
            Step::At(offset) => {
                self.offset = Some(offset);
                None
            }
            Step::Status(status) if status == self.status => None,
            Step::Status(status) => {
                self.status = status;
                Some(Update::Status(status))
            }
            Step::Data(messages) => {
                self.offset = messages.last().map(|message| message.offset).or(self.offset);
                Some(Update::Data(messages))
            }
            Step::Complete => Some(self.end(Update::Complete)),
            Step::Error(error) => Some(self.end(Update::Error(error))),
        }
    }

    /// The last update implies the status `Idle`, so no status update follows.
    fn end(&mut self, last: Update) -> Update {
        self.work = None;
        self.status = ListenerStatus::Idle;
        last
    }
}

impl Stream for Listener {
    type Item = Update;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Update>> {
        if let Some(update) = self.first.pop_front() {
            return Poll::Ready(Some(update));
        }
        loop {
            let Some(work) = &mut self.work else { return Poll::Ready(None) };
            match work.poll_next_unpin(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(None) => self.work = None,
                Poll::Ready(Some(step)) => {
                    if let Some(update) = self.apply(step) {
                        return Poll::Ready(Some(update));
                    }
                }
            }
        }
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener")
            .field("stream", &self.stream)
            .field("offset", &self.offset)
            .field("status", &self.status)
            .finish_non_exhaustive()
    }
}
