//! The client: the server's URL and the options of all requests.

mod builder;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use http::HeaderName;
use tokio::time::Instant;

pub use builder::ClientBuilder;

use crate::random::Random;
use crate::transport::HttpTransport;
use crate::{InvalidOption, RetryPolicy, Transport, Value};

/// A client for one server, with options for all requests. Cloning is cheap and shares connections.
///
/// ```
/// # fn main() -> Result<(), streamkeeper_client::InvalidOption> {
/// use streamkeeper_client::Client;
///
/// let client = Client::builder("http://localhost:4437/v1/stream")
///     .bearer_token("secret")
///     .build()?;
/// let stream = client.stream("orders/2026");
/// assert_eq!(stream.url(), "http://localhost:4437/v1/stream/orders/2026");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) base: String,
    /// Whether `base` may be below the server's base path.
    pub(crate) is_folder: bool,
    pub(crate) transport: Arc<dyn Transport>,
    /// The connections behind `transport`, unless the application has its own.
    connections: Option<Arc<HttpTransport>>,
    pub(crate) headers: Vec<(HeaderName, Value)>,
    pub(crate) parameters: Vec<(String, Value)>,
    pub(crate) retry: RetryPolicy,
    pub(crate) timeout: Duration,
    pub(crate) live_timeout: Duration,
    pub(crate) max_answer_bytes: usize,
    pub(crate) random: Random,
    /// Whether the server has announced that it applies idempotency keys.
    pub(crate) applies_keys: Arc<AtomicBool>,
}

impl Client {
    /// Creates a client with default options.
    ///
    /// # Errors
    ///
    /// The URL is not `http://` or `https://` with a host.
    pub fn new(url: impl Into<String>) -> Result<Self, InvalidOption> {
        Self::builder(url).build()
    }

    /// Creates a client for the `StreamService` of this program. All operations work as with a
    /// remote server, so only this line changes when the server moves to another process.
    ///
    /// The client is trusted, like the handle of the streams: it uses full names, and neither the
    /// service's kind of access, its authorizer nor its path applies. To send requests as a user
    /// would, or through a router, use a [`ServiceTransport`](crate::transport::ServiceTransport).
    ///
    /// It can always list streams and [append to many](Self::append_many). It retries while a
    /// supervisor restarts the system. Once the system has ended for good, each request fails at
    /// once with [`SystemEnded`](crate::RequestError::SystemEnded).
    ///
    /// ```
    /// use streamkeeper_client::Client;
    /// use streamkeeper_http::{HttpConfig, StreamService};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let keeper = streamkeeper_testkit_http::Setup::default().start().await.keeper.clone();
    /// let client = Client::embedded(StreamService::open(keeper, HttpConfig::default()))?;
    /// // Later: let client = Client::new("https://streams.example/v1/stream")?;
    /// client.stream("a").create().data("hello").await?;
    /// assert_eq!(client.stream("a").read_all("-1").await?.text()?, "hello");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Never fails. The result type is the same as for [`new`](Self::new), so that the two are
    /// interchangeable.
    #[cfg(feature = "tower")]
    pub fn embedded<S>(service: S) -> Result<Self, InvalidOption>
    where
        crate::transport::ServiceTransport<S>: Transport,
    {
        let builder = Self::builder("http://localhost");
        builder.transport(crate::transport::ServiceTransport::trusted(service)).build()
    }

    /// Returns a builder for a client with options. Stream paths are relative to `url`, for example
    /// `http://localhost:4437/v1/stream`.
    pub fn builder(url: impl Into<String>) -> ClientBuilder {
        ClientBuilder::new(url.into())
    }

    /// Returns a client with another retry policy, which shares the connections.
    ///
    /// ```
    /// use std::time::Duration;
    /// use streamkeeper_client::{Client, RetryPolicy};
    ///
    /// let client = Client::new("http://localhost:4437/v1/stream")?;
    /// // A follower outlives an upgrade of the server.
    /// let long_retries = RetryPolicy::default().max_elapsed(Some(Duration::from_secs(3600)));
    /// let follower = client.with_retry(long_retries)?;
    /// assert_eq!(follower.url(), client.url());
    /// # Ok::<(), streamkeeper_client::InvalidOption>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The options of the policy are inconsistent.
    pub fn with_retry(&self, policy: RetryPolicy) -> Result<Self, InvalidOption> {
        policy.validate()?;
        Ok(Self(Arc::new(Shared { retry: policy, ..self.shared() })))
    }

    /// Returns a client for the streams below a folder, such as `users/ada/`. It shares the
    /// connections, and its names are relative to the folder. An extension, as in Streamkeeper.
    ///
    /// Its [listings](Self::list), its [reads of many streams](Self::follow_many) and its
    /// [erasure](Self::erase_deleted_by_prefix) without a prefix use the folder's URL. So a proxy
    /// that routes by path sends them to the server that has the streams. For subscriptions, use
    /// the client of the base URL.
    ///
    /// ```
    /// let client = streamkeeper_client::Client::new("http://localhost:4437/v1/stream")?;
    /// let notes = client.folder("users/ada/").stream("notes");
    /// assert_eq!(notes.url(), "http://localhost:4437/v1/stream/users/ada/notes");
    /// # Ok::<(), streamkeeper_client::InvalidOption>(())
    /// ```
    pub fn folder(&self, path: &str) -> Self {
        let folder = self.stream(path);
        let base = folder.url().trim_suffix('/').to_owned();
        Self(Arc::new(Shared { base, is_folder: true, ..self.shared() }))
    }

    /// The state of another client with the same connections and credentials.
    fn shared(&self) -> Shared {
        let shared = &self.0;
        Shared {
            base: shared.base.clone(),
            is_folder: shared.is_folder,
            transport: shared.transport.clone(),
            connections: shared.connections.clone(),
            headers: shared.headers.clone(),
            parameters: shared.parameters.clone(),
            retry: shared.retry.clone(),
            timeout: shared.timeout,
            live_timeout: shared.live_timeout,
            max_answer_bytes: shared.max_answer_bytes,
            random: Random::seeded(shared.random.next()),
            applies_keys: shared.applies_keys.clone(),
        }
    }

    /// Notes that a request that was sent at `sent` has met silence, so that the next one uses a
    /// new connection.
    pub(crate) fn note_silence(&self, sent: Instant) {
        if let Some(connections) = &self.0.connections {
            connections.renew_connections(sent);
        }
    }

    /// The base URL, without a slash at its end.
    pub fn url(&self) -> &str {
        &self.0.base
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("url", &self.0.base).finish_non_exhaustive()
    }
}
