//! Reads that run while their stream is deleted.

use std::time::Duration;

use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::{Client, Stream, rig, spawn};
use tokio::time::sleep;

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};

const STREAMS: usize = 40;
const READERS: usize = 8;
const FORKS: usize = 12;
/// A fork inherits three messages of this size. Each takes several requests to NATS.
const MESSAGE_BYTES: usize = 1_200_000;

/// Reads a stream again and again, until it does not exist.
async fn read_until_gone(stream: Stream) {
    let mut client = Client::new(stream.address);
    loop {
        let response = client.send(&stream.get("offset=-1")).await.expect("a response");
        if response.status == 404 {
            return;
        }
        assert_eq!(response.expect(200).text(), "created, appended");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_beside_a_deletion_is_whole_or_not_found() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    // A node that owns all shards never looks for a stream on another one.
    let nodes = ["n1", "n2"].map(|name| cluster.node_with(name, &["--tail-cache", "0"]));
    nodes[0].until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let mut rng = SmallRng::seed_from_u64(rig::seed());
    for number in 0..STREAMS {
        let stream = nodes[0].fresh(&format!("brief{number}"), "text/plain").await;
        stream.send(&stream.put().body("created, ")).await.expect(201);
        stream.append("appended").await;
        let readers: Vec<_> =
            (0..READERS).map(|_| spawn(read_until_gone(stream.clone()))).collect();
        sleep(Duration::from_millis(rng.random_range(5..20))).await;
        stream.delete().await.expect(204);
        for reader in join_all(readers).await {
            reader.expect("each read is whole");
        }
    }
}

/// Begins one read of each kind, and returns the statuses of their responses. A response that has
/// begun may break off.
fn read_in_all_ways(stream: &Stream) -> impl Future<Output = Vec<u16>> + use<> {
    let queries = ["offset=-1", "offset=now-2", "offset=message:1", "offset=-1&live=long-poll"];
    let reads = queries.map(|query| {
        let mut client = Client::new(stream.address);
        let request = stream.get(query);
        spawn(async move { client.send(&request).await.ok().map(|response| response.status) })
    });
    async { join_all(reads).await.into_iter().flat_map(|read| read.expect("it ends")).collect() }
}

/// The node of a deleted source drops its data as soon as the last fork has ended.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_beside_the_deletion_of_a_fork_succeeds_or_finds_nothing() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = ["n1", "n2"].map(|name| cluster.node(name));
    nodes[0].until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let mut rng = SmallRng::seed_from_u64(rig::seed());
    let mut answered = 0;
    for number in 0..FORKS {
        let source = nodes[0].fresh(&format!("source{number}"), "text/plain").await;
        source.send(&source.put()).await.expect(201);
        for _ in 0..3 {
            source.append(vec![b'x'; MESSAGE_BYTES]).await;
        }
        let fork = nodes[1].fresh(&format!("fork{number}"), "text/plain").await;
        fork.send(&fork.put_fork(&source)).await.expect(201);
        let is_replaced = number % 3 == 0;
        if !is_replaced {
            source.delete().await.expect(204);
        }
        let reads = read_in_all_ways(&fork);
        sleep(Duration::from_millis(rng.random_range(0..5))).await;
        fork.delete().await.expect(204);
        if is_replaced {
            fork.send(&fork.put().body("new")).await.expect(201);
        }
        let statuses = reads.await;
        assert!(statuses.iter().all(|status| [200, 404].contains(status)), "{statuses:?}");
        answered += statuses.len();
    }
    assert!(answered >= FORKS, "only {answered} responses were complete");
}
