//! Several Streamkeeper nodes on one NATS JetStream cluster.
//!
//! The names of streams are distributed over shards. Each shard has one owner, which runs the
//! actors of its streams, exactly as on a single node. Every node accepts every request, and
//! forwards it if another node owns the shard.
//!
//! ```text
//! ClusterSupervisor       one_for_one
//! ├── heartbeat           sends the heartbeats of this node, and reads those of the others
//! ├── silence             ends waits for nodes that are silent
//! ├── proofs              checks the ownership of shards in their logs after missed heartbeats
//! ├── owners              has subscriptions look up their streams again when a shard has moved
//! ├── probes              checks that the other owners respond at their URLs
//! ├── sources             frees deleted sources whose forks have ended without a release
//! ├── stopping            has the owners end the live requests that this node has forwarded
//! └── shards              takes shards over and hands them over, according to the plan
//! ```
//!
//! A program can take part like this; the server does the same:
//!
//! ```no_run
//! use axum::Router;
//! use streamkeeper::Streamkeeper;
//! use streamkeeper_cluster::{
//!     Cluster, ClusterOptions, ClusterStorage, InCluster, JetStreamOptions, SyncCheck,
//! };
//! use streamkeeper_http::{HttpConfig, StreamService};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let monitors = ["a", "b", "c"].map(|server| format!("http://{server}:8222"));
//! let sync_check = SyncCheck::Monitors(monitors.to_vec());
//! let jetstream = JetStreamOptions { sync_check, ..JetStreamOptions::default() };
//! let storage = ClusterStorage::connect(jetstream).await?;
//! let keeper = Streamkeeper::builder().in_cluster(&storage).start().await?;
//! let streams = StreamService::open(keeper.clone(), HttpConfig::default()).at("/v1/stream");
//! let options = ClusterOptions::new("n1", "http://10.0.0.1:4437");
//! let cluster = Cluster::join(options, storage, keeper).await?;
//! let app: Router = cluster.router(streams);
//! # let _ = app;
//! # Ok(())
//! # }
//! ```
//!
//! * Heartbeats determine which node *tries* to own a shard (`membership`). The log of the
//!   shard decides which node *may write*, see `streamkeeper-storage-jetstream`. No clock is
//!   involved in that.
//! * A node answers for its shards while it knows that the other nodes consider it alive, so that
//!   readers never get outdated data. This relies on clocks that run at the same rate. While
//!   JetStream confirms no heartbeats, each request waits until the node has written to the shard,
//!   which proves the same.
//! * A forwarded write is bound to the term of its shard (`binding`), so that a paused node
//!   does not run it late.
//! * While JetStream elects a leader for the heartbeats, no node is declared dead.
//! * A fork belongs to the shard of its own name, and reads inherited data from JetStream. If the
//!   source's owner is down, existing forks keep working, and only new ones wait.
//! * If readers request more uncached data than the network can carry, they queue, and further
//!   readers may receive 503 `overloaded`. `HEAD`, reads of streams up to 256 KiB, and the first
//!   append to a dormant stream skip this queue. A stalled reader does not delay others.

// This crate implements async traits without `#[async_trait]`: each method returns the boxed future
// of an inherent function. Under the lifetime bounds that the macro adds, the compiler proves
// again and again that `Node` is `Send`, which more than doubles the time to compile the crate.

mod binding;
mod disk_usage;
mod erasing;
mod forks;
mod heartbeats;
mod internal;
mod membership;
mod node;
mod peers;
mod platform;
mod probes;
mod routing;
pub mod server;
mod stopping;
mod storage;
mod tails;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use streamkeeper::Streamkeeper;
use streamkeeper_supervisor::{
    Backoff, ChildFailure, ChildSpec, ChildStartError, Intensity, LONGEST_WAIT, NoObserver,
    StandardPolicy, Strategy, Supervisor, SupervisorFlags, TaskContext,
};
use tokio::time::Instant;

pub use membership::bucket::BucketError;
pub use peers::arrival::Arrival;
pub use peers::connector::PeerLimits;
pub use peers::relay::TrustError;
pub use storage::{ClusterStorage, InCluster};
pub use streamkeeper_storage_jetstream::{ConnectError, JetStreamOptions, NatsOptions, SyncCheck};

use membership::bucket::ClusterBucket;
use membership::roster::{BRIDGE_RELEASE, LEAST_VERSION};
use node::Node;
use peers::arrival::ClusterKey;
use peers::relay::Relay;
use peers::wire::Question;

/// Time until the other nodes have learned that a shard has moved.
const PROPAGATION_DELAY: Duration = Duration::from_millis(500);

