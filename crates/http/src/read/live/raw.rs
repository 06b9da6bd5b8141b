//! GET with `live=raw`, an extension: the data of a stream as it was written, until the stream is
//! closed.

use std::sync::Arc;

use axum::response::Response;
use bytes::{Buf, Bytes};
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderMap,
    HeaderValue, IF_RANGE, RANGE, UPGRADE,
};
use http::{StatusCode, Version};
use streamkeeper::server::{Follower, ServerExt};
use streamkeeper::{Metadata, Offset, ReadError, ReadFrom, StreamName};

use super::connection::{Connection, End, LivePage, Source};
use crate::fairness::budget::{Form, SMALL_BYTES};
use crate::request::query::{Query, number};
use crate::request::target::Target;
use crate::{Api, Problem, header, response};

/// The value of `Stream-Live`.
const RAW: HeaderValue = HeaderValue::from_static("raw");

/// The comment that an idle event stream gets. It has no empty line, which some clients take for
/// an event without data.
const KEEP_ALIVE: Bytes = Bytes::from_static(b": keep-alive\n");

/// The ends of text after which a new event begins.
const EVENT_ENDS: [&[u8]; 3] = [b"\n\n", b"\r\r", b"\n\r\n"];

/// The last position of a range without an end: the largest exact integer of JavaScript, as
/// RFC 8673 recommends.
const ENDLESS: u64 = (1 << 53) - 1;

pub(in crate::read) async fn handle(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    query: Query,
) -> Result<Response, Problem> {
    let stream = match api.keeper.metadata(name).await {
        Err(ReadError::NotFound | ReadError::Gone) if query.missing_is_empty => {
            return Ok(nothing());
        }
        stream => stream?,
    };
    if stream.closed && query.closed_is_empty {
        let mut response = nothing();
        let headers = response.headers_mut();
        headers.insert(header::STREAM_CLOSED, header::TRUE);
        headers.insert(header::STREAM_NEXT_OFFSET, header::offset(stream.next_offset));
        return Ok(response);
    }
    check(&target, &query, &stream)?;
    let mut connection = Connection::open(api, &target, Some(name), query.projection.clone())?;
    let revision = connection.renderer.revision.get();
    let keeper = connection.renderer.reader(Form::Raw);
    let mut follower = keeper.pages(name, query.from(), SMALL_BYTES).await?;
    if follower.id() != stream.id {
        // It was deleted and created again meanwhile.
        return Err(ReadError::NotFound.into());
    }
    let start = follower.next_offset();
    let erased = if revision == 0 { String::new() } else { format!(":r{revision}") };
    let of_data = format!("\"{}:raw:{}{erased}", stream.id, start.position());
    let etag = format!("{of_data}{}\"", name_runs(&stream));
    // Comments and lines change the length.
    let is_stored = !stream.content_type.is_json() && query.keep_alive.is_none();
    // A range needs the same beginning in each request.
    let is_fixed = match query.from() {
        ReadFrom::Start => stream.earliest_offset.position() == 0,
        from => matches!(from, ReadFrom::At(_)),
    };
    // The tag of an earlier run is still that of the bytes which the stream had in that run.
    let is_same = |first: &u64| {
        let end = start.position().saturating_add(*first);
        let known = target.headers().get(IF_RANGE);
        known.is_none_or(|tag| runs_of(tag, &of_data).any(|run| stream.epochs.has_tag(run, end)))
    };
    let range = target.headers().get(RANGE).filter(|_| is_stored && is_fixed);
    let first = range.and_then(|range| range_start(range.as_bytes())).filter(is_same);
    let available = stream.next_offset.position().saturating_sub(start.position());
    let range = first.map(|first| content_range(first, available, stream.closed)).transpose()?;
    let position = start.position() + first.unwrap_or(0);
    if range.is_some()
        && let Some(offset) = follower.next().await?.map(|page| page.offset(position))
    {
        follower = keeper.pages(name, offset, SMALL_BYTES).await?;
    }
    // A read begins with a whole message, of which the client may have a part.
    let skipped = position.saturating_sub(follower.next_offset().position());
    let ending = match query.keep_alive {
        Some(_) => Box::pin(ending_before(api, name, start.position())).await,
        None => None,
    };
    let mut data = Data { follower, skipped, ending: ending.unwrap_or_default() };
    // The follower has read its first page, and a stalled connection may never ask for it.
    let begun = data.advance(&mut connection).await;
    let mut response = connection.respond(data, begun, query.keep_alive, None);
    let headers = response.headers_mut();
    describe(headers, &stream, &etag);
    headers.insert(header::STREAM_START_OFFSET, header::offset(start));
    if stream.closed && is_stored {
        headers.insert(CONTENT_LENGTH, (available - first.unwrap_or(0)).into());
    }
    if let Some(range) = range {
        headers.insert(CONTENT_RANGE, header::value(range));
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    Ok(response)
}

/// The end of an entity tag: the run of the last message, and after a `+` that of the messages to
/// come. The latter alone would be unknown after a restart, if it had appended nothing.
fn name_runs(stream: &Metadata) -> String {
    let stored = stream.next_offset.run_tag();
    let current = stream.epochs.offset(stream.next_offset.position() + 1).run_tag();
    let current = current.filter(|run| !stream.closed && Some(run) != stored.as_ref());
    let stored = stored.map_or_default(|run| format!(":{run}"));
    stored + &current.map_or_default(|run| format!("+{run}"))
}

/// The runs that an entity tag [names](name_runs), with `None` for the stream's first one. There
/// are none if the tag has another beginning.
fn runs_of<'a>(tag: &'a HeaderValue, beginning: &str) -> impl Iterator<Item = Option<&'a str>> {
    let runs = tag.to_str().ok().and_then(|tag| tag.strip_prefix(beginning)?.strip_suffix('"'));
    let runs = runs.filter(|runs| runs.is_empty() || runs.starts_with([':', '+']));
    let named = runs.into_iter().flat_map(|runs| runs.trim_prefix(':').split('+'));
    named.map(|run| (!run.is_empty()).then_some(run))
}

