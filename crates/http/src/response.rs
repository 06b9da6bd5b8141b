//! The parts that many responses have: positions, caching, and protection of browsers.

use std::convert::Infallible;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::StatusCode;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderMap, HeaderValue,
};
use streamkeeper::{ContentType, Expiry, Metadata, Offset, Page, ReadFrom, StreamName};
use streamkeeper_protocol::ETag;

use crate::request::authorization::Authorization;
use crate::{Api, CacheVisibility, header};

/// The usual `max-age` and `stale-while-revalidate` of a page, in seconds.
const FRESH_SECONDS: u64 = 60;
const STALE_SECONDS: u64 = 300;

/// The cacheability of a response (section 10.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caching {
    /// The same for all senders, and immutable while the stream exists, which is at least this
    /// number of seconds.
    Shared(u64),
    /// Immutable too, at a URL whose response may depend on the sender's credentials.
    PerCredential(CacheVisibility, u64),
    /// The response depends on a credential that `Vary` cannot name. A browser may store it, but
    /// must ask the server before each use.
    Revalidated,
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
        let visibility = authorization.cache(name, &api.options);
        let is_private = visibility == CacheVisibility::Private;
        let is_personal = authorization.affects_pages(name);
        // `Vary` keeps a browser from showing the page to the next user who logs in.
        if seconds == 0 {
            Self::NoStore
        } else if is_private && is_personal && authorization.is_of_connection() {
            Self::Revalidated
        } else if is_private || is_personal {
            Self::PerCredential(visibility, seconds)
        } else {
            Self::Shared(seconds)
        }
    }

    pub(crate) fn header(self) -> HeaderValue {
        let (visibility, seconds) = match self {
            Self::Shared(seconds) => (CacheVisibility::Public, seconds),
            Self::PerCredential(visibility, seconds) => (visibility, seconds),
            Self::Revalidated => return HeaderValue::from_static("private, no-cache"),
            Self::NoStore => return HeaderValue::from_static("no-store"),
        };
        let visibility = match visibility {
            CacheVisibility::Public => "public",
            CacheVisibility::Private => "private",
        };
        let fresh = seconds.min(FRESH_SECONDS);
        let stale = (seconds - fresh).min(STALE_SECONDS);
        header::value(format!("{visibility}, max-age={fresh}, stale-while-revalidate={stale}"))
    }
}

/// A response with a JSON body, which caches do not store.
pub(crate) fn json(status: StatusCode, body: impl Into<Bytes>) -> Response {
    let mut response = with_body(status, Body::from(body.into()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(CACHE_CONTROL, Caching::NoStore.header());
    response
}

/// 200 with the number and the size of the messages that a request has removed.
pub(crate) fn removed(messages: u64, bytes: u64) -> Response {
    json(StatusCode::OK, format!("{{\"messages\":{messages},\"bytes\":{bytes}}}"))
}

/// A response without headers.
fn with_body(status: StatusCode, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
}

/// Room for the headers of a page, including those of CORS, so that their map does not grow.
pub(crate) const USUAL_HEADERS: usize = 13;

/// An empty response.
pub(crate) fn empty(status: StatusCode) -> Response {
    with_body(status, Body::empty())
}

/// 204 for a read that has no messages now.
pub(crate) fn no_content() -> Response {
    let mut response = empty(StatusCode::NO_CONTENT);
    response.headers_mut().insert(CACHE_CONTROL, Caching::NoStore.header());
    response
}

/// A response to HEAD. It has no content length, because that would be the length of another
/// response.
pub(crate) fn head(status: StatusCode) -> Response {
    let unknown = Body::from_stream(stream::empty::<Result<Bytes, Infallible>>());
    with_body(status, unknown)
}

/// Keeps browsers from running data of this type with the rights of the server's own pages.
pub(crate) fn protect(headers: &mut HeaderMap, content_type: &ContentType) {
    if is_active(content_type) {
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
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
    if let Some(common) = content_type.as_static() {
        return !INERT.contains(&common);
    }
    // Browsers read a value with a comma as a list, and use its last type.
    content_type.as_str().contains(',') || !INERT.contains(&content_type.essence().as_str())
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

/// Adds the start of a page for readers that cannot know it. Those that count back from the tail
/// need it to read further back. Those that begin at `-1` need it to notice a trim when they retry.
pub(crate) fn start(headers: &mut HeaderMap, from: ReadFrom, start: Offset) {
    if from.counts_back() {
        headers.insert(header::STREAM_START_OFFSET, header::offset(start));
    } else if from == ReadFrom::Start {
        headers.insert(header::STREAM_EARLIEST_OFFSET, header::offset(start));
    }
}

/// Adds the caching headers of a page and its entity tag.
pub(crate) fn caching(headers: &mut HeaderMap, caching: Caching, etag: Option<ETag>) {
    headers.insert(CACHE_CONTROL, caching.header());
    if let Caching::PerCredential(..) | Caching::Revalidated = caching {
        vary_by_credential(headers);
    }
    if let Some(etag) = etag {
        headers.insert(ETAG, header::etag(etag));
    }
}

/// Makes the sender's credential a part of the key under which caches store a response.
pub(crate) fn vary_by_credential(headers: &mut HeaderMap) {
    header::add_vary(headers, "Authorization, Cookie");
}
