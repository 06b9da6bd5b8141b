//! PATCH: delete the oldest messages of a stream, or erase some. Both are our extensions.

use std::time::Duration;

use axum::response::Response;
use http::Method;
use http::header::HeaderMap;
use streamkeeper::{ReadError, ReadFrom, StreamName, Streamkeeper};

use super::binding::Binding;
use super::erase::{self, Erasure};
use super::parameters;
use super::position::Position;
use crate::request::body::Ticket;
use crate::request::strict_headers;
use crate::request::target::Target;
use crate::{Api, Problem, header, response};

/// Time by which a client's clock may be ahead.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// Whether a request deletes messages.
pub(crate) fn is_asked(method: &Method, headers: &HeaderMap) -> bool {
    let names = [header::STREAM_EARLIEST_OFFSET, header::STREAM_ERASE];
    *method == Method::PATCH && names.iter().any(|name| headers.contains_key(name))
}

pub(crate) async fn handle(
    api: &Api,
    target: Box<Target>,
    name: &StreamName,
    ticket: Option<&Ticket>,
) -> Result<Response, Problem> {
    strict_headers::check(target.headers())?;
    strict_headers::unconditional(target.headers())?;
    let removal = Removal::of(&target)?;
    let binding = Binding::of(api, target.headers())?;
    if let Some(ticket) = ticket {
        ticket.wait(api.options.max_body_time).await?;
    }
    let keeper = binding.keeper(api);
    let answer = match removal {
        Removal::Before(first_kept) => trim(keeper, name, first_kept).await,
        Removal::Erase(erasure) => Box::pin(erasure.execute(keeper, name, &target)).await,
        Removal::Deleted => Box::pin(erase::deleted(api, name, &target)).await,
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
    let end = keeper.metadata(name).await?.next_offset;
    Ok(match position {
        Position::Message(number) => number > keeper.message_number(name, end).await?,
        Position::From(ReadFrom::Since(time)) => time.since(keeper.now()) > MAX_CLOCK_SKEW,
        Position::From(ReadFrom::At(offset) | ReadFrom::Before(offset, _)) => {
            offset.position() > end.position()
        }
        Position::From(_) => false,
    })
}

/// The messages that a request removes.
enum Removal {
    /// All before the first one that is to be kept.
    Before(Position),
    Erase(Erasure),
    /// Messages that cannot be read any more.
    Deleted,
}

impl Removal {
    fn of(target: &Target) -> Result<Self, Problem> {
        let get = |name| header::get(target.headers(), name);
        match (get(&header::STREAM_EARLIEST_OFFSET), get(&header::STREAM_ERASE)) {
            (Some(first_kept), None) => {
                parameters::only(&[], target, "a trim")?;
                Position::parse(std::str::from_utf8(first_kept).unwrap_or_default())
                    .map(Self::Before)
            }
            (None, Some(b"deleted")) => {
                parameters::only(&[], target, "erasing what is deleted")?;
                Ok(Self::Deleted)
            }
            (None, Some(messages)) => Erasure::of(messages, target).map(Self::Erase),
            (Some(_), Some(_)) => {
                let detail = "send Stream-Erase and Stream-Earliest-Offset in two requests, in this order; nothing was done";
                Err(Problem::invalid("erase_and_trim", detail))
            }
            (None, None) => Err(without_offset(target.headers())),
        }
    }
}

/// The error of a PATCH that deletes nothing.
fn without_offset(headers: &HeaderMap) -> Problem {
    let detail = "PATCH needs the header Stream-Earliest-Offset, which deletes all messages before an offset, \
                  or Stream-Erase; nothing was done";
    if headers.keys().any(|name| name.as_str().starts_with("stream-")) {
        Problem::invalid("earliest_offset_missing", detail)
    } else {
        // The first release answers so, and supports no PATCH.
        Problem { detail: detail.into(), ..Problem::method_not_allowed() }
    }
}
