//! The pending work of a subscription, and what an operator can do about it. An extension of the
//! protocol.

use std::ops::Not;
use std::time::Duration;

use http::Method;
use serde::{Deserialize, Deserializer, Serialize};

use super::wire::offset;
use super::{Backlog, Subscription, SubscriptionError, parse};
use crate::error::BufferedResponse;
use crate::request::{Call, Repeatable};
use crate::{RequestError, StreamOffset};

/// A listing of the pending streams of a subscription, oldest first. The server must support it, as
/// Streamkeeper does.
///
/// This passes over the message that has waited longest, although no worker has tried it:
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::SubscriptionSpec;
///
/// let mail = client.subscription("mail");
/// mail.create(&SubscriptionSpec::workers().pattern("orders/*")).await?;
/// client.stream("orders/7").create().await?;
/// client.stream("orders/7").append("poison").await?;
///
/// let page = mail.backlog().page_size(1).page().await?;
/// let oldest = &page.streams[0];
/// let stream = client.stream(&oldest.path).with_parameter("page-size", "1");
/// let message = stream.read(oldest.acked_offset.clone()).await?;
/// mail.force_seek(&oldest.path, &oldest.acked_offset, &message.next_offset).await?;
/// assert_eq!(mail.backlog().page().await?.backlog.streams, 0);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a listing sends nothing before a page is asked for"]
pub struct ListBacklog {
    subscription: Subscription,
    stream: Option<String>,
    after: Option<String>,
    page_size: Option<usize>,
}

/// A page of a [`ListBacklog`].
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ListedBacklog {
    /// The summary of all pending work, including that on other pages.
    pub backlog: Backlog,
    /// The pending streams, oldest first. May be empty.
    pub streams: Vec<BacklogEntry>,
    /// Present if there are more streams. Pass it to [`after`](ListBacklog::after) for the next
    /// page.
    pub next: Option<String>,
}

/// A stream with pending work, in a [`ListBacklog`].
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct BacklogEntry {
    /// The path of the stream.
    pub path: String,
    /// The cursor: the offset after the last acknowledged data.
    #[serde(deserialize_with = "offset")]
    pub acked_offset: StreamOffset,
    /// The end of the stream.
    #[serde(deserialize_with = "offset")]
    pub tail_offset: StreamOffset,
    /// The bytes between the two offsets.
    pub bytes: u64,
    /// The time for which the stream has waited without an acknowledgement. A restart of the server
    /// may shorten it.
    #[serde(rename = "waited_ms", deserialize_with = "millis")]
    pub waited: Duration,
    /// Whether a worker or a webhook has the stream.
    #[serde(rename = "running")]
    pub is_running: bool,
    /// The name of the worker that has the stream.
    pub worker: Option<String>,
    /// The failures and crashes at the cursor.
    pub failures: u32,
    /// The beginning of the last error. It may quote a message, so escape it. `None` after a crash
    /// of the worker or a restart of the server, and if the client may not read the stream.
    pub error: Option<String>,
    /// Whether the stream pauses because its handler has asked for that.
    #[serde(rename = "deferred", default)]
    pub is_deferred: bool,
    /// The time until the next attempt, while the stream is deferred or pauses after a failure.
    #[serde(rename = "retry_in_ms", default, deserialize_with = "optional_millis")]
    pub retry_in: Option<Duration>,
}

#[derive(Serialize)]
struct SeekBody<'a> {
    stream: &'a str,
    from: &'a str,
    to: &'a str,
    #[serde(skip_serializing_if = "Not::not")]
    force: bool,
    #[serde(skip_serializing_if = "Not::not")]
    dry_run: bool,
}

impl<'a> SeekBody<'a> {
    fn new(stream: &'a str, from: &'a StreamOffset, to: &'a StreamOffset) -> Self {
        Self { stream, from: from.as_str(), to: to.as_str(), force: false, dry_run: false }
    }
}

impl Subscription {
    /// Lists the streams with pending work, together with a summary.
    pub fn backlog(&self) -> ListBacklog {
        ListBacklog { subscription: self.clone(), stream: None, after: None, page_size: None }
    }

    /// Moves the cursor of a pending stream forward to `to`, if it is still at `from`. This also
    /// aborts the stream's handler, ends its pause and clears its failures. So if both offsets are
    /// equal, the stream is tried again at once. No data is removed.
    ///
    /// To skip, pass the end of the next message as `to`. That message must be JSON, and must have
    /// failed alone or be alone with a handler. Otherwise use [`force_seek`](Self::force_seek).
    ///
    /// # Errors
    ///
    /// The stream has [no pending work](SubscriptionError::NoPendingWork), or the request failed. A
    /// [`Conflict`](SubscriptionError::Conflict) has the code `cursor_moved`, `invalid_offset` or
    /// `force_required`.
    ///
    /// A request whose response is lost is not repeated, because it would report its own effect as
    /// a moved cursor. If you repeat it with the same offsets, a skip takes effect only once. But a
    /// retry aborts the attempt that the first request has started.
    pub async fn seek(
        &self,
        path: &str,
        from: &StreamOffset,
        to: &StreamOffset,
    ) -> Result<(), SubscriptionError> {
        self.send_seek(SeekBody::new(path, from, to)).await
    }