/// Maximum time to notify the other nodes that this one has stopped.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The usual maximum duration of a leader election in JetStream.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The options of a node in its cluster.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ClusterOptions {
    /// The name of this node: letters, digits, `-` and `_`. It must be unique among the live nodes.
    pub node: String,
    /// The URL at which the other nodes reach this one: `http://10.0.0.1:4437`, or `https` if it
    /// uses TLS there.
    pub url: String,
    /// The certificates that must have signed those of the other nodes (PEM). `None`: the
    /// certificates that the system trusts.
    pub ca: Option<PathBuf>,
    /// Time of silence after which a node is considered dead and its shards are taken over. It must
    /// be the same for all nodes.
    pub lease: Duration,
    /// Whether clients are redirected to the owner of a stream instead of being served through this
    /// node.
    pub redirect: bool,
    /// The limits of the connections to other nodes.
    pub limits: PeerLimits,
}

impl ClusterOptions {
    /// Options for a node with a lease of 2 s that forwards requests.
    pub fn new(node: impl Into<String>, url: impl Into<String>) -> Self {
        let node = node.into();
        let url = url.into();
        let lease = Duration::from_secs(2);
        Self { node, url, ca: None, lease, redirect: false, limits: PeerLimits::default() }
    }
}

/// The reason why a node cannot join its cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The name is invalid.
    #[error("invalid node name {0:?}: use 1 to 64 letters, digits, `-` and `_`")]
    Name(String),
    /// Another node has the same name. The two would take the shards from each other.
    #[error("the node name {name} is already in use at {url}: each node needs a unique name")]
    NameTaken {
        /// The name.
        name: String,
        /// The URL of the other node.
        url: String,
    },
    /// The node with this name would get requests and stored data of this release wrong.
    #[error(
        "node {0} is too old to share a cluster with this release: upgrade all nodes to \
         {BRIDGE_RELEASE} first, or `streamkeeper cluster forget` it if it is dead"
    )]
    OutdatedNode(String),
    /// The stored format is one that this release only reads, and raising it failed for this reason.
    #[error(
        "cannot raise the stored format of the cluster: {0}. No stream was changed, and the next \
         start tries again"
    )]
    Format(String),
    /// JetStream does not meet a requirement of the cluster.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// The certificates for other nodes cannot be used.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// A process could not be started.
    #[error(transparent)]
    Tree(#[from] ChildStartError),
}

/// This node as a member of its cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    node: Arc<Node>,
    redirect: bool,
    tree: Supervisor,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("node", &self.node.name).finish_non_exhaustive()
    }
}

/// The cluster as seen by one node.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The node that reports it.
    pub node: String,
    /// Whether it serves its shards: the other nodes know that it is alive, or did so 10 s ago.
    /// JetStream may take that long to elect a leader, and a load balancer should not consider all
    /// nodes dead during that time.
    pub serves: bool,
    /// All live nodes, by name.
    pub nodes: Vec<NodeStatus>,
    /// Shards without an owner.
    pub without_owner: Vec<u32>,
}

/// A live node.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// The URL at which the others reach it.
    pub url: String,
    /// The shards that it serves.
    pub shards: Vec<u32>,
    /// Whether it hands its shards over because it is about to stop, or because an operator drains
    /// it.
    pub drains: bool,
}

impl Cluster {
    /// Joins the cluster with a system that was started [in it](InCluster::in_cluster), upon the
    /// same storage. If the stored format is older than 4, this raises it to 4.
    ///
    /// # Errors
    ///
    /// The name is malformed or taken, another node is too old, a file cannot be used, or JetStream
    /// does not answer.
    pub async fn join(
        options: ClusterOptions,
        storage: ClusterStorage,
        keeper: Streamkeeper,
    ) -> Result<Self, JoinError> {
        let ClusterOptions { node: name, url, ca, lease, redirect, limits } = options;
        let lease = lease.min(LONGEST_WAIT);
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if !(1..=64).contains(&name.len()) || !name.bytes().all(is_plain) {
            return Err(JoinError::Name(name));
        }
        let bucket = ClusterBucket::of(&storage.shards.jetstream).await?;
        if let Some(node) = bucket.contents().await?.node_below(LEAST_VERSION) {
            return Err(JoinError::OutdatedNode(node));
        }
        let url = url.trim_end_matches('/');
        if let Some(url) = bucket.namesake(&name, url, lease / 2).await? {
            return Err(JoinError::NameTaken { name, url });
        }
        let relay = Relay::new(ClusterKey::new(&bucket.secret().await?), ca, limits).await?;
        // After all checks, so that a refused node leaves the format as it is.
        bucket.make_writable(&storage.shards.jetstream).await?;
        let node = Node::new(&name, url, lease, storage.shards, keeper, bucket, relay);
        storage.node.set(&node);
        node.storage.jetstream.notify_erasures(Box::new(move |number| {
            let node = storage.node.get();
            Box::pin(async move { node?.poll(&Question::Erased(number)).await.map(drop) })
        }));
        let tree = start(&node).await?;
        Ok(Self { node, redirect, tree })
    }

    /// Reloads the certificates that must have signed those of other nodes.
    ///
    /// # Errors
    ///
    /// The certificates cannot be used. The previous ones stay in effect.
    pub async fn read_certificates(&self) -> Result<(), TrustError> {
        self.node.relay.read_trust().await
    }

