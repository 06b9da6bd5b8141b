//! Pages: the responses to catch-up reads (section 5.6) and to long-polls.

mod body;
pub(crate) mod granted;
mod gzip;
mod kept;
mod lines;
mod pieces;
mod selected;

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use http::{StatusCode, Version};
use streamkeeper::server::{PageReader, Reservation, ServerExt, Stamp};
use streamkeeper::{Page, ReadFrom, StreamName};
use streamkeeper_protocol::ETag;
use streamkeeper_scheduling::yield_once;

pub use self::body::FilePage;
use self::gzip::{GZIP, Gzip};
pub use self::kept::FileCopy;
pub use self::pieces::{PagePiece, PagePieces};
use super::render::Renderer;
use crate::fairness::budget::{Form, SMALL_BYTES};
use crate::request::authorization::Authorization;
use crate::request::condition::Conditions;
use crate::request::lease::Lease;
use crate::request::query::Query;
use crate::request::target::Target;
use crate::response::{self, Caching};
use crate::{Api, Operation, Problem, header};

/// The limit of a page with `page-size=all`. No stream reaches it, and adding it to a position
/// cannot overflow.
const UNPAGED_BYTES: u64 = u64::MAX / 2;

/// Answers a catch-up read that need not wait: its page is small, in memory, and reaches the tail.
///
/// # Errors
///
/// It has to wait, so [`handle`] answers it.
pub(crate) fn try_now(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    query: &Query,
) -> Result<Result<Response, Problem>, Box<Target>> {
    let renderer = Renderer::new(api, query.projection.clone());
    let is_plain = !renderer.selects() && query.message.is_none() && !query.lists_epochs;
    if target.operation != Operation::Read || !is_plain {
        return Err(target);
    }
    let most = query.page_bytes.unwrap_or(u64::MAX).min(api.options.page_bytes);
    match api.keeper.page_at_hand(name, query.from(), most.min(kept::MIN_PAGE_BYTES)) {
        Some(Ok(page)) if query.has_whole_lines && !lines::is_fitted(&page, query.from()) => {
            Err(target)
        }
        Some(Ok(page)) if page.size() as u64 <= SMALL_BYTES => {
            let read = PageRead::new(renderer, target, query);
            let open = read.whole(page);
            Ok(read.respond(open, Caching::NoStore))
        }
        Some(Err(error)) => Ok(Err(error.into())),
        _ => Err(target),
    }
}

/// Answers a catch-up read.
pub(super) async fn handle(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    query: &Query,
) -> Result<Response, Problem> {
    // An append passes through the runtime's queue several times, and would wait for all loads each
    // time. With two passes for a load, it waits for half of them.
    yield_once().await;
    let mut read = PageRead::new(Renderer::new(api, query.projection.clone()), target, query);
    let open = read.open(name, query.from()).await?;
    let caching = if open.page.up_to_date {
        // The next append changes the page.
        Caching::NoStore
    } else {
        Caching::history(api, name, &read.authorization).await
    };
    read.respond(open, caching)
}

/// A request for a page, without its head, which would keep the connection's read buffer in memory.
pub(super) struct PageRead {
    pub(super) renderer: Renderer,
    pub(super) authorization: Authorization,
    /// Maximum number of message bytes.
    pub(super) most: u64,
    from: ReadFrom,
    is_live: bool,
    has_whole_lines: bool,
    accepts_gzip: bool,
    conditions: Conditions,
    version: Version,
}

/// A rendered page whose beginning and end are known.
pub(super) struct OpenPage {
    pub(super) page: Page,
    /// The messages of a large page; `page` then has none.
    pub(super) large: Option<Box<PagePieces>>,
}

