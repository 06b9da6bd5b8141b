//! The JSON format of subscriptions.

use serde::{Deserialize, Serialize};

use super::Backlog;
use super::worker::Outputs;
use crate::StreamOffset;

#[derive(Debug, Serialize)]
pub(super) struct CreateBody<'a> {
    #[serde(rename = "type")]
    pub(super) kind: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) pattern: Option<&'a str>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    pub(super) streams: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) webhook: Option<WebhookBody<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) wake_stream: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lease_ttl_ms: Option<u128>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) description: Option<&'a str>,
    pub(super) from: &'a str,
}

#[derive(Debug, Serialize)]
pub(super) struct WebhookBody<'a> {
    pub(super) url: &'a str,
}

#[derive(Debug, Serialize)]
pub(super) struct StreamsBody<'a> {
    pub(super) streams: &'a [&'a str],
}

#[derive(Debug, Serialize)]
pub(super) struct ClaimBody<'a> {
    pub(super) worker: &'a str,
}

#[derive(Debug, Serialize)]
pub(super) struct AckBody<'a> {
    pub(super) wake_id: &'a str,
    pub(super) generation: u64,
    pub(super) acks: &'a [AckEntry<'a>],
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) done: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct AckEntry<'a> {
    pub(super) stream: &'a str,
    pub(super) offset: &'a str,
}

#[derive(Debug, Serialize)]
pub(super) struct ReleaseBody<'a> {
    pub(super) wake_id: &'a str,
    pub(super) generation: u64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Acked {
    #[serde(default)]
    pub(super) next_wake: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Claimed {
    pub(super) wake_id: String,
    pub(super) generation: u64,
    pub(super) token: String,
    pub(super) streams: Vec<WorkItem>,
    pub(super) lease_ttl_ms: u64,
}

/// A stream that a worker or a lease has received, with the offsets of its pending data.
///
/// ```
/// use streamkeeper_client::subscriptions::WorkItem;
///
/// /// The streams of a wake that have something new.
/// fn fresh(items: &[WorkItem]) -> impl Iterator<Item = &str> {
///     items.iter().filter(|item| item.has_pending).map(|item| item.path.as_str())
/// }
/// assert_eq!(fresh(&[]).count(), 0);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct WorkItem {
    /// The path of the stream.
    pub path: String,
    #[serde(deserialize_with = "offset")]
    /// The offset after the last acknowledged data.
    pub acked_offset: StreamOffset,
    #[serde(deserialize_with = "offset")]
    /// The end of a worker's batch, or the end of the stream when a lease has claimed it.
    pub tail_offset: StreamOffset,
    /// Whether there is data between the two offsets.
    pub has_pending: bool,
    /// 1, plus the failures and crashes of all workers at this offset. Always 1 in a lease.
    #[serde(skip, default = "first_attempt")]
    pub attempt: u32,
    #[serde(skip)]
    pub(super) outputs: Outputs,
}

fn first_attempt() -> u32 {
    1
}

/// A subscription as described by the server.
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
/// let subscription = client.subscription("resize");
/// let spec = SubscriptionSpec::pull_wake("wakes").stream("images/1");
/// let info = subscription.create(&spec).await?;
/// assert_eq!((info.id.as_str(), info.status.as_str()), ("resize", "active"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct SubscriptionInfo {
    /// The id of the subscription.
    pub id: String,
    /// `webhook` or `pull-wake`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The pattern that selects streams.
    pub pattern: Option<String>,
    /// The streams of the subscription.
    pub streams: Vec<SubscriptionLink>,
    /// The stream to which wakes are appended.
    pub wake_stream: Option<String>,
    /// Time in milliseconds after which a silent worker loses its claim.
    pub lease_ttl_ms: u64,
    /// `active`, or `failed` while a delivery is retried.
    pub status: String,
    /// A description for humans.
    pub description: Option<String>,
    /// A summary of the pending work. `None` if the server does not report it, or cannot at the
    /// moment.
    pub backlog: Option<Backlog>,
}

/// A stream of a subscription.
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
/// let subscription = client.subscription("resize");
/// let spec = SubscriptionSpec::pull_wake("wakes").stream("images/1");
/// client.stream("images/1").create().await?;
/// let info = subscription.create(&spec).await?;
/// let link = &info.streams[0];
/// assert_eq!((link.path.as_str(), link.link_type.as_str()), ("images/1", "explicit"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct SubscriptionLink {
    /// The path of the stream.
    pub path: String,
    /// `glob` or `explicit`.
    pub link_type: String,
    /// The offset after the last acknowledged data.
    #[serde(deserialize_with = "offset")]
    pub acked_offset: StreamOffset,
}

pub(super) fn offset<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<StreamOffset, D::Error> {
    String::deserialize(deserializer).map(StreamOffset::from)
}
