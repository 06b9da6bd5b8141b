//! Fetches a document by the same rules as deliveries: only checked addresses, no redirects, no
//! proxy, and limits on time and size.

use std::fmt;
use std::sync::Arc;

use tokio::time::timeout;

use crate::delivery::{Content, Delivery, DeliveryResponse};
use crate::guard::{self, Reach, Resolve, SystemResolver, UrlPolicy, WebhookUrl};
use crate::tls::Tls;
use crate::webhooks::{CONNECT_TIMEOUT, DELIVERY_TIMEOUT, NoTls};

/// Fetches documents, such as the key set of a token issuer.
pub struct Fetcher {
    policy: UrlPolicy,
    resolver: Arc<dyn Resolve>,
    tls: Tls,
}

/// A URL from the server's configuration. Unlike a client's URL, it may lead into the private
/// network, and there it may use plain HTTP.
#[derive(Debug)]
pub struct OperatorUrl(WebhookUrl);

impl OperatorUrl {
    /// Checks a URL, without resolving its host name.
    pub fn parse(url: &str) -> Result<Self, String> {
        WebhookUrl::of_operator(url).map(Self)
    }

    /// Whether requests may cross a network without TLS.
    pub fn is_unprotected(&self) -> bool {
        self.0.reach() == Reach::Private
    }
}

impl Fetcher {
    /// Creates a fetcher for the URLs that `policy` allows, with the system's resolver and trusted
    /// roots.
    ///
    /// # Errors
    ///
    /// TLS cannot be set up.
    pub fn new(policy: UrlPolicy) -> Result<Self, NoTls> {
        let resolver = Arc::new(SystemResolver::default());
        Ok(Self { policy, resolver, tls: Tls::with_native_roots()? })
    }

    /// Checks whether a URL may be fetched, without resolving its host name.
    ///
    /// # Errors
    ///
    /// The reason why the URL is not allowed.
    pub fn check(&self, url: &str) -> Result<(), String> {
        self.policy.judge(url).map(drop).map_err(|rejection| rejection.to_string())
    }

    /// Fetches the document at a URL.
    ///
    /// # Errors
    ///
    /// The URL is not allowed, the response is late or not 200, or it is larger than `max_bytes`.
    pub async fn get(&self, url: &str, max_bytes: usize) -> Result<Vec<u8>, String> {
        self.fetch(&self.policy.judge(url).map_err(|error| error.to_string())?, max_bytes).await
    }

    /// Like [`Self::get`], for a URL to which the policy does not apply.
    pub async fn get_own(&self, url: &OperatorUrl, max_bytes: usize) -> Result<Vec<u8>, String> {
        self.fetch(&url.0, max_bytes).await
    }

    async fn fetch(&self, url: &WebhookUrl, max_bytes: usize) -> Result<Vec<u8>, String> {
        let fetched = timeout(DELIVERY_TIMEOUT, self.attempt(url, max_bytes)).await;
        let DeliveryResponse { status, body } =
            fetched.map_err(|_| format!("no response within {DELIVERY_TIMEOUT:?}"))??;
        match (status.as_u16(), body) {
            (200, Some(body)) => Ok(body),
            (200, None) => Err(format!("the response is larger than {max_bytes} bytes")),
            _ => Err(format!("the server responded with {status}")),
        }
    }

    async fn attempt(
        &self,
        url: &WebhookUrl,
        max_bytes: usize,
    ) -> Result<DeliveryResponse, String> {
        let addresses = guard::target(url, &*self.resolver).await;
        let delivery = Delivery {
            url,
            addresses: &addresses.map_err(|error| error.to_string())?,
            content: Content::Nothing,
            connect_timeout: CONNECT_TIMEOUT,
            max_response_bytes: max_bytes,
        };
        delivery.send(&self.tls).await.map_err(|error| error.to_string())
    }
}

impl fmt::Debug for Fetcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fetcher").field("policy", &self.policy).finish_non_exhaustive()
    }
}
