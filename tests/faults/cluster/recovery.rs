//! The guide's steps for a full JetStream and for a lost NATS server lose no acknowledged append,
//! and the metrics of the alerts show both problems.
//!
//! Only the long form fills three servers, which then take a while to give up their leaders.
//! It also adds a fourth server.

use std::fs;

use serde_json::Value;
use streamkeeper_testkit::rig::{self, Signal, Tool};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, DEADLINE, NatsServers, Request, Stream, until};
use tokio::task::block_in_place;

use crate::cluster::absence::send;
use crate::cluster::damage::until_doctor_says;
use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS, name_on};
use crate::cluster::operators::cluster_command;

const LIMIT: &str = "max_file_store: 4MB";
/// The log message of the node that creates a cluster.
const CREATED: &str = "created a new, empty cluster";

/// The first line of a file in the repository that contains a text.
fn line_with(file: &str, text: &str) -> String {
    let content = fs::read_to_string(rig::repository().join(file)).unwrap();
    content.lines().find(|line| line.contains(text)).expect(text).to_owned()
}

fn in_guide(text: &str) -> String {
    line_with("docs/operations/cluster.md", text)
}

/// The accounts of the guide. Clients without a password are the user of the nodes.
fn accounts_of_guide() -> String {
    let users = [in_guide("$ADMIN_PASSWORD }"), in_guide("$NODE_PASSWORD }")].join("\n");
    let users = users.replace("$ADMIN_PASSWORD", "secret").replace("$NODE_PASSWORD", "other");
    format!("accounts {{\n{users}\n}}\nno_auth_user: node")
}

/// A node, and the appends that it has acknowledged. They go to a stream on each shard in turn.
struct Ledger {
    node: Node,
    messages: Vec<String>,
}

