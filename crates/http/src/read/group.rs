//! GET at the mount point with `live=sse`: follows many streams on one connection. An extension.

mod access;
mod batch;
mod connection;
mod event_id;
mod merge;
mod source;

use axum::body::Body;
use axum::response::Response;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue};
use streamkeeper::{ReadFrom, StreamId, StreamName};

use self::connection::Connection;
use self::event_id::Positions;
pub(crate) use self::merge::merge;
use self::source::Source;
use crate::read::{listing, sse};
use crate::request::lease::Lease;
use crate::request::list_query::GroupQuery;
use crate::request::target::Target;
use crate::response;
use crate::{Api, Problem};

/// Maximum number of streams that one connection follows. Their positions fit into an event id.
const MAX_STREAMS: usize = 300;

/// The position of a reader in streams that join.
struct Start {
    /// The positions in the last event that the reader has, if there is one.
    resumed: Option<Positions>,
    /// The position in all other streams.
    from: ReadFrom,
}

impl Start {
    fn of(headers: &HeaderMap, query: &GroupQuery) -> Result<Self, Problem> {
        let last = headers.get(sse::LAST_EVENT_ID).filter(|id| !id.is_empty());
        let last = last.map(|id| String::from_utf8_lossy(id.as_bytes()));
        let Some(offset) = last.as_deref().or(query.offset.as_deref()) else {
            let detail = "a live read needs the parameter `offset`, such as offset=-1";
            return Err(Problem::invalid("offset_required", detail));
        };
        if let Some(positions) = Positions::decode(offset) {
            // The event id has all streams of its time, so any other stream is new.
            return Ok(Self { resumed: Some(positions), from: ReadFrom::Start });
        }
        match offset.parse() {
            // The other forms belong to one stream.
            Ok(ReadFrom::At(_) | ReadFrom::Before(..)) | Err(_) => {
                let detail = "with many streams, `offset` is -1, now, a number of messages before the end such as \
                              now-50, a time such as @2030-01-31T12:00:00Z, or the id of an event";
                Err(Problem::invalid("invalid_offset", detail))
            }
            Ok(from) => Ok(Self { resumed: None, from }),
        }
    }

    /// The position of the reader in a stream, or in its data after a restore.
    fn known(&self, branch: StreamId) -> Option<u64> {
        Some(self.resumed.as_ref()?.get(branch)?.position)
    }
}

pub(super) async fn handle(
    api: &Api,
    target: &Target,
    query: GroupQuery,
) -> Result<Response, Problem> {
    let slot = api.live_readers.admit_any()?;
    let start = Start::of(target.headers(), &query)?;
    let continues = start.resumed.is_some();
    let source = Source::open(api, target, query, start).await?;
    let lease = Lease::new(api, &target.authorization);
    let mut connection = Connection::new(api, source, lease, slot);
    if connection.begin(continues).await && continues {
        // All streams are closed, and the reader knows. Only 204 stops an `EventSource` from
        // reconnecting.
        return Ok(response::empty(StatusCode::NO_CONTENT));
    }
    let mut response = Response::new(Body::from_stream(connection.into_stream()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, no-transform"));
    headers.insert(response::X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    Ok(response)
}

/// Returns the names of the streams that the caller may see below a prefix.
///
/// # Errors
///
/// There are more than [`MAX_STREAMS`], or too many that the caller may not see.
async fn names_below(api: &Api, target: &Target, prefix: &str) -> Result<Vec<StreamName>, Problem> {
    let mut names: Vec<StreamName> = Vec::new();
    loop {
        let wanted = MAX_STREAMS + 1 - names.len();
        let after = names.last().cloned();
        let (page, is_last) = listing::page(api, target, prefix, after, wanted).await?;
        names.extend(page);
        check_count(names.len())?;
        if is_last {
            return Ok(names);
        }
    }
}

fn check_count(streams: usize) -> Result<(), Problem> {
    if streams <= MAX_STREAMS {
        return Ok(());
    }
    metrics::counter!("streamkeeper_live_reads_refused_total").increment(1);
    let detail = format!(
        "one connection follows at most {MAX_STREAMS} streams, and these are more: use a longer prefix, or several \
         connections"
    );
    Err(Problem::invalid("too_many_streams", detail))
}
