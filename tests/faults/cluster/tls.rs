//! TLS between nodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use streamkeeper_client::{AppendError, Client, RequestError};
use streamkeeper_testkit::binary;
use tempfile::TempDir;

use crate::cluster::authority::{Authority, Issued};
use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS};
use crate::cluster::{long_retries, names};

const WORKER: &str = "spiffe://test/worker";

/// Files that all nodes share.
struct Files {
    dir: TempDir,
    ca: String,
    keys: String,
}

impl Files {
    /// The holder of the client certificate may do everything, everyone else may only read.
    fn new(authority: &Authority) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| dir.path().join(name).display().to_string();
        let ca = file("ca.pem");
        let keys = file("keys.json");
        fs::write(&ca, &authority.pem).unwrap();
        let mut create = Command::new(binary::path().unwrap());
        create.args(["key", "create", "--grant", "*:*", "--certificate", WORKER, "--keys", &keys]);
        assert!(create.output().unwrap().status.success());
        Self { dir, ca, keys }
    }

    fn node(&self, cluster: &Cluster, name: &str, authority: &Authority) -> Node {
        let [certificate, key] = authority.server().write(self.dir.path(), name);
        let tls = ["--tls-cert", &certificate, "--tls-key", &key, "--cluster-ca", &self.ca];
        let clients = ["--tls-client-ca", &self.ca, "--keys", &self.keys, "--anonymous", "read:*"];
        let health = ["--admin-listen", "127.0.0.1:0"];
        cluster.node_with(name, &[&tls[..], &clients, &health].concat())
    }
}

/// A client that trusts an authority, with or without a certificate.
fn client(node: &Node, authority: &Authority, shown: Option<&Issued>) -> Client {
    let builder = Client::builder(format!("{}/v1/stream", node.server.url()));
    let builder = builder.root_certificate(authority.pem.clone()).retry(long_retries()).no_proxy();
    let builder = match shown {
        Some(Issued { certificate, key }) => {
            builder.client_certificate(certificate.clone(), key.clone())
        }
        None => builder,
    };
    builder.build().unwrap()
}

/// Client certificates are also valid at the node that owns the stream. When the authorities file
/// gets a new authority, a node with its certificate is reachable at once: no other node is
/// restarted.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_speak_tls_with_each_other() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let old = Authority::new();
    let new = Authority::new();
    let files = Files::new(&old);
    let first = files.node(&cluster, "n1", &old);
    let second = files.node(&cluster, "n2", &old);
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;

    let worker = old.client(WORKER);
    let clients = [&first, &second].map(|node| client(node, &old, Some(&worker)));
    for name in names() {
        clients[0].stream(&name).create().content_type("text/plain").await.unwrap();
        clients[1].stream(&name).append("x").await.unwrap();
        let refused = client(&first, &old, None).stream(&name).append("y").await;
        let is_refused =
            matches!(refused, Err(AppendError::Request(RequestError::Unauthorized { .. })));
        assert!(is_refused, "{name}: {refused:?}");
    }

    let third = files.node(&cluster, "n3", &new);
    third.until_shards(&["n1", "n2", "n3"].map(|name| (name, SHARDS / 3))).await;
    let distrusted = format!("node n3 at {}: invalid peer certificate", third.server.url());
    first.until_unreachable(&[&distrusted]).await;
    write_both(Path::new(&files.ca), &old, &new);
    for name in names() {
        clients[0].stream(&name).append("z").await.unwrap();
        let all = clients[1].stream(&name).read_all("-1").await.unwrap();
        assert_eq!(all.text().unwrap(), "xz", "{name}");
    }
    first.until_unreachable(&[]).await;
}

fn write_both(file: &Path, old: &Authority, new: &Authority) {
    // Replaced atomically, because a node may read the file at any time.
    let written = file.with_extension("new");
    fs::write(&written, format!("{}{}", new.pem, old.pem)).unwrap();
    fs::rename(&written, file).unwrap();
}
