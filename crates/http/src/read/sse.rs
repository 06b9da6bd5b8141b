//! GET with `live=sse`: a stream of server-sent events (section 5.8).

pub(super) mod charset;
pub(super) mod outgoing;
mod text;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use streamkeeper::server::ServerExt;
use streamkeeper::{Follower, Offset, Page, ReadFrom, SharedChunk, StreamName, Streamkeeper};
use streamkeeper_protocol::sse::{
    Control, SseEncoding, control_event, control_event_after, data_event,
};
use streamkeeper_protocol::{Cursor, Filter, blank};
use streamkeeper_storage::{Chunk, Revision};
use tokio::time::{Instant, Sleep, sleep_until};

use self::charset::DataEncoding;
use self::outgoing::Outgoing;
use self::text::Utf8Buffer;
use crate::config::MAX_WAIT;
use crate::fairness::budget::SMALL_BYTES;
use crate::read::live_readers::LiveReaderSlot;
use crate::read::message_offsets::{self, OffsetCache};
use crate::read::selection;
use crate::request::lease::Lease;
use crate::request::read_query::ReadQuery;
use crate::response::{self, Caching};
use crate::{Api, HttpConfig, Problem, header};

/// Maximum size of data events that are sent in one piece with the following control event, at the
/// price of a copy.
const MAX_JOINED_BYTES: usize = 1024;

/// The comment that an idle connection gets. Readers ignore it, because it is not an event.
pub(super) const KEEP_ALIVE: Bytes = Bytes::from_static(b": keep-alive\n\n");

/// The random part of a connection's lifetime: up to 1/10 of it.
const JITTER: u32 = 10;

/// Interval at which the cursor is checked for a change.
const CURSOR_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The last lines of a connection that reached its lifetime. An `EventSource` then reconnects at
/// once instead of after seconds; other clients ignore them.
pub(super) const RECYCLED: Bytes = Bytes::from_static(b": end of lifetime\nretry: 100\n\n");

/// The first lines for an `EventSource` that reconnects. They restore the usual delay, for when the
/// server is unreachable.
pub(super) const RECONNECTED: Bytes = Bytes::from_static(b": reconnected\nretry: 3000\n\n");

/// The last event of a connection whose credential has expired or was revoked. Readers skip events
/// that they do not know; their next request gets 401.
pub(super) const EXPIRED: Bytes =
    Bytes::from_static(b"event: expired\ndata:{\"code\":\"credential_expired\"}\n\n");

pub(super) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Whether an `EventSource` continues after an event.
pub(super) fn is_resumed(headers: &HeaderMap) -> bool {
    headers.get(LAST_EVENT_ID).is_some_and(|id| !id.is_empty())
}

/// The position at which a reconnecting `EventSource` continues: after the last event that it
/// received, regardless of its URL.
pub(crate) fn last_event_id(headers: &HeaderMap) -> Result<Option<ReadFrom>, Problem> {
    let invalid = |error: &dyn ToString| Problem::invalid("invalid_offset", error.to_string());
    let id = headers.get(LAST_EVENT_ID).filter(|id| !id.is_empty());
    id.map(|id| {
        let id = id.to_str().map_err(|error| invalid(&error))?;
        id.parse().map_err(|error| invalid(&error as &dyn ToString))
    })
    .transpose()
}

