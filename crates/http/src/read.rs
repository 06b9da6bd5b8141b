//! Reads: GET and HEAD of a stream, live reads, and the list of streams.

mod cache;
mod epochs;
pub(crate) mod head;
pub(crate) mod listing;
pub(crate) mod live;
pub(crate) mod page;
mod render;

use std::sync::Arc;

use axum::response::Response;
use http::header::{CACHE_CONTROL, ETAG};
use streamkeeper::server::ServerExt;
use streamkeeper::{ReadError, StreamName};

pub(crate) use self::cache::DerivedCache;
use self::live::{long_poll, raw, sse};
use crate::request::query::Query;
use crate::request::target::Target;
use crate::response::Caching;
use crate::{Api, Operation, Problem, header};

/// Answers a GET of one stream.
pub(crate) async fn handle(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    mut query: Query,
) -> Result<Response, Problem> {
    if query.lists_epochs {
        return Box::pin(epochs::handle(api, name)).await;
    }
    // An `EventSource` continues after its last event, wherever its URL begins.
    if target.operation == Operation::Sse
        && let Some(id) = live::last_event_id(target.headers())
    {
        query.begin_at(id.parse().map_err(|error| Problem::invalid("invalid_offset", error))?);
    } else if let Some(number) = query.message {
        return Box::pin(numbered(api, target, name, query, number)).await;
    }
    from_offset(api, target, name, query).await
}

async fn from_offset(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    query: Query,
) -> Result<Response, Problem> {
    let is_filtered = query.projection.filter.is_some();
    // Boxed, so that no mode needs the memory of the others.
    let mut response = match target.operation {
        Operation::LongPoll => Box::pin(long_poll::handle(api, target, name, &query)).await,
        Operation::Sse => Box::pin(sse::handle(api, target, name, query)).await,
        Operation::Raw => Box::pin(raw::handle(api, target, name, query)).await,
        _ => Box::pin(page::handle(api, target, name, &query)).await,
    }?;
    if is_filtered {
        // Shows the client that no proxy has dropped the parameter.
        response.headers_mut().insert(header::STREAM_FILTERED, header::TRUE);
    }
    Ok(response)
}

/// Answers a read from a message number (`offset=message:50`), an extension. It continues like a
/// read from the message's offset, and returns the number of the next message, too.
async fn numbered(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    mut query: Query,
    number: u64,
) -> Result<Response, Problem> {
    let found = match api.keeper.find_message(name, number).await {
        // Let the handler decide: `missing=204` is not an error.
        Err(ReadError::NotFound | ReadError::Gone) => {
            return from_offset(api, target, name, query).await;
        }
        Err(ReadError::Trimmed(trimmed)) => {
            let earliest = api.keeper.message_number(name, trimmed.earliest).await;
            let earliest = earliest.map_err(Problem::of_own_offset)?;
            return Err(Problem::from(trimmed).with(header::STREAM_EARLIEST_MESSAGE, earliest));
        }
        found => found?,
    };
    // The holder of a signed URL with a filter may not know how much others write.
    let counts = query.projection.filter.is_none();
    query.begin_at(found.into());
    let response = from_offset(api, target, name, query).await;
    let mut response = response.map_err(Problem::of_own_offset)?;
    let headers = response.headers_mut();
    if found.number < number && headers.remove(ETAG).is_some() {
        // The message does not exist yet, so the same request will have another answer.
        headers.insert(CACHE_CONTROL, Caching::NoStore.header());
    }
    let end = headers.get(header::STREAM_NEXT_OFFSET);
    let next = match end.and_then(|end| end.to_str().ok()?.parse().ok()) {
        _ if !counts => return Ok(response),
        // An endless response has the number of its first message.
        None => found.number,
        Some(end) => match api.keeper.message_number_after(name, found, end).await {
            Err(ReadError::Trimmed(_)) => return Ok(response),
            next => next.map_err(Problem::of_own_offset)?,
        },
    };
    headers.insert(header::STREAM_NEXT_MESSAGE, header::value(next));
    Ok(response)
}
