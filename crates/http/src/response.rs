//! The responses to reads: headers, caching and body of a page.

mod segments;

use std::convert::Infallible;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::StatusCode;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderMap, HeaderName, HeaderValue,
};
use http::request::Parts;
use http_body::Frame;
use http_body_util::StreamBody;
use streamkeeper::{ContentType, Expiry, Metadata, Offset, Page, ReadFrom, StreamName};
use streamkeeper_protocol::{ETag, blank, json};
use streamkeeper_storage::Revision;

use self::segments::JOINED_BYTES;
use crate::fairness::budget::MemoryPermit;
use crate::request::authorization::Authorization;
use crate::{Api, CacheVisibility, header};

/// Proxies that buffer would delay live data.
pub(crate) const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The usual `max-age` and `stale-while-revalidate` of a page, in seconds.
const FRESH_SECONDS: u64 = 60;
const STALE_SECONDS: u64 = 300;

/// The cacheability of a response (section 10.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caching {
    /// Immutable while the stream exists, which is at least this number of seconds.
    History(CacheVisibility, u64),
    /// The same for shared caches, at a URL that names other streams for some credentials.
    PerCredential(u64),
    /// The next response may differ.
    NoStore,
}

impl Caching {
    /// The caching of a page before the tail: no longer than the stream exists.
    pub(crate) async fn history(
        api: &Api,
        name: &StreamName,
        authorization: &Authorization,
    ) -> Self {
        // The stream may have ended since the page was read.
        let Ok(Metadata { expiry, .. }) = api.keeper.metadata(name).await else {
            return Self::NoStore;
        };
        let seconds = match expiry {
            Expiry::Never => u64::MAX,
            Expiry::Ttl(ttl) => ttl.seconds(),
            Expiry::At(at) => at.since(api.keeper.now()).as_secs(),
        };
        let varies = || api.authorizer.as_ref().is_some_and(|one| one.has_name_prefixes());
        match authorization.cache(name, &api.options) {
            _ if seconds == 0 => Self::NoStore,
            CacheVisibility::Public if varies() => Self::PerCredential(seconds),
            visibility => Self::History(visibility, seconds),
        }
    }

    pub(crate) fn header(self) -> HeaderValue {
        let (visibility, seconds) = match self {
            Self::History(CacheVisibility::Public, seconds) | Self::PerCredential(seconds) => {
                ("public", seconds)
            }
            Self::History(CacheVisibility::Private, seconds) => ("private", seconds),
            Self::NoStore => return HeaderValue::from_static("no-store"),
        };
        let fresh = seconds.min(FRESH_SECONDS);
        let stale = (seconds - fresh).min(STALE_SECONDS);
        header::value(format!("{visibility}, max-age={fresh}, stale-while-revalidate={stale}"))
    }
}

/// The entity tag of a page. It depends on the start and end of the page, on the closure of the
/// stream, and on the revision from before the page was read.
pub(crate) fn etag(page: &Page, revision: Revision) -> ETag {
    ETag::new(page.id, page.start, page.next_offset, page.closed).revised(revision.get())
}

/// 200 with the number and the size of the messages that a request has removed.
pub(crate) fn removed(messages: u64, bytes: u64) -> Response {
    let mut response = empty(StatusCode::OK);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    *response.body_mut() = Body::from(format!("{{\"messages\":{messages},\"bytes\":{bytes}}}"));
    response
}

/// The request's `HeaderMap`, cleared and reused for the response. The connection reuses it for its
/// next request, so headers need no allocation.
#[derive(Default)]
pub(crate) struct ReusedHeaders(HeaderMap);

impl ReusedHeaders {
    /// Takes the header map of a request that has been parsed. The rest of its head is dropped.
    pub(crate) fn of(request: Parts) -> Self {
        let mut headers = request.headers;
        headers.clear();
        Self(headers)
    }

    /// Creates a response without headers.
    pub(crate) fn response(self, status: StatusCode, body: Body) -> Response {
        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = self.0;
        response
    }
}

/// An empty response.
pub(crate) fn empty(status: StatusCode) -> Response {
    ReusedHeaders::default().response(status, Body::empty())
}

/// 304, for a page that the client already has.
pub(crate) fn not_modified(page: &Page) -> Response {
    let mut response = empty(StatusCode::NOT_MODIFIED);
    // Caches add it to a page that they have stored without it.
    protect(response.headers_mut(), &page.content_type);
    position(response.headers_mut(), page);
    response
}

/// A response to HEAD. It has no content length, because that would be the length of another
/// response.
pub(crate) fn head(status: StatusCode) -> Response {
    let unknown = StreamBody::new(stream::empty::<Result<Frame<Bytes>, Infallible>>());
    ReusedHeaders::default().response(status, Body::new(unknown))
}

/// 200 with the messages of a page.
pub(crate) fn page(page: &Page, body: Body, reused: ReusedHeaders) -> Response {
    let mut response = reused.response(StatusCode::OK, body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, header::content_type(&page.content_type));
    protect(headers, &page.content_type);
    position(headers, page);
    response
}

