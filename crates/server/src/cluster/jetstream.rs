//! Runs this server on NATS JetStream, either as a node of a cluster or standalone.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderMap, Request};
use serde_json::Value;
use streamkeeper::server::{SETTING_EVENT, ServerExt};
use streamkeeper::supervisor::TaskScope;
use streamkeeper::{Builder, DiskUsage, NoStorage, StreamName, Streamkeeper, Unavailable};
pub use streamkeeper_cluster::BucketError;
use streamkeeper_cluster::server::{Agreed, ServerNode};
pub use streamkeeper_cluster::server::{ClusterBucket, Member, Sighting};
use streamkeeper_cluster::{
    Arrival, Cluster, ClusterOptions, ClusterStatus, ClusterStorage, InCluster, NodeStatus,
    PeerLimits,
};
use streamkeeper_http::server::FromNode;
use streamkeeper_http::{Problem, StreamService};
use streamkeeper_storage::Storage;
use streamkeeper_storage_jetstream::{
    ConnectError, JetStreamImport, JetStreamOptions, JetStreamSnapshot, JetStreamStorage,
    NatsOptions, SyncCheck, shard_of,
};
use streamkeeper_webhook::{KeyOptions, Keyring};

use super::{
    Answerer, ClusterNode, ClusterReport, NodeReport, SharedStorage, SharedValue, WEBHOOK_KEYS,
};
use crate::ServerStartError;
use crate::config::file_changes::WatchedFiles;
use crate::config::{NatsConfig, ServerConfig, StreamQuota};
use crate::error::TlsError;
use crate::peer::{ClientCertificate, Peer};
use crate::platform::descriptors;

/// Time to read the list of nodes.
const LIST_TIME: Duration = Duration::from_millis(200);
/// Time in which each live node sends a heartbeat.
const HEARTBEAT_TIME: Duration = Duration::from_millis(2500);

/// A connection to JetStream.
struct Connection {
    storage: OpenStorage,
    /// The metadata that all servers share.
    bucket: ClusterBucket,
    tasks: TaskScope,
}

/// The storage of this server.
enum OpenStorage {
    /// All shards, for a standalone server.
    Standalone(Arc<JetStreamStorage>),
    /// The shards that this node owns.
    Node(ClusterStorage),
}

/// Connects to JetStream. A node does not own any shards until it joins the cluster. A standalone
/// server takes over all shards from their previous owners.
pub(crate) async fn open(
    config: &ServerConfig,
) -> Result<Arc<dyn SharedStorage>, ServerStartError> {
    check_files(&config.cluster.nats)?;
    let mut options = options(&config.cluster.nats);
    options.cache_bytes = config.storage.read_cache;
    options.sync_check = if config.cluster.nats_skip_sync_check {
        SyncCheck::Waived
    } else {
        SyncCheck::Monitors(config.cluster.nats_monitor.clone())
    };
    let storage = JetStreamStorage::connect(options).await.map_err(|error| match error {
        ConnectError::Replicas(_) => failed(&format!("{error} (see --nats-replicas)")),
        ConnectError::SyncUnknown(_) => failed(&format!("{error}; see --nats-monitor")),
        error => failed(&error),
    })?;
    let storage = Arc::new(storage);
    let bucket = ClusterBucket::of(&storage).await.map_err(|error| failed(&error))?;
    warn_of_other_layout(&config.cluster.nats, &storage, &bucket);
    let storage = match config.cluster.node_name {
        Some(_) => OpenStorage::Node(ClusterStorage::new(storage)),
        None => {
            if let Some(node) = running_node(&bucket).await.map_err(|error| failed(&error))? {
                let name = &config.cluster.nats.cluster_name;
                let needed = "so --node-name is needed to join it, or another --cluster-name";
                return Err(failed(&format!("node {node} is running in {name}, {needed}")));
            }
            bucket.make_writable(&storage).await.map_err(|error| failed(&error))?;
            storage.acquire_all("a server on its own").await.map_err(|error| failed(&error))?;
            OpenStorage::Standalone(storage)
        }
    };
    Ok(Arc::new(Connection { storage, bucket, tasks: TaskScope::new(|_| ()) }))
}

