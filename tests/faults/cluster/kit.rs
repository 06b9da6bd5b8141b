//! Nodes as processes, with the NATS servers of the test.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use streamkeeper_client::{Client, RetryPolicy};
use streamkeeper_protocol::StreamName;
use streamkeeper_storage_jetstream::{
    JetStreamOptions, JetStreamStorage, NatsOptions, SyncCheck, shard_of,
};
use streamkeeper_testkit::link::Link;
use streamkeeper_testkit::rig::{self, Signal, Tool};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{
    Connection, DEADLINE, NatsServers, Request, Server, Stream, binary, until,
};
use tokio::time::{Instant, sleep};

/// Number of shards of a test cluster: few, for speed, but more than there are nodes.
pub(crate) const SHARDS: usize = 6;

/// Time without heartbeats after which a node is considered dead, for tests that kill nodes.
pub(crate) const LEASE: Duration = Duration::from_secs(2);

/// The same for tests that kill no nodes: a busy machine must not look like a dead node.
pub(crate) const LONG_LEASE: Duration = Duration::from_secs(30);

/// A NATS cluster and the settings of its nodes.
pub(crate) struct Cluster {
    pub(crate) nats: NatsServers,
    pub(crate) replicas: usize,
    pub(crate) sync_check: SyncCheck,
    lease: Duration,
}

impl Cluster {
    /// Returns `None` if NATS cannot run here.
    pub(crate) fn start(lease: Duration) -> Option<Self> {
        let servers = rig::setting("STREAMKEEPER_CLUSTER_NATS").unwrap_or(1);
        Self::with_servers(servers, lease)
    }

    /// The same with a number of NATS servers.
    pub(crate) fn with_servers(servers: usize, lease: Duration) -> Option<Self> {
        if !rig::require(Tool::Nats) {
            return None;
        }
        Some(Self::on(NatsServers::start(servers).expect("NATS starts"), lease))
    }

    /// A cluster with a replica on each of these servers.
    pub(crate) fn on(nats: NatsServers, lease: Duration) -> Self {
        let sync_check = SyncCheck::Monitors(nats.monitors());
        Self { replicas: nats.urls().len(), sync_check, nats, lease }
    }

    /// The options with which the nodes open their storage.
    pub(crate) fn options(&self) -> JetStreamOptions {
        let nats = NatsOptions { servers: self.nats.urls(), ..NatsOptions::default() };
        let shards = SHARDS as u32;
        let replicas = self.replicas as u32;
        let sync_check = self.sync_check.clone();
        JetStreamOptions { nats, sync_check, shards, replicas, ..JetStreamOptions::default() }
    }

    /// Creates the cluster in format 1, which its first server raises.
    pub(crate) async fn create_in_first_format(&self) {
        drop(JetStreamStorage::connect(self.options()).await.expect("it connects"));
        self.nats.set_format("streamkeeper", "1").expect("it is set");
        self.nats.request(0, "$KV.streamkeeper.shards", &SHARDS.to_string()).expect("it is set");
    }

    pub(crate) fn node(&self, name: &str) -> Node {
        self.node_with(name, &[])
    }

    /// Starts a node with additional flags. A node with TLS needs `--admin-listen`, where the test
    /// reads its health.
    pub(crate) fn node_with(&self, name: &str, flags: &[&str]) -> Node {
        self.node_by(&self.nats.urls().join(","), name, flags)
    }

    /// Starts a node that reaches NATS through its own URL.
    pub(crate) fn node_by(&self, nats: &str, name: &str, flags: &[&str]) -> Node {
        self.start_node(nats, name, flags).expect("the node starts")
    }

    /// Starts a node that the other nodes reach through a link. The test reaches it directly.
    pub(crate) fn node_behind_link(&self, name: &str) -> (Node, Link) {
        let address = rig::address();
        let link = Link::new(address.port());
        let url = format!("http://127.0.0.1:{}", link.port());
        (self.node_with(name, &["--listen", &address.to_string(), "--advertise", &url]), link)
    }

