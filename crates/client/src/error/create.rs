//! Errors of creation and forking.

use http::StatusCode;

use super::{BufferedResponse, RequestContext, RequestError};

/// The reason why a stream was not created.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::CreateError;
///
/// let stream = client.stream("a");
/// stream.create().content_type("text/plain").await?;
/// let again = stream.create().content_type("application/json").await;
/// assert!(matches!(again, Err(CreateError::Conflict { .. })));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CreateError {
    /// The stream exists with another configuration, or was deleted and still has forks, or the
    /// fork does not match its source.
    #[error("{context}: conflict: {detail}")]
    Conflict {
        /// The failed request.
        context: RequestContext,
        /// The machine-readable code of the problem, if the server sends one.
        code: Option<String>,
        /// The explanation from the server.
        detail: String,
    },
    /// The source of the fork does not exist.
    #[error("{context}: the source of the fork does not exist")]
    SourceNotFound {
        /// The failed request.
        context: RequestContext,
    },
    /// The URL does not belong to a stream server.
    #[error("{context}: not found: {detail}. Check the base URL and the path.")]
    NotFound {
        /// The failed request.
        context: RequestContext,
        /// The explanation from the server.
        detail: String,
    },
    /// The initial data exceeds the server's size limit.
    #[error("{context}: too large: {detail}")]
    TooLarge {
        /// The failed request.
        context: RequestContext,
        /// The explanation from the server.
        detail: String,
    },
    /// Any other error.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl CreateError {
    /// Whether the same creation may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_retryable())
    }

    /// Whether the stream may have been created without a confirmation.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Request(error) if error.outcome_unknown())
    }

    pub(crate) fn from_response(
        context: RequestContext,
        response: &BufferedResponse,
        forks: bool,
    ) -> Self {
        let detail = response.detail();
        match response.status {
            StatusCode::CONFLICT | StatusCode::GONE => {
                Self::Conflict { context, code: response.code(), detail }
            }
            StatusCode::NOT_FOUND if forks => Self::SourceNotFound { context },
            StatusCode::NOT_FOUND => Self::NotFound { context, detail },
            StatusCode::PAYLOAD_TOO_LARGE => Self::TooLarge { context, detail },
            _ => RequestError::from_response(context, response).into(),
        }
    }
}