/// Warns about the flags that only the first node of a cluster applies, if they differ from its.
fn warn_of_other_layout(config: &NatsConfig, storage: &JetStreamStorage, bucket: &ClusterBucket) {
    for (flag, wanted, found) in [
        ("--shards", config.shards, storage.shard_count() as usize),
        ("--nats-replicas", config.nats_replicas, bucket.replica_count()),
    ] {
        if wanted != found {
            tracing::warn!(name: SETTING_EVENT, "{flag} {wanted} has no effect, because the cluster exists already and has {found}");
        }
    }
}

/// Stops the streams of each shard that a standalone server loses. Otherwise they would answer from
/// their old state, even with messages that the next server has erased.
async fn stop_lost_streams(storage: Arc<JetStreamStorage>, keeper: Streamkeeper) {
    let mut lost = storage.lost();
    let is_lost = |name: &StreamName| !storage.owns(shard_of(name, storage.shard_count()));
    loop {
        keeper.hand_over(is_lost).await;
        tokio::select! {
            // The storage has the sender, so an error only means that several shards were lost.
            _ = lost.recv() => {}
            // The system owns the connection, and so the scope of this task.
            _ = keeper.stopped() => return,
        }
    }
}

/// The name of a running node, if there is one.
async fn running_node(bucket: &ClusterBucket) -> Result<Option<String>, BucketError> {
    // The list also contains nodes that were killed.
    if bucket.sightings(LIST_TIME).await?.is_empty() {
        return Ok(None);
    }
    let seen = bucket.sightings(HEARTBEAT_TIME).await?;
    Ok(seen.into_iter().find(|(_, sighting)| sighting.lives).map(|(node, _)| node))
}

/// Checks the PEM files for NATS, because its client does not report what is wrong with one.
fn check_files(config: &NatsConfig) -> Result<(), TlsError> {
    if let Some(ca) = &config.nats_ca {
        streamkeeper_tls::roots_in(ca).map_err(TlsError::in_file("--nats-ca"))?;
    }
    if let Some(cert) = &config.nats_cert {
        streamkeeper_tls::certificates(cert).map_err(TlsError::in_file("--nats-cert"))?;
    }
    if let Some(key) = &config.nats_key {
        streamkeeper_tls::private_key(key).map_err(TlsError::in_file("--nats-key"))?;
    }
    Ok(())
}

fn options(config: &NatsConfig) -> JetStreamOptions {
    let servers = match &config.nats {
        Some(urls) => urls.split(',').map(|url| url.trim().to_owned()).collect(),
        None => NatsOptions::default().servers,
    };
    JetStreamOptions {
        nats: NatsOptions {
            servers,
            credentials: config.nats_credentials.clone(),
            ca: config.nats_ca.clone(),
            certificate: config.nats_cert.clone(),
            key: config.nats_key.clone(),
        },
        prefix: config.cluster_name.clone(),
        shards: config.shards as u32,
        replicas: config.nats_replicas as u32,
        ..JetStreamOptions::default()
    }
}

/// The limits of the connections to other nodes, which are assumed to have the same flags.
fn peer_limits(config: &ServerConfig) -> PeerLimits {
    // The header timeout closes a pooled connection that was never used.
    let kept = config.connections.keep_alive.min(config.connections.header_timeout);
    PeerLimits {
        max_descriptors: descriptors::connections_within(descriptors::raise_limit()),
        idle_timeout: PeerLimits::default().idle_timeout.min(kept / 2),
    }
}

fn failed(error: &dyn std::fmt::Display) -> ServerStartError {
    ServerStartError::Cluster { reason: error.to_string() }
}

impl SharedStorage for Connection {
    fn storage(&self) -> Arc<dyn Storage> {
        match &self.storage {
            OpenStorage::Standalone(storage) => storage.clone(),
            OpenStorage::Node(storage) => Arc::new(storage.clone()),
        }
    }

    fn configure(&self, streams: Builder<NoStorage>) -> Builder {
        match &self.storage {
            OpenStorage::Standalone(storage) => streams.shared_storage(storage.clone()),
            OpenStorage::Node(storage) => streams.in_cluster(storage),
        }
    }

