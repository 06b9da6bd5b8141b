//! Signed deliveries and tokens, as the stream system needs them to wake workers.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use serde::Deserialize;
use streamkeeper::{
    Clock, Timestamp, TokenError, TokenScope, TraceContext, WebhookOutcome, Webhooks,
};
use tokio::time::timeout;

use crate::delivery::{Content, Delivery, DeliveryError, DeliveryResponse};
use crate::guard::{self, Resolve, SystemResolver, TargetError, UrlPolicy, UrlRejection};
use crate::keyring::{Keyring, KeyringError};
use crate::tls::Tls;
use crate::token;

/// Maximum time for one delivery, from name resolution to the last byte of the response.
pub const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum time to connect, and again for the TLS handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of response bytes that are read. `{"done":true}` beyond them is ignored.
pub const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// Signs and delivers wakes; issues and verifies tokens.
pub struct SignedWebhooks {
    keyring: Arc<Keyring>,
    policy: UrlPolicy,
    clock: Arc<dyn Clock>,
    resolver: Arc<dyn Resolve>,
    tls: Tls,
}

/// TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
#[error("TLS cannot be used: {0}")]
pub struct NoTls(#[from] tokio_rustls::rustls::Error);

/// Reason why a delivery failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Url(#[from] UrlRejection),
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error(transparent)]
    Delivery(#[from] DeliveryError),
    #[error("the receiver responded with {0}, and redirects are not followed")]
    Redirect(http::StatusCode),
    #[error("the receiver responded with {0}")]
    Status(http::StatusCode),
    #[error("no response within {DELIVERY_TIMEOUT:?}")]
    Timeout,
}

/// The relevant part of a response body.
#[derive(Deserialize)]
struct ResponseBody {
    #[serde(default)]
    done: bool,
}

impl SignedWebhooks {
    /// Delivers with these keys to the URLs that `policy` allows, with the system's resolver and
    /// trusted roots.
    ///
    /// # Errors
    ///
    /// TLS cannot be set up.
    pub fn new(keyring: Keyring, policy: UrlPolicy, clock: Arc<dyn Clock>) -> Result<Self, NoTls> {
        let tls = Tls::with_native_roots()?;
        Ok(Self {
            keyring: Arc::new(keyring),
            policy,
            clock,
            resolver: Arc::new(SystemResolver::default()),
            tls,
        })
    }

    /// Resolves names with `resolver` instead of the system's resolver.
    #[must_use]
    pub fn resolver(mut self, resolver: impl Resolve) -> Self {
        self.resolver = Arc::new(resolver);
        self
    }

    /// The keys that sign deliveries and tokens.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    async fn attempt(
        &self,
        url: &str,
        body: Bytes,
        trace: Option<&TraceContext>,
    ) -> Result<WebhookOutcome, Failure> {
        self.rotate_key().await;
        let deadline = timeout(DELIVERY_TIMEOUT, self.post(url, body, trace)).await;
        let DeliveryResponse { status, body } = deadline.map_err(|_| Failure::Timeout)??;
        match status {
            status if status.is_success() => Ok(outcome(body.as_deref())),
            status if status.is_redirection() => Err(Failure::Redirect(status)),
            status => Err(Failure::Status(status)),
        }
    }

    async fn post(
        &self,
        url: &str,
        body: Bytes,
        trace: Option<&TraceContext>,
    ) -> Result<DeliveryResponse, Failure> {
        // Check again: the policy may have changed since the subscription was created.
        let url = self.policy.judge(url)?;
        let addresses = guard::target(&url, &*self.resolver).await?;
        let delivery = Delivery {
            url: &url,
            addresses: &addresses,
            content: Content::Signed {
                signature: self.keyring.signature(&body, self.clock.now()),
                body,
                trace: trace.cloned(),
            },
            connect_timeout: CONNECT_TIMEOUT,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };
        Ok(delivery.send(&self.tls).await?)
    }

    /// Replaces the signing key when it is due. Runs on a blocking thread, because it writes a
    /// file.
    async fn rotate_key(&self) {
        let now = self.clock.now();
        if !self.keyring.is_due(now) {
            return;
        }
        let keyring = Arc::clone(&self.keyring);
        let rotated = tokio::task::spawn_blocking(move || keyring.tend(now)).await;
        // After an error the current key stays active, and the next delivery tries again.
        match rotated {
            Ok(Ok(())) => {}
            Ok(Err(KeyringError::Io { path, error })) => {
                let path = path.display();
                tracing::error!(%path, %error, "cannot replace the webhook signing key");
            }
            Ok(Err(error)) => tracing::error!(%error, "cannot replace the webhook signing key"),
            Err(error) => tracing::error!(%error, "cannot replace the webhook signing key"),
        }
    }
}

#[async_trait]
impl Webhooks for SignedWebhooks {
    fn check_url(&self, url: &str) -> Result<(), String> {
        self.policy.judge(url).map(drop).map_err(|rejection| rejection.to_string())
    }

    async fn deliver(
        &self,
        url: &str,
        body: Bytes,
        trace: Option<&TraceContext>,
    ) -> WebhookOutcome {
        let outcome = self.attempt(url, body, trace).await;
        outcome.unwrap_or_else(|failure| WebhookOutcome::Failed(failure.to_string()))
    }

    fn issue_token(&self, scope: &TokenScope, expires_at: Timestamp) -> String {
        token::issue(&self.keyring.token_key(), scope, expires_at)
    }

    fn verify_token(&self, token: &str, now: Timestamp) -> Result<TokenScope, TokenError> {
        token::verify(&self.keyring.token_key(), token, now)
    }

    fn kid(&self) -> String {
        self.keyring.kid(self.clock.now())
    }

    fn jwks(&self) -> String {
        self.keyring.jwks(self.clock.now())
    }
}

/// Interprets the body of a 2xx response: either the work is done, or the receiver will call back
/// later.
fn outcome(body: Option<&[u8]>) -> WebhookOutcome {
    let done = body.and_then(|body| serde_json::from_slice::<ResponseBody>(body).ok());
    match done {
        Some(ResponseBody { done: true }) => WebhookOutcome::Done,
        _ => WebhookOutcome::Accepted,
    }
}

impl fmt::Debug for SignedWebhooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignedWebhooks").field("policy", &self.policy).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
