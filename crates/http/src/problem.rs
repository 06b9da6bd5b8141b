//! Errors: all status codes and machine-readable codes of stream errors. Those of subscriptions
//! have additional members and are in `subscriptions/failure.rs`.
//!
//! An error is an RFC 9457 `application/problem+json` object:
//! `{type, title, status, detail, code}`. Programs should use `code`, which is stable; `detail` is
//! for humans and may change.

mod access;
mod response;
mod values;

use std::borrow::Cow;

use http::header::{ALLOW, CONNECTION, ETAG, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, StatusCode};
use streamkeeper::{AppendError, CreateError, DeleteError, ListError, ReadError, Unavailable};
use streamkeeper_protocol::json::InvalidJson;
use streamkeeper_protocol::stream::{
    AppendRejection, CreateRejection, DeleteRejection, ForkRejection, SizeLimitReached, Stale,
    SubOffsetRejection, Trimmed,
};
use streamkeeper_protocol::{ETag, InvalidName};
use streamkeeper_storage::StorageError;

pub(crate) use self::response::shortened;
use crate::access::Denied;
use crate::fairness::budget::BudgetExhausted;
use crate::header;

/// The content type of all error bodies.
pub(crate) const PROBLEM_JSON: HeaderValue = HeaderValue::from_static("application/problem+json");

const OFFSET_STALE: &str = "offset_stale";

/// The challenges of RFC 6750, section 3.1.
const INVALID_TOKEN: HeaderValue = HeaderValue::from_static("Bearer error=\"invalid_token\"");
const INSUFFICIENT_SCOPE: HeaderValue =
    HeaderValue::from_static("Bearer error=\"insufficient_scope\"");

/// An error response. The errors of the stream system convert to it, so a route of your own can
/// return `Result<_, Problem>` and use `?`.
///
/// When a problem with a status of 500 or above becomes a response, its cause is logged as a
/// warning. The cause is also the [`source`](std::error::Error::source) of this error. Neither the
/// response nor `Display` contains it, because it may quote paths or stored data.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{detail} ({code})")]
pub struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) code: &'static str,
    pub(crate) detail: Cow<'static, str>,
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    #[source]
    pub(crate) cause: Option<Cause>,
}

/// Internal details for the log, such as system errors, paths and panics. Never sent to clients.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Cause(String);

impl Problem {
    pub(crate) fn new(
        status: StatusCode,
        code: &'static str,
        detail: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self { status, code, detail: detail.into(), headers: Vec::new(), cause: None }
    }

    /// An error for the embedding program's own routes. The code should be stable, and differ from
    /// the codes of the stream routes.
    pub fn custom(
        status: StatusCode,
        code: &'static str,
        detail: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self::new(status, code, detail)
    }

    pub(crate) fn with(self, name: HeaderName, value: impl ToString) -> Self {
        self.with_value(name, header::value(value))
    }

    fn with_value(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// Sets a header that the error may have already.
    pub(crate) fn replacing(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.retain(|(present, _)| *present != name);
        self.with_value(name, value)
    }

    /// Adds internal details for the log.
    pub(crate) fn because(mut self, cause: impl ToString) -> Self {
        self.cause = Some(Cause(cause.to_string()));
        self
    }

    /// The status code.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The machine-readable code.
    pub fn code(&self) -> &'static str {
        self.code
    }

    /// 400: a part of the request is invalid.
    pub(crate) fn invalid(code: &'static str, detail: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, detail.to_string())
    }

    pub(crate) fn unsupported_content_encoding(detail: String) -> Self {
        Self::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_content_encoding", detail)
    }

    pub(crate) fn unsupported_transfer_encoding() -> Self {
        let detail =
            "Transfer-Encoding supports only `chunked`; use Content-Encoding for compression";
        Self::new(StatusCode::NOT_IMPLEMENTED, "unsupported_transfer_encoding", detail)
    }

    /// The failure of a read from an offset that the server has found during the same request. If
    /// that offset is stale, the stream has been deleted and created again.
    pub(crate) fn of_own_offset(error: impl Into<Self>) -> Self {
        let problem = error.into();
        if problem.code == OFFSET_STALE { Self::stream_not_found() } else { problem }
    }

