//! PATCH with `Stream-Erase`: erase messages in place, our extension.

use axum::response::Response;
use http::StatusCode;
use streamkeeper::{EraseError, EraseRequest, ReadFrom, StreamName};

use super::position::Position;
use crate::request::read_query::ReadQuery;
use crate::request::target::Target;
use crate::{Api, Problem, response};

/// The messages that a request names.
pub(super) struct Erasure {
    /// Single messages, and ranges without their ends.
    parts: Vec<(Position, Option<Position>)>,
    query: ReadQuery,
}

impl Erasure {
    /// Parses the value of the header, a list such as `message:3, message:7..now`.
    pub(super) fn of(value: &[u8], target: &Target) -> Result<Self, Problem> {
        let part = |text: &str| match text.split_once("..") {
            Some((from, until)) => Ok((Position::parse(from)?, Some(Position::parse(until)?))),
            None => Ok((Position::parse(text)?, None)),
        };
        let list = std::str::from_utf8(value).unwrap_or_default();
        let parts = list.split(',').map(part).collect::<Result<_, Problem>>()?;
        let query = target.request.uri.query().unwrap_or_default();
        // With a misspelt `where`, all messages of the ranges would be erased. Parameters that
        // begin with `ds-` are the signature of a URL.
        let mut names = form_urlencoded::parse(query.as_bytes()).map(|(name, _)| name);
        if let Some(name) = names.find(|name| name != "where" && !name.starts_with("ds-")) {
            let detail = format!(
                "erasing does not know the parameter {name:?}; `where` selects messages. Nothing was erased"
            );
            return Err(Problem::invalid("unknown_parameter", detail));
        }
        Ok(Self { parts, query: ReadQuery::parse(query)? })
    }

    pub(super) async fn execute(self, api: &Api, name: &StreamName) -> Result<Response, Problem> {
        let mut request = EraseRequest::new();
        let resolve = async |position: Position| -> Result<ReadFrom, Problem> {
            Ok(position.resolve(&api.keeper, name).await?)
        };
        for (from, until) in self.parts {
            request = match until {
                Some(until) => request.range(resolve(from).await?, resolve(until).await?),
                None => request.message(resolve(from).await?),
            };
        }
        if let Some(filter) = self.query.filter {
            request = request.matching(*filter);
        }
        let erased = api.keeper.erase(name, request).await?;
        Ok(response::removed(erased.messages, erased.bytes))
    }
}

impl From<EraseError> for Problem {
    fn from(error: EraseError) -> Self {
        let (status, code) = match &error {
            EraseError::Read(error) => return error.clone().into(),
            EraseError::NoMessage => (StatusCode::BAD_REQUEST, "no_message"),
            EraseError::NotJson => (StatusCode::BAD_REQUEST, "json_required"),
            EraseError::Inherited { .. } => (StatusCode::CONFLICT, "message_inherited"),
            EraseError::Unsupported => (StatusCode::NOT_IMPLEMENTED, "erase_unsupported"),
            _ => (StatusCode::BAD_REQUEST, "invalid_offset"),
        };
        Self::new(status, code, error.to_string())
    }
}