/// Keeps browsers from running data of this type with the rights of the server's own pages.
pub(crate) fn protect(headers: &mut HeaderMap, content_type: &ContentType) {
    if is_active(content_type) {
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
}

/// The messages of a page, together with the memory permit that was reserved for them.
pub(crate) fn messages(page: &Page, permit: Option<MemoryPermit>) -> Body {
    let is_json = page.content_type.is_json();
    let stored = match permit {
        Some(permit) => permit.attach_to(page.stored()),
        None if page.size() <= JOINED_BYTES && (is_json || page.chunks.len() > 1) => {
            return Body::from(joined(page, is_json));
        }
        None => page.stored(),
    };
    segments::body(framed(stored, is_json))
}

/// The messages of a page as they are sent, in pieces.
pub(crate) fn pieces(page: &Page) -> Vec<Bytes> {
    framed(page.stored(), page.content_type.is_json())
}

fn framed(stored: Vec<Bytes>, is_json: bool) -> Vec<Bytes> {
    if is_json { json::wrap(&stored) } else { stored }
}

/// The messages in one piece: a copy costs less than passing on many pieces.
fn joined(page: &Page, is_json: bool) -> Vec<u8> {
    let mut body = Vec::with_capacity(page.size() + 2);
    if is_json {
        body.push(b'[');
    }
    for shared in &page.chunks {
        body.extend_from_slice(shared.chunk.batch.payload());
    }
    if is_json {
        if blank::has_left_out(&body) {
            body = blank::without_left_out(&body.into()).into();
        }
        // Each message is stored with the comma that separates it from the next.
        body.pop_if(|last| *last == b',');
        body.push(b']');
    }
    body
}

/// Whether a browser might run the content of a stream of this type: documents with scripts, and
/// all types that are not known to be safe. The writers of streams are not the authors of the
/// server's own pages.
fn is_active(content_type: &ContentType) -> bool {
    const INERT: &[&str] = &[
        "text/plain",
        "text/csv",
        "text/markdown",
        "application/json",
        "application/octet-stream",
        "application/ndjson",
        "application/x-ndjson",
    ];
    // Browsers read a value with a comma as a list, and use its last type.
    content_type.as_static().is_none()
        && (content_type.as_str().contains(',')
            || !INERT.contains(&content_type.essence().as_str()))
}

/// Adds the reader's position after a page.
pub(crate) fn position(headers: &mut HeaderMap, page: &Page) {
    headers.insert(header::STREAM_NEXT_OFFSET, header::offset(page.next_offset));
    if page.up_to_date {
        headers.insert(header::STREAM_UP_TO_DATE, header::TRUE);
    }
    if page.closed {
        headers.insert(header::STREAM_CLOSED, header::TRUE);
    }
}

/// Adds the start of a page for readers that count back from the tail. They need it to read further
/// back.
pub(crate) fn start(headers: &mut HeaderMap, from: ReadFrom, start: Offset) {
    if from.counts_back() {
        headers.insert(header::STREAM_START_OFFSET, header::offset(start));
    }
}

/// Adds the current metadata of a stream. Only for HEAD, because it would make every small read
/// slower.
pub(crate) fn metadata(headers: &mut HeaderMap, metadata: &Metadata) {
    headers.insert(header::STREAM_CREATED_AT, header::value(metadata.created_at.to_rfc3339()));
    if let Some(count) = metadata.message_count {
        headers.insert(header::STREAM_MESSAGE_COUNT, header::value(count));
    }
    headers.insert(header::STREAM_BYTES, header::value(metadata.bytes));
}

/// Adds the limits of a stream.
pub(crate) fn limits(headers: &mut HeaderMap, metadata: &Metadata) {
    if metadata.folded {
        headers.insert(header::STREAM_FOLD, HeaderValue::from_static("key"));
    }
    if let Some(limit) = metadata.size_limit {
        headers.insert(header::STREAM_MAX_BYTES, header::value(limit));
    }
    let retention = &metadata.retention;
    if let Some(age) = retention.max_age {
        headers.insert(header::STREAM_RETENTION_MAX_AGE, header::value(age));
    }
    if let Some(messages) = retention.max_messages {
        headers.insert(header::STREAM_RETENTION_MAX_MESSAGES, header::value(messages));
    }
    if let Some(bytes) = retention.max_bytes {
        headers.insert(header::STREAM_RETENTION_MAX_BYTES, header::value(bytes));
    }
}

/// Adds the caching headers of a page and its entity tag.
pub(crate) fn caching(headers: &mut HeaderMap, caching: Caching, etag: Option<ETag>) {
    headers.insert(CACHE_CONTROL, caching.header());
    if let Caching::PerCredential(_) = caching {
        header::add_vary(headers, "Authorization, Cookie");
    }
    if let Some(etag) = etag {
        headers.insert(ETAG, header::etag(etag));
    }
}
