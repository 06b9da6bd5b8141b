//! A cluster of two nodes, and the model of its streams.

use std::collections::BTreeMap;
use std::fs;
use std::process::Output;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use streamkeeper_storage_jetstream::SyncCheck;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Client, NatsServers, Request, Response, binary, rig, until};
use tokio::task::{block_in_place, spawn_blocking};

use super::conditions::{Condition, DEATH_LEASE};
use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS, name_on};
use crate::cluster::shard::Shard;

/// Time after which anything must have happened, even on a busy machine with several elections.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

pub(super) struct Day {
    pub(super) conditions: Vec<Condition>,
    /// The node that receives all requests, and the other one.
    pub(super) nodes: Mutex<[Option<Node>; 2]>,
    pub(super) cluster: Cluster,
    /// The shard of the streams for the operations.
    pub(super) shard: Shard,
    /// The text of each stream; `None` if it is deleted.
    model: Mutex<BTreeMap<String, Option<String>>>,
}

/// The configuration of NATS, with the permissions of the manual.
fn users(conditions: &[Condition]) -> String {
    let manual = fs::read_to_string(rig::repository().join("docs/reference/cluster.md")).unwrap();
    let block = manual.split("```").find(|block| block.starts_with("\npermissions {"));
    let mut permissions = block.expect("the permissions").trim().to_owned();
    if conditions.contains(&Condition::NoPermission) {
        let denial = "publish { deny: \"$JS.API.STREAM.MSG.DELETE.>\",";
        permissions = permissions.replace("publish {", denial);
    }
    format!(
        "authorization {{ users: [{{ user: admin, password: admin }}, \
         {{ user: node, password: node, {permissions} }}] }}\nno_auth_user: admin"
    )
}

impl Day {
    pub(super) async fn new(conditions: Vec<Condition>, chance: u32) -> Self {
        let servers = if conditions.iter().any(Condition::needs_replicas) { 3 } else { 1 };
        // No machine loses its power here.
        let nats = NatsServers::start_apart(
            servers,
            &users(&conditions),
            "sync_interval: 2m",
            |_, _, port| port,
        );
        let has_death = conditions.contains(&Condition::LongDeadNode);
        let lease = if has_death { DEATH_LEASE } else { LONG_LEASE };
        let mut cluster = Cluster::on(nats.unwrap(), lease);
        cluster.sync_check = SyncCheck::Waived;
        let shard = Shard::open(&cluster, chance % SHARDS as u32).await;
        let day =
            Self { conditions, nodes: Mutex::default(), cluster, shard, model: Mutex::default() };
        day.start(0, false);
        day.start(1, false);
        day.until_shared().await;
        day
    }

    /// The URLs of NATS for the user of the nodes.
    fn urls(&self) -> String {
        self.cluster.nats.urls().join(",").replace("://", "://node:node@")
    }

    /// Starts a node, which `may_be_older` than this release.
    pub(super) fn start(&self, at: usize, may_be_older: bool) {
        let name = ["a", "b"][at];
        let older = self.conditions.iter().find_map(Condition::binary).filter(|_| may_be_older);
        let node = block_in_place(|| match older {
            Some(it) => {
                self.cluster.start_binary(it, &self.cluster.nats.urls().join(","), name, &[])
            }
            None => self.cluster.start_binary(binary::path()?, &self.urls(), name, &[]),
        });
        self.nodes.lock()[at] = Some(node.unwrap());
    }

    pub(super) async fn stop(&self, at: usize) {
        let node = self.nodes.lock()[at].take().unwrap();
        spawn_blocking(|| node.server.terminate(PATIENCE)).await.unwrap().unwrap();
    }

    /// Waits until each node has half of the shards.
    pub(super) async fn until_shared(&self) {
        let is_shared = async || {
            let report = self.try_send(&Request::new("GET", "/readyz")).await?;
            let report: serde_json::Value = serde_json::from_slice(&report.body).ok()?;
            let has_half = |at: usize| {
                report["cluster"]["nodes"][at]["shards"].as_array().map(Vec::len)
                    == Some(SHARDS / 2)
            };
            (has_half(0) && has_half(1)).then_some(())
        };
        until(PATIENCE, "the shards of both nodes", is_shared).await;
    }

    pub(super) fn name(&self, prefix: &str) -> String {
        name_on(self.shard.number, prefix)
    }

    pub(super) async fn try_send(&self, request: &Request) -> Option<Response> {
        let address = self.nodes.lock()[0].as_ref().unwrap().address();
        Client::new(address).send(request).await.ok()
    }

