//! Live reads: a long-poll for the next page, and followers that read page by page.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};
use streamkeeper_storage::StorageError;
use tokio::time::{Instant, timeout_at};

use super::page_request::MOST_BYTES_BACK;
use super::readable;
use crate::runtime::ReplyError;
use crate::stream::{FollowedViews, Handle, Live, Message, View, Waiter};
use crate::{IntoStreamName, Messages, Page, ReadError, Streamkeeper, Unavailable};

impl Streamkeeper {
    /// Reads one page. If it is empty, waits for new messages or for the stream to be closed or to
    /// end (PROTOCOL.md section 5.7). After the timeout the page is empty. Cancel safe.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::{AppendRequest, CreateRequest, ReadFrom, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text()).await?;
    /// let writer = keeper.clone();
    /// let same = name.clone();
    /// tokio::spawn(async move { writer.append(&same, AppendRequest::text("hello")).await });
    ///
    /// let page = keeper.read_live(&name, ReadFrom::Now, 1 << 20, Duration::from_secs(30)).await?;
    /// assert_eq!(page.payloads(), ["hello"]);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn read_live(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
        max_bytes: u64,
        timeout: Duration,
    ) -> Result<Page, ReadError> {
        let name = &name.into_stream_name()?;
        let from = from.into();
        let deadline = after(timeout);
        let (mut handle, mut live) = self.find_live(name).await?;
        if let Ok(handle) = &handle {
            self.touch(name, handle, &live);
        }
        let request = self.resolve(name, from, &live, MOST_BYTES_BACK).await?;
        let mut page = self.page(&live, request.from, max_bytes).await?;
        while page.chunks.is_empty() && !page.closed {
            let current = handle?;
            let view = match self.wait(&current, &page, deadline).await {
                WaitOutcome::Changed(view) => view,
                WaitOutcome::Unchanged => return Ok(page),
                WaitOutcome::Crashed => {
                    self.system.directory.slots.found_dead(name, &current);
                    let (restarted, found) = match self.find_live(name).await {
                        // Handed over meanwhile. The reader retries and finds the new owner.
                        Err(ReadError::Unavailable(Unavailable::Storage(StorageError::Fenced))) => {
                            return Ok(page);
                        }
                        result => result?,
                    };
                    handle = restarted;
                    live = same_incarnation(&found, page.id)?.clone();
                    page = self.page(&live, ReadFrom::At(page.next_offset), max_bytes).await?;
                    continue;
                }
            };
            handle = Ok(current);
            live = same_incarnation(readable(&view)?, page.id)?.clone();
            page = self.page(&live, ReadFrom::At(page.next_offset), max_bytes).await?;
        }
        Ok(page)
    }

    /// Registers with the actor, which replies as soon as there is news, or at once if there is
    /// some already. So no wake-up is lost.
    async fn wait(&self, handle: &Arc<Handle>, page: &Page, deadline: Instant) -> WaitOutcome {
        let position = page.next_offset.position();
        let _counted = handle.gauge().count_waiter();
        let news = handle.call(|reply| {
            Ok::<_, Infallible>(Message::Wait(Waiter { id: page.id, position, reply }))
        });
        tokio::select! {
            biased;
            news = timeout_at(deadline, news) => match news {
                Ok(Ok(Ok(view))) => WaitOutcome::Changed(view),
                Ok(Ok(Err(ReplyError::NotProcessed | ReplyError::OutcomeUnknown))) => {
                    WaitOutcome::Crashed
                }
                Err(_) => WaitOutcome::Unchanged,
            },
            () = self.system.runtime.closing.begun() => WaitOutcome::Unchanged,
        }
    }

    /// Waits like [`read_live`](Self::read_live), but returns single messages, each with its own
    /// offset.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::{CreateRequest, ReadFrom, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().start().await?;
    /// keeper.create("orders", CreateRequest::json().body("[1, 22]")).await?;
    /// let wait = Duration::from_secs(30);
    /// let news = keeper.read_messages_live("orders", ReadFrom::Start, 1 << 20, wait).await?;
    /// assert_eq!(news.messages[1].data, "22");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn read_messages_live(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
        max_bytes: u64,
        timeout: Duration,
    ) -> Result<Messages, ReadError> {
        self.read_live(name, from, max_bytes, timeout).await.map(|page| Messages::from(&page))
    }

    /// Follows a stream from an offset on (section 5.8). Renews its TTL once, not with every page.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text().body("hello").closed()).await?;
    /// let mut follower = keeper.follow(&name, ReadFrom::Start, 1 << 20).await?;
    /// while let Some(page) = follower.next().await? {
    ///     println!("{:?}, closed: {}", page.payloads(), page.closed);
    /// }
    /// assert!(follower.is_complete(), "a shutdown also ends the loop");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn follow(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
        max_bytes: u64,
    ) -> Result<Follower, ReadError> {
        let name = &name.into_stream_name()?;
        let from = from.into();
        let (handle, live) = self.find_live(name).await?;
        let handle = handle?;
        self.touch(name, &handle, &live);
        // Reports a trimmed offset early, and moves an offset past the tail back to the tail.
        let request = self.resolve(name, from, &live, MOST_BYTES_BACK).await?;
        let first = self.page(&live, request.from, max_bytes).await?;
        let mut follower = Follower {
            keeper: self.clone(),
            name: name.clone(),
            id: live.id,
            max_bytes,
            next_offset: first.start,
            content_type: live.config.content_type.clone(),
            views: None,
            first: Some(first),
            ended: false,
        };
        follower.attach(&handle).await?;
        Ok(follower)
    }
}