impl PageRead {
    pub(super) fn new(renderer: Renderer, target: Box<Target>, query: &Query) -> Self {
        let options = &renderer.api.options;
        let is_live = target.operation.is_live_read();
        let most = if is_live {
            options.live_page_bytes()
        } else if query.is_unpaged {
            UNPAGED_BYTES
        } else {
            options.page_bytes
        };
        let most = most.min(query.page_bytes.unwrap_or(u64::MAX));
        Self {
            most,
            has_whole_lines: query.has_whole_lines && lines::apply_to(most),
            from: query.from(),
            is_live,
            accepts_gzip: !is_live && gzip::is_accepted(target.headers()),
            conditions: Conditions::of(target.headers(), is_live),
            version: target.request.version,
            authorization: target.authorization,
            renderer,
        }
    }

    /// Renders a page that was read whole. It is small, or one message.
    pub(super) fn whole(&self, mut page: Page) -> OpenPage {
        let reservation = Reservation::take(&mut page.chunks);
        let mut page = self.renderer.page(page);
        if reservation.is_none() || page.chunks.is_empty() {
            return OpenPage { page, large: None };
        }
        let data = pieces::reserved(std::mem::take(&mut page.chunks), reservation);
        self.large(PagePieces::new(&self.renderer, page, data, None))
    }

    /// Opens a page. Begins again if messages of the stream are erased meanwhile.
    pub(super) async fn open(
        &mut self,
        name: &StreamName,
        from: ReadFrom,
    ) -> Result<OpenPage, Problem> {
        let mut search_time = selected::MAX_TIME;
        loop {
            let (open, stamp) = self.open_once(name, from, search_time).await?;
            let keeper = &self.renderer.api.keeper;
            if keeper.is_current(name, &stamp).await? {
                return Ok(open);
            }
            self.renderer.revision = keeper.revision();
            // A series of erasures would overtake each long search.
            search_time = Duration::ZERO;
        }
    }

    async fn open_once(
        &mut self,
        name: &StreamName,
        from: ReadFrom,
        search_time: Duration,
    ) -> Result<(OpenPage, Stamp), Problem> {
        if !self.renderer.selects() {
            let reader = self.renderer.reader(Form::Page).open_page(name, from, self.most).await?;
            let stamp = reader.stamp();
            if self.has_whole_lines && reader.has_lines() {
                // The cached blocks of compressed pages consist of whole messages.
                self.accepts_gzip = false;
                return Ok((
                    self.large(Box::pin(lines::open(&self.renderer, reader)).await?),
                    stamp,
                ));
            }
            if !reader.is_folded() {
                return Ok((self.open_all(name, reader).await?, stamp));
            }
        }
        let read =
            selected::read(&mut self.renderer, name, from, self.most, self.is_live, search_time);
        let (pieces, stamp) = Box::pin(read).await?;
        Ok((self.large(pieces), stamp))
    }

    /// Opens a page of all messages.
    async fn open_all(
        &self,
        name: &StreamName,
        mut reader: PageReader,
    ) -> Result<OpenPage, Problem> {
        // The blocks of compressed pages are cached instead.
        let is_plain = |page: &Page| !self.accepts_gzip || !self.may_compress(page, reader.left());
        let expected = reader.to_tail().filter(is_plain);
        if let Some(kept) = expected.as_ref().and_then(|page| kept::get(&self.renderer, name, page))
        {
            return Ok(self.large(kept));
        }
        // The page begins earlier than expected if the offset is inside a message.
        let start = expected.map(|page| page.start);
        if reader.left() <= SMALL_BYTES {
            let open = self.whole(reader.whole().await?);
            if start == Some(open.page.start) {
                kept::loaded(&self.renderer, &open.page);
            }
            return Ok(open);
        }
        let mut page = pieces::begin(&self.renderer.api, &mut reader).await?;
        let reservation;
        (page.chunks, reservation) = pieces::read(&self.renderer, &page, &mut reader).await?;
        if start == Some(page.start) && reader.left() == 0 {
            kept::loaded(&self.renderer, &page);
        }
        let data = pieces::reserved(std::mem::take(&mut page.chunks), reservation);
        Ok(self.large(PagePieces::new(&self.renderer, page, data, Some(reader))))
    }

