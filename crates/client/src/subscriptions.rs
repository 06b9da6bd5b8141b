//! Subscriptions: work that is claimed, processed and acknowledged (PROTOCOL.md sections 6 and 7).

mod backlog;
mod error;
mod lease;
mod list;
mod support;
mod wire;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use backlog::{BacklogEntry, ListBacklog, ListedBacklog};
pub use error::SubscriptionError;
pub use lease::{Ack, Lease};
pub use list::{ListSubscriptions, ListedSubscription, ListedSubscriptionPage};
#[doc(inline)]
pub use streamkeeper_protocol::subscription::Backlog;
pub use wire::{SubscriptionInfo, SubscriptionLink, WorkItem};
pub use worker::{OpenWriter, Output, RetryAfter, Unfinished, Worker, WorkerEvent, WorkerExit};

use crate::error::BufferedResponse;
use crate::request::Call;
use crate::transport::Expected;
use crate::{Client, RequestError, RetryPolicy, Stream, StreamOffset};

/// A handle for one subscription. Nothing is sent until an operation is awaited.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::SubscriptionSpec;
///
/// client.stream("wakes").create().content_type("application/json").await?;
/// let resize = client.subscription("resize");
/// resize.create(&SubscriptionSpec::pull_wake("wakes").pattern("images/*")).await?;
/// assert_eq!(resize.get().await?.kind, "pull-wake");
/// resize.delete().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Subscription {
    pub(crate) client: Client,
    id: Arc<str>,
}

/// The way in which workers learn of new work.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Delivery {
    /// The server sends each wake to this URL.
    Webhook { url: String },
    /// Workers ask for work. The server also appends each wake to this stream, which must exist.
    PullWake { wake_stream: Option<String> },
}

/// The configuration of a subscription. It needs a pattern or at least one stream.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::SubscriptionSpec;
///
/// let spec = SubscriptionSpec::workers().pattern("images/*").from("-1");
/// let info = client.subscription("resize").create(&spec).await?;
/// assert_eq!(info.pattern.as_deref(), Some("images/*"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionSpec {
    delivery: Delivery,
    pattern: Option<String>,
    streams: Vec<String>,
    lease: Option<Duration>,
    description: Option<String>,
    from: Option<StreamOffset>,
}

impl SubscriptionSpec {
    /// A pull-wake subscription without a wake stream, which a [`Worker`] does not need. Only
    /// Streamkeeper accepts it.
    pub fn workers() -> Self {
        Self::new(Delivery::PullWake { wake_stream: None })
    }

    /// A subscription that also appends wakes to `wake_stream`, for programs that
    /// [`claim`](Subscription::claim) them.
    pub fn pull_wake(wake_stream: impl Into<String>) -> Self {
        Self::new(Delivery::PullWake { wake_stream: Some(wake_stream.into()) })
    }

    /// A subscription that sends wakes to `url`.
    pub fn webhook(url: impl Into<String>) -> Self {
        Self::new(Delivery::Webhook { url: url.into() })
    }

    fn new(delivery: Delivery) -> Self {
        Self {
            delivery,
            pattern: None,
            streams: Vec::new(),
            lease: None,
            description: None,
            from: None,
        }
    }

    /// Includes all streams whose paths match: `*` matches one segment, `**` any number of
    /// segments.
    #[must_use]
    pub fn pattern(mut self, pattern: impl Into<String>) -> Self {
        self.pattern = Some(pattern.into());
        self
    }

    /// Adds one stream.
    #[must_use]
    pub fn stream(mut self, path: impl Into<String>) -> Self {
        self.streams.push(path.into());
        self
    }

    /// The start in streams that already contain data: `"-1"` delivers that data, and `"now"` skips
    /// it. Without this choice, Streamkeeper creates the subscription only if there is no such data.
    /// It has no effect on an existing subscription. Other servers always skip the data.
    #[must_use]
    pub fn from(mut self, offset: impl Into<StreamOffset>) -> Self {
        self.from = Some(offset.into());
        self
    }

    /// Time after which a silent worker loses its work, unless it has its own
    /// [`lease`](Worker::lease). Default: 30 s; from 1 s to 10 min.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// A description for humans.
    #[must_use]
    pub fn description(mut self, description: impl Into<String>) -> Self {
        self.description = Some(description.into());
        self
    }

    fn wire(&self) -> wire::CreateBody<'_> {
        let (kind, webhook, wake_stream) = match &self.delivery {
            Delivery::Webhook { url } => ("webhook", Some(wire::WebhookBody { url }), None),
            Delivery::PullWake { wake_stream } => ("pull-wake", None, wake_stream.as_deref()),
        };
        wire::CreateBody {
            kind,
            pattern: self.pattern.as_deref(),
            streams: &self.streams,
            webhook,
            wake_stream,
            lease_ttl_ms: self.lease.map(|lease| lease.as_millis()),
            description: self.description.as_deref(),
            from: self.from.as_ref().map_or("empty", StreamOffset::as_str),
        }
    }
}

impl Client {
    /// Returns a handle for the subscription `id`.
    pub fn subscription(&self, id: &str) -> Subscription {
        Subscription { client: self.clone(), id: id.into() }
    }
}

