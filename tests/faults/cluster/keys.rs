//! A revocation reaches every node and lasts, although each has its own key file.

use std::fs;
use std::path::Path;
use std::process::Command;

use async_nats::jetstream::{self, kv};
use streamkeeper_storage_jetstream::JetStreamStorage;
use streamkeeper_testkit::rig::Signal;
use streamkeeper_testkit::{Connection, DEADLINE, Request, Response, binary, eventually, until};
use tempfile::TempDir;
use tokio::task::block_in_place;

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, Node, SHARDS, settle};
use crate::cluster::operators::cluster_command;
use crate::cluster::upgrades::last_release;

/// The key files of the nodes `n1`, `n2` and `n3`. They begin with the same two keys.
struct KeyFiles {
    dir: TempDir,
    admin: String,
    user: String,
}

impl KeyFiles {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut files = Self { dir, admin: String::new(), user: String::new() };
        files.admin = files.create("n1", "admin:*");
        files.user = files.create("n1", "*:*");
        for node in ["n2", "n3"] {
            fs::copy(files.path("n1"), files.path(node)).unwrap();
        }
        files
    }

    fn path(&self, node: &str) -> String {
        self.dir.path().join(node).display().to_string()
    }

    /// Adds a key to the file of one node, and returns its secret.
    fn create(&self, node: &str, grant: &str) -> String {
        let mut command = Command::new(binary::path().unwrap());
        command.args(["key", "create", "--grant", grant, "--keys", &self.path(node)]);
        String::from_utf8(command.output().unwrap().stdout).unwrap().trim().to_owned()
    }

    /// The id of the key that was last added to the file of a node.
    fn last_id(&self, node: &str) -> String {
        let file: serde_json::Value =
            serde_json::from_slice(&fs::read(self.path(node)).unwrap()).unwrap();
        file["keys"].as_array().unwrap().last().unwrap()["id"].as_str().unwrap().to_owned()
    }

    /// Adds a key to the file `n3`, copies it to the other nodes, and waits until they accept the key.
    async fn distribute_new_key(&self, nodes: &[&Node]) {
        let secret = self.create("n3", "*:*");
        for node in nodes {
            fs::copy(self.path("n3"), self.path(&node.name)).unwrap();
            eventually("the new key is valid", async || status_at(node, &secret).await < 300).await;
        }
    }

    async fn start(&self, cluster: &Cluster, name: &str) -> Node {
        self.start_binary(binary::path().unwrap(), cluster, name).await
    }

    async fn start_binary(&self, binary: &Path, cluster: &Cluster, name: &str) -> Node {
        let nats = cluster.nats.urls().join(",");
        let keys = self.path(name);
        let flags = ["--keys", &keys, "--admin-listen", "127.0.0.1:0", "--admin-actions"];
        let node = block_in_place(|| cluster.start_binary(binary, &nats, name, &flags)).unwrap();
        node.operators_address().await;
        node
    }

    async fn revoke(&self, node: &Node, id: &str) -> Response {
        self.operate(node, Request::new("DELETE", format!("/v1/admin/keys/{id}"))).await
    }

    async fn operate(&self, node: &Node, request: Request) -> Response {
        let mut operator = Connection::open(node.operators_address().await).await;
        operator.send(&with_key(request, &self.admin)).await
    }

    /// Whether the user's key opens a stream that the node owns.
    async fn is_valid_at(&self, node: &Node) -> bool {
        let status = status_at(node, &self.user).await;
        assert!([200, 201, 401].contains(&status), "{status}");
        status != 401
    }
}

/// The status of a request for a stream that the node owns.
async fn status_at(node: &Node, secret: &str) -> u16 {
    let stream = node.fresh("private", "text/plain").await;
    stream.send(&with_key(stream.put(), secret)).await.status
}

async fn bucket(cluster: &Cluster) -> kv::Store {
    let client = async_nats::connect(cluster.nats.urls()).await.unwrap();
    jetstream::new(client).get_key_value("streamkeeper").await.unwrap()
}

fn with_key(request: Request, secret: &str) -> Request {
    request.header("Authorization", format!("Bearer {secret}"))
}

