//! The options of a client.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderName;
use http::header::AUTHORIZATION;
use url::Url;

use super::{Client, Shared};
use crate::random::Random;
use crate::transport::{BoxError, CheckedTransport, HttpOptions, HttpTransport, is_local};
use crate::{InvalidOption, RetryPolicy, Transport, Value};

/// A function that wraps a transport.
type Layer = Box<dyn FnOnce(Arc<dyn Transport>) -> Arc<dyn Transport> + Send + Sync>;

/// Options of a [`Client`].
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_client::{Client, RetryPolicy};
///
/// let client = Client::builder("https://streams.example/v1/stream")
///     .bearer_token_from(|| async { Ok("a token that expires".to_owned()) })
///     .parameter("tenant", "acme")
///     .retry(RetryPolicy::default().max_elapsed(Some(Duration::from_secs(30))))
///     .build()?;
/// assert_eq!(client.url(), "https://streams.example/v1/stream");
/// # Ok::<(), streamkeeper_client::InvalidOption>(())
/// ```
#[must_use]
pub struct ClientBuilder {
    url: String,
    http: HttpOptions,
    transport: Option<Arc<dyn Transport>>,
    layer: Option<Layer>,
    headers: Vec<(String, Value)>,
    parameters: Vec<(String, Value)>,
    retry: RetryPolicy,
    timeout: Duration,
    live_timeout: Duration,
    max_answer_bytes: usize,
    seed: Option<u64>,
}

impl ClientBuilder {
    pub(super) fn new(url: String) -> Self {
        Self {
            url,
            http: HttpOptions {
                connect_timeout: Duration::from_secs(10),
                user_agent: concat!("streamkeeper-client/", env!("CARGO_PKG_VERSION")).to_owned(),
                ..HttpOptions::default()
            },
            transport: None,
            layer: None,
            headers: Vec::new(),
            parameters: Vec::new(),
            retry: RetryPolicy::default(),
            timeout: Duration::from_secs(30),
            live_timeout: Duration::from_secs(90),
            max_answer_bytes: 64 << 20,
            seed: None,
        }
    }

    /// A header of every request. See [`Value::computed`] for values that change.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// A query parameter of every request. Parameters are sent in the order of their names, so that
    /// caches see one URL for one request.
    pub fn parameter(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        self.parameters.push((name.into(), value.into()));
        self
    }

    /// Sends `Authorization: Bearer` with this token.
    pub fn bearer_token(self, token: impl std::fmt::Display) -> Self {
        self.header(AUTHORIZATION.as_str(), format!("Bearer {token}"))
    }

    /// Sends `Authorization: Bearer` with a token that `token` returns for each request, and once
    /// more if the server answers 401. If `token` fails, the request is retried as in an outage.
    pub fn bearer_token_from<F, R>(self, token: F) -> Self
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, BoxError>> + Send + 'static,
    {
        let value = Value::computed(move || {
            let token = token();
            async move { Ok(format!("Bearer {}", token.await?)) }
        });
        self.header(AUTHORIZATION.as_str(), value)
    }

