//! Starts the clusters and waits until they are ready.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::thread;
use std::time::Duration;

use serde_json::Value;
use streamkeeper_testkit::{NatsServers, Server};
use tempfile::TempDir;

use crate::cli;
use crate::http::{Connection, request};
use crate::listening::Listening;
use crate::target::free_address;

/// The number of nodes of each cluster, and of the NATS servers below ours.
const NODES: usize = 3;

/// The interval and the number of checks whether all shards have owners: one minute.
const POLL: Duration = Duration::from_millis(100);
const POLLS: u32 = 600;

/// The targets of the comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Forwarding,
    Redirecting,
    /// A single Streamkeeper server with its log.
    OneServer,
    Ursula,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Forwarding => "streamkeeper",
            Self::Redirecting => "streamkeeper-redirect",
            Self::OneServer => "one-server",
            Self::Ursula => "ursula",
        }
    }
}

/// A running cluster.
pub(super) struct Cluster {
    pub(super) kind: Kind,
    /// The prefix of the paths of its streams.
    pub(super) prefix: &'static str,
    /// A path that must be created before the streams.
    pub(super) bucket: Option<&'static str>,
    pub(super) nodes: Vec<SocketAddr>,
    /// The node used for each stream: any at first, then the one to which it redirects.
    pub(super) homes: Vec<AtomicUsize>,
    /// The process ids of the whole cluster, for reading its processor time.
    pub(super) processes: Vec<u32>,
    _running: Running,
}

/// The processes of the cluster; dropping this ends them.
#[derive(Default)]
struct Running {
    _nats: Option<Arc<NatsServers>>,
    _ours: Vec<Server>,
    _peers: Vec<Listening>,
    _directory: Option<TempDir>,
}

/// Starts our cluster, whose nodes forward requests, a second one whose nodes redirect, a single
/// server, and Ursula's cluster if it is installed.
pub(super) fn start(options: &cli::Cluster) -> io::Result<Vec<Cluster>> {
    let nats = Arc::new(NatsServers::start(NODES)?);
    let mut clusters = vec![
        ours(Kind::Forwarding, &nats, &[], options)?,
        ours(Kind::Redirecting, &nats, &["--cluster-redirect"], options)?,
        one_server(options)?,
    ];
    let ursula = options.peers_dir.join("ursula/bin/ursula");
    if ursula.is_file() {
        clusters.push(self::ursula(&ursula, options)?)
    } else {
        eprintln!("ursula is left out: no {}", ursula.display())
    }
    Ok(clusters)
}

fn ours(
    kind: Kind,
    nats: &Arc<NatsServers>,
    further: &[&str],
    options: &cli::Cluster,
) -> io::Result<Cluster> {
    let urls = nats.urls().join(",");
    let monitors = nats.monitors().join(",");
    let shards = options.shards.to_string();
    let mut nodes = Vec::new();
    for node in ["n1", "n2", "n3"] {
        let mut arguments = vec!["--storage", "jetstream", "--nats", &urls, "--shards", &shards];
        arguments.extend(["--nats-monitor", &monitors]);
        arguments.extend(["--cluster-name", kind.name(), "--node-name", node]);
        arguments.extend(further);
        nodes.push(Server::start(&arguments)?);
    }
    let address = |node: &Server| node.authority().parse().map_err(io::Error::other);
    let addresses = nodes.iter().map(address).collect::<io::Result<Vec<SocketAddr>>>()?;
    wait_until_complete(addresses[0], options.shards / NODES)?;
    let servers = (0..NODES).filter_map(|server| nats.pid(server));
    let processes = nodes.iter().map(Server::pid).chain(servers).collect();
    let running = Running { _nats: Some(nats.clone()), _ours: nodes, ..Running::default() };
    Ok(Cluster::new(kind, ("/v1/stream", None), addresses, processes, options, running))
}

