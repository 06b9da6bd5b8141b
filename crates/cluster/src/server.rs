//! The interface for Streamkeeper's own server and command line. Applications do not need it, and
//! it may change in any release.

mod commands;

use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use http::HeaderMap;
use http::request::Parts;
use serde_json::Value;
use streamkeeper::StreamName;
use tokio::time::Instant;

pub use crate::membership::bucket::{Agreed, ClusterBucket, Sighting};
pub use crate::membership::roster::Member;
pub use crate::membership::upgrade::UpgradeError;
pub use crate::node::Answerer;

use crate::Cluster;
use crate::internal::OWNER_TIMEOUT;
use crate::membership::rules;
use crate::membership::state::Route;
use crate::node::Node;
use crate::peers::arrival::{Arrival, RELAYED};
use crate::peers::relay::MAX_HOPS;

/// The functions of a node for the server's quotas, keys, health checks and admin API.
pub struct ServerNode {
    node: Arc<Node>,
}

impl std::fmt::Debug for ServerNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerNode").field("node", &self.node.name).finish_non_exhaustive()
    }
}

impl ServerNode {
    /// The node that has joined `cluster`.
    pub fn of(cluster: &Cluster) -> Self {
        Self { node: cluster.node.clone() }
    }

    /// Gets the response to a read from the owner of a stream. Returns `None` if that is this node,
    /// or cannot be reached.
    pub async fn forward(
        &self,
        name: &StreamName,
        parts: &Parts,
        arrival: &Arrival,
    ) -> Option<Response> {
        let shard = self.node.storage.shard_of(name);
        let route = self.node.route(shard, Instant::now() + OWNER_TIMEOUT).await;
        let Route::There(owner) = route.filter(|_| arrival.hops < MAX_HOPS)? else { return None };
        let silence = self.node.silence(&owner.node);
        self.node.relay.send(&owner.url, parts, Body::empty(), arrival, silence).await.ok()
    }

    /// Whether a request claims to come from another node. The claim is not verified.
    pub fn is_from_node(&self, headers: &HeaderMap) -> bool {
        headers.contains_key(RELAYED)
    }

    /// Whether a node of this cluster has signed a request that it forwards.
    pub fn is_forwarded(&self, request: &Parts) -> bool {
        self.node.relay.key.verify(request).is_some()
    }

    /// Sets the function that answers [`usage_of_others`](Self::usage_of_others) on this node.
    pub fn answer_usage(&self, answer: Answerer) {
        self.node.usage.get_or_init(|| answer);
    }

    /// Asks the other nodes about the usage of quotas; `None` unless all of them answer.
    pub async fn usage_of_others(&self, question: Value) -> Option<Vec<Value>> {
        self.node.usage_of_others(question).await.ok()
    }

    /// A warning if the live nodes have different retention rules.
    pub fn rule_difference(&self) -> Option<String> {
        self.node.state(|state, now| {
            let live = state.roster.live(now).map(|(node, _)| node);
            rules::difference(&state.roster.rules, live)
        })
    }

    /// Sets the quotas of this node, as texts, which the other nodes compare with theirs.
    pub fn announce_quotas(&self, mut quotas: Vec<String>) {
        quotas.sort_unstable();
        *self.node.quotas.lock() = Some(rules::digest_of(&quotas));
    }

    /// A warning if the live nodes have different quotas.
    pub fn quota_difference(&self) -> Option<String> {
        self.node.state(|state, now| {
            let live = state.roster.live(now).map(|(node, _)| node);
            rules::quota_difference(&state.roster.quotas, live)
        })
    }

    /// Sets the API keys that this node accepts, as texts. The other nodes see only a digest.
    pub fn announce_keys(&self, mut keys: Vec<String>) {
        keys.sort_unstable();
        *self.node.keys.lock() = Some(rules::digest_of(&keys));
        self.node.announce.notify_one();
    }

    /// A warning if the live nodes have different API keys.
    pub fn key_difference(&self) -> Option<String> {
        self.node.state(|state, now| {
            let live = state.roster.live(now).map(|(node, _)| node);
            rules::key_difference(&state.roster.keys, live)
        })
    }

    /// A warning for each owner of shards that this node cannot reach.
    pub fn unreachable_owners(&self) -> Vec<String> {
        self.node.unreachable.lock().warnings()
    }
}
