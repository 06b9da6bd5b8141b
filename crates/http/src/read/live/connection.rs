//! The connection of a live reader. It owns what all modes have in common: the reader's slot, the
//! validity of its credential, keep-alive comments and its lifetime.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use streamkeeper::server::{Follower, Reservation, ServerExt};
use streamkeeper::{Page, StreamName, Unavailable};
use tokio::time::{Instant, Sleep, sleep_until};

use super::LiveReaderSlot;
use crate::config::MAX_WAIT;
use crate::read::render::Renderer;
use crate::request::authorization::lapsed;
use crate::request::lease::Lease;
use crate::request::query::Projection;
use crate::request::target::Target;
use crate::response::vary_by_credential;
use crate::{Api, CacheVisibility, LiveEnd, Problem};

/// Proxies that buffer would delay live data.
const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The random part of a connection's lifetime: up to 1/10 of it.
const JITTER: u32 = 10;

/// The comment that an idle connection gets. Readers ignore it, because it is not an event.
const KEEP_ALIVE: Bytes = Bytes::from_static(b": keep-alive\n\n");

/// The last lines of a connection that reached its lifetime. An `EventSource` then reconnects at
/// once instead of after seconds; other clients ignore them.
const RECYCLED: Bytes = Bytes::from_static(b": end of lifetime\nretry: 100\n\n");

/// The first lines for an `EventSource` that reconnects. They restore the usual delay, for when the
/// server is unreachable.
pub(super) const RECONNECTED: Bytes = Bytes::from_static(b": reconnected\nretry: 3000\n\n");

/// The last event of a connection whose credential has expired or was revoked. Readers skip events
/// that they do not know; their next request gets 401.
const EXPIRED: Bytes =
    Bytes::from_static(b"event: expired\ndata:{\"code\":\"credential_expired\"}\n\n");

/// The id of the last event that a reconnecting `EventSource` has received.
pub(in crate::read) fn last_event_id(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let id = headers.get("last-event-id").filter(|id| !id.is_empty())?;
    Some(String::from_utf8_lossy(id.as_bytes()))
}

/// The part of a live read that differs between the modes.
pub(super) trait Source: Send + 'static {
    /// Waits for news, and passes them to the connection. Cancel safe.
    fn advance(&mut self, to: &mut Connection) -> impl Future<Output = Result<(), End>> + Send;

    /// The comment for an idle connection, if the data may be interrupted here.
    fn keep_alive(&self) -> Option<Bytes> {
        Some(KEEP_ALIVE)
    }

    /// Sends data that was held back, at the end of a connection.
    fn flush(&mut self, _: &mut Connection) {}
}

/// The reason why a connection ends.
pub(super) enum End {
    /// The source has nothing more for this connection.
    Complete,
    Lifetime,
    /// The credential has expired or was revoked.
    Expired,
    /// The stream was deleted, or the server shuts down.
    Failed(Box<Problem>),
}

impl<E: Into<Problem>> From<E> for End {
    fn from(error: E) -> Self {
        Self::Failed(Box::new(error.into()))
    }
}

/// A rendered page, with its memory if it is large.
pub(super) struct LivePage {
    pub(super) page: Page,
    pub(super) memory: PageMemory,
}

/// The memory of a page. A large page is one message, which its readers share.
pub(super) struct PageMemory(Option<Arc<Reservation>>);

impl PageMemory {
    pub(super) fn is_large(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the page as it is sent, which holds the memory until the client has received it.
    /// Readers with the same `variant` share the encoding of a large page.
    pub(super) fn encoded(self, variant: u64, encode: impl FnOnce() -> Bytes) -> Bytes {
        match self.0 {
            Some(reservation) => reservation.encoded(variant, encode),
            None => encode(),
        }
    }
}

/// The data for one reader. It holds one event at most: while the socket is full, nothing is read.
pub(super) struct Connection {
    pub(super) renderer: Renderer,
    /// Whether more history follows. Other tasks then get a turn first.
    pub(super) is_behind: bool,
    queue: VecDeque<Bytes>,
    lease: Lease,
    end: Option<Arc<LiveEnd>>,
    _slot: LiveReaderSlot,
}

impl Connection {
    /// Admits the reader of a stream, or of many. Call it before any message is read.
    pub(super) fn open(
        api: &Arc<Api>,
        target: &Target,
        stream: Option<&StreamName>,
        projection: Projection,
    ) -> Result<Self, Problem> {
        Ok(Self {
            _slot: api.live_readers.admit(&api.keeper, stream)?,
            renderer: Renderer::new(api, projection),
            lease: Lease::new(api, &target.authorization),
            end: LiveEnd::of(&target.request),
            is_behind: false,
            // A reader at the tail never has more.
            queue: VecDeque::with_capacity(1),
        })
    }

    /// Waits for the next page of a stream, and renders it. Cancel safe.
    pub(super) async fn read(&mut self, follower: &mut Follower) -> Result<LivePage, Problem> {
        let page = follower.next().await?.ok_or(Unavailable::ShuttingDown)?;
        Ok(self.render(page))
    }

    pub(super) fn render(&mut self, mut page: Page) -> LivePage {
        self.is_behind = !page.up_to_date;
        let reservation = Reservation::take(&mut page.chunks);
        let page = self.renderer.page(page);
        self.renderer.revision = self.renderer.api.keeper.revision();
        LivePage { memory: PageMemory(reservation.filter(|_| !page.chunks.is_empty())), page }
    }

    /// Queues data.
    pub(super) fn send(&mut self, data: Bytes) {
        self.queue.push_back(data);
    }

