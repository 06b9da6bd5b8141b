//! Catch-up reads and metadata. They never queue behind writes.

mod first_message;
pub(super) mod follower;
pub(super) mod group;
pub(super) mod list;
pub(super) mod listener;
pub(super) mod memory;
pub(super) mod numbers;
pub(super) mod page_reader;
mod page_request;
pub(super) mod projection;
pub(super) mod raw_reader;
pub(super) mod retries;
pub(super) mod stamp;
mod trimmed;
pub(super) mod values;

use std::sync::Arc;

use futures::future::BoxFuture;
use streamkeeper_protocol::stream::{ProducerState, Trimmed};
use streamkeeper_protocol::{ProducerId, ReadFrom, StreamName};

use self::page_request::PageRequest;
use super::Streamkeeper;
use crate::registry::{CallError, Intent, Source};
use crate::stream::{self, Handle, Live, View, read_through};
use crate::{IntoStreamName, Message, Messages, Metadata, Page, ReadError, SharedChunk};

/// The page size of [`Streamkeeper::read_all`] in bytes.
const READ_ALL_PAGE_BYTES: u64 = 1 << 20;

impl Streamkeeper {
    /// Reads one page (PROTOCOL.md section 5.6): at most `max_bytes`, but at least one message if
    /// there is one. Renews the stream's TTL. Cancel safe.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text().body("hello")).await?;
    /// let mut from = ReadFrom::Start;
    /// loop {
    ///     let page = keeper.read(&name, from, 64 << 10).await?;
    ///     println!("{:?}", page.payloads());
    ///     from = ReadFrom::At(page.next_offset);
    ///     if page.up_to_date {
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn read(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
        max_bytes: u64,
    ) -> Result<Page, ReadError> {
        let name = &name.into_stream_name()?;
        let from = from.into();
        let (_lease, live) = self.find_to_read(name).await?;
        let request = self.resolve(name, from, &live, max_bytes).await?;
        self.requested_page(&live, request).await
    }

