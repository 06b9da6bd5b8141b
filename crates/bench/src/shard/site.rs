//! NATS servers and the nodes of a cluster with two shards.

use std::io;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use streamkeeper_storage_jetstream::shard_of;
use streamkeeper_testkit::{Client, NatsServers, Server, Stream, binary};
use tokio::time::{Instant, sleep};

use super::fill;
use crate::process;

/// The second shard has only a fork.
const SHARDS: u32 = 2;
/// Maximum time for a node to take over its shards.
const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(50);
/// NATS counts as quiet once it reads less than a megabyte in this time.
const QUIET: Duration = Duration::from_secs(1);

/// A name that begins with `stem` and belongs to a shard.
pub(super) fn name_on(shard: u32, stem: &str) -> String {
    let is_there = |name: &String| name.parse().is_ok_and(|name| shard_of(&name, SHARDS) == shard);
    (0..).map(|number| format!("{stem}-{number}")).find(is_there).unwrap_or_default()
}

pub(super) struct Site {
    nodes: Vec<Server>,
    nats: NatsServers,
    servers: usize,
}

impl Site {
    /// Starts the NATS servers and one node.
    pub(super) async fn start(servers: usize) -> io::Result<Self> {
        let mut site = Self { nodes: Vec::new(), nats: NatsServers::start(servers)?, servers };
        site.start_node(&[]).await?;
        // At its start, NATS would read the messages of the last two minutes to find duplicates.
        let mut info = site.nats.request(0, "$JS.API.STREAM.INFO.streamkeeper-0", "")?;
        info["config"]["duplicate_window"] = 100_000_000.into();
        site.nats.request(
            0,
            "$JS.API.STREAM.UPDATE.streamkeeper-0",
            &info["config"].to_string(),
        )?;
        Ok(site)
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.nodes[0].address()
    }

    /// The stream that a client appends to during an operation.
    pub(super) fn other_stream(&self) -> Stream {
        fill::stream(self.address(), &name_on(0, "other"))
    }

    /// Starts a node, and waits until the first shard takes a write.
    pub(super) async fn start_node(&mut self, flags: &[&str]) -> io::Result<()> {
        let urls = self.nats.urls().join(",");
        let mut command = Command::new(binary::path()?);
        command.args(["--listen", "127.0.0.1:0", "--log-format", "text", "--nats", &urls]);
        command.args(["--storage", "jetstream", "--shards", &SHARDS.to_string()]);
        command.args(["--nats-monitor", &self.nats.monitors().join(",")]);
        command.args(["--nats-replicas", &self.servers.min(3).to_string()]);
        command.args(["--node-name", &format!("n{}", self.nodes.len())]).args(flags);
        self.nodes.push(Server::spawn(command)?);
        let other = self.other_stream();
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            let response = Client::new(other.address).send(&other.put()).await?;
            if [200, 201].contains(&response.status) {
                return Ok(());
            }
            sleep(PAUSE).await;
        }
        Err(io::Error::other("the shard has no owner after two minutes"))
    }

    /// Starts a second node, and waits until it has taken over one of the shards.
    pub(super) async fn add_node(&mut self) -> io::Result<()> {
        self.start_node(&[]).await?;
        let deadline = Instant::now() + TIMEOUT;
        while !self.nodes[1].log().contains("took over a shard") {
            if Instant::now() > deadline {
                return Err(io::Error::other("the second node has no shard after two minutes"));
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Kills the nodes, and restarts the NATS servers.
    pub(super) fn empty_caches(&mut self) -> io::Result<()> {
        self.nodes.drain(..).try_for_each(Server::kill)?;
        (0..self.servers).try_for_each(|at| self.nats.stop(at))?;
        (0..self.servers).try_for_each(|at| self.nats.restart(at))?;
        (0..self.servers).try_for_each(|at| self.nats.wait(at))
    }

    /// The megabytes that the NATS servers have read since their start, from files and sockets.
    pub(super) fn megabytes_read(&self) -> f64 {
        let servers = (0..self.servers).filter_map(|at| self.nats.pid(at));
        servers.map(process::bytes_read).sum::<f64>() / 1e6
    }

    /// Waits until the NATS servers read nearly nothing. Returns the megabytes up to then.
    pub(super) async fn until_quiet(&self) -> f64 {
        loop {
            let before = self.megabytes_read();
            sleep(QUIET).await;
            let after = self.megabytes_read();
            if after - before < 1.0 {
                return after;
            }
        }
    }

    /// Makes a backup. Returns whether it has succeeded.
    pub(super) async fn back_up(&self) -> bool {
        let urls = self.nats.urls().join(",");
        let back_up = move || {
            let target = tempfile::tempdir()?;
            let mut command = Command::new(binary::path()?);
            command.args(["backup", &urls]).arg(target.path().join("copy"));
            command.stdout(Stdio::null()).status()
        };
        matches!(tokio::task::spawn_blocking(back_up).await, Ok(Ok(status)) if status.success())
    }
}
