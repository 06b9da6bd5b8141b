//! Errors of requests for metadata and of deletion.

use http::StatusCode;

use super::{BufferedResponse, RequestContext, RequestError};

/// The reason why metadata could not be read, or a stream could not be deleted.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::StreamError;
///
/// let error = client.stream("missing").head().await.unwrap_err();
/// assert!(matches!(error, StreamError::NotFound { .. }));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The stream does not exist.
    #[error("{context}: the stream does not exist")]
    NotFound {
        /// The failed request.
        context: RequestContext,
    },
    /// The stream was deleted, and only its forks still use its data.
    #[error("{context}: the stream was deleted")]
    Deleted {
        /// The failed request.
        context: RequestContext,
    },
    /// The request is [bound](crate::Stream::bind) to a stream that was deleted, and another stream
    /// has its name now. That one was not changed.
    #[error("{context}: the stream was deleted and created again (stream_replaced)")]
    Replaced {
        /// The failed request.
        context: RequestContext,
    },
    /// Any other error.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl StreamError {
    /// Whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_retryable())
    }

    /// Whether the request may have been executed without a confirmation.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Request(error) if error.outcome_unknown())
    }

    pub(crate) fn from_response(context: RequestContext, response: &BufferedResponse) -> Self {
        match response.status {
            _ if response.is_replaced() => Self::Replaced { context },
            StatusCode::NOT_FOUND => Self::NotFound { context },
            StatusCode::GONE => Self::Deleted { context },
            _ => RequestError::from_response(context, response).into(),
        }
    }
}