    /// Starts a node that may refuse to start; the error contains its output.
    pub(crate) fn try_node(&self, name: &str) -> io::Result<Node> {
        self.start_node(&self.nats.urls().join(","), name, &[])
    }

    fn start_node(&self, nats: &str, name: &str, flags: &[&str]) -> io::Result<Node> {
        self.start_binary(binary::path().expect("the binary is there"), nats, name, flags)
    }

    /// Starts a node of any release.
    pub(crate) fn start_binary(
        &self,
        binary: &Path,
        nats: &str,
        name: &str,
        flags: &[&str],
    ) -> io::Result<Node> {
        self.start_command(Command::new(binary), nats, name, flags)
    }

    /// Starts a node with a command that takes its flags.
    pub(crate) fn start_command(
        &self,
        mut command: Command,
        nats: &str,
        name: &str,
        flags: &[&str],
    ) -> io::Result<Node> {
        if !flags.contains(&"--listen") {
            command.args(["--listen", "127.0.0.1:0"]);
        }
        command.args(["--log-format", "text", "--storage", "jetstream"]);
        command.args(["--nats", nats, "--node-name", name]);
        match &self.sync_check {
            SyncCheck::Monitors(urls) => command.args(["--nats-monitor", &urls.join(",")]),
            _ => command.arg("--nats-skip-sync-check"),
        };
        command.args(["--shards", &SHARDS.to_string(), "--retention-interval", "20ms"]);
        command.arg("--webhook-allow-localhost");
        command.args(["--nats-replicas", &self.replicas.to_string()]);
        command.args(["--cluster-lease", &format!("{}s", self.lease.as_secs())]);
        command.args(flags);
        Ok(Node { name: name.to_owned(), server: Server::spawn(command)? })
    }

    /// Starts three nodes, and waits until each has its shards.
    pub(crate) async fn three(&self) -> [Node; 3] {
        let nodes = ["n1", "n2", "n3"].map(|name| self.node(name));
        let parts = nodes.each_ref().map(|node| (node.name.as_str(), SHARDS / 3));
        nodes[0].until_shards(&parts).await;
        nodes
    }

    /// Starts the nodes `n1`, `n2` and so on with the same flags, and waits until they are settled.
    pub(crate) async fn nodes_with<const N: usize>(&self, flags: &[&str]) -> [Node; N] {
        let flags = [flags, &["--admin-listen", "127.0.0.1:0"]].concat();
        let nodes = std::array::from_fn(|at| self.node_with(&format!("n{}", at + 1), &flags));
        for node in &nodes {
            node.operators_address().await;
        }
        settle(&nodes.each_ref()).await;
        nodes
    }
}

/// Waits until each of the nodes reports that all of them have equal shares.
pub(crate) async fn settle(nodes: &[&Node]) {
    let shares: Vec<_> = nodes.iter().map(|node| (&*node.name, SHARDS / nodes.len())).collect();
    for node in nodes {
        node.until_shards(&shares).await;
    }
}

/// A name with a prefix that belongs to a shard.
pub(crate) fn name_on(shard: u32, prefix: &str) -> String {
    let is_there =
        |name: &String| shard_of(&StreamName::new(name).expect("a name"), SHARDS as u32) == shard;
    (0..).map(|number| format!("{prefix}-{number}")).find(is_there).expect("numbers do not end")
}

/// A node process.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) server: Server,
}

impl Node {
    pub(crate) fn client(&self, retry: RetryPolicy) -> Client {
        let url = format!("{}/v1/stream", self.server.url());
        Client::builder(url).retry(retry).no_proxy().build().expect("a client")
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.server.authority().parse().expect("an address")
    }

    /// The address that serves health checks without TLS or a PROXY header.
    async fn health_address(&self) -> SocketAddr {
        if self.server.url().starts_with("http://") && !self.server.log().contains("operators at") {
            self.address()
        } else {
            self.operators_address().await
        }
    }

