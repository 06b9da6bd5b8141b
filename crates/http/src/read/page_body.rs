//! The body of a large page. It is read from storage in pieces, at the speed at which the
//! connection sends it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body::{Frame, SizeHint};
use streamkeeper::{Page, PageReader, ReadError, SharedChunk};
use streamkeeper_storage::{FilePart, Revision};

use crate::fairness::budget::{Budget, BudgetExhausted, MemoryPermit};
use crate::read::file_page::FilePage;
use crate::read::message_offsets::OffsetCache;
use crate::request::lease::Lease;
use crate::{Api, Problem};

/// Number of bytes per read.
const PIECE_BYTES: u64 = 1 << 20;

/// Number of bytes of a larger page that are read before its head is sent. The connection may send
/// the rest directly from files.
const FIRST_BYTES: u64 = 64 << 10;

/// Number of bytes that are sent without a pause while other responses wait. Writing them to a
/// socket takes some 20 µs.
const SHARE_BYTES: usize = 64 << 10;

/// Opens a large page. Reads the first piece, and returns the page without messages, which the
/// headers need.
pub(crate) async fn open(
    api: &Api,
    mut reader: PageReader,
    with_offsets: bool,
    revision: Revision,
) -> Result<(Page, PageBody), Problem> {
    let largest = api.options.max_body_bytes as u64;
    let permit = api.budget.reserve(reader.left().min(largest.max(PIECE_BYTES))).await?;
    api.budget.yield_now().await;
    let first = if reader.left() > PIECE_BYTES { FIRST_BYTES } else { PIECE_BYTES };
    let page = reader.begin(first).await?;
    let positions = page.start.position()..page.next_offset.position();
    let framing = Framing::of(&page);
    let may_add_offsets =
        with_offsets && framing == Framing::Json && !reader.is_as_stored(&positions);
    let offset_writer = may_add_offsets.then(|| OffsetWriter {
        page: page.clone(),
        revision,
        cache: api.offset_cache.clone(),
    });
    let left = offset_writer.is_none().then(|| framing.length(positions.end - positions.start));
    let budget = api.budget.clone();
    let mut source = Source { reader, budget: budget.clone(), largest, framing, offset_writer };
    let pieces = VecDeque::from(source.first(permit).await?);
    let rest = (source.reader.left() > 0).then_some(source);
    let shares = Shares::new(budget);
    Ok((page, PageBody { rest, pieces, reading: None, shares, left, lease: Lease::default() }))
}

/// The difference between stored data and the response body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    /// No difference.
    Bytes,
    /// Each stored JSON message ends with a comma. The response is a single array.
    Json,
}

impl Framing {
    fn of(page: &Page) -> Self {
        if page.content_type.is_json() { Self::Json } else { Self::Bytes }
    }

    /// The length of `stored` bytes in the response body.
    fn length(self, stored: u64) -> u64 {
        match self {
            Self::Bytes => stored,
            // Without the last comma, but with two brackets.
            Self::Json => stored + 1,
        }
    }
}

/// The source of the pieces.
struct Source {
    reader: PageReader,
    budget: Budget,
    /// The size of the largest possible message.
    largest: u64,
    framing: Framing,
    /// `None` if the messages are sent as stored.
    offset_writer: Option<OffsetWriter>,
}

