//! A revocation reaches every node, although each has its own key file.

use std::fs;
use std::process::Command;

use streamkeeper_testkit::rig::Signal;
use streamkeeper_testkit::{Connection, DEADLINE, Request, Response, binary, until};
use tempfile::TempDir;
use tokio::task::block_in_place;

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, Node, SHARDS, settle};
use crate::cluster::operators::cluster_command;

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

    async fn start(&self, cluster: &Cluster, name: &str) -> Node {
        let keys = self.path(name);
        let flags = ["--keys", &keys, "--admin-listen", "127.0.0.1:0", "--admin-actions"];
        let node = block_in_place(|| cluster.node_with(name, &flags));
        node.operators_address().await;
        node
    }

    async fn revoke(&self, node: &Node, id: &str) -> Response {
        let request = Request::new("DELETE", format!("/v1/admin/keys/{id}"));
        let mut operator = Connection::open(node.operators_address().await).await;
        operator.send(&with_key(request, &self.admin)).await
    }

    /// Whether the user's key opens a stream that the node owns.
    async fn is_valid_at(&self, node: &Node) -> bool {
        let stream = node.fresh("private", "text/plain").await;
        let status = stream.send(&with_key(stream.put(), &self.user)).await.status;
        assert!([200, 201, 401].contains(&status), "{status}");
        status != 401
    }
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
    let intact = fs::read(files.path("n2")).unwrap();
    fs::write(files.path("n2"), "{").unwrap();
    paused.signal(Signal::STOP);
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;

    let refused = files.revoke(&first, &id).await;
    let said = refused.text();
    assert!(said.contains("n2 (") && said.contains("n3 (") && !said.contains("n1 ("), "{said}");
    assert_eq!(refused.expect(503).code(), "nodes_missed");
    assert!(!files.is_valid_at(&first).await && files.is_valid_at(&broken).await);

    fs::write(files.path("n2"), intact).unwrap();
    paused.signal(Signal::CONT);
    settle(&[&first, &broken, &paused]).await;
    files.revoke(&first, &id).await.expect(204);
    assert!(!files.is_valid_at(&broken).await && !files.is_valid_at(&paused).await);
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
