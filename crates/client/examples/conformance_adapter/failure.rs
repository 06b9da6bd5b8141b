//! Maps errors of the client to error codes of the suite.

use streamkeeper_client::{
    AppendError, CreateError, InvalidOption, ReadError, RequestError, StreamError, WriterError,
};

/// An error in the format of the suite.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: &'static str,
    pub(crate) status: Option<u16>,
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(
        code: &'static str,
        status: impl Into<Option<u16>>,
        error: impl ToString,
    ) -> Self {
        Self { code, status: status.into(), message: error.to_string() }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        let code = match &error {
            RequestError::Timeout { .. } => "TIMEOUT",
            RequestError::Network { .. } => "NETWORK_ERROR",
            RequestError::Protocol { .. } => "PARSE_ERROR",
            RequestError::Invalid { .. } => "INVALID_ARGUMENT",
            _ => "UNEXPECTED_STATUS",
        };
        Self::new(code, error.status().map(|status| status.as_u16()), error)
    }
}

impl From<StreamError> for Failure {
    fn from(error: StreamError) -> Self {
        match error {
            StreamError::Request(error) => error.into(),
            StreamError::Deleted { .. } => Self::new("NOT_FOUND", 410, error),
            _ => Self::new("NOT_FOUND", 404, error),
        }
    }
}

impl From<CreateError> for Failure {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::Request(error) => error.into(),
            CreateError::Conflict { .. } => Self::new("CONFLICT", 409, error),
            CreateError::TooLarge { .. } => Self::new("UNEXPECTED_STATUS", 413, error),
            _ => Self::new("NOT_FOUND", 404, error),
        }
    }
}

impl From<AppendError> for Failure {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Request(error) => error.into(),
            AppendError::NotFound { .. } => Self::new("NOT_FOUND", 404, error),
            AppendError::Deleted { .. } => Self::new("NOT_FOUND", 410, error),
            AppendError::Closed { .. } => Self::new("STREAM_CLOSED", 409, error),
            AppendError::StaleEpoch { .. } => Self::new("UNEXPECTED_STATUS", 403, error),
            AppendError::SequenceGap { .. } | AppendError::SeqRegression { .. } => {
                Self::new("SEQUENCE_CONFLICT", 409, error)
            }
            AppendError::TooLarge { .. } => Self::new("UNEXPECTED_STATUS", 413, error),
            AppendError::OffsetMismatch { .. } => Self::new("CONFLICT", 412, error),
            _ => Self::new("CONFLICT", 409, error),
        }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Request(error) => error.into(),
            ReadError::NotFound { .. } | ReadError::Deleted { .. } => {
                Self::new("NOT_FOUND", 404, error)
            }
            ReadError::InvalidOffset { .. } => Self::new("INVALID_OFFSET", 400, error),
            ReadError::Items { .. } => Self::new("PARSE_ERROR", None, error),
            _ => Self::new("UNEXPECTED_STATUS", 410, error),
        }
    }
}

impl From<WriterError> for Failure {
    fn from(error: WriterError) -> Self {
        match error {
            WriterError::Failed { error, .. } => error.into(),
            error => Self::new("INVALID_ARGUMENT", None, error),
        }
    }
}

impl From<InvalidOption> for Failure {
    fn from(error: InvalidOption) -> Self {
        Self::new("INVALID_ARGUMENT", None, error)
    }
}