async fn until_keys_differ(node: &Node, expected: bool) {
    let is_reported = async || {
        let mut connection = Connection::open(node.address()).await;
        let report = connection.send(&Request::new("GET", "/readyz")).await.text();
        (report.contains("keys_differ") == expected).then_some(())
    };
    until(DEADLINE, &format!("keys_differ to be {expected}"), is_reported).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_reaches_running_nodes_and_one_that_starts_later() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let files = KeyFiles::new();
    let first = files.start(&cluster, "n1").await;
    let second = files.start(&cluster, "n2").await;
    settle(&[&first, &second]).await;
    assert!(files.is_valid_at(&first).await && files.is_valid_at(&second).await);

    for _ in 0..2 {
        files.revoke(&first, &files.last_id("n1")).await.expect(204);
        assert!(!files.is_valid_at(&first).await && !files.is_valid_at(&second).await);
    }
    assert_eq!(files.revoke(&first, "unknown").await.expect(404).code(), "key_not_found");

    // No running node can tell the third one.
    for node in [first, second] {
        assert!(block_in_place(|| node.server.terminate(DEADLINE)).unwrap().success());
    }
    let third = files.start(&cluster, "n3").await;
    settle(&[&third]).await;
    assert!(!files.is_valid_at(&third).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_fails_and_names_the_nodes_that_it_missed() {
    let Some(cluster) = Cluster::start(2 * LEASE) else { return };
    let files = KeyFiles::new();
    let id = files.last_id("n1");
    let first = files.start(&cluster, "n1").await;
    let broken = files.start(&cluster, "n2").await;
    let paused = files.start(&cluster, "n3").await;
    settle(&[&first, &broken, &paused]).await;
    // The node can neither read nor write this file.
    fs::write(files.path("n2"), "{").unwrap();
    paused.signal(Signal::STOP);
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;

    let refused = files.revoke(&first, &id).await;
    let said = refused.text();
    assert!(said.contains("n3 (") && !said.contains("n1 (") && !said.contains("n2 ("), "{said}");
    assert_eq!(refused.expect(503).code(), "nodes_missed");
    assert!(!files.is_valid_at(&first).await && !files.is_valid_at(&broken).await);

    paused.signal(Signal::CONT);
    settle(&[&first, &broken, &paused]).await;
    eventually("the node learns of it", async || !files.is_valid_at(&paused).await).await;
    files.revoke(&first, &id).await.expect(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_file_adds_its_new_key_and_revives_no_revoked_one() {
    for is_revoked_in_a_file in [false, true] {
        let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
        let files = KeyFiles::new();
        let id = files.last_id("n1");
        let first = files.start(&cluster, "n1").await;
        let second = files.start(&cluster, "n2").await;
        settle(&[&first, &second]).await;
        if is_revoked_in_a_file {
            let mut command = Command::new(binary::path().unwrap());
            command.args(["key", "revoke", "--keys", &files.path("n1"), &id]);
            assert!(command.output().unwrap().status.success());
            eventually("the other node follows", async || !files.is_valid_at(&second).await).await;
        } else {
            files.revoke(&first, &id).await.expect(204);
        }

        files.distribute_new_key(&[&first, &second]).await;
        assert!(!files.is_valid_at(&first).await && !files.is_valid_at(&second).await);
        let listed = files.operate(&second, Request::new("GET", "/v1/admin/keys")).await.text();
        assert_eq!(listed.matches(r#""state":"revoked""#).count(), 1, "{listed}");
        until_keys_differ(&first, false).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_keys_and_is_not_ready_until_it_has_read_the_revocations() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    drop(JetStreamStorage::connect(cluster.options()).await.unwrap());
    let bucket = bucket(&cluster).await;
    bucket.put("revoked-keys", "damaged".into()).await.unwrap();
    let files = KeyFiles::new();
    let other = files.create("n1", "*:*");
    let node = files.start(&cluster, "n1").await;
    settle(&[&node]).await;
    let readiness =
        async || Connection::open(node.address()).await.send(&Request::new("GET", "/readyz")).await;
    assert!(readiness().await.expect(503).text().contains("revocations_unknown"));
    assert_eq!([status_at(&node, &files.user).await, status_at(&node, &other).await], [503; 2]);

    let stored = format!(r#"{{"version":1,"ids":["{}"]}}"#, files.last_id("n1"));
    bucket.put("revoked-keys", stored.into()).await.unwrap();
    eventually("the node is ready", async || readiness().await.status == 200).await;
    assert_eq!([status_at(&node, &files.user).await, status_at(&node, &other).await], [201, 401]);
}

#[tokio::test(flavor = "multi_thread")]
async fn revocations_hold_during_a_rolling_upgrade() {
    let Some(release) = last_release() else { return };
    for asks_the_older_node in [false, true] {
        let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
        let files = KeyFiles::new();
        let old = files.start_binary(&release, &cluster, "n1").await;
        let new = files.start(&cluster, "n2").await;
        settle(&[&old, &new]).await;
        let asked = if asks_the_older_node { &old } else { &new };
        files.revoke(asked, &files.last_id("n1")).await.expect(204);
        assert!(!files.is_valid_at(&old).await && !files.is_valid_at(&new).await);
        until_keys_differ(&new, false).await;

        block_in_place(|| old.server.terminate(DEADLINE)).unwrap();
        fs::copy(files.path("n3"), files.path("n1")).unwrap();
        let upgraded = files.start(&cluster, "n1").await;
        settle(&[&upgraded, &new]).await;
        files.distribute_new_key(&[&upgraded, &new]).await;
        assert!(!files.is_valid_at(&upgraded).await && !files.is_valid_at(&new).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_of_only_one_node_is_reported_until_any_node_revokes_it() {
    let Some(cluster) = Cluster::start(2 * LEASE) else { return };
    let files = KeyFiles::new();
    let first = files.start(&cluster, "n1").await;
    let second = files.start(&cluster, "n2").await;
    settle(&[&first, &second]).await;
    let doctor = || String::from_utf8(cluster_command(&cluster, &["doctor"]).stdout).unwrap();

    files.create("n2", "read:*");
    until_keys_differ(&first, true).await;
    let said = doctor();
    assert!(said.contains("warn  the nodes have different API keys (n1: "), "{said}");

    files.revoke(&first, &files.last_id("n2")).await.expect(204);
    until_keys_differ(&first, false).await;
    assert!(!doctor().contains("API keys"));
}
