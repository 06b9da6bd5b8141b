//! Verifies webhook deliveries (PROTOCOL.md sections 6.5 and 7.1).

mod keys;
mod signature;

use serde::Deserialize;

use crate::subscriptions::WorkItem;
use crate::{Client, RequestError, clock};

use keys::WebhookKeys;
use signature::Signature;

/// Maximum age of a delivery in seconds.
const REPLAY_WINDOW: u64 = 5 * 60;

/// A delivery with a valid signature of the server.
///
/// ```
/// use streamkeeper_client::webhooks::WebhookDelivery;
///
/// fn paths(delivery: &WebhookDelivery) -> Vec<&str> {
///     delivery.streams.iter().map(|stream| stream.path.as_str()).collect()
/// }
/// # let _ = paths;
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct WebhookDelivery {
    /// The id of the subscription.
    pub subscription_id: String,
    /// The id of the wake.
    pub wake_id: String,
    /// The number of the wake, which increases.
    pub generation: u64,
    /// The streams with data.
    pub streams: Vec<WorkItem>,
    /// The URL for later acknowledgements.
    pub callback_url: String,
    /// The token for the callback.
    pub callback_token: String,
}

/// The reason why a delivery was rejected. Respond with 401, except for [`Keys`](Self::Keys).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper_client::Client;
/// use streamkeeper_client::webhooks::{WebhookError, WebhookVerifier};
///
/// let verifier = WebhookVerifier::new(Client::new("http://localhost:4437/v1/stream")?);
/// let status = match verifier.verify("none", b"{}").await {
///     Ok(_) => 200,
///     Err(WebhookError::Keys(_)) => 503,
///     Err(_) => 401,
/// };
/// assert_eq!(status, 401);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WebhookError {
    /// The header `Webhook-Signature` is missing or malformed.
    #[error("the Webhook-Signature header is not t=...,kid=...,ed25519=...")]
    Malformed,
    /// The timestamp is too far in the past or in the future. The delivery may be a replay.
    #[error("the delivery was signed {0} seconds from now; at most 300 are accepted")]
    Stale(u64),
    /// The server has no key with this id.
    #[error("the server has no key {0:?}")]
    UnknownKey(String),
    /// The signature does not match the body.
    #[error("the signature does not fit the body")]
    WrongSignature,
    /// The signature is valid, but the body is not a delivery.
    #[error("the body is no delivery: {0}")]
    Body(String),
    /// The keys could not be fetched. Respond with 503, so that the server delivers again.
    #[error("the signing keys could not be fetched: {0}")]
    Keys(#[from] RequestError),
}

/// Verifies deliveries with the public keys of one server. Fetches and caches the keys.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper_client::Client;
/// use streamkeeper_client::webhooks::WebhookVerifier;
///
/// let verifier = WebhookVerifier::new(Client::new("http://localhost:4437/v1/stream")?);
/// // In the handler of the webhook: the header `Webhook-Signature` and the body as it came.
/// let delivery = verifier.verify("none", b"{}").await;
/// assert!(delivery.is_err());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct WebhookVerifier {
    keys: WebhookKeys,
}

impl WebhookVerifier {
    /// Creates a verifier for the client's server. Does not fetch the keys yet.
    pub fn new(client: Client) -> Self {
        Self { keys: WebhookKeys::new(client) }
    }

    /// Verifies a delivery. `signature` is the header `Webhook-Signature`, `body` the raw body.
    ///
    /// # Errors
    ///
    /// The delivery is invalid or too old, or the keys could not be fetched.
    pub async fn verify(
        &self,
        signature: &str,
        body: &[u8],
    ) -> Result<WebhookDelivery, WebhookError> {
        self.verify_at(signature, body, clock::unix_seconds()).await
    }

    /// Like [`verify`](Self::verify), with `unix_seconds` as the current time.
    ///
    /// # Errors
    ///
    /// As for [`verify`](Self::verify).
    pub async fn verify_at(
        &self,
        signature: &str,
        body: &[u8],
        unix_seconds: u64,
    ) -> Result<WebhookDelivery, WebhookError> {
        let signature = Signature::parse(signature).ok_or(WebhookError::Malformed)?;
        let distance = unix_seconds.abs_diff(signature.timestamp);
        if distance > REPLAY_WINDOW {
            return Err(WebhookError::Stale(distance));
        }
        let key = self.keys.get(&signature.key_id).await?;
        let key = key.ok_or_else(|| WebhookError::UnknownKey(signature.key_id.clone()))?;
        if !signature.fits(body, &key) {
            return Err(WebhookError::WrongSignature);
        }
        serde_json::from_slice(body).map_err(|error| WebhookError::Body(error.to_string()))
    }
}