    fn large(&self, mut pieces: PagePieces) -> OpenPage {
        pieces.lease = Lease::new(&self.renderer.api, &self.authorization);
        OpenPage { page: pieces.page.clone(), large: Some(Box::new(pieces)) }
    }

    /// Whether a page of this size is compressed for clients that accept it.
    fn may_compress(&self, page: &Page, bytes: u64) -> bool {
        !self.is_live && gzip::may_apply(&self.renderer.api.options, &page.content_type, bytes)
    }

    /// 200 with the messages of a page, or 304.
    pub(super) fn respond(self, open: OpenPage, caching: Caching) -> Result<Response, Problem> {
        let OpenPage { page, mut large } = open;
        let selected = large.as_ref().filter(|_| self.renderer.selects()).and_then(|it| it.length);
        let bytes = selected.unwrap_or(page.next_offset.position() - page.start.position());
        let may_compress = self.may_compress(&page, bytes);
        let gzip = (may_compress && self.accepts_gzip).then(|| Gzip::new(&self.renderer, &page));
        // The page of `offset=now` differs each time, so it has no entity tag (section 8).
        let has_tag =
            !matches!((self.from, self.is_live), (ReadFrom::Now, _) | (ReadFrom::Last(_), true));
        let etag = has_tag.then(|| {
            let etag = ETag::new(page.id, page.start, page.next_offset, page.closed);
            let etag = etag.revised(self.renderer.revision.get());
            if gzip.is_some() { etag.encoded(GZIP) } else { etag }
        });
        let mut response = response::empty(StatusCode::OK);
        response.headers_mut().reserve(response::USUAL_HEADERS);
        if self.conditions.check(etag.as_ref())? {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        } else {
            response.headers_mut().insert(CONTENT_TYPE, header::content_type(&page.content_type));
            if gzip.is_some() {
                response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static(GZIP));
            }
            if let Some(large) = &mut large {
                large.count_if_small(self.version)?;
            }
            let keep = |body| self.renderer.api.budget.try_keep(self.version, body);
            *response.body_mut() = match (large, gzip) {
                (None, None) => keep(joined(&page))?.into(),
                (None, Some(gzip)) => keep(gzip.whole(joined(&page)))?.into(),
                (Some(large), None) => body::offer(large, response.extensions_mut()),
                (Some(large), Some(gzip)) => body::compressed(large, gzip),
            };
        }
        let headers = response.headers_mut();
        // Also in 304: caches add it to a page that they have stored without it.
        response::protect(headers, &page.content_type);
        response::position(headers, &page);
        if etag.is_none() {
            // Clients recognize Streamkeeper by the incarnation, which other pages have in their tag.
            headers.insert(header::STREAM_INCARNATION, header::value(page.id));
        }
        response::caching(headers, caching, etag);
        if may_compress && caching != Caching::NoStore {
            header::add_vary(headers, "Accept-Encoding");
        }
        response::start(headers, self.from, page.start);
        Ok(response)
    }
}

impl OpenPage {
    /// Whether the page is known to have no messages.
    pub(super) fn is_empty(&self) -> bool {
        self.large.as_ref().map_or(self.page.chunks.is_empty(), |large| large.is_empty())
    }
}

/// The messages of a small page in one piece: a copy costs less than passing on many pieces.
fn joined(page: &Page) -> Bytes {
    let is_json = page.content_type.is_json();
    if let ([only], false) = (&page.chunks[..], is_json) {
        return only.chunk.batch.payload().clone();
    }
    let mut body = Vec::with_capacity(page.size() + 2);
    body.extend(is_json.then_some(b'['));
    for shared in &page.chunks {
        body.extend_from_slice(shared.chunk.batch.payload());
    }
    if is_json {
        // Each message is stored with the comma that separates it from the next.
        body.pop_if(|last| *last == b',');
        body.push(b']');
    }
    body.into()
}