    fn stream_not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "stream_not_found", "the stream does not exist")
    }

    fn authorizer_unavailable() -> Self {
        let detail = "the credential cannot be checked yet, for example because the key of its token is unknown; the request was not processed";
        Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "authorizer_unavailable", detail)
    }

    /// The stream is full. Clients may retry, because retention may free space.
    fn stream_limit_reached(detail: impl ToString) -> Self {
        Self::unavailable(StatusCode::INSUFFICIENT_STORAGE, "stream_limit_reached", detail)
    }

    pub(crate) fn nothing_here() -> Self {
        let detail =
            "there is no resource at this path; the default path of a stream is /v1/stream/NAME";
        Self::new(StatusCode::NOT_FOUND, "not_found", detail)
    }

    pub(crate) fn method_not_allowed() -> Self {
        let detail = "a stream supports GET, HEAD, PUT, POST, PATCH, DELETE and OPTIONS";
        let mut problem = Self::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail);
        problem.headers.push((ALLOW, header::METHODS));
        problem
    }

    pub(crate) fn body_too_large(limit: usize) -> Self {
        let detail = format!("the body is larger than {limit} bytes");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "body_too_large", detail)
    }

    pub(crate) fn body_timeout() -> Self {
        let detail = "the body did not arrive in time";
        let problem = Self::new(StatusCode::REQUEST_TIMEOUT, "body_timeout", detail);
        problem.with(CONNECTION, "close")
    }

    fn gone() -> Self {
        let detail = "the stream was deleted; its data is kept only for its forks";
        Self::new(StatusCode::GONE, "stream_gone", detail)
    }

    fn conflict(code: &'static str, detail: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, code, detail.to_string())
    }

    pub(crate) fn unavailable(
        status: StatusCode,
        code: &'static str,
        detail: impl ToString,
    ) -> Self {
        Self::new(status, code, detail.to_string()).with(RETRY_AFTER, 1)
    }
}