    /// Reads one page like [`read`](Self::read), but returns single messages, each with its own
    /// offset.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("orders")?;
    /// keeper.create(&name, CreateRequest::json().body("[1, 22]")).await?;
    ///
    /// let page = keeper.read_messages(&name, ReadFrom::Start, 1 << 20).await?;
    /// assert_eq!(page.messages[1].data, "22");
    /// assert_eq!(page.messages[1].offset, page.next_offset);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn read_messages(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
        max_bytes: u64,
    ) -> Result<Messages, ReadError> {
        self.read(name, from, max_bytes).await.map(|page| Messages::from(&page))
    }

    /// Reads all messages of the stream, without a size limit; otherwise like [`read`](Self::read).
    ///
    /// Holds all of them in memory: read a large stream page by page, or with a
    /// [`listener`](Self::listener).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("orders", CreateRequest::json().body("[1, 22]")).await?;
    ///
    /// let all = keeper.read_all("orders").await?;
    /// assert_eq!((all.len(), all[1].value::<u32>()?), (2, Some(22)));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn read_all(&self, name: impl IntoStreamName) -> Result<Vec<Message>, ReadError> {
        let name = &name.into_stream_name()?;
        let mut messages = Vec::new();
        let mut from = ReadFrom::Start;
        loop {
            let page = self.read(name, from, READ_ALL_PAGE_BYTES).await?;
            messages.extend(page.messages());
            // Each page compares with the current tail, so reading ends when it catches up with the
            // writers.
            if page.up_to_date || page.chunks.is_empty() {
                return Ok(messages);
            }
            from = ReadFrom::At(page.next_offset);
        }
    }

    /// Whether the stream exists and can be read. Does not renew its TTL.
    ///
    /// Fails with [`ReadError::Unavailable`] if this cannot be determined now.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// assert!(!keeper.exists("orders").await?);
    /// keeper.create("orders", CreateRequest::json()).await?;
    /// assert!(keeper.exists("orders").await?);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn exists(&self, name: impl IntoStreamName) -> Result<bool, ReadError> {
        match self.metadata(name).await {
            Ok(_) => Ok(true),
            Err(ReadError::NotFound | ReadError::Gone) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the stream's metadata (section 5.5). Does not renew its TTL.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text().body("hello")).await?;
    /// let metadata = keeper.metadata(&name).await?;
    /// assert_eq!(metadata.content_type.as_str(), "text/plain");
    /// assert_eq!(metadata.next_offset.position(), 5);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn metadata(&self, name: impl IntoStreamName) -> Result<Metadata, ReadError> {
        let name = &name.into_stream_name()?;
        let (_, live) = self.find_live(name).await?;
        Ok(Metadata::of(&live))
    }

    /// See [`ServerExt::find_producer`](crate::server::ServerExt::find_producer).
    pub(crate) async fn find_producer(
        &self,
        name: &StreamName,
        id: &ProducerId,
    ) -> Option<ProducerState> {
        let question = |reply| stream::Message::FindProducer { id: id.clone(), reply };
        if let Ok(handle) = self.system.registry.open(name).await
            && let Some(answer) = handle.ask(question).await
        {
            return answer;
        }
        self.system.runtime.storage.load(name).await.ok()??.producers.get(id)
    }

    /// Records an access, which renews the stream's TTL.
    fn touch(&self, name: &StreamName, live: &Live) {
        let now = || self.system.runtime.clock.now();
        if live.may_expire() && live.access.note(now(), live.config.expiry) {
            self.system.registry.send(name, stream::Message::RecordAccess);
        }
    }

    /// Returns the current view of a stream, and its source. A suspended stream has no actor, but
    /// it can still be read.
    pub(super) async fn find_live(&self, name: &StreamName) -> Result<(Source, Live), ReadError> {
        self.find_live_for(name, Intent::Inspect).await
    }

    /// Like [`find_live`](Self::find_live), but renews the stream's TTL, even if it is unavailable.
    async fn find_to_read(&self, name: &StreamName) -> Result<(Source, Live), ReadError> {
        self.find_live_for(name, Intent::Use).await
    }

    async fn find_live_for(
        &self,
        name: &StreamName,
        intent: Intent,
    ) -> Result<(Source, Live), ReadError> {
        let (source, view) = self.system.registry.find_for(name, intent).await?;
        let actor = match &source {
            Source::Actor(handle) => Some(&**handle),
            Source::Storage(_) => None,
        };
        let live = self.unexpired(name, actor, &view)?.clone();
        if intent == Intent::Use {
            self.touch(name, &live);
        }
        Ok((source, live))
    }

    /// Returns the stream of a view, unless it has expired or this handle is bound to another one.
    fn unexpired<'a>(
        &self,
        name: &StreamName,
        actor: Option<&Handle>,
        view: &'a View,
    ) -> Result<&'a Live, ReadError> {
        let live = readable(view)?;
        let is_expired = live.may_expire() && {
            let now = self.system.runtime.clock.now();
            live.is_expired(now)
                && !self.system.runtime.keeps_expired(name, live.config.expiry, now)
                && actor.is_none_or(|actor| actor.is_expired(live, now))
        };
        if is_expired || !self.sees(live.id) { Err(ReadError::NotFound) } else { Ok(live) }
    }

    /// See [`ServerExt::page_at_hand`](crate::server::ServerExt::page_at_hand).
    pub(crate) fn peek_page(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Option<Result<Page, ReadError>> {
        if from.counts_back() || matches!(from, ReadFrom::Since(_)) {
            return None;
        }
        let handle = self.system.registry.running(name)?;
        let view = handle.view();
        let found = self.unexpired(name, Some(&handle), &view).and_then(|live| {
            self.touch(name, live);
            Ok((live, live.start(from)?))
        });
        let (live, start) = match found {
            Ok(found) => found,
            Err(error) => return Some(Err(error)),
        };
        // Servers fold the pages of a folded table, which takes longer.
        let is_small = live.tail - start <= max_bytes && !live.config.folded;
        let chunks = is_small.then(|| read_cached(live, start, max_bytes))??;
        Some(Ok(page_of(live, start, chunks)))
    }

    /// Reads the requested page.
    async fn requested_page(&self, live: &Live, request: PageRequest) -> Result<Page, ReadError> {
        let Some(max_bytes) = request.max_bytes else {
            return Ok(page_of(live, live.start(request.from)?, Vec::new()));
        };
        let mut page = self.reader_page(live, request.from, max_bytes).await?;
        // Storage may end a page early. A client that pages backwards would never see the rest.
        while let Some(left) = request.left_after(&page) {
            let from = ReadFrom::At(page.next_offset);
            let rest = Box::pin(self.reader_page(live, from, left)).await?;
            let mut chunks = page.chunks;
            chunks.extend(rest.chunks);
            page = Page { start: page.start, chunks, ..rest };
        }
        Ok(page)
    }

    /// Reads one page according to the view, so that offset, data and closure are consistent.
    ///
    /// No memory is reserved for the result. A search must therefore drop it before it waits for
    /// anything, and a page for a reader comes from [`reader_page`](Self::reader_page).
    pub(super) async fn page(
        &self,
        live: &Live,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Result<Page, ReadError> {
        let start = live.start(from)?;
        match read_cached(live, start, max_bytes) {
            Some(chunks) => Ok(page_of(live, start, chunks)),
            None => self.read_storage(live, from, start, max_bytes).await,
        }
    }

    /// Reads from storage. Retention or a trim may have dropped data that the view still includes.
    ///
    /// Boxed to keep the futures of cached reads small.
    fn read_storage<'a>(
        &'a self,
        live: &'a Live,
        from: ReadFrom,
        start: u64,
        max_bytes: u64,
    ) -> BoxFuture<'a, Result<Page, ReadError>> {
        Box::pin(async move {
            // The newest messages are slow to read from a journal, so the cache provides them.
            let cached = (live.tail - start <= max_bytes).then(|| live.recent.read_all(live.tail));
            let cached = cached.flatten().filter(|(first, _)| *first > start);
            let (until, cached) = cached.unwrap_or((live.tail, Vec::new()));
            let storage = &*self.system.runtime.storage;
            let stored = read_through(storage, live, start..until, max_bytes).await?;
            let begins = stored.first().is_some_and(|first| first.position <= start);
            if !begins && let Some(newer) = self.view_without(live, start).await? {
                return self.page(&newer, from, max_bytes).await;
            }
            let mut chunks: Vec<_> = stored.into_iter().map(SharedChunk::new).collect();
            // The page begins before `start` if that is inside a message.
            if chunks.first().zip(chunks.last()).is_none_or(|(first, last)| {
                last.chunk.end() == until && live.tail - first.chunk.position <= max_bytes
            }) {
                chunks.extend(cached);
            }
            let first = chunks.first().map(|shared| shared.chunk.position);
            match first {
                Some(_) if begins || from == ReadFrom::Start => Ok(page_of(live, start, chunks)),
                _ => Err(Trimmed { earliest: live.offset(first.unwrap_or(live.tail)) }.into()),
            }
        })
    }
}

