//! GET with `live=raw`, an extension: the data of a stream as it was written, until the stream is
//! closed.

mod body;
mod parameters;
mod range;

use axum::body::Body;
use axum::response::Response;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderMap,
    HeaderValue, IF_RANGE, RANGE, UPGRADE,
};
use http::{StatusCode, Version};
use streamkeeper::{Follower, Metadata, ReadError, ReadFrom, StreamName};

use self::body::RawBody;
use self::parameters::Parameters;
use self::range::{Part, part};
use crate::fairness::budget::SMALL_BYTES;
use crate::request::lease::Lease;
use crate::request::read_query::ReadQuery;
use crate::request::target::Target;
use crate::response::{self, Caching};
use crate::{Api, Problem, header};

/// The content type of a JSON stream that is read as lines.
const LINES: HeaderValue = HeaderValue::from_static("application/x-ndjson");

/// The value of `Stream-Live`.
const RAW: HeaderValue = HeaderValue::from_static("raw");

pub(crate) async fn handle(
    api: &Api,
    target: Box<Target>,
    name: StreamName,
    query: ReadQuery,
) -> Result<Response, Problem> {
    let parameters = Parameters::parse(target.request.uri.query().unwrap_or_default())?;
    let metadata = match api.keeper.metadata(&name).await {
        Err(ReadError::NotFound | ReadError::Gone) if parameters.missing_is_empty => {
            return Ok(nothing());
        }
        metadata => metadata?,
    };
    if metadata.closed && parameters.closed_is_empty {
        let mut response = nothing();
        response.headers_mut().insert(header::STREAM_CLOSED, header::TRUE);
        let end = header::offset(metadata.next_offset);
        response.headers_mut().insert(header::STREAM_NEXT_OFFSET, end);
        return Ok(response);
    }
    parameters.check(&metadata.content_type)?;
    if target.request.version < Version::HTTP_11 && !metadata.closed {
        return Err(old_version());
    }
    let lease = Lease::new(api, &target.authorization);
    let wanted = RequestedRange::new(target.headers(), &query, &parameters, &metadata);
    // The request would keep the connection's read buffer in memory.
    drop(target);
    let slot = api.live_readers.admit(&api.keeper, &name)?;
    let revision = api.keeper.revision().of_raw_reads();
    let follower = api.keeper.follow(&name, query.from, SMALL_BYTES).await?;
    if follower.id() != metadata.id {
        // It was deleted and created again meanwhile.
        return Err(ReadError::NotFound.into());
    }
    let (start, tail) = (follower.next_offset(), metadata.next_offset.position());
    let erased = if revision == 0 { String::new() } else { format!(":r{revision}") };
    let restored =
        metadata.next_offset.restore_tag().map(|part| format!(":{part}")).unwrap_or_default();
    let etag = format!("\"{}:raw:{}{erased}{restored}\"", metadata.id, start.position());
    let mut response = Response::new(Body::empty());
    let headers = response.headers_mut();
    common(headers, &metadata);
    headers.insert(header::STREAM_START_OFFSET, header::offset(start));
    let is_json = metadata.content_type.is_json();
    if !is_json {
        headers.insert(ETAG, header::value(&etag));
    }
    let first = wanted.first(&etag);
    let available = tail.saturating_sub(start.position());
    // Comments and lines change the length.
    let is_exact = metadata.closed && !is_json && parameters.keep_alive.is_none();
    let (follower, skipped) = match part(first, available, metadata.closed)? {
        Part::Whole => {
            if is_exact {
                headers.insert(CONTENT_LENGTH, available.into());
            }
            (follower, 0)
        }
        Part::From { first, range } => {
            headers.insert(CONTENT_RANGE, header::value(range));
            if is_exact {
                headers.insert(CONTENT_LENGTH, (available - first).into());
            }
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            seek(api, &name, follower, first).await?
        }
    };
    let body = RawBody::new(api, follower, skipped, parameters.keep_alive, lease, slot);
    *response.body_mut() = Body::from_stream(body.into_stream());
    Ok(response)
}

/// The part of the data that a request asks for.
struct RequestedRange {
    /// Number of bytes that the client has.
    first: Option<u64>,
    if_range: Option<HeaderValue>,
}

impl RequestedRange {
    fn new(
        headers: &HeaderMap,
        query: &ReadQuery,
        parameters: &Parameters,
        metadata: &Metadata,
    ) -> Self {
        // The beginning must be the same in each request, and so must each byte.
        let is_fixed = match query.from {
            ReadFrom::Start => metadata.earliest_offset.position() == 0,
            ReadFrom::At(_) => true,
            _ => false,
        };
        let is_stored = !metadata.content_type.is_json() && parameters.keep_alive.is_none();
        let range = headers.get(RANGE).filter(|_| is_fixed && is_stored);
        Self {
            first: range.and_then(|range| range::first(range.as_bytes())),
            if_range: headers.get(IF_RANGE).cloned(),
        }
    }

    /// The first byte of the response, unless it should be the whole data.
    fn first(&self, etag: &str) -> Option<u64> {
        let is_same = self.if_range.as_ref().is_none_or(|known| known == etag);
        self.first.filter(|_| is_same)
    }
}

/// Moves a reader forward by this number of bytes. A read begins with a whole message, so some of
/// its bytes may have to be skipped: their number is returned.
async fn seek(
    api: &Api,
    name: &StreamName,
    mut follower: Follower,
    bytes: u64,
) -> Result<(Follower, u64), Problem> {
    let position = follower.next_offset().position() + bytes;
    let Some(page) = follower.next().await? else { return Ok((follower, 0)) };
    let from = ReadFrom::At(page.offset(position));
    let follower = api.keeper.follow(name, from, SMALL_BYTES).await?;
    let skipped = position.saturating_sub(follower.next_offset().position());
    Ok((follower, skipped))
}

fn common(headers: &mut HeaderMap, metadata: &Metadata) {
    let content_type = if metadata.content_type.is_json() {
        LINES
    } else {
        header::content_type(&metadata.content_type)
    };
    headers.insert(CONTENT_TYPE, content_type);
    response::protect(headers, &metadata.content_type);
    headers.insert(header::STREAM_LIVE, RAW);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-transform"));
    headers.insert(response::X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    let unit = if metadata.content_type.is_json() { "none" } else { "bytes" };
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static(unit));
}

/// 204: there is nothing to resume.
fn nothing() -> Response {
    let mut response = response::empty(StatusCode::NO_CONTENT);
    response.headers_mut().insert(header::STREAM_LIVE, RAW);
    response::caching(response.headers_mut(), Caching::NoStore, None);
    response
}

/// 426: in HTTP/1.0 a lost connection looks like the end of the data.
fn old_version() -> Problem {
    let detail = "live=raw needs HTTP/1.1, where the end of the data differs from a lost connection; behind nginx \
                  set `proxy_http_version 1.1`";
    Problem::new(StatusCode::UPGRADE_REQUIRED, "http_version_too_old", detail)
        .with(UPGRADE, "HTTP/1.1")
}
