//! Errors of subscriptions.

use http::StatusCode;

use crate::error::BufferedResponse;
use crate::{RequestContext, RequestError};

/// The reason why an operation on a subscription failed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::{SubscriptionError, SubscriptionSpec};
///
/// client.stream("wakes").create().content_type("application/json").await?;
/// let subscription = client.subscription("resize");
/// let spec = SubscriptionSpec::pull_wake("wakes").stream("images/1");
/// subscription.create(&spec).await?;
/// let idle = subscription.claim("worker-1").await;
/// assert!(matches!(idle, Err(SubscriptionError::NoPendingWork { .. })));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// The subscription does not exist.
    #[error("{context}: the subscription does not exist")]
    NotFound {
        /// The failed request.
        context: RequestContext,
    },
    /// The server has no subscriptions at this URL, or none for a key with a tenant.
    #[error(
        "{context}: the server offers no subscriptions here. A key with a tenant cannot use them, \
         so use a key without one. Otherwise check the URL"
    )]
    NotOffered {
        /// The failed request.
        context: RequestContext,
    },
    /// The server is too old to list a [`backlog`](crate::Subscription::backlog) or to
    /// [`seek`](crate::Subscription::seek).
    #[error("{context}: the server has no backlogs. Upgrade it to Streamkeeper 0.3 or later")]
    NoBacklog {
        /// The failed request.
        context: RequestContext,
    },
    /// The subscription exists with another configuration, or its state does not allow the request.
    #[error("{context}: conflict: {detail}")]
    Conflict {
        /// The failed request.
        context: RequestContext,
        /// The machine-readable code of the problem, if the server sends one.
        code: Option<String>,
        /// The explanation from the server.
        detail: String,
    },
    /// Another worker holds the claim.
    #[error("{context}: claimed by {holder}")]
    AlreadyClaimed {
        /// The failed request.
        context: RequestContext,
        /// The name of the other worker.
        holder: String,
    },
    /// There is no work to claim, or to [`seek`](crate::Subscription::seek) in.
    #[error("{context}: no pending work")]
    NoPendingWork {
        /// The failed request.
        context: RequestContext,
    },
    /// The subscription was not deleted, because it has pending work, or may have some.
    #[error("{context}: {detail}")]
    PendingWork {
        /// The failed request.
        context: RequestContext,
        /// The amount of work.
        detail: String,
        /// `false` if the server does not report whether work is pending.
        is_certain: bool,
    },
    /// The lease has expired, and another worker may have claimed the work.
    #[error("{context}: the lease has ended, another worker may have the work")]
    Fenced {
        /// The failed request.
        context: RequestContext,
    },
    /// Any other error.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl SubscriptionError {
    /// Whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_retryable())
    }

    pub(super) fn from_response(context: RequestContext, response: &BufferedResponse) -> Self {
        match response.status {
            StatusCode::NOT_FOUND if response.code().as_deref() == Some("not_found") => {
                Self::NotOffered { context }
            }
            StatusCode::NOT_FOUND => Self::NotFound { context },
            StatusCode::CONFLICT => {
                let code = response.code();
                match code.as_deref().map(str::to_ascii_uppercase).as_deref() {
                    Some("FENCED") => Self::Fenced { context },
                    Some("NO_PENDING_WORK") => Self::NoPendingWork { context },
                    Some("PENDING_WORK") => {
                        Self::PendingWork { context, detail: response.detail(), is_certain: true }
                    }
                    Some("ALREADY_CLAIMED") => {
                        let holder = response.member("current_holder");
                        let holder = holder.unwrap_or_else(|| "another worker".to_owned());
                        Self::AlreadyClaimed { context, holder }
                    }
                    _ => Self::Conflict { context, code, detail: response.detail() },
                }
            }
            _ => RequestError::from_response(context, response).into(),
        }
    }
}
