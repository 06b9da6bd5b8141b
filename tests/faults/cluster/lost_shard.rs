//! A shard that JetStream has lost is named, and only a command creates it again.

use streamkeeper_testkit::{Connection, DEADLINE, Request, until};

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};
use crate::cluster::moves::{refused, run, stream};
use crate::cluster::operators::cluster_command;

const MISSING: &str = "shard 1 is missing";

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_shard_is_reported_until_an_operator_gives_it_up() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let dir = tempfile::tempdir().unwrap();
    let node = cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0"]);
    node.until_shards(&[("n1", SHARDS)]).await;
    // This name is on shard 5.
    let kept = stream(&node.server, "chat");
    kept.send(&kept.put().body("[1]")).await.expect(201);
    let nats = async_nats::jetstream::new(async_nats::connect(cluster.nats.urls()).await.unwrap());
    nats.delete_stream("streamkeeper-1").await.unwrap();

    refused(run(&cluster, dir.path(), "backup NATS copy"), MISSING);
    for (words, expected) in [
        (&["doctor"][..], MISSING),
        (&["abandon-shard", "2"], "is not missing"),
        (&["abandon-shard", "1"], "n1 is running"),
    ] {
        let output = cluster_command(&cluster, words);
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!output.status.success() && said.contains(expected), "{said}");
        assert!(!said.contains("with 0 replicas"), "{said}");
    }
    let address = node.operators_address().await;
    until(4 * DEADLINE, "the node's report", async || {
        let metrics = Connection::open(address).await.send(&Request::new("GET", "/metrics")).await;
        let is_counted = metrics.text().contains("streamkeeper_cluster_shards_missing 1");
        (is_counted && node.server.log().contains(MISSING)).then_some(())
    })
    .await;
    assert!(node.server.terminate(DEADLINE).unwrap().success());
    for _ in 0..2 {
        let error = cluster.try_node("n1").unwrap_err().to_string();
        assert!(error.contains(MISSING), "{error}");
        // Clusters of 0.1.2 have no such key.
        nats.get_key_value("streamkeeper").await.unwrap().delete("id").await.unwrap();
    }

    assert!(cluster_command(&cluster, &["abandon-shard", "1"]).status.success());
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    assert_eq!(stream(&node.server, "chat").text().await, "[1]");
}