pub(crate) async fn handle(
    api: &Api,
    name: StreamName,
    query: ReadQuery,
    last_event: Option<ReadFrom>,
    lease: Lease,
    slot: LiveReaderSlot,
) -> Result<Response, Problem> {
    let Api { keeper, options, .. } = api;
    let from = last_event.unwrap_or(query.from);
    // History is sent in small pages, each of which is encoded in one turn.
    let most = options.live_page_bytes().min(SMALL_BYTES);
    let mut follower = keeper.follow(&name, from, most).await?;
    if query.filter.is_some() {
        selection::require_json(follower.content_type())?;
    }
    let (began, revision) = (follower.next_offset(), keeper.revision());
    let first = follower.next().await?;
    if let Some(page) = first.as_ref().filter(|page| page.closed && page.chunks.is_empty())
        && last_event.is_some()
    {
        return Ok(ended(page));
    }
    let encoding = DataEncoding::of(follower.content_type());
    let now = Instant::now();
    let mut events = Events {
        keeper: keeper.clone(),
        encoding,
        outgoing: Outgoing::new(api.budget.clone()),
        timer: ConnectionTimer::begin(options, keeper.random(), now, lease.left()),
        lease,
        cursor: Cursor::next(keeper.now(), query.cursor, keeper.random()),
        cursor_at: now,
        began,
        text_buffer: Utf8Buffer::new(began),
        follower,
        queue: VecDeque::new(),
        ended: first.is_none(),
        filter: query.filter,
        message_offsets: query.message_offsets,
        offset_cache: api.offset_cache.clone(),
        _slot: slot,
    };
    if last_event.is_some() {
        events.queue.push_back(RECONNECTED);
    }
    if let Some(page) = first {
        events.take(page, revision);
    }
    let mut response = Response::new(Body::from_stream(events.into_stream()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, no-transform"));
    // Proxies that buffer would delay live data.
    headers.insert(response::X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    response::start(headers, from, began);
    if encoding == DataEncoding::Protocol(SseEncoding::Base64) {
        headers.insert(header::STREAM_SSE_DATA_ENCODING, HeaderValue::from_static("base64"));
    }
    Ok(response)
}

/// Answers an `EventSource` that has all data of a closed stream. Only 204 stops it from
/// reconnecting.
fn ended(page: &Page) -> Response {
    let mut response = response::empty(StatusCode::NO_CONTENT);
    response::position(response.headers_mut(), page);
    response::caching(response.headers_mut(), Caching::NoStore, None);
    response
}

/// The timer of a connection: its end, and the comments that it gets while it is idle.
pub(super) struct ConnectionTimer {
    /// The time at which the connection is recycled, even if it is busy.
    deadline: Instant,
    /// Whether the credential expires at the deadline.
    pub(super) expires: bool,
    keep_alive: Duration,
    /// The time of the last event or the last check of the clock.
    pub(super) last: Instant,
    timer: Pin<Box<Sleep>>,
}

/// The result of waiting for the timer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TimerEvent {
    Idle,
    Deadline,
}

impl ConnectionTimer {
    pub(super) fn begin(
        options: &HttpConfig,
        draw: u64,
        now: Instant,
        left: Option<Duration>,
    ) -> Self {
        let lifetime = options.sse_lifetime.min(MAX_WAIT);
        // The jitter in thousandths; this is exact enough.
        let early = lifetime / JITTER / 1000 * u32::try_from(draw % 1000).unwrap_or(0);
        let keep_alive = match options.sse_keep_alive {
            Duration::ZERO => MAX_WAIT,
            time => time.min(MAX_WAIT),
        };
        let lifetime = lifetime - early;
        let expires = left.is_some_and(|left| left < lifetime);
        let deadline = now + left.map_or(lifetime, |left| left.min(lifetime));
        let timer = Box::pin(sleep_until(deadline.min(now + keep_alive)));
        Self { deadline, expires, keep_alive, last: now, timer }
    }

    /// Whether the deadline had passed when the last event was sent. While no event is sent, the
    /// timer detects the end.
    pub(super) fn is_past_deadline(&self) -> bool {
        self.last >= self.deadline
    }

    /// Waits until the connection reaches its end or is idle. Cancellation safe. The timer is only
    /// reset after it has fired, not with each event.
    pub(super) async fn next(&mut self) -> TimerEvent {
        loop {
            self.timer.as_mut().await;
            let now = Instant::now();
            let idle = self.last + self.keep_alive;
            if now >= idle.min(self.deadline) {
                self.last = now;
            }
            if self.is_past_deadline() {
                return TimerEvent::Deadline;
            }
            self.timer.as_mut().reset(self.deadline.min(self.last + self.keep_alive));
            if now >= idle {
                return TimerEvent::Idle;
            }
        }
    }
}

/// The events of one connection.
struct Events {
    keeper: Streamkeeper,
    follower: Follower,
    encoding: DataEncoding,
    outgoing: Outgoing,
    timer: ConnectionTimer,
    lease: Lease,
    cursor: Cursor,
    /// The time of the last check of the cursor.
    cursor_at: Instant,
    /// The offset at which the connection began.
    began: Offset,
    text_buffer: Utf8Buffer,
    queue: VecDeque<Bytes>,
    ended: bool,
    /// Boxed, because most readers have none.
    filter: Option<Box<Filter>>,
    message_offsets: bool,
    offset_cache: OffsetCache,
    _slot: LiveReaderSlot,
}

impl Events {
    fn into_stream(self) -> impl stream::Stream<Item = Result<Bytes, Infallible>> {
        // Boxed, because it is moved with each event.
        stream::unfold(Box::new(self), |mut events| async move {
            let event = events.next().await?;
            Some((Ok(event), events))
        })
    }

    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(event) = self.queue.pop_front() {
                return Some(event);
            }
            if !self.ended && self.timer.is_past_deadline() {
                self.ended = true;
                return Some(if self.timer.expires { EXPIRED } else { RECYCLED });
            }
            if self.ended {
                return self.last();
            }
            let revision = self.keeper.revision();
            let (follower, outgoing) = (&mut self.follower, &mut self.outgoing);
            let page = tokio::select! {
                biased;
                page = outgoing.next(follower) => page,
                event = self.timer.next() => match event {
                    TimerEvent::Idle => return Some(KEEP_ALIVE),
                    TimerEvent::Deadline => continue,
                },
            };
            match page {
                _ if self.lease.has_ended() => {
                    self.ended = true;
                    return Some(EXPIRED);
                }
                Ok(Some(page)) => self.take(page, revision),
                // Closed, deleted, or out of memory: the client's next request gets the reason.
                Ok(None) | Err(_) => self.ended = true,
            }
        }
    }

    /// Queues the events of one page if there is memory for them. Otherwise the page is read again
    /// later. `revision` is that from before the page was read.
    fn take(&mut self, page: Page, revision: Revision) {
        self.outgoing.note(&page);
        let page = match &self.filter {
            Some(filter) => selection::filtered(page, filter, self.message_offsets),
            None if !self.message_offsets => page,
            // All readers that wait for this chunk share it.
            None if page.up_to_date => message_offsets::page(page),
            None => self.offset_cache.page(page, revision),
        };
        let is_text = self.encoding == DataEncoding::Protocol(SseEncoding::Text);
        let is_json = self.encoding == DataEncoding::Protocol(SseEncoding::Json);
        let shared = match page.chunks.as_slice() {
            [shared] if is_json && blank::has_left_out(shared.chunk.batch.payload()) => None,
            [shared] if !is_text || self.text_buffer.is_clean_for(&page) => Some(shared),
            _ => None,
        };
        if !self.outgoing.admit(self.encoding.size(&page), shared) {
            return self.follower.unread(page);
        }
        self.ended = page.closed;
        match shared {
            Some(shared) => self.shared(&page, shared),
            None => self.page(&page),
        }
    }

    /// Queues the events of a page that is the same for all readers at the tail. It is encoded only
    /// once.
    fn shared(&mut self, page: &Page, shared: &SharedChunk) {
        self.text_buffer.advance(page.next_offset);
        let encoding = self.encoding;
        let encode = |chunk: &Chunk| encoding.event(&[chunk.batch.payload().clone()]);
        let control = self.control(page.next_offset, page.up_to_date, page.closed);
        if shared.chunk.batch.payload().len() <= MAX_JOINED_BYTES {
            let joined = |chunk: &Chunk| control_event_after(&encode(chunk), &control);
            self.queue.push_back(shared.encoded(Some(control), joined));
        } else {
            let data = shared.encoded(None, encode);
            self.queue.push_back(self.outgoing.attach_permit(data));
            self.queue.push_back(control_event(&control));
        }
    }

    /// Queues the events of one page: its data, then the reader's position.
    fn page(&mut self, page: &Page) {
        let (data, position) = match self.encoding {
            DataEncoding::Protocol(SseEncoding::Text) => self.text(page),
            // Data that is not UTF-8 can be split anywhere.
            _ => {
                let stored = Some(page.stored()).filter(|stored| !stored.is_empty());
                (stored.map(|stored| self.encoding.event(&stored)), page.next_offset)
            }
        };
        let data = data.unwrap_or_default();
        let up_to_date = page.up_to_date && position == page.next_offset;
        let control = self.control(position, up_to_date, page.closed);
        if data.len() <= MAX_JOINED_BYTES {
            self.queue.push_back(control_event_after(&data, &control));
        } else {
            self.queue.push_back(self.outgoing.attach_permit(data));
            self.queue.push_back(control_event(&control));
        }
    }

    /// Text is split only between characters: a message that ends inside a character waits for the
    /// next one.
    fn text(&mut self, page: &Page) -> (Option<Bytes>, Offset) {
        let text = if self.text_buffer.is_clean_for(page) {
            self.text_buffer.advance(page.next_offset);
            page.stored()
        } else {
            self.text_buffer.add(page).unwrap_or_default()
        };
        let data = (!text.is_empty()).then(|| data_event(SseEncoding::Text, &text));
        (data, self.text_buffer.position())
    }

    fn control(&mut self, next_offset: Offset, up_to_date: bool, closed: bool) -> Control {
        let now = Instant::now();
        self.timer.last = now;
        // Within a connection, the cursor only follows the clock, in steps of many seconds.
        if now.duration_since(self.cursor_at) >= CURSOR_CHECK_INTERVAL {
            self.cursor = self.cursor.max(Cursor::next(self.keeper.now(), None, 0));
            self.cursor_at = now;
        }
        let cursor = (!closed).then_some(self.cursor);
        Control { next_offset, cursor, up_to_date, closed }
    }

    /// Returns the text that is held back at the end of a connection, if the connection could send
    /// nothing else. Invalid bytes are replaced, because text that is never completed must not
    /// block its readers forever. In all other cases the next connection reads the text as a whole,
    /// from the last control event on.
    fn last(&mut self) -> Option<Bytes> {
        if self.text_buffer.position() != self.began {
            return None;
        }
        let text = self.text_buffer.flush()?;
        let position = self.text_buffer.position();
        let control = self.control(position, false, false);
        self.queue.push_back(control_event(&control));
        Some(data_event(SseEncoding::Text, &text))
    }
}
