//! Errors of appends and closing.

use http::StatusCode;
use streamkeeper_protocol::header_name;

use super::{BufferedResponse, RequestContext, RequestError};
use crate::StreamOffset;

/// The reason why an append failed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::AppendError;
///
/// let stream = client.stream("a");
/// stream.create().data("the end").closed().await?;
/// let error = stream.append("more").await.unwrap_err();
/// assert!(matches!(error, AppendError::Closed { .. }) && !error.outcome_unknown());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// The stream does not exist.
    #[error("{context}: the stream does not exist. Create it first.")]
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
    /// The stream is closed.
    #[error("{context}: the stream is closed; nothing can be appended")]
    Closed {
        /// The failed request.
        context: RequestContext,
        /// The end of the stream.
        next_offset: Option<StreamOffset>,
    },
    /// A producer with the same id and a higher epoch has written.
    #[error("{context}: the producer's epoch is stale; the current one is {current}")]
    StaleEpoch {
        /// The failed request.
        context: RequestContext,
        /// The current epoch at the server.
        current: u64,
    },
    /// Earlier batches of the producer are missing at the server.
    #[error("{context}: the server expects producer sequence {expected}, not {received}")]
    SequenceGap {
        /// The failed request.
        context: RequestContext,
        /// The sequence number that the server expected.
        expected: u64,
        /// The sequence number that it received.
        received: u64,
    },
    /// `Stream-Seq` is not greater than that of the last append.
    #[error("{context}: Stream-Seq must be above that of the last append: {detail}")]
    SeqRegression {
        /// The failed request.
        context: RequestContext,
        /// The explanation from the server.
        detail: String,
    },
    /// The stream has another content type.
    #[error("{context}: the stream has another content type than {sent}: {detail}")]
    ContentTypeMismatch {
        /// The failed request.
        context: RequestContext,
        /// The content type of the request.
        sent: String,
        /// The explanation from the server.
        detail: String,
    },
    /// The offset in `If-Match` is not the end of the stream.
    #[error("{context}: the stream has grown past the expected offset")]
    OffsetMismatch {
        /// The failed request.
        context: RequestContext,
        /// The end of the stream.
        next_offset: Option<StreamOffset>,
    },
    /// The data exceeds the server's size limit.
    #[error("{context}: too large: {detail}")]
    TooLarge {
        /// The failed request.
        context: RequestContext,
        /// The explanation from the server.
        detail: String,
    },
    /// The request is [bound](crate::Stream::bind) to a stream that was deleted, and another stream
    /// has its name now.
    #[error("{context}: the stream was deleted and created again (stream_replaced)")]
    Replaced {
        /// The failed request.
        context: RequestContext,
    },
    /// The server would ignore the [idempotency key](crate::Append::idempotency_key), so no data
    /// was sent.
    #[error(
        "{context}: nothing was written, because the server does not support idempotency keys. \
         Upgrade it, or all nodes of its cluster, to Streamkeeper 0.4 or later"
    )]
    NoIdempotencyKeys {
        /// The request that was not sent.
        context: RequestContext,
    },
    /// Any other error.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl AppendError {
    /// Whether the same append may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_retryable())
    }

    /// Whether the append may have been executed without a confirmation.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Request(error) if error.outcome_unknown())
    }

    pub(crate) fn from_response(
        context: RequestContext,
        response: &BufferedResponse,
        sent: &str,
        has_seq: bool,
    ) -> Self {
        match response.status {
            _ if response.is_replaced() => Self::Replaced { context },
            StatusCode::NOT_FOUND => Self::NotFound { context },
            StatusCode::GONE => Self::Deleted { context },
            // A full stream has this status too, but smaller data does not help.
            StatusCode::PAYLOAD_TOO_LARGE if response.code().as_deref() != Some("stream_full") => {
                Self::TooLarge { context, detail: response.detail() }
            }
            StatusCode::PRECONDITION_FAILED => {
                Self::OffsetMismatch { context, next_offset: response.next_offset() }
            }
            StatusCode::FORBIDDEN => match response.number(header_name::PRODUCER_EPOCH) {
                Some(current) => Self::StaleEpoch { context, current },
                None => RequestError::from_response(context, response).into(),
            },
            StatusCode::CONFLICT => Self::conflict(context, response, sent, has_seq),
            _ => RequestError::from_response(context, response).into(),
        }
    }

    fn conflict(
        context: RequestContext,
        response: &BufferedResponse,
        sent: &str,
        has_seq: bool,
    ) -> Self {
        if response.closed() {
            return Self::Closed { context, next_offset: response.next_offset() };
        }
        let expected = response.number(header_name::PRODUCER_EXPECTED_SEQ);
        if let Some(expected) = expected {
            let received = response.number(header_name::PRODUCER_RECEIVED_SEQ).unwrap_or_default();
            return Self::SequenceGap { context, expected, received };
        }
        let detail = response.detail();
        // A request without `Stream-Seq` cannot be a sequence error.
        if !has_seq || response.is_problem("content_type_mismatch", "content") {
            Self::ContentTypeMismatch { context, sent: sent.to_owned(), detail }
        } else {
            Self::SeqRegression { context, detail }
        }
    }
}