    /// Hands all shards over to the other nodes. Returns when that is done or `timeout` has
    /// passed. Requests are still served, during and after the handover, through the other nodes.
    pub async fn leave(&self, timeout: Duration) {
        self.node.leave(Instant::now() + timeout.min(LONGEST_WAIT)).await;
        self.node.leaving.cancel();
        // A node that does not know of the handover yet may be sending a request. It must not find
        // a closed connection.
        tokio::time::sleep(PROPAGATION_DELAY).await;
    }

    /// Stops the processes of the node, and notifies the other nodes that it has left.
    pub async fn stop(&self, timeout: Duration) {
        self.tree.shutdown(timeout).await;
        self.node.tasks.close(timeout).await;
        if let Err(error) = self.node.bucket.leave(&self.node.name).await {
            tracing::warn!(%error, "cannot notify the other nodes of the shutdown; they notice it by missing heartbeats");
        }
    }

    /// Leaves the cluster and stops everything, for a program that has no server to stop in
    /// between: hands the shards over, stops the system of streams, and notifies the other nodes.
    /// Requests are served until this returns.
    pub async fn shutdown(&self, timeout: Duration) {
        self.leave(timeout / 2).await;
        self.node.keeper.shutdown(timeout / 2).await;
        // The process `stopping` also ends the forwarded live requests, but `stop` may end that
        // process before it has contacted their owners.
        self.node.end_forwarded().await;
        self.stop(STOP_TIMEOUT).await;
    }

    /// The cluster as this node sees it now.
    pub fn status(&self) -> ClusterStatus {
        let count = self.node.storage.shard_count();
        self.node.state(|state, now| {
            let owners: Vec<_> = (0..count).map(|shard| state.roster.owner(shard, now)).collect();
            let shards_of = |node: &str| {
                let owned = (0..count).zip(&owners);
                let owned =
                    owned.filter(|(_, owner)| owner.as_ref().is_some_and(|o| o.node == node));
                owned.map(|(shard, _)| shard).collect()
            };
            let nodes = state.roster.live(now).map(|(name, member)| NodeStatus {
                name: name.to_owned(),
                url: member.url.clone(),
                shards: shards_of(name),
                drains: member.leaving || state.roster.is_drained(name),
            });
            let without_owner = (0..count).zip(&owners).filter(|(_, owner)| owner.is_none());
            ClusterStatus {
                node: self.node.name.clone(),
                serves: state.was_valid(now, ELECTION_TIMEOUT),
                nodes: nodes.collect(),
                without_owner: without_owner.map(|(shard, _)| shard).collect(),
            }
        })
    }
}

/// Runs the work until the process is asked to stop. Then the work is cancelled, because it need
/// not be finished.
async fn until_stop_requested(
    context: TaskContext,
    work: impl Future<Output = Result<(), ChildFailure>>,
) -> Result<(), ChildFailure> {
    tokio::select! {
        ended = work => ended,
        () = context.drain_requested() => Ok(()),
        () = context.stop_requested() => Ok(()),
    }
}

/// Starts the supervision tree of a node. The state of its processes survives their restarts.
async fn start(node: &Arc<Node>) -> Result<Supervisor, ChildStartError> {
    // The node needs these processes for its whole lifetime, and an outage of JetStream may be
    // long.
    let backoff = Backoff::doubling(Duration::from_millis(10), Duration::from_secs(30));
    let policy =
        || StandardPolicy::permanent().intensity(10_000, Duration::from_secs(60)).backoff(backoff);
    let [heartbeat, silence, proofs, owners, probes, sources, stopping, shards] =
        [(); 8].map(|()| node.clone());
    let children = vec![
        ChildSpec::task("heartbeat", policy(), move |context| {
            heartbeat.clone().send_heartbeats(context)
        }),
        ChildSpec::task("silence", policy(), move |context| {
            until_stop_requested(context, silence.clone().detect_silent_nodes())
        }),
        ChildSpec::task("proofs", policy(), move |context| {
            until_stop_requested(context, proofs.clone().prove_doubtful())
        }),
        ChildSpec::task("owners", policy(), move |context| {
            until_stop_requested(context, owners.clone().watch_owners())
        }),
        ChildSpec::task("probes", policy(), move |context| {
            until_stop_requested(context, probes.clone().probe_owners())
        }),
        ChildSpec::task("sources", policy(), move |context| {
            until_stop_requested(context, sources.clone().check_deleted_sources())
        }),
        ChildSpec::task("stopping", policy(), move |context| {
            until_stop_requested(context, stopping.clone().watch_shutdown())
        }),
        ChildSpec::task("shards", policy(), move |context| {
            until_stop_requested(context, shards.clone().move_shards())
        }),
    ];
    let flags = SupervisorFlags {
        strategy: Strategy::OneForOne,
        intensity: Intensity::new(10_000, Duration::from_secs(60)),
        seed: rand::random(),
    };
    Supervisor::start(flags, children, Arc::new(NoObserver), None).await
}
