//! Errors of reads, including live reads.

use http::StatusCode;
use streamkeeper_protocol::header_name;

use super::{BufferedResponse, RequestContext, RequestError};
use crate::StreamOffset;

/// The reason why a read failed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::ReadError;
///
/// let error = client.stream("missing").read("-1").await.unwrap_err();
/// assert!(matches!(error, ReadError::NotFound { .. }) && !error.is_retryable());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The stream does not exist.
    #[error("{context}: the stream does not exist")]
    NotFound {
        /// The failed request.
        context: RequestContext,
    },
    /// The stream was deleted while it was followed, or only its forks still use its data.
    #[error("{context}: the stream was deleted")]
    Deleted {
        /// The failed request.
        context: RequestContext,
    },
    /// The offset belongs to an earlier stream of the name, or to data that a restore has lost.
    #[error("{context}: the stream was replaced, or a restore has lost the data at the offset")]
    Replaced {
        /// The failed request.
        context: RequestContext,
    },
    /// Retention has removed the data at the offset.
    #[error("{context}: the data at {offset} was removed; the earliest is at {earliest}")]
    Gone {
        /// The failed request.
        context: RequestContext,
        /// The requested offset.
        offset: StreamOffset,
        /// The earliest available offset.
        earliest: StreamOffset,
    },
    /// The server rejects the offset as invalid.
    #[error("{context}: the offset {:?} is not valid: {detail}", offset.as_str())]
    InvalidOffset {
        /// The failed request.
        context: RequestContext,
        /// The requested offset.
        offset: StreamOffset,
        /// The explanation from the server.
        detail: String,
    },
    /// The data is not JSON of the expected type.
    #[cfg(feature = "json")]
    #[error("{context}: {source}")]
    Items {
        /// The failed request.
        context: RequestContext,
        /// The parse error.
        source: crate::InvalidItems,
    },
    /// Any other error.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl ReadError {
    /// Whether the same read may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_retryable())
    }

    pub(crate) fn from_response(
        context: RequestContext,
        response: &BufferedResponse,
        offset: &StreamOffset,
    ) -> Self {
        match response.status {
            StatusCode::NOT_FOUND => Self::NotFound { context },
            StatusCode::GONE if response.code().is_some_and(|code| code == "offset_stale") => {
                Self::Replaced { context }
            }
            StatusCode::GONE => match response.offset(header_name::STREAM_EARLIEST_OFFSET) {
                Some(earliest) => Self::Gone { context, offset: offset.clone(), earliest },
                None => Self::Deleted { context },
            },
            StatusCode::BAD_REQUEST if response.is_problem("invalid_offset", "offset") => {
                Self::InvalidOffset { context, offset: offset.clone(), detail: response.detail() }
            }
            _ => RequestError::from_response(context, response).into(),
        }
    }
}