fn one_server(options: &cli::Cluster) -> io::Result<Cluster> {
    let directory = tempfile::tempdir()?;
    let server = Server::start(&["--data-dir", &directory.path().to_string_lossy()])?;
    let addresses = vec![server.authority().parse().map_err(io::Error::other)?];
    let processes = vec![server.pid()];
    let running =
        Running { _ours: vec![server], _directory: Some(directory), ..Running::default() };
    Ok(Cluster::new(Kind::OneServer, ("/v1/stream", None), addresses, processes, options, running))
}

/// Waits until every node has its share of the shards.
fn wait_until_complete(node: SocketAddr, share: usize) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for _ in 0..POLLS {
        let (_, body) = runtime.block_on(async {
            let mut connection = Connection::open(node).await?;
            connection.ask(&request("GET", "/readyz", &[], b"")).await
        })?;
        let report: Value = serde_json::from_slice(&body).unwrap_or_default();
        let nodes = report["cluster"]["nodes"].as_array().map_or(&[][..], Vec::as_slice);
        let has_share =
            |node: &Value| node["shards"].as_array().is_some_and(|all| all.len() == share);
        if nodes.len() == NODES && nodes.iter().all(has_share) {
            return Ok(());
        }
        thread::sleep(POLL);
    }
    Err(io::Error::other("not all shards have an owner after a minute"))
}

/// Starts Ursula's cluster. Each node has one address for clients, one for other nodes, and one for
/// operators.
fn ursula(program: &Path, options: &cli::Cluster) -> io::Result<Cluster> {
    let directory = tempfile::tempdir()?;
    let free = |_| free_address();
    let ports = (0..3 * NODES).map(free).collect::<io::Result<Vec<SocketAddr>>>()?;
    let peers: String = (0..NODES)
        .map(|node| {
            let client = ports[3 * node];
            let other = ports[3 * node + 1];
            format!(
                "[[raft.peers]]\nnode_id = {}\nurl = \"http://{other}\"\nclient_url = \"http://{client}\"\n",
                node + 1
            )
        })
        .collect();
    let mut nodes = Vec::new();
    for node in 0..NODES {
        let [client, other, admin] = [0, 1, 2].map(|kind| ports[3 * node + kind]);
        let wal = directory.path().join(format!("wal{node}"));
        let config = format!(
            "[server]\nlisten = \"{client}\"\ncluster_listen = \"{other}\"\nadmin_listen = \"{admin}\"\n\
             cluster_id = \"bench\"\n[runtime]\ncore_count = 2\n[raft]\nnode_id = {}\ngroup_count = {}\n\
             [raft.wal]\nfsync = \"always\"\npath = {:?}\n[storage.cold]\nbackend = \"memory\"\n{peers}",
            node + 1,
            options.shards,
            wal.display().to_string(),
        );
        let file = directory.path().join(format!("{node}.toml"));
        fs::write(&file, config)?;
        let mut command = Command::new(program);
        command.args(["server", "--config"]).arg(file).env("RUST_LOG", "error");
        command.stdout(Stdio::null());
        nodes.push(Listening::start(command, client)?);
    }
    let addresses = nodes.iter().map(Listening::address).collect();
    let processes = nodes.iter().map(Listening::pid).collect();
    let running = Running { _peers: nodes, _directory: Some(directory), ..Running::default() };
    Ok(Cluster::new(
        Kind::Ursula,
        ("/bench", Some("/bench")),
        addresses,
        processes,
        options,
        running,
    ))
}

impl Cluster {
    fn new(
        kind: Kind,
        (prefix, bucket): (&'static str, Option<&'static str>),
        nodes: Vec<SocketAddr>,
        processes: Vec<u32>,
        options: &cli::Cluster,
        running: Running,
    ) -> Self {
        // One more, for the long stream.
        let home = |stream| AtomicUsize::new(stream % nodes.len());
        let homes = (0..=options.streams).map(home).collect();
        Self { kind, prefix, bucket, nodes, homes, processes, _running: running }
    }
}