    /// The retry policy for failed requests.
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.retry = policy;
        self
    }

    /// Timeout of one attempt, except for live reads. Default: 30 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Maximum time in which a live read receives nothing. Must be longer than the server's
    /// long-poll timeout and the lifetime of its SSE connections. Default: 90 s.
    pub fn live_timeout(mut self, timeout: Duration) -> Self {
        self.live_timeout = timeout;
        self
    }

    /// Connect timeout. Default: 10 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.http.connect_timeout = timeout;
        self
    }

    /// Maximum size of a response, or of an SSE event, in memory. Default: 64 MiB.
    pub fn max_answer_bytes(mut self, bytes: usize) -> Self {
        self.max_answer_bytes = bytes;
        self
    }

    /// The `User-Agent` header. Default: `streamkeeper-client/VERSION`.
    pub fn user_agent(mut self, agent: impl Into<String>) -> Self {
        self.http.user_agent = agent.into();
        self
    }

    /// Sends all requests through this proxy. Default: the proxy of the environment, if any
    /// ([`environment_proxy`](crate::transport::environment_proxy)).
    pub fn proxy(mut self, url: impl Into<String>) -> Self {
        self.http.proxy = Some(url.into());
        self
    }

    /// Ignores the proxy of the environment.
    pub fn no_proxy(mut self) -> Self {
        self.http.no_proxy = true;
        self
    }

    /// Uses HTTP/2 without negotiation, as `http://` servers require it. Default: HTTP/1.1, and
    /// HTTP/2 where TLS negotiates it.
    pub fn http2_only(mut self) -> Self {
        self.http.http2_only = true;
        self
    }

    /// Requests uncompressed responses, for networks that are faster than compression. Default:
    /// gzip is accepted (with the feature `gzip`), except from a server on this machine.
    pub fn no_compression(mut self) -> Self {
        self.http.no_compression = true;
        self
    }

    /// Trusts these certificates (PEM) in addition to the machine's roots.
    pub fn root_certificate(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.http.root_certificates.push(pem.into());
        self
    }

    /// Accepts any certificate of a server. An attacker in the network can then read and change the
    /// data and the credentials: use it for tests only, and
    /// [`root_certificate`](Self::root_certificate) otherwise.
    pub fn accept_any_certificate(mut self) -> Self {
        self.http.accept_any_certificate = true;
        self
    }

    /// Authenticates with this client certificate and its chain (PEM), and its key (PEM).
    pub fn client_certificate(mut self, pem: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        self.http.client_certificate = Some((pem.into(), key.into()));
        self
    }

    /// Sends requests through this transport instead of HTTP connections. Connection options then
    /// have no effect.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Some(Arc::new(transport));
        self
    }

    /// Wraps the transport, for example to measure or log requests. `layer` gets the transport that
    /// the client would use.
    pub fn transport_layer<T: Transport>(
        mut self,
        layer: impl FnOnce(Arc<dyn Transport>) -> T + Send + Sync + 'static,
    ) -> Self {
        self.layer = Some(Box::new(|inner| Arc::new(layer(inner))));
        self
    }

    /// Makes jitter repeatable, for tests.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Builds the client. Sends no request.
    ///
    /// # Errors
    ///
    /// An option has an impossible value.
    pub fn build(mut self) -> Result<Client, InvalidOption> {
        let base = base(&self.url)?;
        self.http.is_local = is_local(&base);
        self.retry.validate()?;
        for (option, timeout) in [("timeout", self.timeout), ("live_timeout", self.live_timeout)] {
            if timeout.is_zero() {
                return Err(InvalidOption::new(option, "must be longer than zero"));
            }
        }
        let mut headers = Vec::new();
        for (name, value) in self.headers {
            let name = HeaderName::try_from(&name)
                .map_err(|_| InvalidOption::new("header", format!("{name:?} is no header name")))?;
            // The last one wins, as in a map.
            headers.retain(|(known, _)| *known != name);
            headers.push((name, value));
        }
        let mut connections = None;
        let inner = match self.transport {
            Some(transport) => transport,
            None => connections.insert(Arc::new(HttpTransport::new(&self.http)?)).clone(),
        };
        let transport: Arc<dyn Transport> =
            Arc::new(CheckedTransport { inner, max_bytes: self.max_answer_bytes });
        let transport = match self.layer {
            Some(layer) => layer(transport),
            None => transport,
        };
        Ok(Client(Arc::new(Shared {
            base,
            is_folder: false,
            transport,
            connections,
            headers,
            parameters: self.parameters,
            retry: self.retry,
            timeout: self.timeout,
            live_timeout: self.live_timeout,
            max_answer_bytes: self.max_answer_bytes,
            random: self.seed.map_or_else(Random::unpredictable, Random::seeded),
            applies_keys: Arc::default(),
        })))
    }
}

impl std::fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientBuilder").field("url", &self.url).finish_non_exhaustive()
    }
}

/// The base URL without a slash at its end.
fn base(text: &str) -> Result<String, InvalidOption> {
    let invalid = |reason: String| {
        let hint = "expected a URL such as http://localhost:4437/v1/stream";
        InvalidOption::new("url", format!("{text:?}: {reason}; {hint}"))
    };
    let url = Url::parse(text).map_err(|error| invalid(error.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(invalid(format!("the scheme {:?} is not http or https", url.scheme())));
    }
    if url.host().is_none() || url.query().is_some() || url.fragment().is_some() {
        return Err(invalid("it must have a host, and no query or fragment".to_owned()));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid("credentials do not belong in a URL; use a header".to_owned()));
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_urls_are_checked() {
        for (text, expected) in [
            ("http://localhost:4437/v1/stream/", Ok("http://localhost:4437/v1/stream")),
            ("https://example.com", Ok("https://example.com")),
            ("localhost:4437", Err("is not http or https")),
            ("ftp://example.com", Err("is not http or https")),
            ("http://", Err("empty host")),
            ("http://a?b=c", Err("no query")),
            ("http://user:secret@a", Err("use a header")),
        ] {
            match (base(text), expected) {
                (Ok(url), Ok(expected)) => assert_eq!(url, expected),
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (got, _) => panic!("{text}: {got:?}"),
            }
        }
    }
}
