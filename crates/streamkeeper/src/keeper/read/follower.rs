//! Live reads: a long-poll for the next page, and followers that read page by page.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};
use streamkeeper_storage::StorageError;
use tokio::time::Instant;

use super::page_request::MOST_BYTES_BACK;
use super::readable;
use crate::registry::{Source, Suspension};
use crate::runtime::ShutdownSignal;
use crate::runtime::timers::timeout_at;
use crate::stream::{FollowedViews, Live, Message, View, Waiter};
use crate::{IntoStreamName, Messages, Page, ReadError, Streamkeeper, Unavailable};

/// The timeout of a long-poll that begins after live reads have ended. Its caller cannot tell the
/// empty page from a timeout, and would otherwise repeat the call without a pause.
const CLOSING_TIMEOUT: Duration = Duration::from_millis(10);

impl Streamkeeper {
    /// Reads one page. If it is empty, waits for new messages or for the stream to be closed or to
    /// end (PROTOCOL.md section 5.7). After the timeout the page is empty. Cancel safe.
    ///
    /// When [live reads end](Self::begin_drain), a waiting call returns its empty page at once.
    /// Later calls have a timeout of at most 10 ms.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::{AppendRequest, CreateRequest, ReadFrom, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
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
        let name = name.into_stream_name()?;
        let end = &self.system.runtime.closing;
        self.read_live_until(&name, from.into(), max_bytes, timeout, end).await
    }

    /// Like [`read_live`](Self::read_live), but `end` replaces the signal that ends live reads.
    pub(in crate::keeper) async fn read_live_until(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        timeout: Duration,
        end: &ShutdownSignal,
    ) -> Result<Page, ReadError> {
        let is_late = end.has_begun();
        let deadline = after(if is_late { timeout.min(CLOSING_TIMEOUT) } else { timeout });
        let (mut source, mut live) = self.find_to_read(name).await?;
        let request = self.resolve(name, from, &live, MOST_BYTES_BACK).await?;
        let mut page = self.current_page(name, &live, request.from, max_bytes).await?;
        while page.chunks.is_empty() && !page.closed {
            let news = tokio::select! {
                biased;
                news = timeout_at(deadline, self.news(name, &source, &page)) => news.ok(),
                () = end.begun(), if !is_late => None,
            };
            live = match news {
                None => return Ok(page),
                Some(News::View(view)) => readable(&view)?.clone(),
                Some(News::SourceEnded) => match self.find_live(name).await {
                    // Handed over meanwhile. The reader retries and finds the new owner.
                    Err(ReadError::Unavailable(Unavailable::Storage(StorageError::Fenced))) => {
                        return Ok(page);
                    }
                    found => {
                        (source, live) = found?;
                        live
                    }
                },
            };
            same_incarnation(&live, page.id)?;
            let from = ReadFrom::At(page.next_offset);
            page = self.current_page(name, &live, from, max_bytes).await?;
        }
        Ok(page)
    }

    /// Waits for news after a page. An actor replies at once if it has some already, so no wake-up
    /// is lost.
    async fn news(&self, name: &StreamName, source: &Source, page: &Page) -> News {
        let handle = match source {
            Source::Actor(handle) => handle,
            Source::Storage(suspension) => {
                Box::pin(suspension.changed()).await;
                return News::SourceEnded;
            }
        };
        let position = page.next_offset.position();
        let _counted = handle.gauge().count_waiter();
        let wait = |reply| Message::Wait(Waiter { id: page.id, position, reply });
        let Some(view) = handle.ask(wait).await else {
            self.system.registry.slots.found_dead(name, handle);
            return News::SourceEnded;
        };
        News::View(view)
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
    /// let keeper = Streamkeeper::builder().memory().start().await?;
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

    /// See [`ServerExt::pages`](crate::server::ServerExt::pages).
    pub(crate) async fn pages(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
        max_bytes: u64,
    ) -> Result<Follower, ReadError> {
        self.follow_with(&name.into_stream_name()?, from.into(), max_bytes, WhileSuspended::Wait)
            .await
    }

    pub(super) async fn follow_with(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        while_suspended: WhileSuspended,
    ) -> Result<Follower, ReadError> {
        let (source, live) = self.find_to_read(name).await?;
        // Reports a trimmed offset early, and moves an offset past the tail back to the tail.
        let request = self.resolve(name, from, &live, MOST_BYTES_BACK).await?;
        let first = self.first_page(name, &live, request.from, max_bytes).await?;
        let mut follower = Follower {
            keeper: self.clone(),
            name: name.clone(),
            id: live.id,
            max_bytes,
            next_offset: first.start,
            content_type: live.config.content_type.clone(),
            feed: Feed::Detached,
            while_suspended,
            first: Some(Box::new(first)),
            ended: false,
        };
        follower.attach(source, live).await?;
        Ok(follower)
    }
}