    /// The address of `--admin-listen`.
    pub(crate) async fn operators_address(&self) -> SocketAddr {
        // It is logged after the address for clients.
        let reported = async || {
            let log = self.server.log();
            let address = log.split("operators at http://").nth(1)?.split('/').next()?.parse();
            Some(address.expect("an address"))
        };
        until(DEADLINE, "the address for operators", reported).await
    }

    /// The shards of each node, as reported by this one.
    pub(crate) async fn shards(&self) -> BTreeMap<String, Vec<u32>> {
        let mut connection = Connection::open(self.health_address().await).await;
        shards(&connection.send(&Request::new("GET", "/readyz")).await.body)
    }

    /// Waits until `/readyz` is 200, and its warnings about unreachable nodes contain these texts.
    pub(crate) async fn until_unreachable(&self, expected: &[&str]) {
        let is_reported = async || {
            sleep(Duration::from_millis(200)).await;
            let mut connection = Connection::open(self.health_address().await).await;
            let report = connection.send(&Request::new("GET", "/readyz")).await.expect(200).text();
            let count = report.matches("\"node_unreachable\"").count();
            (count == expected.len() && expected.iter().all(|it| report.contains(it))).then_some(())
        };
        until(DEADLINE, &format!("the warnings {expected:?}"), is_reported).await;
    }

    /// Accesses a stream through this node.
    pub(crate) fn through(&self, stream: &Stream) -> Stream {
        Stream { address: self.address(), ..stream.clone() }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        rig::signal(self.server.pid(), signal).expect("the node runs");
    }

    /// A stream that does not exist yet, with a name on a shard of this node.
    pub(crate) async fn fresh(&self, name: &str, content_type: &str) -> Stream {
        let shards = self.shards().await.remove(&self.name).expect("this node is in the cluster");
        let names = (0..).map(|number| format!("{name}-{number}"));
        let is_here = |name: &String| {
            let name = StreamName::new(name).expect("a name");
            shards.contains(&shard_of(&name, SHARDS as u32))
        };
        let name = { names }.find(is_here).expect("numbers do not end");
        Stream::at(self.address(), format!("{MOUNT}/{name}"), content_type)
    }

    /// Creates an empty text stream on a shard of this node.
    pub(crate) async fn create(&self, name: &str) -> Stream {
        let stream = self.fresh(name, "text/plain").await;
        stream.send(&stream.put()).await.expect(201);
        stream
    }

    /// The value of a metric without labels. Needs `--admin-listen`.
    pub(crate) async fn metric(&self, name: &str) -> u64 {
        let mut operator = Connection::open(self.operators_address().await).await;
        let metrics = operator.send(&Request::new("GET", "/metrics")).await.text();
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
    }

    /// Waits until this node reports the expected nodes and numbers of shards.
    pub(crate) async fn until_shards(&self, expected: &[(&str, usize)]) {
        let begin = Instant::now();
        loop {
            let found = self.shards().await;
            let is_it = |(node, count): &(&str, usize)| {
                found.get(*node).is_some_and(|shards| shards.len() == *count)
            };
            if found.len() == expected.len() && expected.iter().all(is_it) {
                return;
            }
            let log = self.server.log();
            assert!(begin.elapsed() < Duration::from_secs(60), "{expected:?} is {found:?}; {log}");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

fn shards(report: &[u8]) -> BTreeMap<String, Vec<u32>> {
    let report: serde_json::Value = serde_json::from_slice(report).unwrap_or_default();
    let nodes = report["cluster"]["nodes"].as_array().cloned().unwrap_or_default();
    let shards = |node: &serde_json::Value| {
        serde_json::from_value(node["shards"].clone()).unwrap_or_default()
    };
    let name = |node: &serde_json::Value| node["name"].as_str().unwrap_or_default().to_owned();
    nodes.iter().map(|node| (name(node), shards(node))).collect()
}