/// The last bytes before a position, because a read may begin within an event. `None` if they
/// cannot be read: comments then wait for the next end of an event.
async fn ending_before(api: &Api, name: &StreamName, position: u64) -> Option<Ending> {
    let mut ending = Ending([b'\n'; 3]);
    let mut at = position.saturating_sub(ending.0.len() as u64);
    while at < position {
        let page = match api.keeper.read(name, ReadFrom::At(Offset::new(at)), position - at).await {
            // A trimmed stream begins like a new one.
            Err(ReadError::Trimmed(trimmed)) if trimmed.earliest.position() > at => {
                at = trimmed.earliest.position();
                continue;
            }
            page => page.ok()?,
        };
        page.raw().iter().for_each(|data| ending.push(data));
        at = Some(page.next_offset.position()).filter(|next| (at + 1..=position).contains(next))?;
    }
    Some(ending)
}

/// Checks that the data of a stream can be sent as the request asks.
fn check(target: &Target, query: &Query, stream: &Metadata) -> Result<(), Problem> {
    if query.keep_alive.is_some() && stream.content_type.essence() != "text/event-stream" {
        let detail = "`keep-alive` adds comments, which only text/event-stream can contain";
        return Err(Problem::invalid("invalid_raw_parameter", detail));
    }
    if target.request.version < Version::HTTP_11 && !stream.closed {
        let detail = "live=raw needs HTTP/1.1, where the end of the data differs from a lost connection; behind nginx \
                      set `proxy_http_version 1.1`";
        let problem = Problem::new(StatusCode::UPGRADE_REQUIRED, "http_version_too_old", detail);
        return Err(problem.with(UPGRADE, "HTTP/1.1"));
    }
    Ok(())
}

/// Parses a `Range` without an end (RFC 9110 section 14), as resuming clients send it. Returns its
/// first position; `None` for other ranges, which a server may ignore.
fn range_start(range: &[u8]) -> Option<u64> {
    let range = std::str::from_utf8(range).ok()?.trim();
    let (unit, positions) = range.split_once('=')?;
    let (first, last) = positions.trim().split_once('-')?;
    let is_endless = last.is_empty() || number(last).is_some_and(|last| last >= ENDLESS);
    number(first).filter(|_| unit.eq_ignore_ascii_case("bytes") && is_endless)
}