impl Subscription {
    /// The id of the subscription.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Creates the subscription, or confirms that it exists with the same configuration.
    ///
    /// # Errors
    ///
    /// It exists with another configuration, the server rejects the configuration, or the request
    /// failed. If matching streams contain data and `spec` has no [`from`](SubscriptionSpec::from),
    /// the error is a [`Conflict`](SubscriptionError::Conflict) with the code `from_required`.
    pub async fn create(
        &self,
        spec: &SubscriptionSpec,
    ) -> Result<SubscriptionInfo, SubscriptionError> {
        self.json(Method::PUT, "", None, &spec.wire(), "id").await
    }

    /// Reads the configuration of the subscription, and the acknowledged offset of each stream.
    ///
    /// # Errors
    ///
    /// The subscription does not exist, or the request failed.
    pub async fn get(&self) -> Result<SubscriptionInfo, SubscriptionError> {
        let mut call = self.call(Method::GET, "");
        call.expected.member = Some("id");
        let response = self.send(&call).await?;
        parse(&call, &response)
    }

    /// Deletes the subscription. Claimed work can no longer be acknowledged, and pending work is
    /// never delivered. [`delete_if_idle`](Self::delete_if_idle) prevents that.
    ///
    /// # Errors
    ///
    /// The subscription does not exist, or the request failed.
    pub async fn delete(&self) -> Result<(), SubscriptionError> {
        self.send(&self.call(Method::DELETE, "")).await.map(drop)
    }

    /// Adds streams. Their existing data is not delivered, only later data.
    ///
    /// # Errors
    ///
    /// The subscription does not exist, or the request failed.
    pub async fn add_streams(&self, paths: &[&str]) -> Result<(), SubscriptionError> {
        let call =
            self.with_body(Method::POST, "/streams", None, &wire::StreamsBody { streams: paths });
        self.send(&call?).await.map(drop)
    }

    /// Removes a stream that was added by path. The pattern may still match it.
    ///
    /// # Errors
    ///
    /// The subscription does not exist, or the request failed.
    pub async fn remove_stream(&self, path: &str) -> Result<(), SubscriptionError> {
        let path = format!("/streams/{}", utf8_percent_encode(path, NON_ALPHANUMERIC));
        self.send(&self.call(Method::DELETE, &path)).await.map(drop)
    }

    /// Claims the pending work for `worker`.
    ///
    /// # Errors
    ///
    /// Another worker holds the claim, there is no pending work, or the request failed.
    pub async fn claim(&self, worker: &str) -> Result<Lease, SubscriptionError> {
        let claimed: wire::Claimed =
            self.json(Method::POST, "/claim", None, &wire::ClaimBody { worker }, "wake_id").await?;
        Ok(Lease::new(self.clone(), claimed))
    }

    /// Returns a worker that processes work continuously. Several workers may have the same name.
    pub fn worker(&self, name: impl Into<String>) -> Worker {
        Worker::new(self.clone(), name.into())
    }

    /// Returns a handle that sends each request only once.
    fn without_retries(&self) -> Self {
        // The policy is valid.
        let client = self.client.with_retry(RetryPolicy::never());
        Self { client: client.unwrap_or_else(|_| self.client.clone()), id: self.id.clone() }
    }

    pub(crate) fn stream(&self, path: &str) -> Stream {
        self.client.stream(path)
    }

    fn call(&self, method: Method, path: &str) -> Call {
        let id = utf8_percent_encode(&self.id, NON_ALPHANUMERIC);
        let url = format!("{}/__ds/subscriptions/{id}", self.client.url());
        let mut call = self.client.call(method, format!("{url}{path}"));
        call.expected.subscription = (!path.is_empty()).then_some(url);
        call
    }

    fn with_body(
        &self,
        method: Method,
        path: &str,
        token: Option<&str>,
        body: &impl Serialize,
    ) -> Result<Call, RequestError> {
        let mut call = self.call(method, path);
        let json = serde_json::to_vec(body).map_err(|error| RequestError::Invalid {
            context: call.context(),
            reason: error.to_string(),
        })?;
        call.body = Bytes::from(json);
        call.header("content-type", "application/json")?;
        if let Some(token) = token {
            call.header("authorization", &format!("Bearer {token}"))?;
        }
        Ok(call)
    }

    /// Sends a request whose success returns an object with `member`.
    pub(crate) async fn json<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        token: Option<&str>,
        body: &impl Serialize,
        member: &'static str,
    ) -> Result<T, SubscriptionError> {
        let mut call = self.with_body(method, path, token, body)?;
        call.expected = Expected { member: Some(member), ..Expected::default() };
        let response = self.send(&call).await?;
        parse(&call, &response)
    }

    pub(crate) async fn post(
        &self,
        path: &str,
        token: &str,
        body: &impl Serialize,
    ) -> Result<(), SubscriptionError> {
        let call = self.with_body(Method::POST, path, Some(token), body)?;
        self.send(&call).await.map(drop)
    }

    async fn send(&self, call: &Call) -> Result<BufferedResponse, SubscriptionError> {
        let response = self.client.execute(call).await?;
        if response.status.is_success() {
            Ok(response)
        } else {
            Err(SubscriptionError::from_response(call.context(), &response))
        }
    }
}

fn parse<T: DeserializeOwned>(
    call: &Call,
    response: &BufferedResponse,
) -> Result<T, SubscriptionError> {
    serde_json::from_slice(&response.body).map_err(|error| {
        let reason = format!("it describes no subscription ({error}). Is the URL that of streams?");
        RequestError::Protocol { context: call.context(), reason }.into()
    })
}