    fn join<'a>(
        &'a self,
        config: &'a ServerConfig,
        keeper: &'a Streamkeeper,
        addresses: &'a [SocketAddr],
    ) -> BoxFuture<'a, Result<Option<Arc<dyn ClusterNode>>, ServerStartError>> {
        Box::pin(async move {
            let storage = match &self.storage {
                OpenStorage::Node(storage) => storage,
                OpenStorage::Standalone(storage) => {
                    let watch = stop_lost_streams(storage.clone(), keeper.clone());
                    self.tasks.spawn("lost_shards", watch);
                    return Ok(None);
                }
            };
            let scheme = if config.tls.is_on() { "https" } else { "http" };
            let limits = peer_limits(config);
            let config = &config.cluster;
            let listener = addresses.first().filter(|address| !address.ip().is_unspecified());
            let own_url = || listener.map(|address| format!("{scheme}://{address}"));
            let needed = "--listen is every interface, so --advertise must say where the other nodes reach this one";
            let url = config.advertise.clone().or_else(own_url).ok_or_else(|| failed(&needed))?;
            let mut options =
                ClusterOptions::new(config.node_name.clone().unwrap_or_default(), url);
            options.ca.clone_from(&config.cluster_ca);
            options.lease = config.cluster_lease;
            options.redirect = config.cluster_redirect;
            options.limits = limits;
            let ca = WatchedFiles::new(config.cluster_ca.as_deref());
            let joined = Cluster::join(options, storage.clone(), keeper.clone()).await;
            let cluster = joined.map_err(|error| failed(&error))?;
            let server = ServerNode::of(&cluster);
            Ok(Some(Arc::new(Node { cluster, server, ca }) as Arc<dyn ClusterNode>))
        })
    }

    fn shared_value<'a>(
        &'a self,
        name: &'a str,
        initial: Vec<u8>,
    ) -> BoxFuture<'a, Result<SharedValue, String>> {
        Box::pin(async move {
            let agreed = self.bucket.agree(name, || initial.clone()).await;
            let Agreed { value, revision } = agreed.map_err(|error| error.to_string())?;
            Ok(SharedValue { value, revision })
        })
    }

    fn replace_value<'a>(
        &'a self,
        name: &'a str,
        value: Vec<u8>,
        current: &'a SharedValue,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let SharedValue { value: known, revision } = current;
            let known = Agreed { value: known.clone(), revision: *revision };
            let replaced = self.bucket.replace(name, value, &known).await;
            replaced.map_err(|error| error.to_string())
        })
    }
}

/// A node that has joined its cluster.
struct Node {
    cluster: Cluster,
    server: ServerNode,
    /// The file of `--cluster-ca`.
    ca: WatchedFiles,
}

impl Node {
    /// The origin of a request.
    fn arrival(&self, parts: &mut Parts) -> Arrival {
        match self.cluster.arrival(parts) {
            // Apply limits and credentials of the client, not of the node that forwards its
            // request.
            Some(arrival) => {
                parts.extensions.insert(FromNode);
                arrival.client.map(|client| parts.extensions.insert(Peer(client)));
                let names = arrival.certificate.clone();
                names.map(|names| parts.extensions.insert(ClientCertificate(names)));
                arrival
            }
            None => {
                let client = parts.extensions.get::<Peer>().map(|peer| peer.0);
                let certificate = parts.extensions.get::<ClientCertificate>();
                let certificate = certificate.map(|names| names.0.clone());
                Arrival { hops: 0, client, certificate }
            }
        }
    }
}

