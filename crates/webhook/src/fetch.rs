//! Fetches a document by the same rules as deliveries: only checked addresses, no redirects, no
//! proxy, and limits on time and size.

use std::fmt;
use std::sync::Arc;

use tokio::time::timeout;

use crate::delivery::{Content, Delivery, DeliveryResponse};
use crate::guard::{self, Resolve, SystemResolver, UrlPolicy};
use crate::tls::Tls;
use crate::webhooks::{CONNECT_TIMEOUT, DELIVERY_TIMEOUT, NoTls};

/// Fetches documents, such as the key set of a token issuer.
pub struct Fetcher {
    policy: UrlPolicy,
    resolver: Arc<dyn Resolve>,
    tls: Tls,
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
        let fetched = timeout(DELIVERY_TIMEOUT, self.attempt(url, max_bytes)).await;
        let DeliveryResponse { status, body } =
            fetched.map_err(|_| format!("no response within {DELIVERY_TIMEOUT:?}"))??;
        match (status.as_u16(), body) {
            (200, Some(body)) => Ok(body),
            (200, None) => Err(format!("the response is larger than {max_bytes} bytes")),
            _ => Err(format!("the server responded with {status}")),
        }
    }

    async fn attempt(&self, url: &str, max_bytes: usize) -> Result<DeliveryResponse, String> {
        let url = self.policy.judge(url).map_err(|error| error.to_string())?;
        let addresses = guard::target(&url, &*self.resolver).await;
        let delivery = Delivery {
            url: &url,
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