/// Returns the `Content-Range` from `first` on of `available` bytes, which are all if the stream is
/// closed.
///
/// # Errors
///
/// 416: the client has more than there is, or all of a closed stream.
fn content_range(first: u64, available: u64, is_closed: bool) -> Result<String, Problem> {
    if first > available || (first == available && is_closed) {
        let detail = if first == available {
            "the client has all data, and the stream is closed".to_owned()
        } else {
            format!("the range begins at byte {first}, and there are {available} bytes")
        };
        let problem =
            Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, "range_not_satisfiable", detail);
        return Err(problem.with(CONTENT_RANGE, format!("bytes */{available}")));
    }
    Ok(if is_closed {
        format!("bytes {first}-{}/{available}", available - 1)
    } else {
        format!("bytes {first}-{ENDLESS}/*")
    })
}

fn describe(headers: &mut HeaderMap, stream: &Metadata, etag: &str) {
    if stream.content_type.is_json() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("none"));
    } else {
        headers.insert(CONTENT_TYPE, header::content_type(&stream.content_type));
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
        headers.insert(ETAG, header::value(etag));
    }
    response::protect(headers, &stream.content_type);
    headers.insert(header::STREAM_LIVE, RAW);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-transform"));
}

/// 204: there is nothing to resume.
fn nothing() -> Response {
    let mut response = response::no_content();
    response.headers_mut().insert(header::STREAM_LIVE, RAW);
    response
}

/// The data of one stream.
struct Data {
    follower: Follower,
    /// Number of bytes that the client already has.
    skipped: u64,
    ending: Ending,
}

/// The last bytes that the client has.
#[derive(Default)]
struct Ending([u8; 3]);

impl Ending {
    fn push(&mut self, data: &[u8]) {
        for byte in &data[data.len().saturating_sub(self.0.len())..] {
            self.0 = [self.0[1], self.0[2], *byte];
        }
    }
}

impl Source for Data {
    async fn advance(&mut self, to: &mut Connection) -> Result<(), End> {
        let LivePage { page, memory } = to.read(&mut self.follower).await?;
        // Only small pages have several appends.
        let mut data = memory.encoded(0, || match <[Bytes; 1]>::try_from(page.raw()) {
            Ok([one]) => one,
            Err(many) => many.concat().into(),
        });
        let skipped = self.skipped.min(data.len() as u64);
        self.skipped -= skipped;
        data.advance(skipped as usize);
        self.ending.push(&data);
        if !data.is_empty() {
            to.send(data);
        }
        if page.closed { Err(End::Complete) } else { Ok(()) }
    }

    fn keep_alive(&self) -> Option<Bytes> {
        EVENT_ENDS.iter().any(|end| self.ending.0.ends_with(end)).then_some(KEEP_ALIVE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ranges_without_an_end_are_read() {
        for (range, expected) in [
            ("bytes=0-", Some(0)),
            ("bytes=42-", Some(42)),
            ("Bytes= 42-", Some(42)),
            ("bytes=42-9007199254740991", Some(42)),
            ("bytes=99999999999999999999999-", Some(u64::MAX)),
            ("bytes=1-5", None),
            ("bytes=-5", None),
            ("bytes=1-,5-", None),
            ("bytes=+1-", None),
            ("lines=1-", None),
            ("", None),
        ] {
            assert_eq!(range_start(range.as_bytes()), expected, "{range:?}");
        }
    }

    #[test]
    fn a_closed_stream_has_an_exact_range_and_an_open_one_has_no_end() {
        let range = |first, closed| match content_range(first, 10, closed) {
            Ok(range) => range,
            Err(problem) => problem.code().to_owned(),
        };
        assert_eq!(range(3, true), "bytes 3-9/10");
        assert_eq!(range(3, false), "bytes 3-9007199254740991/*");
        assert_eq!(range(10, false), "bytes 10-9007199254740991/*");
        for (first, closed) in [(10, true), (11, true), (11, false)] {
            assert_eq!(range(first, closed), "range_not_satisfiable");
        }
    }
}
