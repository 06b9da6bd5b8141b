//! Requests that remove data: DELETE (section 5.4), and our extensions of PATCH, which delete the
//! oldest messages of a stream or erase some.

use std::time::Duration;

use axum::response::Response;
use http::request::Parts;
use http::{Method, StatusCode};
use streamkeeper::server::ServerExt;
use streamkeeper::{ReadError, ReadFrom, StreamName, Streamkeeper};

use super::binding::Binding;
use super::erase::{self, Erasure};
use super::position::Position;
use crate::request::query::{Query, unknown_parameter};
use crate::request::strict_headers;
use crate::request::target::Target;
use crate::{Api, Problem, header, response};

/// Time by which a client's clock may be ahead.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

pub(crate) async fn delete(
    api: &Api,
    target: Box<Target>,
    name: &StreamName,
) -> Result<Response, Problem> {
    strict_headers::check(target.headers())?;
    strict_headers::deletes_whole(target.headers())?;
    let binding = Binding::of(api, target.headers())?;
    drop(target);
    match binding.keeper(api).delete(name).await {
        Ok(()) => Ok(response::empty(StatusCode::NO_CONTENT)),
        Err(error) => Err(binding.explain(api, name, error.into()).await),
    }
}

pub(crate) async fn patch(
    api: &Api,
    target: Box<Target>,
    name: &StreamName,
    query: Query,
) -> Result<Response, Problem> {
    strict_headers::check(target.headers())?;
    strict_headers::unconditional(target.headers())?;
    let binding = Binding::of(api, target.headers())?;
    let keeper = binding.keeper(api);
    let filter = query.projection.filter;
    let text = |name| Some(String::from_utf8_lossy(header::get(target.headers(), &name)?));
    let [first_kept, erased] = [header::STREAM_EARLIEST_OFFSET, header::STREAM_ERASE].map(text);
    let answer = match (first_kept.as_deref(), erased.as_deref().unwrap_or_default()) {
        (Some(first_kept), _) if erased.is_none() => {
            trim(keeper, name, Position::parse(first_kept)?).await
        }
        (Some(_), _) => {
            let detail = "send Stream-Erase and Stream-Earliest-Offset in two requests, in this order; nothing was done";
            Err(Problem::invalid("erase_and_trim", detail))
        }
        (None, erase::DELETED) if filter.is_some() => {
            Err(unknown_parameter("where", "erasing what is deleted"))
        }
        (None, erase::DELETED) => Box::pin(erase::deleted(api, name, &target)).await,
        (None, list) => Box::pin(Erasure::of(list, filter)?.execute(keeper, name, &target)).await,
    };
    match answer {
        Ok(response) => Ok(response),
        Err(problem) => Err(binding.explain(api, name, problem).await),
    }
}

async fn trim(
    keeper: &Streamkeeper,
    name: &StreamName,
    first_kept: Position,
) -> Result<Response, Problem> {
    if is_beyond_end(keeper, name, first_kept).await? {
        let detail = "the position is after the end of the stream, and `now` deletes all messages; nothing was deleted";
        return Err(Problem::invalid("no_message", detail));
    }
    let from = match first_kept.resolve(keeper, name).await {
        // It was deleted already, with all messages before it.
        Err(ReadError::Trimmed(_)) => ReadFrom::Start,
        from => from?,
    };
    let trimmed = keeper.trim(name, from).await?;
    let mut response = response::removed(trimmed.messages, trimmed.bytes);
    let headers = response.headers_mut();
    headers.insert(header::STREAM_EARLIEST_OFFSET, header::offset(trimmed.earliest_offset));
    headers.insert(header::STREAM_NEXT_OFFSET, header::offset(trimmed.next_offset));
    Ok(response)
}

/// Whether a position is after the end of a stream. A typing error must not delete all messages.
async fn is_beyond_end(
    keeper: &Streamkeeper,
    name: &StreamName,
    position: Position,
) -> Result<bool, Problem> {
    let stream = keeper.metadata(name).await?;
    let end = stream.next_offset;
    Ok(match position {
        Position::Message(number) => number > keeper.message_number(name, end).await?,
        Position::From(ReadFrom::Since(time)) => {
            time.since(keeper.now().max(keeper.machine_time())) > MAX_CLOCK_SKEW
        }
        Position::From(ReadFrom::At(offset) | ReadFrom::Before(offset, _)) => {
            // The trim has a better error for a stale offset.
            offset > end && stream.epochs.has(offset)
        }
        Position::From(_) => false,
    })
}

/// The error of a request that is no operation of a stream.
pub(crate) fn unknown(request: &Parts) -> Problem {
    let detail = "PATCH needs the header Stream-Earliest-Offset, which deletes all messages before an offset, \
                  or Stream-Erase; nothing was done";
    if request.method != Method::PATCH {
        Problem::method_not_allowed()
    } else if request.headers.keys().any(|name| name.as_str().starts_with("stream-")) {
        Problem::invalid("earliest_offset_missing", detail)
    } else {
        Problem { detail: detail.into(), ..Problem::method_not_allowed() }
    }
}
