//! The cluster as the server sees it: a shared storage, and this server as one of its nodes.
//!
//! Only `cluster/jetstream.rs` uses NATS. A build without the feature `cluster` has
//! `cluster/unsupported.rs` in its place.
//!
//! The traits do not use `async_trait`, whose lifetime bounds cost a second of compile time for
//! each of these methods.

#[cfg_attr(not(feature = "cluster"), path = "cluster/unsupported.rs")]
mod jetstream;
mod memos;
pub(crate) mod revoked;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::middleware::Next;
use axum::response::Response;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderMap, Request};
use serde::Serialize;
use serde_json::Value;
use streamkeeper::{Builder, DiskUsage, NoStorage, StreamName, Streamkeeper, Unavailable};
use streamkeeper_http::{Problem, StreamService};
use streamkeeper_storage::Storage;

use crate::ServerStartError;
use crate::config::{ServerConfig, StreamQuota};

#[allow(
    unreachable_pub,
    unused_imports,
    reason = "a build without the cluster has no public items here"
)]
pub use self::jetstream::*;
pub(crate) use self::memos::SharedMemos;

/// The name of the shared value with the signing keys of webhooks.
pub(crate) const WEBHOOK_KEYS: &str = "webhook-keys";

/// A connection to the storage that the servers of a cluster share.
pub(crate) trait SharedStorage: Send + Sync {
    /// The storage, for everything that does not depend on the cluster.
    fn storage(&self) -> Arc<dyn Storage>;

    /// Configures a stream system to keep its streams in this storage.
    fn configure(&self, streams: Builder<NoStorage>) -> Builder;

    /// Joins the cluster with a stream system that was started with [`configure`](Self::configure).
    /// `None` if this server runs standalone.
    fn join<'a>(
        &'a self,
        config: &'a ServerConfig,
        keeper: &'a Streamkeeper,
        addresses: &'a [SocketAddr],
    ) -> BoxFuture<'a, Result<Option<Arc<dyn ClusterNode>>, ServerStartError>>;

    /// Reads the value that all servers share under a name. The first server sets it to `initial`.
    fn shared_value<'a>(
        &'a self,
        name: &'a str,
        initial: Vec<u8>,
    ) -> BoxFuture<'a, Result<SharedValue, String>>;

    /// Replaces a shared value, unless another server has replaced it since `current` was read.
    fn replace_value<'a>(
        &'a self,
        name: &'a str,
        value: Vec<u8>,
        current: &'a SharedValue,
    ) -> BoxFuture<'a, Result<(), String>>;
}

/// A value that all servers with the same storage share. It may be secret.
pub(crate) struct SharedValue {
    pub(crate) value: Vec<u8>,
    pub(crate) revision: u64,
}

/// Answers a question of another node.
pub(crate) type Answerer = Box<dyn Fn(Value) -> BoxFuture<'static, Value> + Send + Sync>;

