//! The JSON of responses about a subscription (PROTOCOL.md sections 6.3, 7.1 and 7.2).

use std::ops::Bound;
use std::time::Duration;

use serde_json::{Value, json};

use super::config::millis;
use super::ledger::Ledger;
use super::membership::Membership;
use super::{Backlog, LinkType, Phase, SubscriptionConfig, SubscriptionId};
use crate::stream::StreamId;
use crate::{Offset, StreamName, Timestamp};

/// A subscription as described in responses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The id of the subscription.
    pub id: SubscriptionId,
    /// The configuration of the subscription.
    pub config: SubscriptionConfig,
    /// A page of the linked streams, sorted by name.
    pub links: Vec<LinkInfo>,
    /// The last stream of this page, after which the next page starts. `None` on the last page.
    pub next: Option<StreamName>,
    /// The creation time.
    pub created_at: Timestamp,
    /// The status of deliveries.
    pub status: Status,
}

/// Selects a page of the linked streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkPage {
    /// The stream after which the page starts; `None` for the first page.
    pub after: Option<StreamName>,
    /// Maximum number of streams.
    pub limit: usize,
}

/// Maximum number of linked streams per page.
pub const MAX_LINKS_PAGE: usize = 1000;

/// Maximum number of streams per wake. The next wake contains the remaining ones.
pub const MAX_WAKE_STREAMS: usize = 1000;

impl Default for LinkPage {
    /// The first page with the maximum size.
    fn default() -> Self {
        Self { after: None, limit: MAX_LINKS_PAGE }
    }
}

/// A linked stream with its cursor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkInfo {
    /// The stream.
    pub path: StreamName,
    /// The type of the link.
    pub link_type: LinkType,
    /// The offset up to which the stream is processed.
    pub acked_offset: Offset,
}

/// The status of deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// Deliveries succeed.
    Active,
    /// The last delivery failed and is retried, or the subscription [is full](Backlog::is_full).
    Failed,
}

/// The signing key of webhook deliveries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signing {
    /// The id of the active key.
    pub kid: String,
    /// The URL of the public keys.
    pub jwks_url: String,
}

/// A linked stream and its pending work, as sent to workers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamInfo {
    /// The stream.
    pub path: StreamName,
    /// The type of the link.
    pub link_type: LinkType,
    /// The incarnation of the stream; `None` if it does not exist.
    pub life: Option<StreamId>,
    /// The position up to which the stream is processed.
    pub acked: u64,
    /// The position of the tail.
    pub tail: u64,
    /// The offset of `acked`, from which to read.
    pub acked_offset: Offset,
    /// The offset of `tail`, to acknowledge.
    pub tail_offset: Offset,
    /// Whether the stream has pending work.
    pub has_pending: bool,
}

/// The response to a successful claim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claimed {
    /// The id of the wake.
    pub wake_id: String,
    /// The generation of the wake.
    pub generation: u64,
    /// The token that proves the claim.
    pub token: String,
    /// The linked streams with pending work, at most [`MAX_WAKE_STREAMS`].
    pub streams: Vec<StreamInfo>,
    /// Time after which the claim expires if the worker is silent.
    pub lease_ttl: Duration,
}

/// The response to a successful ack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acknowledged {
    /// Whether more work is pending, so that another wake follows.
    pub next_wake: bool,
}

impl LinkType {
    fn as_str(self) -> &'static str {
        match self {
            Self::Glob => "glob",
            Self::Explicit => "explicit",
        }
    }
}

impl Description {
    /// Describes a subscription and a page of its streams.
    pub(super) fn of(
        id: &SubscriptionId,
        ledger: &Ledger,
        membership: &Membership,
        page: &LinkPage,
    ) -> Self {
        let state = ledger.state();
        let from = page.after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut links = state.links.range::<StreamName, _>((from, Bound::Unbounded));
        let limit = page.limit.clamp(1, MAX_LINKS_PAGE);
        let links_page = links.by_ref().take(limit).map(|(path, link)| LinkInfo {
            path: path.clone(),
            link_type: link.link_type(),
            acked_offset: ledger.offset(path, link.acked),
        });
        let links_page: Vec<LinkInfo> = links_page.collect();
        let more = links.next().is_some();
        let status = match (state.failures, &state.phase) {
            _ if membership.is_full() => Status::Failed,
            (0, _) | (_, Phase::Leased { .. }) => Status::Active,
            _ => Status::Failed,
        };
        Self {
            id: id.clone(),
            config: state.config.clone(),
            next: links_page.last().filter(|_| more).map(|last| last.path.clone()),
            links: links_page,
            created_at: state.created_at,
            status,
        }
    }

    /// The response body of section 6.3. `signing` is added to webhook subscriptions. A known
    /// backlog is added too, and the member `full` if it is full.
    pub fn to_json(&self, signing: Option<&Signing>, backlog: Option<Backlog>) -> Vec<u8> {
        let mut body = self.config.to_value();
        body["id"] = json!(self.id.as_str());
        body["subscription_id"] = json!(self.id.as_str());
        body["streams"] = self.links.iter().map(LinkInfo::to_value).collect();
        if let Some(next) = &self.next {
            body["next"] = json!(next.as_str());
        }
        body["created_at"] = json!(self.created_at.to_rfc3339());
        body["status"] = json!(match self.status {
            Status::Active => "active",
            Status::Failed => "failed",
        });
        if let Some(backlog) = backlog {
            body["backlog"] = json!(backlog);
            if backlog.is_full {
                body["full"] = json!(true);
            }
        }
        if let (Some(signing), true) = (signing, self.config.is_webhook()) {
            body["webhook"]["signing"] = json!({
                "alg": "ed25519",
                "kid": signing.kid,
                "jwks_url": signing.jwks_url,
            });
        }
        body.to_string().into_bytes()
    }
}

impl LinkInfo {
    fn to_value(&self) -> Value {
        json!({
            "path": self.path.as_str(),
            "link_type": self.link_type.as_str(),
            "acked_offset": self.acked_offset.to_string(),
        })
    }
}

impl StreamInfo {
    pub(super) fn to_value(&self) -> Value {
        json!({
            "path": self.path.as_str(),
            "link_type": self.link_type.as_str(),
            "acked_offset": self.acked_offset.to_string(),
            "tail_offset": self.tail_offset.to_string(),
            "has_pending": self.has_pending,
        })
    }
}

impl Claimed {
    /// The response body of section 7.2.
    pub fn to_json(&self) -> Vec<u8> {
        let body = json!({
            "wake_id": self.wake_id,
            "generation": self.generation,
            "token": self.token,
            "streams": self.streams.iter().map(StreamInfo::to_value).collect::<Vec<_>>(),
            "lease_ttl_ms": millis(self.lease_ttl),
        });
        body.to_string().into_bytes()
    }
}

impl Acknowledged {
    /// The response body of sections 7.1 and 7.2.
    pub fn to_json(&self) -> Vec<u8> {
        json!({ "ok": true, "next_wake": self.next_wake }).to_string().into_bytes()
    }
}
