//! A handle for one stream, and its operations.

mod append;
mod append_many;
mod binding;
mod create;
mod erase;
pub(crate) mod filter;
mod idempotency_key;
mod metadata;
mod ping;
mod read;
mod trim;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderName, Method};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub(crate) use append::Attempts;
pub use append::{Append, Appended};
pub use create::{Create, Created, RetentionLimits};
pub use erase::Erased;
pub use metadata::Metadata;
#[cfg(feature = "json")]
pub(crate) use read::ReadPage;
pub use trim::Trimmed;

use crate::request::Call;
use crate::{Client, StreamError, Value};

/// Characters that are escaped in paths: all except unreserved characters and slashes.
const PATH: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// A handle for one stream. Cloning is cheap. Nothing is sent until an operation is awaited.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let stream = client.stream("greetings/en");
/// stream.create().content_type("text/plain").await?;
/// stream.append("hello, ").await?;
/// stream.append("world").await?;
/// assert_eq!(stream.read_all("-1").await?.text()?, "hello, world");
/// assert_eq!(stream.path(), "greetings/en");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Stream {
    pub(crate) client: Client,
    pub(crate) path: Arc<str>,
    pub(crate) url: Arc<str>,
    extra: Arc<[(HeaderName, Value)]>,
    parameters: Arc<[(String, Value)]>,
    /// The content type that the caller has given this handle.
    given_type: Option<Arc<str>>,
    /// The content type of the stream, if known. Appends need it.
    content_type: Arc<Mutex<Option<Arc<str>>>>,
    /// The incarnation to which writes are bound.
    incarnation: Option<Arc<str>>,
}

impl Client {
    /// Returns a handle for the stream at `path`, relative to the base URL. Sends nothing.
    ///
    /// Slashes separate segments. All characters except unreserved ones are percent-encoded. If a
    /// segment is `.` or `..`, each request fails with [`Invalid`](crate::RequestError::Invalid).
    pub fn stream(&self, path: &str) -> Stream {
        Stream::new(self.clone(), path)
    }
}

impl Stream {
    fn new(client: Client, path: &str) -> Self {
        let path = path.trim_start_matches('/');
        let url = format!("{}/{}", client.url(), utf8_percent_encode(path, PATH)).into();
        Self {
            client,
            path: path.into(),
            url,
            extra: Arc::default(),
            parameters: Arc::default(),
            given_type: None,
            content_type: Arc::default(),
            incarnation: None,
        }
    }

