//! The extension headers `Stream-Retention-*`, `Stream-Max-Bytes` and `Stream-Fold` of a creation.

use std::num::NonZeroU64;

use http::header::HeaderMap;
use streamkeeper::{ContentType, CreateRequest, Retention};
use streamkeeper_protocol::header as protocol;
use streamkeeper_protocol::stream::CreateRejection;

use crate::{Problem, header};

/// The retention that a creation requests; `None` if it has no such header.
pub(crate) fn requested(headers: &HeaderMap) -> Result<Option<Retention>, Problem> {
    let invalid = |error| Problem::invalid("invalid_retention", error);
    // If a misspelt limit were ignored, this would be noticed only when the disk is full.
    let known = [
        header::STREAM_RETENTION_MAX_AGE,
        header::STREAM_RETENTION_MAX_MESSAGES,
        header::STREAM_RETENTION_MAX_BYTES,
    ];
    let mut names = headers.keys().filter(|name| name.as_str().starts_with("stream-retention-"));
    if let Some(unknown) = names.find(|name| !known.contains(name)) {
        let detail = format!("there is no limit {unknown}");
        return Err(Problem::invalid("invalid_retention", detail));
    }
    let limit = |name| {
        let value = header::get(headers, name);
        value.map(protocol::retention_limit).transpose().map_err(invalid)
    };
    let age = header::get(headers, &header::STREAM_RETENTION_MAX_AGE);
    let retention = Retention {
        max_age: age.map(protocol::retention_age).transpose().map_err(invalid)?,
        max_messages: limit(&header::STREAM_RETENTION_MAX_MESSAGES)?,
        max_bytes: limit(&header::STREAM_RETENTION_MAX_BYTES)?,
    };
    Ok((!retention.is_unlimited()).then_some(retention))
}

/// The maximum size in bytes that a creation requests for the stream; `None` if it has no such
/// header.
pub(crate) fn size_limit(headers: &HeaderMap) -> Result<Option<NonZeroU64>, Problem> {
    let limit = header::get(headers, &header::STREAM_MAX_BYTES);
    let limit = limit.map(protocol::size_limit).transpose();
    limit.map_err(|error| Problem::invalid("invalid_max_bytes", error))
}

/// Whether a creation requests a folded table.
pub(crate) fn is_folded(request: &CreateRequest, headers: &HeaderMap) -> Result<bool, Problem> {
    let Some(value) = header::get(headers, &header::STREAM_FOLD) else { return Ok(false) };
    let is_json =
        request.content_type.as_ref().map_or(request.fork.is_some(), ContentType::is_json);
    if value != b"key" {
        Err(Problem::invalid("invalid_fold", "the value of Stream-Fold is `key`"))
    } else if !is_json {
        Err(Problem::invalid("json_required", "Stream-Fold needs a stream of application/json"))
    } else if request.retention.is_some() || request.size_limit.is_some() {
        Err(CreateRejection::LimitedTable.into())
    } else {
        Ok(true)
    }
}
