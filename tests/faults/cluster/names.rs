//! Clusters whose nodes often get new names, like pods.

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};

/// More than JetStream returns in one response to a request for the last messages of subjects.
const LEFT: usize = 1100;

#[tokio::test(flavor = "multi_thread")]
async fn nodes_serve_and_start_after_a_thousand_others_have_left() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let first = cluster.node("n1");
    first.until_shards(&[("n1", SHARDS)]).await;
    let left = (0..LEFT).map(|number| format!("$KV.streamkeeper.node.pod-{number}"));
    cluster.nats.publish(0, left, "KV-Operation: DEL").unwrap();

    let second = cluster.node("n2");
    for node in [&first, &second] {
        node.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    }
}
