//! PATCH with `Stream-Erase`: erase messages in place, our extension.

pub(crate) mod prefix;
pub(crate) mod progress;

use std::sync::Arc;

use axum::response::Response;
use http::{HeaderMap, StatusCode};
use streamkeeper::server::ServerExt;
use streamkeeper::{EraseError, EraseRequest, ReadFrom, StreamName, Streamkeeper};
use streamkeeper_protocol::Filter;

use super::position::Position;
use crate::request::target::Target;
use crate::{Action, Api, Denied, Problem, Resource, header, response};

/// The value of `Stream-Erase` for all that cannot be read any more.
pub(super) const DELETED: &str = "deleted";

/// The same for all streams below a folder.
const DELETED_BELOW: &str = "deleted-below";

/// The end of a list from which the parameter `where` selects.
const FILTERED: &str = "filtered";

/// Maximum number of forks that an error names.
const NAMED_FORKS: usize = 10;

/// The messages that a request names.
pub(super) struct Erasure {
    /// Single messages, and ranges without their ends.
    parts: Vec<(Position, Option<Position>)>,
    filter: Option<Arc<Filter>>,
}

/// Whether a request erases below the folder in its path.
///
/// # Errors
///
/// The path looks like a pattern. As the name of a folder, it would match nothing.
pub(crate) fn is_of_folder(headers: &HeaderMap, path: &str) -> Result<bool, Problem> {
    let ends_with = |last| StreamName::from_path(path).is_ok_and(|it| it.as_str().ends_with(last));
    let value = header::get(headers, &header::STREAM_ERASE).unwrap_or_default();
    let is_below = value == DELETED_BELOW.as_bytes();
    if is_below && ends_with('*') {
        return Err(EraseError::Wildcard.into());
    }
    Ok(is_below || value == DELETED.as_bytes() && ends_with('/'))
}

impl Erasure {
    /// Parses the value of the header, such as `message:3, message:7..now; filtered`.
    ///
    /// The header has to confirm the filter of the query. Otherwise a proxy that drops the query
    /// would make the request erase every message of the list.
    pub(super) fn of(value: &str, filter: Option<Arc<Filter>>) -> Result<Self, Problem> {
        let marked = value.rsplit_once(';').filter(|(_, mark)| mark.trim() == FILTERED);
        let mismatch = |detail: &str| Err(Problem::invalid("filter_mismatch", detail));
        let list = match (marked, &filter) {
            (None, None) => value,
            (Some((list, _)), Some(_)) => list,
            (None, Some(_)) => {
                return mismatch(
                    "with `where`, end Stream-Erase with `; filtered`, as in `-1..now; filtered`; \
                     nothing was erased",
                );
            }
            (Some(_), None) => {
                return mismatch(
                    "Stream-Erase ends with `; filtered`, but the query has no `where`. A proxy \
                     may have dropped it; nothing was erased",
                );
            }
        };
        let part = |text: &str| match text.split_once("..") {
            Some((from, until)) => Ok((Position::parse(from)?, Some(Position::parse(until)?))),
            None => Ok((single(text)?, None)),
        };
        Ok(Self { parts: list.split(',').map(part).collect::<Result<_, Problem>>()?, filter })
    }

    pub(super) async fn execute(
        self,
        keeper: &Streamkeeper,
        name: &StreamName,
        target: &Target,
    ) -> Result<Response, Problem> {
        let mut request = EraseRequest::new();
        let positions = self.parts.iter().flat_map(|(from, until)| until.iter().chain([from]));
        let numbers = positions.filter_map(|position| position.number());
        let offsets = keeper.find_messages(name, numbers.collect()).await?;
        let resolve = |position| match position {
            Position::From(from) => from,
            Position::Message(number) => ReadFrom::At(offsets[&number]),
        };
        for (from, until) in self.parts {
            request = match until {
                Some(until) => request.range(resolve(from), resolve(until)),
                None => request.message(resolve(from)),
            };
        }
        if let Some(filter) = self.filter {
            request = request.matching(Arc::unwrap_or_clone(filter));
        }
        let erased = match keeper.erase(name, request.clone()).await {
            Err(EraseError::Shared { sources, .. }) => {
                authorize_sources(&sources, target).await?;
                keeper.erase(name, request.in_sibling_forks()).await?
            }
            erased => erased?,
        };
        Ok(response::removed(erased.messages, erased.bytes))
    }
}