impl From<InvalidName> for Problem {
    fn from(error: InvalidName) -> Self {
        match error {
            InvalidName::Empty => {
                Self::new(StatusCode::NOT_FOUND, "stream_name_missing", error.to_string())
            }
            InvalidName::Reserved => {
                Self::new(StatusCode::NOT_FOUND, "reserved_name", error.to_string())
            }
            _ => Self::invalid("invalid_stream_name", error),
        }
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<Unavailable> for Problem {
    fn from(error: Unavailable) -> Self {
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        match error {
            Unavailable::Overloaded => Self::unavailable(unavailable, "overloaded", error),
            Unavailable::Restarting => Self::unavailable(unavailable, "restarting", error),
            Unavailable::Quarantined { .. } => {
                let detail = "the stream crashed too often and is quarantined";
                Self::unavailable(unavailable, "quarantined", detail).because(error)
            }
            // The retry can come at once, because it waits for the restart on the server.
            Unavailable::OutcomeUnknown => {
                Self::new(unavailable, "outcome_unknown", error.to_string()).with(RETRY_AFTER, 0)
            }
            Unavailable::ShuttingDown => Self::unavailable(unavailable, "shutting_down", error),
            Unavailable::Stopped => Self::unavailable(unavailable, "stopped", error),
            Unavailable::Storage(error) => error.into(),
            _ => Self::unmapped(error),
        }
    }
}

impl From<Denied> for Problem {
    fn from(denied: Denied) -> Self {
        match denied {
            Denied::Unauthenticated { challenge } => {
                let detail = "the request has no credential";
                Self::new(StatusCode::UNAUTHORIZED, "unauthenticated", detail)
                    .with_value(WWW_AUTHENTICATE, challenge)
            }
            Denied::InvalidCredential { detail } => {
                Self::new(StatusCode::UNAUTHORIZED, "invalid_token", detail)
                    .with_value(WWW_AUTHENTICATE, INVALID_TOKEN)
            }
            Denied::Forbidden => {
                Denied::Insufficient { detail: "the credential does not allow this".into() }.into()
            }
            Denied::Insufficient { detail } => {
                Self::new(StatusCode::FORBIDDEN, "insufficient_scope", detail)
                    .with_value(WWW_AUTHENTICATE, INSUFFICIENT_SCOPE)
            }
            Denied::TooMany { retry_after, policy } => {
                let seconds = retry_after.as_millis().div_ceil(1000).max(1);
                let detail =
                    "too many requests, or too many bytes; try again after the time of Retry-After";
                let name = policy.to_str().ok().and_then(|policy| policy.split(';').next());
                let name = name.unwrap_or("\"requests\"").to_owned();
                Self::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited", detail)
                    .with(RETRY_AFTER, seconds)
                    .with(header::RATELIMIT, format!("{name};r=0;t={seconds}"))
                    .with_value(header::RATELIMIT_POLICY, policy)
            }
            Denied::OverQuota { detail } => {
                Self::unavailable(StatusCode::INSUFFICIENT_STORAGE, "quota_exceeded", detail)
            }
            Denied::Hidden => Self::stream_not_found(),
            Denied::Unavailable => Self::authorizer_unavailable(),
        }
    }
}

impl From<BudgetExhausted> for Problem {
    fn from(error: BudgetExhausted) -> Self {
        Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "overloaded", error)
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<StorageError> for Problem {
    fn from(error: StorageError) -> Self {
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        match error {
            StorageError::NotFound => Self::stream_not_found(),
            StorageError::Conflict => Self::unavailable(unavailable, "storage_conflict", error),
            StorageError::Fenced => Self::unavailable(unavailable, "storage_fenced", error),
            StorageError::Full => {
                Self::unavailable(StatusCode::INSUFFICIENT_STORAGE, "storage_full", error)
            }
            StorageError::Corrupt(_) => {
                let detail = "the stored data fails its checks";
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, "storage_corrupt", detail)
                    .because(error)
            }
            StorageError::TooLarge { size, limit } => {
                // The error's own text names options that a client cannot change.
                let detail = format!("the write takes {size} bytes, but the limit is {limit}");
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "storage_record_too_large", detail)
            }
            StorageError::NotReady(_) => {
                let detail = "the storage cannot write now; nothing was done";
                Self::unavailable(unavailable, "storage_not_ready", detail).because(error)
            }
            StorageError::Unavailable(_) => {
                let detail = "the storage cannot be used now";
                Self::unavailable(unavailable, "storage_unavailable", detail).because(error)
            }
            _ => Self::unmapped(error),
        }
    }
}

impl From<InvalidJson> for Problem {
    fn from(error: InvalidJson) -> Self {
        Self::invalid("invalid_json", error)
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<CreateError> for Problem {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::InvalidName(error) => error.into(),
            CreateError::Rejected(rejection) => rejection.into(),
            CreateError::Fork(rejection) => rejection.into(),
            CreateError::SubOffset(error @ SubOffsetRejection::Misaligned) => {
                Self::invalid("invalid_fork_offset", error)
            }
            CreateError::SubOffset(error) => Self::invalid("invalid_fork_sub_offset", error),
            CreateError::InvalidJson(error) => error.into(),
            CreateError::Unavailable(error) => error.into(),
            _ => Self::unmapped(error),
        }
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<CreateRejection> for Problem {
    fn from(rejection: CreateRejection) -> Self {
        match rejection {
            CreateRejection::Conflict(_) => Self::conflict("stream_exists", rejection),
            CreateRejection::SoftDeleted => Self::conflict("stream_soft_deleted", rejection),
            CreateRejection::NotGranted | CreateRejection::OtherStorage => {
                Self::conflict("fork_not_granted", rejection)
            }
            CreateRejection::LimitedTable => Self::invalid("invalid_fold", rejection),
            CreateRejection::SizeLimit(reached) => reached.into(),
            _ => Self::unmapped(rejection),
        }
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<ForkRejection> for Problem {
    fn from(rejection: ForkRejection) -> Self {
        match &rejection {
            ForkRejection::SourceNotFound => {
                Self::new(StatusCode::NOT_FOUND, "fork_source_not_found", rejection.to_string())
            }
            ForkRejection::SourceDeleted => Self::conflict("fork_source_deleted", rejection),
            ForkRejection::BeyondTail { tail } => {
                let tail = *tail;
                Self::invalid("fork_offset_beyond_tail", rejection)
                    .with(header::STREAM_NEXT_OFFSET, tail)
            }
            ForkRejection::BeforeEarliest { earliest } => {
                let earliest = *earliest;
                Self::invalid("fork_offset_trimmed", rejection)
                    .with(header::STREAM_EARLIEST_OFFSET, earliest)
            }
            ForkRejection::Stale(stale) => (*stale).into(),
            ForkRejection::TooDeep => Self::conflict("fork_too_deep", rejection),
            ForkRejection::ContentTypeMismatch { .. } => {
                Self::conflict("content_type_mismatch", rejection)
            }
            _ => Self::unmapped(rejection),
        }
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<AppendError> for Problem {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::InvalidName(error) => error.into(),
            AppendError::Rejected(rejection) => rejection.into(),
            AppendError::InvalidJson(error) => error.into(),
            AppendError::EmptyArray => Self::invalid("empty_array", error),
            AppendError::OverLimit { .. } => Self::stream_limit_reached(error),
            AppendError::Unavailable(error) => error.into(),
            _ => Self::unmapped(error),
        }
    }
}

impl From<SizeLimitReached> for Problem {
    fn from(reached: SizeLimitReached) -> Self {
        Self::stream_limit_reached(reached)
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<AppendRejection> for Problem {
    fn from(rejection: AppendRejection) -> Self {
        let detail = rejection.to_string();
        match rejection {
            AppendRejection::NotFound => Self::stream_not_found(),
            AppendRejection::Gone => Self::gone(),
            AppendRejection::Empty => Self::invalid("empty_body", detail),
            AppendRejection::NoteWithoutProducer => Self::invalid("invalid_note", detail),
            AppendRejection::InvalidClaim => Self::invalid("invalid_claim", detail),
            AppendRejection::MisusedKey => Self::invalid("invalid_idempotency_key", detail),
            AppendRejection::MissingContentType => Self::invalid("missing_content_type", detail),
            AppendRejection::Closed { next_offset } => Self::conflict("stream_closed", detail)
                .with(header::STREAM_CLOSED, true)
                .with(header::STREAM_NEXT_OFFSET, next_offset),
            AppendRejection::ContentTypeMismatch { .. } => {
                let detail = format!("{detail}; set the header Content-Type");
                Self::conflict("content_type_mismatch", detail)
            }
            AppendRejection::IfMatchWithProducer => Self::invalid("if_match_with_producer", detail),
            AppendRejection::TailMismatch { id, next_offset } => {
                // The entity tag of an empty read at the tail, which `If-Match` accepts.
                let etag = ETag::new(id, next_offset, next_offset, false);
                Self::new(StatusCode::PRECONDITION_FAILED, "tail_mismatch", detail)
                    .with(header::STREAM_NEXT_OFFSET, next_offset)
                    .with_value(ETAG, header::etag(etag))
            }
            AppendRejection::SeqRegression => Self::conflict("seq_regression", detail),
            AppendRejection::StaleEpoch { current } => {
                Self::new(StatusCode::FORBIDDEN, "stale_epoch", detail)
                    .with(header::PRODUCER_EPOCH, current)
            }
            AppendRejection::EpochNotAtZero => Self::invalid("epoch_not_at_zero", detail),
            AppendRejection::SequenceGap { expected, received } => {
                Self::conflict("sequence_gap", detail)
                    .with(header::PRODUCER_EXPECTED_SEQ, expected)
                    .with(header::PRODUCER_RECEIVED_SEQ, received)
            }
            AppendRejection::TooManyProducers | AppendRejection::OffsetsExhausted => {
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "stream_full", detail)
            }
            AppendRejection::SizeLimit(reached) => reached.into(),
            _ => Self::unmapped(rejection),
        }
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<DeleteError> for Problem {
    fn from(error: DeleteError) -> Self {
        match error {
            DeleteError::InvalidName(error) => error.into(),
            DeleteError::Rejected(DeleteRejection::Gone) => Self::gone(),
            DeleteError::Rejected(_) => Self::stream_not_found(),
            DeleteError::Unavailable(error) => error.into(),
            _ => Self::unmapped(error),
        }
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<ListError> for Problem {
    fn from(error: ListError) -> Self {
        match error {
            ListError::Unavailable(error) => error.into(),
            _ => Self::unmapped(error),
        }
    }
}

#[warn(clippy::wildcard_enum_match_arm)]
impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::InvalidName(error) => error.into(),
            ReadError::NotFound => Self::stream_not_found(),
            ReadError::Gone => Self::gone(),
            ReadError::Trimmed(trimmed) => trimmed.into(),
            ReadError::Stale(stale) => stale.into(),
            // Reads take no part of the memory for requests.
            ReadError::Unavailable(Unavailable::Overloaded) => BudgetExhausted.into(),
            ReadError::Unavailable(error) => error.into(),
            _ => Self::unmapped(error),
        }
    }
}

impl From<Stale> for Problem {
    fn from(stale: Stale) -> Self {
        Self::new(StatusCode::GONE, OFFSET_STALE, stale.to_string())
    }
}

impl From<Trimmed> for Problem {
    fn from(trimmed: Trimmed) -> Self {
        Self::new(StatusCode::GONE, "offset_trimmed", trimmed.to_string())
            .with(header::STREAM_EARLIEST_OFFSET, trimmed.earliest)
    }
}