/// Reads from the tail cache; `None` if it does not hold the position.
fn read_cached(live: &Live, start: u64, max_bytes: u64) -> Option<Vec<Arc<SharedChunk>>> {
    if start == live.tail {
        Some(Vec::new())
    } else {
        live.recent.read(start, live.tail, max_bytes)
    }
}

/// Builds a page from chunks.
fn page_of(live: &Live, start: u64, chunks: Vec<Arc<SharedChunk>>) -> Page {
    let first = chunks.first().map_or(start, |shared| shared.chunk.position);
    let end = chunks.last().map_or(start, |shared| shared.chunk.end());
    let up_to_date = end == live.tail;
    Page {
        id: live.id,
        epochs: live.epochs.clone(),
        content_type: live.config.content_type.clone(),
        start: live.offset(first),
        next_offset: live.offset(end),
        chunks,
        up_to_date,
        closed: up_to_date && live.closed,
    }
}

impl From<CallError> for ReadError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotFound => Self::NotFound,
            CallError::Unavailable(why) => why.into(),
        }
    }
}

impl Metadata {
    pub(super) fn of(live: &Live) -> Self {
        Self {
            id: live.id,
            created_at: live.created_at,
            message_count: live.messages,
            bytes: live.tail.saturating_sub(live.earliest),
            content_type: live.config.content_type.clone(),
            expiry: live.config.expiry,
            retention: live.config.retention,
            size_limit: live.config.size_limit,
            folded: live.config.folded,
            earliest_offset: live.offset(live.earliest),
            next_offset: live.offset(live.tail),
            closed: live.closed,
            epochs: live.epochs.clone(),
            appended_at: live.appended_at,
            fork_count: live.fork_count.into(),
        }
    }
}

/// Returns the stream of a view, if it can be read.
fn readable(view: &View) -> Result<&Live, ReadError> {
    match view {
        View::Live(live) => Ok(live),
        View::SoftDeleted => Err(ReadError::Gone),
        View::Absent => Err(ReadError::NotFound),
    }
}