impl Ledger {
    async fn start(cluster: &Cluster, messages: Vec<String>) -> Self {
        let node = block_in_place(|| cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0"]));
        node.until_shards(&[("n1", SHARDS)]).await;
        let ledger = Self { node, messages };
        for shard in 0..SHARDS {
            assert!(send(&ledger.node, &ledger.stream(shard).put()).await.status < 300);
        }
        ledger
    }

    fn stream(&self, number: usize) -> Stream {
        let name = name_on((number % SHARDS) as u32, "ledger");
        Stream::at(self.node.address(), format!("{MOUNT}/{name}"), "text/plain")
    }

    /// Sends the next append. Returns the status of its failure; the next call then repeats it.
    async fn append(&mut self) -> Result<(), u16> {
        let number = self.messages.len();
        let message = format!("{number:50000}");
        let stream = self.stream(number);
        let request = stream.post(message.as_str()).producer("p", 0, (number / SHARDS) as u64);
        let status = stream.send(&request).await.status;
        if status >= 300 {
            return Err(status);
        }
        self.messages.push(message);
        Ok(())
    }

    async fn append_to_all(&mut self) {
        for _ in 0..SHARDS {
            until(2 * DEADLINE, "an append", async || self.append().await.ok()).await;
        }
    }

    /// Compares the streams with the ledger, on a node that has nothing in its cache.
    async fn check(self, cluster: &Cluster) {
        assert!(block_in_place(|| self.node.server.terminate(DEADLINE)).unwrap().success());
        let ledger = Self::start(cluster, self.messages).await;
        assert!(!ledger.node.server.log().contains(CREATED));
        for shard in 0..SHARDS {
            let expected: String =
                ledger.messages.iter().skip(shard).step_by(SHARDS).cloned().collect();
            let read = send(&ledger.node, &ledger.stream(shard).get("page-size=all")).await;
            assert!(read.text() == expected, "shard {shard} differs from the ledger");
        }
    }

    async fn until_degraded(&self, shards: usize) {
        let line = format!("\nstreamkeeper_cluster_shards_degraded {shards}\n");
        let mut operator = Connection::open(self.node.operators_address().await).await;
        let is_reported = async || {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            let metrics = operator.send(&Request::new("GET", "/metrics")).await;
            metrics.text().contains(&line).then_some(())
        };
        until(2 * DEADLINE, &line, is_reported).await;
    }
}

/// The share of the limit that the alert computes. NATS's exporter names its metrics after their
/// paths in `/varz`.
fn used_share(cluster: &Cluster) -> f64 {
    let report = cluster.nats.monitor(0, "/varz").unwrap();
    let metric = |path: &str| {
        line_with("deploy/alerts.yaml", &format!("gnatsd_varz{}", path.replace('/', "_")));
        report.pointer(path).and_then(Value::as_f64).expect(path)
    };
    metric("/jetstream/stats/storage") / metric("/jetstream/config/max_storage")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_jetstream_recovers_with_a_higher_limit() {
    if !rig::require(Tool::Nats) {
        return;
    }
    assert!(in_guide("jetstream {").contains("max_file_store"));
    let servers = if rig::is_long() { 3 } else { 1 };
    let nats = NatsServers::start_apart(servers, "", LIMIT, |_, _, port| port).unwrap();
    let cluster = Cluster::on(nats, LONG_LEASE);
    let mut ledger = Ledger::start(&cluster, Vec::new()).await;
    while used_share(&cluster) < 0.8 {
        ledger.append_to_all().await;
    }
    until_doctor_says(&cluster, true, "the shards use 3.").await;
    let refusal = until(DEADLINE, "a refusal", async || ledger.append().await.err()).await;
    assert!([503, 507].contains(&refusal), "{refusal}");
    if servers > 1 {
        until_doctor_says(&cluster, false, "JetStream is full").await;
        let said = block_in_place(|| cluster_command(&cluster, &["doctor"])).stdout;
        assert!(!String::from_utf8(said).unwrap().contains("forget"));
    }

    for at in 0..servers {
        cluster.nats.configure(at, LIMIT, "max_file_store: 40MB").unwrap();
        rig::signal(cluster.nats.pid(at).unwrap(), Signal::HUP).unwrap();
    }
    ledger.append_to_all().await;
    ledger.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_warns_before_the_limit_of_the_account() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let account = "accounts { A { jetstream { max_file: 700KB }, users: [{ user: a }] } }\n\
                   no_auth_user: a";
    let cluster = Cluster::on(NatsServers::start_with(1, account).unwrap(), LONG_LEASE);
    let mut ledger = Ledger::start(&cluster, Vec::new()).await;
    for severity in ["ok  ", "warn"] {
        ledger.append_to_all().await;
        until_doctor_says(&cluster, true, &format!("{severity}  the NATS account uses")).await;
    }
}

/// Sends the guide's request that removes a NATS server.
async fn remove_server(cluster: &Cluster, name: &str) {
    let command = line_with("docs/operations/cluster-repair.md", "SERVER.REMOVE");
    let command = command.replace("\"c\"", &format!("\"{name}\""));
    let quoted: Vec<&str> = command.split('\'').collect();
    let admin = async_nats::ConnectOptions::with_user_and_password("admin".into(), "secret".into());
    let admin = admin.connect(&cluster.nats.urls()[0]).await.unwrap();
    let is_removed = async || {
        let answer = admin.request(quoted[1].to_owned(), quoted[3].to_owned().into()).await.ok()?;
        let answer = String::from_utf8_lossy(&answer.payload);
        // The answer to an earlier attempt may have been late.
        (answer.contains("\"success\":true") || answer.contains("not a member")).then_some(())
    };
    until(DEADLINE, "the removal", is_removed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_and_the_gauge_miss_a_removed_server_without_a_successor() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let nats = NatsServers::start_with(3, &accounts_of_guide()).unwrap();
    let mut cluster = Cluster::on(nats, LONG_LEASE);
    let ledger = Ledger::start(&cluster, Vec::new()).await;
    block_in_place(|| cluster.nats.stop(2)).unwrap();
    remove_server(&cluster, "n2").await;
    ledger.until_degraded(SHARDS).await;
    let findings = format!("warn  {SHARDS} of {SHARDS} shards lack a replica");
    until_doctor_says(&cluster, true, &findings).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_a_new_name_receives_all_shards_of_a_removed_one() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let nats = NatsServers::start_with(3, &accounts_of_guide()).unwrap();
    let mut cluster = Cluster::on(nats, LONG_LEASE);
    let mut ledger = Ledger::start(&cluster, Vec::new()).await;
    assert!(ledger.node.server.log().contains(CREATED));
    ledger.append_to_all().await;
    cluster.nats.kill(2).unwrap();
    cluster.nats.configure(2, "server_name: n2", "server_name: n3").unwrap();
    block_in_place(|| cluster.nats.empty(2)).unwrap();
    ledger.append_to_all().await;
    ledger.until_degraded(SHARDS).await;

    remove_server(&cluster, "n2").await;
    ledger.append_to_all().await;
    ledger.until_degraded(0).await;
    until_doctor_says(&cluster, true, "with 3 replicas").await;
    block_in_place(|| cluster.nats.wait(2)).unwrap();

    // The new server is now part of every majority.
    block_in_place(|| cluster.nats.stop(1)).unwrap();
    ledger.append_to_all().await;
    ledger.check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_added_server_receives_the_replica_that_the_guide_moves() {
    if !rig::is_long() || !rig::require(Tool::Nats) {
        return;
    }
    let mut nats = NatsServers::start_with(4, &accounts_of_guide()).unwrap();
    block_in_place(|| nats.stop(3)).unwrap();
    let mut cluster = Cluster::on(nats, LONG_LEASE);
    cluster.replicas = 3;
    let mut ledger = Ledger::start(&cluster, Vec::new()).await;
    ledger.append_to_all().await;
    cluster.nats.restart(3).unwrap();
    block_in_place(|| cluster.nats.wait(3)).unwrap();
    let replicas = || cluster.nats.monitor(3, "/jsz").unwrap()["streams"].as_u64();
    assert_eq!(replicas(), Some(0));

    let command = in_guide("PEER.REMOVE").replace("\"a\"", "\"n0\"");
    let quoted: Vec<&str> = command.split('\'').collect();
    let answer = block_in_place(|| cluster.nats.request(0, quoted[1], quoted[3])).unwrap();
    assert_eq!(answer["success"], true, "{answer}");
    ledger.append_to_all().await;
    until(DEADLINE, "the replica", async || (replicas() == Some(1)).then_some(())).await;
    until_doctor_says(&cluster, true, "with 3 replicas").await;
    ledger.check(&cluster).await;
}