    /// Like [`seek`](Self::seek), but skips any data, including messages that have never failed.
    ///
    /// # Errors
    ///
    /// Those of `seek`, except `force_required`.
    pub async fn force_seek(
        &self,
        path: &str,
        from: &StreamOffset,
        to: &StreamOffset,
    ) -> Result<(), SubscriptionError> {
        self.send_seek(SeekBody { force: true, ..SeekBody::new(path, from, to) }).await
    }

    /// Checks that [`seek`](Self::seek) would succeed now, and changes nothing.
    ///
    /// # Errors
    ///
    /// Those of `seek`.
    pub async fn check_seek(
        &self,
        path: &str,
        from: &StreamOffset,
        to: &StreamOffset,
    ) -> Result<(), SubscriptionError> {
        self.send_seek(SeekBody { dry_run: true, ..SeekBody::new(path, from, to) }).await
    }

    async fn send_seek(&self, body: SeekBody<'_>) -> Result<(), SubscriptionError> {
        let mut call = self.with_body(Method::POST, "/seek", None, &body)?;
        if !body.dry_run {
            call.repeatable = Repeatable::IfNotExecuted;
        }
        self.send_to_backlog(&call).await.map(drop)
    }

    /// Deletes the subscription, unless it has pending work or living workers. The server checks that
    /// in the same step. After its restart, it first waits up to 11 s for idle workers to return.
    ///
    /// # Errors
    ///
    /// The subscription does not exist, or the request failed. If work is pending, or the server
    /// does not report that, the error is [`PendingWork`](SubscriptionError::PendingWork). With
    /// workers, it is a [`Conflict`](SubscriptionError::Conflict) with the code `living_workers`.
    pub async fn delete_if_idle(&self) -> Result<(), SubscriptionError> {
        let mut call = self.call(Method::DELETE, "");
        call.parameters.push(("keep", "pending".to_owned()));
        // Another server would ignore the parameter, and a proxy may drop it.
        let backlog = self.get().await?.backlog;
        let detail = match backlog {
            Some(Backlog { streams: 0, workers: 0, .. }) => {
                return self.send(&call).await.map(drop);
            }
            Some(Backlog { streams: 0, workers, .. }) => {
                return Err(SubscriptionError::Conflict {
                    context: call.context(),
                    code: Some("living_workers".to_owned()),
                    detail: format!("the subscription has living workers ({workers})"),
                });
            }
            Some(Backlog { streams, bytes, .. }) => {
                format!("the subscription has pending work (streams: {streams}, bytes: {bytes})")
            }
            None => "the server does not say whether the subscription has pending work".to_owned(),
        };
        let is_certain = backlog.is_some();
        Err(SubscriptionError::PendingWork { context: call.context(), detail, is_certain })
    }

    /// Tells the 404 of an unknown route from that of a missing subscription.
    async fn send_to_backlog(&self, call: &Call) -> Result<BufferedResponse, SubscriptionError> {
        let response = self.client.execute(call).await?;
        if response.status.is_success() {
            return Ok(response);
        }
        if response.code().as_deref() == Some("reserved_name") {
            // An id such as the empty one has no route on any server.
            self.get().await?;
            return Err(SubscriptionError::NoBacklog { context: call.context() });
        }
        Err(SubscriptionError::from_response(call.context(), &response))
    }
}

impl ListBacklog {
    /// Lists only the stream with this path, if it is pending.
    pub fn stream(self, path: impl Into<String>) -> Self {
        Self { stream: Some(path.into()), ..self }
    }

    /// Starts after the page that has this [`next`](ListedBacklog::next).
    pub fn after(self, next: impl Into<String>) -> Self {
        Self { after: Some(next.into()), ..self }
    }

    /// Maximum number of streams per page. Default: the server's, which is 100. Streamkeeper
    /// accepts 1 to 1000.
    pub fn page_size(self, streams: usize) -> Self {
        Self { page_size: Some(streams), ..self }
    }

    /// Requests one page.
    ///
    /// # Errors
    ///
    /// The subscription does not exist, the server does not support this listing, or the request
    /// failed.
    pub async fn page(&self) -> Result<ListedBacklog, SubscriptionError> {
        let mut call = self.subscription.call(Method::GET, "/backlog");
        call.expected.member = Some("backlog");
        call.parameters.extend(self.stream.clone().map(|path| ("stream", path)));
        call.parameters.extend(self.after.clone().map(|next| ("after", next)));
        call.parameters.extend(self.page_size.map(|streams| ("limit", streams.to_string())));
        let page: ListedBacklog = parse(&call, &self.subscription.send_to_backlog(&call).await?)?;
        if let Some(path) = &self.stream
            && page.streams.iter().any(|entry| entry.path != *path)
        {
            let reason = "it lists other streams. A proxy must pass the query on".to_owned();
            return Err(RequestError::Protocol { context: call.context(), reason }.into());
        }
        Ok(page)
    }
}

fn millis<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    u64::deserialize(deserializer).map(Duration::from_millis)
}

fn optional_millis<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    Ok(Option::deserialize(deserializer)?.map(Duration::from_millis))
}