/// Returns the deadline of a wait. Capped at 366 days, because adding a longer timeout could
/// overflow.
fn after(timeout: Duration) -> Instant {
    const LONGEST: Duration = Duration::from_secs(366 * 24 * 60 * 60);
    Instant::now() + timeout.min(LONGEST)
}

enum WaitOutcome {
    Changed(Arc<View>),
    Unchanged,
    Crashed,
}

/// Checks the incarnation: a stream that was deleted and created again is a different one.
pub(super) fn same_incarnation(live: &Live, id: StreamId) -> Result<&Live, ReadError> {
    if live.id == id { Ok(live) } else { Err(ReadError::NotFound) }
}

/// A reader that follows a stream. It buffers no messages: a slow reader continues from storage.
#[derive(Debug)]
pub struct Follower {
    keeper: Streamkeeper,
    name: StreamName,
    id: StreamId,
    max_bytes: u64,
    next_offset: Offset,
    content_type: streamkeeper_protocol::ContentType,
    views: Option<FollowedViews>,
    first: Option<Page>,
    ended: bool,
}

impl Follower {
    /// Returns the id of the followed incarnation.
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// Returns the offset at which the next page begins.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Returns the stream's content type.
    pub fn content_type(&self) -> &streamkeeper_protocol::ContentType {
        &self.content_type
    }

    /// Returns the next page. The first one is returned at once and may be empty. Each later one
    /// has messages or reports that the stream was closed. Returns `None` after that, and when the
    /// system shuts down: check [`is_complete`](Self::is_complete).
    ///
    /// Survives a crash of the stream's actor. Fails with [`ReadError::NotFound`] or
    /// [`ReadError::Gone`] when the stream is deleted or expires, and with
    /// [`Unavailable::Stopped`] when the system fails. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<Page>, ReadError> {
        if let Some(first) = self.first.take() {
            return Ok(self.deliver(first));
        }
        loop {
            if self.ended {
                return Ok(None);
            }
            if self.views.is_none() && self.keeper.is_closing() {
                return self.interrupted();
            }
            let Some(view) = self.latest().await? else { continue };
            // Check after fetching the view: the actor may have published it to wake followers for
            // the shutdown.
            if self.keeper.is_closing() {
                return self.interrupted();
            }
            let live = same_incarnation(readable(&view)?, self.id)?;
            let news = live.tail > self.next_offset.position() || live.closed;
            if news {
                let from = ReadFrom::At(self.next_offset);
                let page = self.keeper.page(live, from, self.max_bytes).await?;
                return Ok(self.deliver(page));
            }
            self.changed().await;
        }
    }

    /// Whether the stream is closed and all of its pages were returned. If not, a `None` from
    /// [`next`](Self::next) means a shutdown: continue at [`next_offset`](Self::next_offset) later.
    pub fn is_complete(&self) -> bool {
        self.ended
    }

    /// The result of `next` once live reads end.
    fn interrupted(&self) -> Result<Option<Page>, ReadError> {
        match self.keeper.closing_error() {
            Unavailable::ShuttingDown => Ok(None),
            failure => Err(failure.into()),
        }
    }

    /// Puts a page back, so that [`next`](Self::next) returns it again and the caller need not keep
    /// it.
    pub fn unread(&mut self, page: Page) {
        self.next_offset = page.start;
        self.ended = false;
    }

    fn deliver(&mut self, page: Page) -> Option<Page> {
        self.next_offset = page.next_offset;
        self.ended = page.closed;
        Some(page)
    }

    /// Returns the latest view; `None` if the follower had to attach to a new actor first.
    async fn latest(&mut self) -> Result<Option<Arc<View>>, ReadError> {
        match &mut self.views {
            Some(views) => Ok(Some(views.latest())),
            None => {
                let (handle, _) = self.keeper.find_live(&self.name).await?;
                self.attach(&handle?).await?;
                Ok(None)
            }
        }
    }

    /// Waits for a new view, the end of the actor or the end of live reads.
    async fn changed(&mut self) {
        let Some(views) = &mut self.views else { return };
        if !views.changed().await {
            self.views = None;
        }
    }

    async fn attach(&mut self, handle: &Arc<Handle>) -> Result<(), ReadError> {
        let views = handle.call(|reply| Ok::<_, Infallible>(Message::Follow { reply })).await;
        let Ok(views) = views;
        match views {
            Ok(views) => self.views = Some(views),
            Err(ReplyError::NotProcessed | ReplyError::OutcomeUnknown) => {
                self.keeper.system.directory.slots.found_dead(&self.name, handle);
                self.views = None;
            }
        }
        Ok(())
    }
}