/// This server as a node of its cluster.
pub(crate) trait ClusterNode: Send + Sync {
    /// Answers a request for a stream, on this node or through the owner of the stream.
    fn serve<'a>(
        &'a self,
        streams: &'a StreamService,
        request: Request<Body>,
    ) -> BoxFuture<'a, Response>;

    /// Gets the response to a read from the owner of a stream. `None` if this node must answer,
    /// which includes a request that `streams` does not admit.
    fn forward<'a>(
        &'a self,
        streams: &'a StreamService,
        name: &'a StreamName,
        parts: &'a mut Parts,
    ) -> BoxFuture<'a, Option<Response>>;

    /// Whether another node sent the request, for this node itself.
    fn is_internal(&self, path: &str, headers: &HeaderMap) -> bool;

    /// Whether a request claims to come from another node. The claim is not verified.
    fn is_from_node(&self, headers: &HeaderMap) -> bool;

    /// Whether a node of this cluster has signed a request.
    fn is_signed(&self, request: &Parts) -> bool;

    /// Answers an internal request.
    fn answer(&self, request: Request<Body>) -> BoxFuture<'_, Response>;

    /// Sets the function that answers the questions of other nodes about their streams.
    fn answer_usage(&self, answer: Answerer);

    /// Asks the other nodes about their streams; `None` unless all of them answer.
    fn usage_of_others(&self, question: Value) -> BoxFuture<'_, Option<Vec<Value>>>;

    /// Sets the function that runs the commands that other nodes forward.
    fn answer_commands(&self, answer: Answerer);

    /// Sends the command of an operator to the owner of a stream, and returns its answer. `None` if
    /// this node must run it.
    fn send_command<'a>(
        &'a self,
        name: &'a StreamName,
        command: Value,
    ) -> BoxFuture<'a, Result<Option<Value>, Problem>>;

    /// Sends a command to all other nodes. Returns the name of each with its answer, or with the
    /// reason why there is none.
    fn send_to_others(
        &self,
        command: Value,
        patience: Duration,
    ) -> BoxFuture<'_, Vec<(String, Result<Value, String>)>>;

    /// Sums up the streams of all nodes, see [`Streamkeeper::disk_usage`].
    fn disk_usage<'a>(
        &'a self,
        prefix: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<DiskUsage, Unavailable>>;

    /// The cluster as this node sees it now.
    fn status(&self) -> ClusterReport;

    /// A warning if the live nodes have different retention rules.
    fn rule_difference(&self) -> Option<String>;

    /// Publishes this node's quotas, so that the other nodes can compare theirs.
    fn announce_quotas(&self, quotas: &[StreamQuota]);

    /// A warning if the live nodes have different quotas.
    fn quota_difference(&self) -> Option<String>;

    /// Publishes a digest of this node's API keys, so that the other nodes can compare theirs.
    fn announce_keys(&self, keys: Vec<String>);

    /// A warning if the live nodes have different API keys.
    fn key_difference(&self) -> Option<String>;

    /// A warning for each owner of shards that this node cannot reach.
    fn unreachable_owners(&self) -> Vec<String>;

    /// Reloads the certificates of `--cluster-ca` if the file has changed, or if `always` is set.
    /// Returns whether they were reloaded.
    fn refresh_certificates(&self, always: bool) -> BoxFuture<'_, Result<bool, String>>;

    /// Hands all shards over to the other nodes, for at most `timeout`. Requests are still served.
    fn leave(&self, timeout: Duration) -> BoxFuture<'_, ()>;

    /// Stops the node, and notifies the other nodes.
    fn stop(&self, timeout: Duration) -> BoxFuture<'_, ()>;
}

/// Lets the owner of a stream render its web page, `/streams/NAME`.
pub(crate) async fn page_of_owner(
    State((node, streams)): State<(Arc<dyn ClusterNode>, StreamService)>,
    request: Request<Body>,
    here: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let name = parts.uri.path().strip_prefix("/streams/").filter(|_| parts.method.is_safe());
    if let Some(Ok(name)) = name.map(StreamName::from_path)
        && let Some(page) = node.forward(&streams, &name, &mut parts).await
    {
        return page;
    }
    here.run(Request::from_parts(parts, body)).await
}

/// The cluster as seen by one node. `/readyz` shows it in this form.
#[derive(Debug, Serialize)]
pub(crate) struct ClusterReport {
    /// The node that reports it.
    pub(crate) node: String,
    /// Whether the other nodes know that it is alive.
    pub(crate) serves: bool,
    /// All live nodes, by name.
    pub(crate) nodes: Vec<NodeReport>,
    /// Shards without an owner.
    pub(crate) without_owner: Vec<u32>,
}

/// A live node.
#[derive(Debug, Serialize)]
pub(crate) struct NodeReport {
    pub(crate) name: String,
    /// The URL at which the others reach it.
    pub(crate) url: String,
    /// The shards that it serves.
    pub(crate) shards: Vec<u32>,
    /// Whether it hands its shards over.
    pub(crate) drains: bool,
}
