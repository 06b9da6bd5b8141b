//! Three cluster nodes on three NATS servers. Each can be killed, paused and restarted.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use streamkeeper_protocol::StreamName;
use streamkeeper_storage_jetstream::{
    JetStreamOptions, JetStreamStorage, NatsOptions, SyncCheck, shard_of,
};
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::{Client, NatsServers, Request, binary};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::crash::disk;
use crate::crash::links::Links;
use crate::crash::server::CheckedServer;

/// Number of nodes, and of NATS servers.
pub(crate) const COUNT: usize = 3;
pub(crate) const SHARDS: u32 = 6;
/// Maximum time until all shards answer again. Only a cluster failure comes near it.
const HEALED_WITHIN: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Nodes {
    pub(crate) nats: NatsServers,
    pub(crate) links: Links,
    /// The URLs at which each node reaches the NATS servers.
    urls: Vec<String>,
    lease: &'static str,
    dir: TempDir,
    running: Vec<Option<CheckedServer>>,
    /// The node that cannot respond now.
    pub(crate) away: Option<usize>,
    starts: usize,
}

impl Nodes {
    /// Starts the nodes. `lease` is the time without heartbeats after which a node is considered
    /// dead. `format` is the stored format, unless it is the latest one.
    pub(crate) async fn start(lease: &'static str, format: Option<&str>) -> Self {
        let mut links = Links::default();
        let space = format!("max_file_store: {}", disk::SPACE);
        let way = |from, to, port| links.link_servers(from, to, port);
        let nats = NatsServers::start_apart(COUNT, "", &space, way).expect("NATS starts");
        if let Some(format) = format {
            let servers = NatsOptions { servers: nats.urls(), ..NatsOptions::default() };
            let sync_check = SyncCheck::Monitors(nats.monitors());
            let options = JetStreamOptions {
                nats: servers,
                sync_check,
                shards: SHARDS,
                ..Default::default()
            };
            drop(JetStreamStorage::connect(options).await.expect("the cluster is created"));
            nats.set_format("streamkeeper", format).expect("the format is set");
        }
        let urls = (0..COUNT).map(|node| {
            let ports = nats.ports().enumerate();
            let ports = ports.map(|(server, port)| links.link_node(node, server, port));
            ports.map(|port| format!("nats://127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
        });
        let urls = urls.collect();
        let dir = TempDir::with_prefix("streamkeeper-cluster-").expect("a directory");
        let running = (0..COUNT).map(|_| None).collect();
        let mut nodes = Self { nats, links, urls, lease, dir, running, away: None, starts: 0 };
        (0..COUNT).for_each(|at| nodes.restart(at));
        nodes.until_complete().await;
        nodes
    }

    /// Starts a stopped node.
    pub(crate) fn restart(&mut self, at: usize) {
        self.restart_with(at, "2s");
    }

    /// The same with another lifetime of SSE responses.
    pub(crate) fn restart_with(&mut self, at: usize, sse_lifetime: &str) {
        self.starts += 1;
        let mut command = Command::new(binary::path().expect("the server is built"));
        command.args(["--storage", "jetstream", "--nats", &self.urls[at]]);
        command.args(["--nats-monitor", &self.nats.monitors().join(",")]);
        command.args(["--node-name", &name(at), "--shards", &SHARDS.to_string()]);
        command.args(["--cluster-lease", self.lease, "--sse-lifetime", sse_lifetime]);
        let log = self.dir.path().join(format!("{}-{}.log", name(at), self.starts));
        let started = CheckedServer::spawn(&mut command, log);
        self.running[at] = Some(started.unwrap_or_else(|error| panic!("{error}")));
    }

    /// Starts the command that switches the cluster to the latest format.
    pub(crate) fn upgrade_format(&self) -> Child {
        let mut command = Command::new(binary::path().expect("the server is built"));
        command.args(["cluster", "--nats", &self.nats.urls().join(","), "upgrade-format"]);
        command.stdout(Stdio::null()).spawn().expect("the command starts")
    }

    /// The addresses of all nodes that can respond.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let running = self.running.iter().enumerate().filter(|(at, _)| self.away != Some(*at));
        running.filter_map(|(_, server)| Some(server.as_ref()?.address)).collect()
    }

    /// Removes a node from the running ones; the caller ends the process.
    pub(crate) fn take(&mut self, at: usize) -> CheckedServer {
        self.running[at].take().expect("the node runs")
    }

    pub(crate) fn signal(&self, at: usize, signal: Signal) -> io::Result<()> {
        self.running[at].as_ref().expect("the node runs").signal(signal)
    }

    pub(crate) fn signal_nats(&self, at: usize, signal: Signal) -> io::Result<()> {
        rig::signal(self.nats.pid(at).expect("the server runs"), signal)
    }

    /// The owner of a shard, and the NATS server that leads the shard's stream.
    pub(crate) async fn owner_and_leader(&self, shard: u32) -> (usize, usize) {
        let begun = Instant::now();
        loop {
            let status = self.status(self.addresses()[0]).await;
            let owner = status.as_ref().and_then(|status| {
                let mut nodes = status["nodes"].as_array()?.iter();
                let has_it = |node: &&Value| {
                    node["shards"].as_array().is_some_and(|all| all.contains(&shard.into()))
                };
                nodes.find(has_it)?["name"].as_str()?.strip_prefix("node")?.parse().ok()
            });
            let leader = self.nats.leader(&format!("streamkeeper-{shard}"));
            if let (Some(owner), Some(leader)) = (owner, leader) {
                return (owner, leader);
            }
            assert!(begun.elapsed() < HEALED_WITHIN, "shard {shard}: {owner:?}, {leader:?}");
            sleep(PAUSE).await;
        }
    }

    /// Waits until each running node serves every shard, including writes.
    pub(crate) async fn until_healed(&self) {
        let asked = self.addresses().into_iter().flat_map(|address| {
            canaries()
                .into_iter()
                .map(move |name| async move { until_writable(address, &name).await })
        });
        futures::future::join_all(asked).await;
    }

    /// Waits until all nodes are present and own their shards.
    pub(crate) async fn until_complete(&self) {
        let begun = Instant::now();
        for address in self.addresses() {
            loop {
                let status = self.status(address).await.unwrap_or_default();
                let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
                let share = SHARDS as usize / COUNT;
                let has_share =
                    |node: &Value| node["shards"].as_array().is_some_and(|all| all.len() == share);
                if nodes.len() == COUNT && nodes.iter().all(has_share) {
                    break;
                }
                assert!(begun.elapsed() < HEALED_WITHIN, "the nodes are not complete: {status}");
                sleep(PAUSE).await;
            }
        }
    }

    /// The cluster status as reported by a node.
    async fn status(&self, address: SocketAddr) -> Option<Value> {
        let answer = Client::new(address).send(&Request::new("GET", "/readyz")).await.ok()?;
        let report: Value = serde_json::from_slice(&answer.body).ok()?;
        Some(report["cluster"].clone())
    }

    /// Keeps the log files of the nodes, to investigate a failure.
    pub(crate) fn keep_logs(&mut self) -> PathBuf {
        self.dir.disable_cleanup(true);
        self.dir.path().to_owned()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the logs of the nodes are in {}", self.keep_logs().display());
        }
    }
}