/// Reason why a body is aborted.
#[derive(Debug, thiserror::Error)]
enum ReadFailure {
    #[error(transparent)]
    BudgetExhausted(#[from] BudgetExhausted),
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl Source {
    async fn first(&mut self, permit: MemoryPermit) -> Result<Vec<Bytes>, Problem> {
        let mut pieces = match self.framing {
            Framing::Bytes => Vec::new(),
            Framing::Json => vec![Bytes::from_static(b"[")],
        };
        pieces.extend(self.read(permit).await?);
        Ok(pieces)
    }

    async fn next(&mut self) -> Result<Vec<Bytes>, ReadFailure> {
        let permit =
            self.budget.reserve(self.reader.left().min(self.largest.max(PIECE_BYTES))).await?;
        // Give other tasks a turn even if the data is in memory, because a fast client could
        // otherwise read all of it without a pause. Do it after the wait for memory, which ends for
        // many responses at once.
        self.budget.yield_now().await;
        Ok(self.read(permit).await?)
    }

    /// Reads the next piece; empty at the end.
    async fn read(&mut self, mut permit: MemoryPermit) -> Result<Vec<Bytes>, ReadError> {
        let Some(mut chunks) = self.reader.next(PIECE_BYTES).await? else { return Ok(Vec::new()) };
        if let Some(offset_writer) = &self.offset_writer {
            offset_writer.add_offsets(&self.reader, &self.budget, &mut chunks).await;
        }
        let payload = |shared: &Arc<SharedChunk>| shared.chunk.batch.payload().clone();
        permit.shrink(chunks.iter().map(|shared| shared.chunk.batch.size()).sum());
        let mut pieces = permit.attach_to(chunks.iter().map(payload));
        if self.framing == Framing::Json && self.reader.left() == 0 {
            if let Some(last) = pieces.last_mut() {
                last.truncate(last.len().saturating_sub(1));
            }
            pieces.push(Bytes::from_static(b"]"));
        }
        Ok(pieces)
    }
}

/// Adds offsets to State Protocol messages.
struct OffsetWriter {
    page: Page,
    revision: Revision,
    cache: OffsetCache,
}

impl OffsetWriter {
    /// Adds the offsets, unless an earlier reader has found that this range contains no such
    /// messages.
    async fn add_offsets(
        &self,
        reader: &PageReader,
        budget: &Budget,
        chunks: &mut [Arc<SharedChunk>],
    ) {
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else { return };
        let positions = first.chunk.position..last.chunk.end();
        if !reader.is_as_stored(&positions)
            && !self.cache.add_offsets(&self.page, self.revision, chunks, budget).await
        {
            reader.note_as_stored(positions);
        }
    }
}

type Reading = BoxFuture<'static, (Source, Result<Vec<Bytes>, ReadFailure>)>;

/// The body. Clients detect if it is aborted: either its length is known, or the end of the JSON
/// array is missing. The length is unknown if messages may get offsets.
pub(crate) struct PageBody {
    /// `None` during a read, and at the end.
    rest: Option<Source>,
    /// Data that was read but not sent.
    pieces: VecDeque<Bytes>,
    reading: Option<Reading>,
    shares: Shares,
    /// Number of bytes that are not sent yet, if known.
    left: Option<u64>,
    lease: Lease,
}

impl PageBody {
    /// Creates a body whose data is in memory.
    pub(crate) fn of(pieces: Vec<Bytes>, budget: Budget) -> Self {
        let left = pieces.iter().map(|piece| piece.len() as u64).sum();
        let shares = Shares::new(budget);
        Self {
            rest: None,
            pieces: pieces.into(),
            reading: None,
            shares,
            left: Some(left),
            lease: Lease::default(),
        }
    }

    /// Aborts the body when the lease ends.
    pub(crate) fn within(self, lease: Lease) -> Self {
        Self { lease, ..self }
    }

    /// The whole body if it is in memory. Call it before anything is sent.
    pub(crate) fn in_memory(&self) -> Option<impl Iterator<Item = &Bytes>> {
        self.rest.is_none().then(|| self.pieces.iter())
    }

    /// Returns the body, and the same page for connections that can send files.
    pub(crate) fn into_stored(self) -> (Body, Option<FilePage>) {
        if self.rest.is_some() && self.left.is_some() {
            let (from_files, body) = FilePage::offer(self);
            (body, Some(from_files))
        } else {
            (Body::new(self), None)
        }
    }

    /// Limits the size of the frames.
    pub(crate) fn in_shares_of(mut self, bytes: usize) -> Self {
        self.shares.bytes = bytes;
        self
    }

    /// Whether the next frame must first be read from storage.
    pub(crate) fn must_read(&self) -> bool {
        self.pieces.is_empty() && (self.rest.is_some() || self.reading.is_some())
    }

    /// Pauses for other tasks before the next frame, because the last one took much processing.
    pub(crate) fn schedule_yield(&mut self) {
        self.shares.schedule_yield();
    }

    /// Takes the data that was read but not sent, and the file parts that follow it. `None` if the
    /// following data is not in files.
    pub(crate) fn take_files(&mut self) -> Option<(VecDeque<Bytes>, VecDeque<FilePart>)> {
        let source = self.rest.as_mut().filter(|_| !self.lease.has_ended())?;
        let mut parts = source.reader.next_in_files(PIECE_BYTES);
        let last = parts.last_mut()?;
        let read = std::mem::take(&mut self.pieces);
        if source.reader.left() == 0 {
            if source.framing == Framing::Json {
                // Omit the comma after the last message.
                last.length -= 1;
                self.pieces.push_back(Bytes::from_static(b"]"));
            }
            self.rest = None;
        }
        Some((read, parts.into()))
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.shares.budget
    }
}

/// Pauses for other tasks between shares of a body.
struct Shares {
    budget: Budget,
    /// Maximum number of bytes per share.
    bytes: usize,
    /// Number of bytes since the last pause.
    taken: usize,
    /// The current pause.
    pause: Option<BoxFuture<'static, ()>>,
}

impl Shares {
    fn new(budget: Budget) -> Self {
        Self { budget, bytes: SHARE_BYTES, taken: 0, pause: None }
    }

    /// Pauses for other tasks before the next share.
    fn schedule_yield(&mut self) {
        if self.pause.is_none() {
            let budget = self.budget.clone();
            self.pause = Some(async move { budget.yield_now().await }.boxed());
        }
    }

    fn poll_next(
        &mut self,
        pieces: &mut VecDeque<Bytes>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Bytes>> {
        let Some(piece) = pieces.front_mut() else { return Poll::Ready(None) };
        if self.taken >= SHARE_BYTES && self.budget.is_contended() {
            self.schedule_yield();
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.poll_unpin(cx));
            (self.pause, self.taken) = (None, 0);
        }
        let share = if piece.len() <= self.bytes {
            pieces.pop_front()
        } else {
            Some(piece.split_to(self.bytes))
        };
        self.taken += share.as_ref().map_or(0, Bytes::len);
        Poll::Ready(share)
    }
}

impl http_body::Body for PageBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = self.get_mut();
        if !this.is_end_stream() && this.lease.has_ended() {
            let cause = "the credential has expired or was revoked";
            return Poll::Ready(Some(Err(axum::Error::new(cause))));
        }
        loop {
            if let Some(share) = ready!(this.shares.poll_next(&mut this.pieces, cx)) {
                this.left = this.left.map(|left| left.saturating_sub(share.len() as u64));
                return Poll::Ready(Some(Ok(Frame::data(share))));
            }
            if let Some(mut source) = this.rest.take() {
                let read = async move {
                    let pieces = source.next().await;
                    (source, pieces)
                };
                this.reading = Some(read.boxed());
            }
            let Some(reading) = &mut this.reading else { return Poll::Ready(None) };
            let (source, pieces) = ready!(reading.poll_unpin(cx));
            this.reading = None;
            match pieces {
                Ok(pieces) => {
                    this.pieces = pieces.into();
                    this.rest = (source.reader.left() > 0).then_some(source);
                    this.shares.taken = 0;
                }
                Err(failure) => {
                    tracing::warn!(cause = %failure, "response aborted before its end");
                    return Poll::Ready(Some(Err(axum::Error::new(failure))));
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.pieces.is_empty() && self.rest.is_none() && self.reading.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map_or_else(
            || {
                // A non-zero lower bound distinguishes a page from a live response, which announces
                // nothing.
                let mut hint = SizeHint::default();
                hint.set_lower(u64::from(!self.is_end_stream()));
                hint
            },
            SizeHint::with_exact,
        )
    }
}