    /// Waits until the source may read on. Cancel safe.
    async fn wait(&mut self) {
        if self.is_behind {
            // Boxed, because a reader at the tail does not wait.
            Box::pin(self.renderer.api.budget.yield_now()).await;
            self.is_behind = false;
        }
    }

    /// Responds with server-sent events. `begun` is the result of the source's first step.
    pub(super) fn events(self, source: impl Source, begun: Result<(), End>) -> Response {
        let Api { options, keeper, .. } = &*self.renderer.api;
        let lifetime = options.sse_lifetime.min(MAX_WAIT);
        // The jitter in thousandths; this is exact enough.
        let early = lifetime / JITTER / 1000 * (keeper.random() % 1000) as u32;
        let keep_alive = Some(options.sse_keep_alive).filter(|idle| !idle.is_zero());
        let may_have_login =
            options.cache == CacheVisibility::Private || self.renderer.api.authorizer().is_some();
        let mut response = self.respond(source, begun, keep_alive, Some(lifetime - early));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, no-transform"));
        // Browsers store the events despite `no-cache`, and reuse them if a page asks for its cache.
        if may_have_login {
            vary_by_credential(headers);
        }
        response
    }

    /// Responds with the data of a source. A body without a `lifetime` ends properly only when the
    /// source is complete; otherwise it is aborted, so that the client notices.
    pub(super) fn respond(
        self,
        source: impl Source,
        begun: Result<(), End>,
        keep_alive: Option<Duration>,
        lifetime: Option<Duration>,
    ) -> Response {
        let now = Instant::now();
        let keep_alive = keep_alive.unwrap_or(MAX_WAIT).min(MAX_WAIT);
        let mut body = Box::new(LiveBody {
            connection: self,
            source,
            keep_alive,
            idle_at: now + keep_alive,
            deadline: lifetime.map(|lifetime| now + lifetime),
            timer: Box::pin(sleep_until(now)),
            ended: None,
        });
        body.set_timer(now);
        body.end_if(begun);
        let pieces = stream::try_unfold(body, |mut body| async move {
            Ok::<_, axum::Error>(body.next().await?.map(|piece| (piece, body)))
        });
        let mut response = Response::new(Body::from_stream(pieces));
        response.headers_mut().insert(X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
        response
    }
}

/// A connection with its source and its clock.
struct LiveBody<S> {
    connection: Connection,
    source: S,
    keep_alive: Duration,
    /// The time of the next comment, unless data is sent before.
    idle_at: Instant,
    /// The time at which an event stream is recycled, even if it is busy.
    deadline: Option<Instant>,
    /// Only set again after it has fired, not with each event.
    timer: Pin<Box<Sleep>>,
    /// The end of the body after the queued data.
    ended: Option<Result<(), Box<Problem>>>,
}

impl<S: Source> LiveBody<S> {
    async fn next(&mut self) -> Result<Option<Bytes>, axum::Error> {
        loop {
            if let Some(data) = self.connection.queue.pop_front() {
                return Ok(Some(data));
            }
            if let Some(ended) = self.ended.take() {
                return ended.map(|()| None).map_err(|problem| problem.abort());
            }
            let Self { connection, source, timer, .. } = self;
            let end = connection.end.clone();
            let advance = async {
                connection.wait().await;
                source.advance(connection).await
            };
            let advanced = tokio::select! {
                biased;
                advanced = advance => advanced,
                () = timer.as_mut() => Ok(()),
                () = LiveEnd::wait(end.as_deref()) => Ok(()),
            };
            let checked = self.check(advanced);
            self.end_if(checked);
        }
    }

    /// Applies the credential and the clock after a step of the source, or when the timer fires.
    fn check(&mut self, advanced: Result<(), End>) -> Result<(), End> {
        let now = Instant::now();
        let queue = &mut self.connection.queue;
        if self.connection.lease.has_ended() {
            queue.clear();
            return Err(End::Expired);
        }
        advanced?;
        if self.connection.end.as_deref().is_some_and(LiveEnd::has_begun) {
            return Err(Unavailable::ShuttingDown.into());
        }
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(End::Lifetime);
        }
        if !queue.is_empty() {
            self.idle_at = now + self.keep_alive;
        } else if self.idle_at <= now {
            self.idle_at = now + self.keep_alive;
            queue.extend(self.source.keep_alive().filter(|_| self.keep_alive < MAX_WAIT));
        }
        if self.timer.deadline() <= now {
            self.set_timer(now);
        }
        Ok(())
    }

    fn set_timer(&mut self, now: Instant) {
        let ends = self.deadline.into_iter().chain(self.connection.lease.next_check(now));
        self.timer.as_mut().reset(ends.fold(self.idle_at, Instant::min));
    }

    fn end_if(&mut self, result: Result<(), End>) {
        let Err(end) = result else { return };
        self.ended = Some(Ok(()));
        match (end, self.deadline) {
            (End::Expired, None) => self.ended = Some(Err(Box::new(lapsed()))),
            (End::Failed(problem), None) => self.ended = Some(Err(problem)),
            (End::Expired, Some(_)) => self.connection.send(EXPIRED),
            (End::Lifetime, _) => {
                self.source.flush(&mut self.connection);
                self.connection.send(RECYCLED);
            }
            // The client's next request gets the reason.
            (End::Failed(problem), Some(_)) => {
                problem.log_end_of_events();
                self.source.flush(&mut self.connection);
            }
            (End::Complete, _) => self.source.flush(&mut self.connection),
        }
    }
}
