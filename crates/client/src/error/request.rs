//! Errors that any request can cause.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};

use crate::transport::TransportError;

use super::BufferedResponse;

/// The request that caused an error.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::StreamError;
///
/// let Err(StreamError::NotFound { context }) = client.stream("missing").head().await else {
///     panic!()
/// };
/// assert_eq!(context.to_string(), format!("HEAD {}/missing", client.url()));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestContext {
    /// The method.
    pub method: Method,
    /// The URL without its query.
    pub url: Arc<str>,
    /// Whether an earlier attempt may have been executed. A refusal concerns only the last one.
    pub(crate) in_doubt: bool,
}

impl fmt::Display for RequestContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.url)
    }
}

/// An error that any request can cause.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper_client::{Client, RequestError, RetryPolicy, StreamError};
///
/// // No server listens there.
/// let client = Client::builder("http://127.0.0.1:1").retry(RetryPolicy::never()).build()?;
/// let Err(StreamError::Request(error)) = client.stream("a").head().await else { panic!() };
/// assert!(matches!(error, RequestError::Network { .. }) && error.is_retryable());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request could not be built: the URL or a header is invalid.
    #[error("{context}: {reason}")]
    Invalid {
        /// The failed request.
        context: RequestContext,
        /// The reason.
        reason: String,
    },
    /// 401: the credentials are missing or invalid.
    #[error("{context}: unauthorized (401): {detail}. Check the token or certificate.")]
    Unauthorized {
        /// The failed request.
        context: RequestContext,
        /// The explanation from the server.
        detail: String,
    },
    /// 403: the credentials do not allow this request.
    #[error("{context}: forbidden (403): {detail}")]
    Forbidden {
        /// The failed request.
        context: RequestContext,
        /// The machine-readable code of the problem, if the server sends one.
        code: Option<String>,
        /// The explanation from the server.
        detail: String,
    },
    /// 429, even after the retries.
    #[error("{context}: rate limited (429){}", after(retry_after))]
    RateLimited {
        /// The failed request.
        context: RequestContext,
        /// The delay that the server asks for.
        retry_after: Option<Duration>,
    },
    /// No response arrived in time.
    #[error("{context}: no response within {limit:?}")]
    Timeout {
        /// The failed request.
        context: RequestContext,
        /// The time limit.
        limit: Duration,
        /// Whether the request may have been executed.
        outcome_unknown: bool,
    },
    /// The connection failed, a proxy has responded in the server's place, or the function of a
    /// computed value has failed.
    #[error("{context}: {source}")]
    Network {
        /// The failed request.
        context: RequestContext,
        /// The underlying error.
        source: TransportError,
        /// Whether the request may have been executed.
        outcome_unknown: bool,
    },
    /// The system of streams behind `Client::embedded` has ended, and will not start again.
    #[error("{context}: the embedded system has ended: {cause}")]
    #[non_exhaustive]
    SystemEnded {
        /// The failed request.
        context: RequestContext,
        /// The reason, such as a shutdown.
        cause: String,
    },
    /// The response violates the protocol.
    #[error("{context}: the response violates the protocol: {reason}")]
    Protocol {
        /// The failed request.
        context: RequestContext,
        /// The violation.
        reason: String,
    },
    /// Any other error status.
    #[error("{context}: {status}: {detail}")]
    Server {
        /// The failed request.
        context: RequestContext,
        /// The status code.
        status: StatusCode,
        /// The machine-readable code of the problem, if the server sends one.
        code: Option<String>,
        /// The explanation from the server.
        detail: String,
        /// Whether the request may have been executed.
        outcome_unknown: bool,
    },
}

fn after(retry_after: &Option<Duration>) -> String {
    retry_after.map_or_default(|after| format!(", try again in {after:?}"))
}

impl RequestError {
    /// Whether the same request may succeed later. True for network errors, timeouts, 5xx and 429.
    /// False for a certificate that is not accepted, and for a full stream or quota, which stay so
    /// until data is deleted.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Network { source, .. } => !source.is_misunderstanding(),
            Self::Timeout { .. } | Self::RateLimited { .. } => true,
            Self::Server { code: Some(code), .. }
                if ["stream_limit_reached", "quota_exceeded"].contains(&code.as_str()) =>
            {
                false
            }
            Self::Server { status, .. } => status.is_server_error(),
            _ => false,
        }
    }

    /// Whether the server may have executed the request without a confirmation.
    pub fn outcome_unknown(&self) -> bool {
        match self {
            Self::Network { outcome_unknown, .. }
            | Self::Timeout { outcome_unknown, .. }
            | Self::Server { outcome_unknown, .. } => *outcome_unknown,
            // An invalid response to a successful request: it was executed.
            Self::Protocol { .. } => true,
            Self::Unauthorized { context, .. }
            | Self::Forbidden { context, .. }
            | Self::SystemEnded { context, .. }
            | Self::RateLimited { context, .. } => context.in_doubt,
            _ => false,
        }
    }

    /// The status of the response, if there was one.
    pub fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Unauthorized { .. } => Some(StatusCode::UNAUTHORIZED),
            Self::Forbidden { .. } => Some(StatusCode::FORBIDDEN),
            Self::RateLimited { .. } => Some(StatusCode::TOO_MANY_REQUESTS),
            Self::Server { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Maps a response that has no operation-specific meaning to an error.
    pub(crate) fn from_response(context: RequestContext, response: &BufferedResponse) -> Self {
        let detail = response.detail();
        let error = match response.status {
            StatusCode::UNAUTHORIZED => Self::Unauthorized { context, detail },
            StatusCode::FORBIDDEN => Self::Forbidden { context, code: response.code(), detail },
            StatusCode::TOO_MANY_REQUESTS => {
                Self::RateLimited { context, retry_after: response.retry_after() }
            }
            status => Self::Server {
                context,
                status,
                code: response.code(),
                detail,
                outcome_unknown: status.is_server_error() && !response.was_refused_early(),
            },
        };
        error.in_doubt(response.in_doubt)
    }

    /// Converts the failure of a preparing request into one of `request`, which was not sent.
    pub(crate) fn before(mut self, request: RequestContext) -> Self {
        match &mut self {
            Self::Network { context, outcome_unknown, .. }
            | Self::Timeout { context, outcome_unknown, .. }
            | Self::Server { context, outcome_unknown, .. } => {
                (*context, *outcome_unknown) = (request, false);
            }
            Self::RateLimited { context, .. } | Self::SystemEnded { context, .. } => {
                *context = request
            }
            Self::Unauthorized { context, .. } | Self::Forbidden { context, .. } => {
                context.in_doubt = false;
            }
            _ => {}
        }
        self
    }

    /// Marks the outcome as unknown if an earlier attempt may have been executed.
    pub(crate) fn in_doubt(mut self, doubt: bool) -> Self {
        match &mut self {
            Self::Network { outcome_unknown, .. }
            | Self::Timeout { outcome_unknown, .. }
            | Self::Server { outcome_unknown, .. } => *outcome_unknown |= doubt,
            Self::Unauthorized { context, .. }
            | Self::Forbidden { context, .. }
            | Self::SystemEnded { context, .. }
            | Self::RateLimited { context, .. } => context.in_doubt |= doubt,
            _ => {}
        }
        self
    }
}