    /// Sends a request until the cluster is available for it. A repetition may have another status.
    pub(super) async fn send(&self, request: &Request, statuses: &[u16]) -> Response {
        let what = format!("{} {}", request.method(), request.target());
        let answer = async || {
            let response = self.try_send(request).await?;
            if response.status == 503 {
                eprintln!("{what}: {}", response.text());
                tokio::time::sleep(Duration::from_millis(200)).await;
                return None;
            }
            Some(response)
        };
        let response = until(PATIENCE, &what, answer).await;
        assert!(statuses.contains(&response.status), "{what}: {response:?}");
        response
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.model.lock()[name].clone()
    }

    pub(super) fn expect(&self, name: &str, text: Option<String>) {
        self.model.lock().insert(name.to_owned(), text);
    }

    /// The names in the model that begin with a prefix.
    pub(super) fn names(&self, prefix: &str) -> Vec<String> {
        self.model.lock().keys().filter(|name| name.starts_with(prefix)).cloned().collect()
    }

    pub(super) async fn create(&self, name: &str, text: &str) {
        self.send(&Request::stream("PUT", name).content("text/plain", text), &[200, 201]).await;
        self.expect(name, Some(text.to_owned()));
    }

    pub(super) async fn delete(&self, name: &str) {
        self.send(&Request::stream("DELETE", name), &[204, 404, 410]).await;
        self.expect(name, None);
    }

    /// Reads a whole stream; `None` if it does not exist.
    pub(super) async fn read(&self, name: &str) -> Option<String> {
        let mut text = String::new();
        let mut offset = "-1".to_owned();
        loop {
            let request = Request::new("GET", format!("{MOUNT}/{name}?offset={offset}"));
            let page = self.send(&request, &[200, 404]).await;
            if page.status == 404 {
                return None;
            }
            text += &page.text();
            if page.up_to_date() {
                return Some(text);
            }
            offset = page.next_offset().to_string();
        }
    }

    pub(super) async fn check_stream(&self, name: &str) {
        assert!(self.read(name).await == self.text(name), "{name} differs from the model");
    }

    /// Checks all streams, and the list of their names.
    pub(super) async fn check(&self) {
        let names = self.names("");
        join_all(names.iter().map(|name| self.check_stream(name))).await;
        let list = self.send(&Request::new("GET", format!("{MOUNT}?limit=1000")), &[200]).await;
        for name in names {
            let is_listed = list.text().contains(&format!("\"{name}\""));
            assert_eq!(is_listed, self.text(&name).is_some(), "the list and {name}");
        }
    }

    /// Runs a command in which `NATS` stands for the cluster, until `is_final` accepts its output.
    pub(super) async fn run(&self, words: &str, is_final: impl Fn(&Output) -> bool) -> Output {
        let attempt = async || {
            let mut command = std::process::Command::new(binary::path().unwrap());
            command.args(words.replace("NATS", &self.urls()).split(' '));
            let output = spawn_blocking(move || command.output()).await.unwrap().unwrap();
            let said =
                String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
            assert!(!said.contains("corrupt"), "{words}: {said}");
            if !is_final(&output) {
                eprintln!("{words}: {said}");
                return None;
            }
            Some(output)
        };
        until(PATIENCE, words, attempt).await
    }

    /// Deletes all streams, and waits until their space is free.
    pub(super) async fn delete_everything(&self) {
        join_all(self.names("").iter().map(|name| self.delete(name))).await;
        let shards = (0..SHARDS as u32).map(|number| Shard::open(&self.cluster, number));
        let shards = join_all(shards).await;
        let is_free = async || {
            let mut left: BTreeMap<String, u64> =
                join_all(shards.iter().map(Shard::subjects)).await.into_iter().flatten().collect();
            left.retain(|it, _| {
                !["_owner", "_key", "_journal"].iter().any(|own| it.ends_with(own))
            });
            tokio::time::sleep(Duration::from_millis(200)).await;
            // Each shard keeps a checkpoint. A damaged message and a refused erasure remain too.
            (left.values().sum::<u64>() <= SHARDS as u64 + 6).then_some(())
        };
        until(PATIENCE, "the space of the deleted streams", is_free).await;
        for at in 0..self.cluster.nats.urls().len() {
            let log = fs::read_to_string(self.cluster.nats.store_dir(at).with_extension("log"));
            let log = log.unwrap();
            let is_expected = |line: &str| {
                self.conditions.contains(&Condition::NoPermission) && line.contains("MSG.DELETE")
            };
            let violation = log.lines().find(|it| it.contains("Violation") && !is_expected(it));
            assert_eq!(violation, None);
        }
    }
}

impl Drop for Day {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in self.nodes.lock().iter().flatten() {
                eprintln!("the log of {}:\n{}", node.name, node.server.log());
            }
        }
    }
}