fn name(at: usize) -> String {
    format!("node{at}")
}

/// One stream name per shard.
fn canaries() -> Vec<String> {
    (0..SHARDS).flat_map(|shard| names_on(shard, "canary/").take(1)).collect()
}

/// Endless names with a prefix that belong to a shard.
fn names_on(shard: u32, prefix: &str) -> impl Iterator<Item = String> {
    let names = (0..).map(move |number| format!("{prefix}{number}"));
    names.filter(move |name| shard_of(&StreamName::new(name).expect("a name"), SHARDS) == shard)
}

/// Appends to a stream until an append is acknowledged.
async fn until_writable(address: SocketAddr, name: &str) {
    let begun = Instant::now();
    let mut client = Client::new(address);
    loop {
        let create = Request::stream("PUT", name).content("application/octet-stream", "");
        let append = Request::stream("POST", name).content("application/octet-stream", "x");
        let mut last = client.send(&create).await;
        if last.as_ref().is_ok_and(|answer| matches!(answer.status, 200 | 201)) {
            last = client.send(&append).await;
            if last.as_ref().is_ok_and(|answer| answer.status == 204) {
                return;
            }
        }
        assert!(begun.elapsed() < HEALED_WITHIN, "{name} through {address}: {last:?}");
        sleep(PAUSE).await;
    }
}