    /// The URL of the stream.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The path below the client's base URL.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns a handle that sends an additional header with every request.
    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: impl Into<Value>) -> Self {
        let one = [(name, value.into())];
        self.extra = self.extra.iter().cloned().chain(one).collect();
        self
    }

    /// Returns a handle that sends an additional query parameter with every request.
    ///
    /// Reads with the extension `where` return the messages that a [`Filter`](crate::Filter)
    /// matches. If the server ignores it, or a proxy drops it, the client selects them itself.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let log = client.stream("log");
    /// log.create().content_type("application/json").data(r#"[{"ms":3},{"ms":40}]"#).await?;
    /// let slow = log.with_parameter("where", "ms>=10");
    /// assert_eq!(slow.read_all("-1").await?.text()?, r#"[{"ms":40}]"#);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_parameter(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        let one = [(name.into(), value.into())];
        self.parameters = self.parameters.iter().cloned().chain(one).collect();
        self
    }

    /// Returns a handle with a known content type. [`create`](Self::create) uses it, and the first
    /// append need not request it.
    #[must_use]
    pub fn with_content_type(self, content_type: &str) -> Self {
        self.learn_content_type(Some(content_type));
        Self { given_type: Some(content_type.into()), ..self }
    }

    /// Creates the stream, or confirms that it exists with the same configuration (PROTOCOL.md
    /// section 5.1).
    pub fn create(&self) -> Create {
        Create::new(self.clone())
    }

    /// Creates a stream at `path` that starts with this stream's data (PROTOCOL.md section 4.2).
    ///
    /// Without a fork offset it contains all of the data. The request has this handle's headers and
    /// parameters, except `where` and `fold`: they restrict reads, not the data of a fork.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let orders = client.stream("orders");
    /// orders.create().content_type("application/json").data("[1,2]").await?;
    /// orders.fork("orders-what-if").await?;
    /// client.stream("orders-what-if").append("3").await?;
    /// assert_eq!(client.stream("orders-what-if").read_json::<u32>("-1").await?.items, [1, 2, 3]);
    /// assert_eq!(orders.read_json::<u32>("-1").await?.items, [1, 2]);
    /// # Ok(())
    /// # }
    /// ```
    pub fn fork(&self, path: &str) -> Create {
        let mut fork = self.client.stream(path);
        fork.extra = self.extra.clone();
        let parameters = self.parameters.iter();
        let kept = parameters.filter(|(name, _)| !matches!(name.as_str(), "where" | "fold"));
        fork.parameters = kept.cloned().collect();
        fork.create().fork_from(self)
    }

    /// Appends data (PROTOCOL.md section 5.2). For a JSON stream, the data is one JSON value; the
    /// items of an array become separate messages.
    ///
    /// A failed append is only retried if it was certainly not executed, if it has a producer or
    /// an [`idempotency_key`](Append::idempotency_key), or if [`Append::repeat`] allows it. Without
    /// a key, use a [`Writer`](crate::Writer) to write exactly once.
    pub fn append(&self, data: impl Into<Bytes>) -> Append {
        Append::new(self.clone(), data.into())
    }

    /// Appends one item to a JSON stream. An array counts as one item.
    ///
    /// # Errors
    ///
    /// `item` cannot be serialized as JSON.
    #[cfg(feature = "json")]
    pub fn append_json<T: serde::Serialize + ?Sized>(
        &self,
        item: &T,
    ) -> Result<Append, serde_json::Error> {
        let mut data = vec![b'['];
        serde_json::to_writer(&mut data, item)?;
        data.push(b']');
        Ok(self.append(data).of_json())
    }

    /// Closes the stream: later appends fail, and readers see the end of the stream. Closing a
    /// closed stream succeeds.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let stream = client.stream("report");
    /// stream.create().data("all of it").await?;
    /// let closed = stream.close().await?;
    /// assert!(closed.closed);
    /// assert!(stream.append("more").await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    pub fn close(&self) -> Append {
        Append::new(self.clone(), Bytes::new()).close()
    }

    /// Deletes the stream and its data (PROTOCOL.md section 5.4).
    ///
    /// A stream that is missing or replaced counts as success if an earlier attempt of the same
    /// call may have deleted it. A handle that is not [bound](Self::bind) first requests the
    /// incarnation, so that a retry cannot delete a later stream. Closing, `trim` and `erase` do
    /// the same.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let stream = client.stream("short-lived");
    /// stream.create().await?;
    /// stream.delete().await?;
    /// assert!(stream.head().await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, or the request failed.
    pub async fn delete(&self) -> Result<(), StreamError> {
        let call = self.call(Method::DELETE);
        let response = self.execute_bound(call.clone()).await?;
        let gone = response.status == 404 || response.status == 410 || response.is_replaced();
        if response.status.is_success() || (response.in_doubt && gone) {
            Ok(())
        } else {
            Err(StreamError::from_response(call.context(), &response))
        }
    }

    pub(crate) fn call(&self, method: Method) -> Call {
        let extra = self.extra.clone();
        let extra_parameters = self.parameters.clone();
        Call { extra, extra_parameters, ..self.client.call(method, self.url.clone()) }
    }

    /// The path of the URL, in the form that `Stream-Forked-From` requires.
    pub(crate) fn url_path(&self) -> &str {
        let after_scheme = self.url.find("://").map_or(0, |at| at + 3);
        self.url[after_scheme..].find('/').map_or("/", |at| &self.url[after_scheme + at..])
    }

    pub(crate) fn known_content_type(&self) -> Option<Arc<str>> {
        self.content_type.lock().clone()
    }

    pub(crate) fn learn_content_type(&self, content_type: Option<&str>) {
        *self.content_type.lock() = content_type.map(Into::into);
    }

    /// Returns the known content type, or else requests it from the server.
    pub(crate) async fn content_type(&self) -> Result<Arc<str>, StreamError> {
        if let Some(known) = self.known_content_type() {
            return Ok(known);
        }
        Ok(self.head().await?.content_type.into())
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("url", &self.url).finish_non_exhaustive()
    }
}