/// Checks that the caller may change the other forks of some sources. Creating a fork takes only
/// the permission to read, which must not lead to that.
async fn authorize_sources(sources: &[StreamName], target: &Target) -> Result<(), Problem> {
    let Target { request, authorization, .. } = target;
    for source in sources {
        match authorization
            .authorize(Action::EraseInherited, Resource::Stream(source), request)
            .await
        {
            // The reason of the authorizer would reveal the name of the source.
            Err(Denied::Forbidden | Denied::Insufficient { .. } | Denied::Hidden) => {
                let detail = "other forks share these inherited messages, so erasing them needs the permission to \
                              delete their source; nothing was erased";
                return Err(Denied::Insufficient { detail: detail.into() }.into());
            }
            allowed => allowed?,
        }
    }
    Ok(())
}

/// Answers `Stream-Erase: deleted`.
pub(super) async fn deleted(
    api: &Api,
    name: &StreamName,
    target: &Target,
) -> Result<Response, Problem> {
    match api.keeper.erase_deleted(name).await {
        Ok(()) => Ok(response::removed(0, 0)),
        Err(error) => Err(explain(api, target, error).await),
    }
}

/// Converts an error of erasing what is deleted. Says what remains, as far as the caller may know.
async fn explain(api: &Api, target: &Target, error: EraseError) -> Problem {
    let mut problem = Problem::from(error.clone());
    match error {
        EraseError::Unsupported => {
            problem.detail = "this storage cannot erase what is deleted, so nothing was erased: deleted, expired and \
                              trimmed messages may stay in its files. Erase messages before you delete them"
                .into();
        }
        EraseError::KeptForForks { mut forks, .. } if api.options.listing => {
            forks.truncate(NAMED_FORKS);
            let visible = match target.authorization.visible(forks, &target.request).await {
                Ok(visible) => visible,
                Err(problem) => return problem,
            };
            for fork in visible.iter().filter_map(|fork| fork.as_str().strip_prefix(&target.prefix))
            {
                problem.detail = format!("{}; fork {fork:?}", problem.detail).into();
            }
        }
        _ => {}
    }
    problem
}

/// Parses the position of a single message. An offset alone is refused: reads return the offset
/// after a message, so most users would erase the next one.
fn single(text: &str) -> Result<Position, Problem> {
    let after = text.trim().strip_suffix("+1");
    match (Position::parse(after.unwrap_or(text))?, after) {
        (position @ Position::From(ReadFrom::At(_)), Some(_)) => Ok(position),
        (Position::From(ReadFrom::At(_) | ReadFrom::Start), _) | (_, Some(_)) => {
            let detail = "an offset lies between two messages: OFFSET-1 erases the one before it, which is the one that \
                          a read shows with this offset, and OFFSET+1 the one after it; nothing was erased";
            Err(Problem::invalid("invalid_offset", detail))
        }
        (position, None) => Ok(position),
    }
}

impl From<EraseError> for Problem {
    fn from(error: EraseError) -> Self {
        let (status, code) = match &error {
            EraseError::Read(error) => return error.clone().into(),
            EraseError::NoMessage => (StatusCode::BAD_REQUEST, "no_message"),
            EraseError::Wildcard => (StatusCode::BAD_REQUEST, "prefix_required"),
            EraseError::NotJson => (StatusCode::BAD_REQUEST, "json_required"),
            EraseError::Inherited { .. } | EraseError::Shared { .. } => {
                (StatusCode::CONFLICT, "message_inherited")
            }
            EraseError::TooShort { .. } => (StatusCode::CONFLICT, "message_too_short"),
            EraseError::KeptForForks { .. } => (StatusCode::CONFLICT, "kept_for_forks"),
            EraseError::Unsupported => (StatusCode::NOT_IMPLEMENTED, "erase_unsupported"),
            _ => (StatusCode::BAD_REQUEST, "invalid_offset"),
        };
        Self::new(status, code, error.to_string())
    }
}