impl ClusterNode for Node {
    fn forward<'a>(
        &'a self,
        streams: &'a StreamService,
        name: &'a StreamName,
        parts: &'a mut Parts,
    ) -> BoxFuture<'a, Option<Response>> {
        Box::pin(async move {
            let arrival = self.arrival(parts);
            streams.internals().addressed(parts).ok()?;
            self.server.forward(name, parts, &arrival).await
        })
    }

    fn serve<'a>(
        &'a self,
        streams: &'a StreamService,
        request: Request<Body>,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            let arrival = self.arrival(&mut parts);
            self.cluster.serve(streams, Request::from_parts(parts, body), arrival).await
        })
    }

    fn is_internal(&self, path: &str, headers: &HeaderMap) -> bool {
        self.cluster.is_asked(path, headers)
    }

    fn is_from_node(&self, headers: &HeaderMap) -> bool {
        self.server.is_from_node(headers)
    }

    fn is_signed(&self, request: &Parts) -> bool {
        self.is_internal(request.uri.path(), &request.headers) || self.server.is_forwarded(request)
    }

    fn answer(&self, request: Request<Body>) -> BoxFuture<'_, Response> {
        Box::pin(async move { self.cluster.answer(request).await })
    }

    fn answer_usage(&self, answer: Answerer) {
        self.server.answer_usage(answer);
    }

    fn answer_commands(&self, answer: Answerer) {
        self.server.answer_commands(answer);
    }

    fn send_command<'a>(
        &'a self,
        name: &'a StreamName,
        command: Value,
    ) -> BoxFuture<'a, Result<Option<Value>, Problem>> {
        Box::pin(self.server.send_command(name, command))
    }

    fn send_to_others(
        &self,
        command: Value,
        patience: Duration,
    ) -> BoxFuture<'_, Vec<(String, Result<Value, String>)>> {
        Box::pin(self.server.send_to_others(command, patience))
    }

    fn disk_usage<'a>(
        &'a self,
        prefix: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<DiskUsage, Unavailable>> {
        Box::pin(self.cluster.disk_usage(prefix, limit))
    }

    fn usage_of_others(&self, question: Value) -> BoxFuture<'_, Option<Vec<Value>>> {
        Box::pin(self.server.usage_of_others(question))
    }

    fn status(&self) -> ClusterReport {
        let ClusterStatus { node, serves, nodes, without_owner, .. } = self.cluster.status();
        let nodes = nodes.into_iter().map(|node| {
            let NodeStatus { name, url, shards, drains, .. } = node;
            NodeReport { name, url, shards, drains }
        });
        ClusterReport { node, serves, nodes: nodes.collect(), without_owner }
    }

    fn rule_difference(&self) -> Option<String> {
        self.server.rule_difference()
    }

    fn announce_quotas(&self, quotas: &[StreamQuota]) {
        let limiting = quotas.iter().filter(|quota| **quota != StreamQuota::default());
        self.server.announce_quotas(limiting.map(ToString::to_string).collect());
    }

    fn quota_difference(&self) -> Option<String> {
        self.server.quota_difference()
    }

    fn announce_keys(&self, keys: Vec<String>) {
        self.server.announce_keys(keys);
    }

    fn key_difference(&self) -> Option<String> {
        self.server.key_difference()
    }

    fn unreachable_owners(&self) -> Vec<String> {
        self.server.unreachable_owners()
    }

    fn refresh_certificates(&self, always: bool) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            if !self.ca.changed().await && !always {
                return Ok(false);
            }
            let read = self.cluster.read_certificates().await;
            read.map(|()| true).map_err(|error| error.to_string())
        })
    }

    fn leave(&self, timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.cluster.leave(timeout).await;
        })
    }

    fn stop(&self, timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.cluster.stop(timeout).await;
        })
    }
}

/// Opens the metadata of a cluster, for administration tools.
///
/// # Errors
///
/// JetStream is not reachable, or has no such cluster.
pub async fn bucket(config: &NatsConfig) -> Result<ClusterBucket, BucketError> {
    let JetStreamOptions { nats, prefix, .. } = options(config);
    ClusterBucket::connect(&nats, prefix).await
}

/// Takes a snapshot of a cluster for `streamkeeper log export`. Also returns its webhook keys.
pub async fn snapshot(
    config: &NatsConfig,
) -> Result<(JetStreamSnapshot, Option<Bytes>), Box<dyn Error + Send + Sync>> {
    check_files(config)?;
    // Fails at once if there is no such cluster.
    bucket(config).await?;
    let snapshot = JetStreamSnapshot::take(options(config)).await?;
    let keys = snapshot.value(WEBHOOK_KEYS).await?;
    Ok((snapshot, keys))
}

/// Begins `streamkeeper log import`, with the content of a file of webhook keys.
pub async fn begin_import(
    config: &NatsConfig,
    keys: Option<Vec<u8>>,
) -> Result<JetStreamImport, Box<dyn Error + Send + Sync>> {
    check_files(config)?;
    if keys.as_ref().is_some_and(|keys| Keyring::shared(keys, KeyOptions::default()).is_err()) {
        return Err("the file of --webhook-keys has no webhook keys; nothing was imported".into());
    }
    let mut import = JetStreamImport::connect(options(config)).await?;
    if let Some(node) = running_node(&ClusterBucket::of(&import.storage).await?).await? {
        return Err(format!("node {node} is running: stop all nodes; nothing was imported").into());
    }
    import.begin().await?;
    if let Some(keys) = keys {
        import.set_value(WEBHOOK_KEYS, keys).await?;
    }
    Ok(import)
}