/// Returns the deadline of a wait. Capped at 366 days, because adding a longer timeout could
/// overflow.
fn after(timeout: Duration) -> Instant {
    const LONGEST: Duration = Duration::from_secs(366 * 24 * 60 * 60);
    Instant::now() + timeout.min(LONGEST)
}

/// The end of a long-poll's wait.
enum News {
    View(Arc<View>),
    /// The reader must find the stream again.
    SourceEnded,
}

/// The behaviour of a follower while its stream is quarantined or in a long restart delay.
#[derive(Debug, Clone, Copy)]
pub(super) enum WhileSuspended {
    /// Return the stored messages, and wait for more.
    Wait,
    /// Return the reason as an error, for a listener that reports it as a status.
    Fail,
}

/// The way in which a follower learns of changes.
#[derive(Debug)]
enum Feed {
    /// The follower must find the stream again.
    Detached,
    Actor(FollowedViews),
    /// The stream is suspended. This view stays the latest until the suspension changes.
    Stored(Arc<View>, Box<Suspension>),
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
    feed: Feed,
    while_suspended: WhileSuspended,
    /// Boxed, because a follower that waits no longer has it.
    first: Option<Box<Page>>,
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
    /// Continues after a crash of the stream's actor, and waits during a quarantine. Fails with
    /// [`ReadError::NotFound`] or
    /// [`ReadError::Gone`] when the stream is deleted or expires, and with
    /// [`Unavailable::Stopped`] when the system fails. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<Page>, ReadError> {
        if let Some(first) = self.first.take() {
            return Ok(self.deliver(*first));
        }
        self.keeper.yield_if_closing().await;
        loop {
            if self.ended {
                return Ok(None);
            }
            if matches!(self.feed, Feed::Detached) && self.keeper.is_closing() {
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
                let page = self.keeper.current_page(&self.name, live, from, self.max_bytes).await?;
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

    /// Returns the latest view; `None` if the follower had to find the stream first.
    async fn latest(&mut self) -> Result<Option<Arc<View>>, ReadError> {
        match &mut self.feed {
            Feed::Actor(views) => Ok(Some(views.latest())),
            Feed::Stored(view, suspension) if !suspension.has_changed() => Ok(Some(view.clone())),
            Feed::Stored(..) | Feed::Detached => {
                // Boxed, because the future of every follower stays in memory.
                Box::pin(self.attach_again()).await?;
                Ok(None)
            }
        }
    }

    async fn attach_again(&mut self) -> Result<(), ReadError> {
        let (source, live) = self.keeper.find_live(&self.name).await?;
        Ok(self.attach(source, live).await?)
    }

    /// Waits for a new view, the end of the feed or the end of live reads.
    async fn changed(&mut self) {
        let continues = match &mut self.feed {
            Feed::Actor(views) => views.changed().await,
            Feed::Stored(_, suspension) => {
                // Boxed, because the future of every follower stays in memory.
                Box::pin(until_resumed(&self.keeper, suspension)).await;
                false
            }
            Feed::Detached => false,
        };
        if !continues {
            self.feed = Feed::Detached;
        }
    }

    async fn attach(&mut self, source: Source, live: Live) -> Result<(), Unavailable> {
        let source = match self.while_suspended {
            WhileSuspended::Wait => source,
            WhileSuspended::Fail => Source::Actor(source.into_actor()?),
        };
        self.feed = match source {
            Source::Storage(suspension) => Feed::Stored(Arc::new(View::Live(live)), suspension),
            Source::Actor(handle) => match handle.ask(|reply| Message::Follow { reply }).await {
                Some(views) => Feed::Actor(views),
                None => {
                    self.keeper.system.registry.slots.found_dead(&self.name, &handle);
                    Feed::Detached
                }
            },
        };
        Ok(())
    }
}

/// Waits until a suspension changes or live reads end.
async fn until_resumed(keeper: &Streamkeeper, suspension: &Suspension) {
    tokio::select! {
        biased;
        () = suspension.changed() => {}
        () = keeper.closing() => {}
    }
}
