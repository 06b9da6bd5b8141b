//! The interface for webhook calls and for the tokens that authorize callbacks and claims.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::SubscriptionId;

use crate::trace_parent::TraceContext;

/// Maximum lifetime of a token. It normally ends with its wake.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);

/// Calls webhooks and signs tokens. Passed to [`Builder::webhooks`](crate::Builder::webhooks).
#[async_trait]
pub trait Webhooks: Send + Sync + 'static {
    /// Checks whether a subscription may use this URL; returns the reason if not. Called once, when
    /// the subscription is created.
    fn check_url(&self, url: &str) -> Result<(), String>;

    /// Signs the body (PROTOCOL.md section 7.1) and posts it. The implementation must limit the
    /// time and the size of the response. The future is dropped if the wake ends earlier. `trace`
    /// is that of the append that caused the wake, if it is known; it is sent in the headers
    /// `traceparent` and `tracestate`.
    async fn deliver(&self, url: &str, body: Bytes, trace: Option<&TraceContext>)
    -> WebhookOutcome;

    /// Issues a bearer token that proves the scope until it expires.
    fn issue_token(&self, scope: &TokenScope, expires_at: Timestamp) -> String;

    /// Verifies a token and returns its scope. The caller compares the scope.
    fn verify_token(&self, token: &str, now: Timestamp) -> Result<TokenScope, TokenError>;

    /// The id of the current signing key.
    fn kid(&self) -> String;

    /// The public keys, as a JSON Web Key Set (section 6.5).
    fn jwks(&self) -> String;
}

/// The outcome of a webhook call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WebhookOutcome {
    /// The receiver answered `{"done": true}`: it has processed all reported work.
    Done,
    /// The receiver answered with another success status: it will call back.
    Accepted,
    /// The receiver was not reached or returned an error. The text gives the reason, for the log.
    /// The backlog shows it to the subscription's users only if it begins with `the receiver`.
    Failed(String),
}

/// A failed webhook call of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WebhookFailure {
    /// The time at which it failed.
    pub at: Timestamp,
    /// The reason: the receiver was not reached, or returned an error.
    pub cause: String,
}

impl WebhookFailure {
    /// The cause as the subscription's users may see it. Why a receiver was not reached can reveal
    /// names and addresses of the server's network.
    pub(crate) fn into_public_cause(self) -> String {
        if self.cause.starts_with("the receiver") {
            return self.cause;
        }
        "the receiver has not responded; the server's log has the reason".to_owned()
    }
}

/// The scope of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenScope {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The subscription's incarnation. Each incarnation starts with new generations.
    pub life: StreamId,
    /// The generation of the wake.
    pub generation: u64,
    /// The permitted use.
    pub purpose: TokenPurpose,
}

/// The permitted use of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TokenPurpose {
    /// Callbacks of a webhook.
    Callback,
    /// Acks and the release of a claim.
    Claim,
}

/// The reason why a token is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The token was not issued by this service.
    #[error("the token is not valid")]
    Invalid,
    /// The token has expired.
    #[error("the token has expired")]
    Expired,
}
