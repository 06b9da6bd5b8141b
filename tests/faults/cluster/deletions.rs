//! Reads that run while their stream is deleted.

use std::time::Duration;

use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use streamkeeper_testkit::{Client, Stream, rig, spawn};
use tokio::time::sleep;

use crate::cluster::kit::{LONG_LEASE, SHARDS, World};

const STREAMS: usize = 40;
const READERS: usize = 8;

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
    let Some(world) = World::start(LONG_LEASE) else { return };
    // A node that owns all shards never looks for a stream on another one.
    let nodes = ["n1", "n2"].map(|name| world.node_with(name, &["--tail-cache", "0"]));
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
