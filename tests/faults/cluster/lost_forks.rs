//! A deleted source is freed although no node has crashed, and the node of its last fork could not
//! release it.

use streamkeeper_testkit::link::{Link, Way};
use streamkeeper_testkit::{DEADLINE, eventually};
use tokio::task::block_in_place;

use crate::cluster::absence::send;
use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, SHARDS};

const HALVES: [(&str, usize); 2] = [("n1", SHARDS / 2), ("n2", SHARDS / 2)];

#[tokio::test(flavor = "multi_thread")]
async fn a_source_is_freed_if_the_node_of_its_fork_stops_before_the_release() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let (first, link) = cluster.node_behind_link("n1");
    let second = cluster.node("n2");
    first.until_shards(&HALVES).await;
    second.until_shards(&HALVES).await;
    let family = async |name: &str| {
        let source = first.fresh(name, "text/plain").await;
        let fork = second.fresh(&format!("fork-of-{name}"), "text/plain").await;
        source.send(&source.put().body("inherited")).await.expect(201);
        fork.send(&fork.put_fork(&source)).await.expect(201);
        source.delete().await.expect(204);
        (source, fork)
    };
    let (needed, living_fork) = family("needed").await;
    let (unneeded, deleted_fork) = family("unneeded").await;

    link.set(Way::Closed);
    deleted_fork.delete().await.expect(204);
    assert!(block_in_place(|| second.server.terminate(DEADLINE)).unwrap().success());
    eventually("the end of the source", async || unneeded.head().await.status == 404).await;
    needed.head().await.expect(410);
    assert_eq!(first.through(&living_fork).text().await, "inherited");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_is_freed_if_a_node_loses_its_shard_while_it_creates_a_fork() {
    let Some(cluster) = Cluster::start(4 * LEASE) else { return };
    let first = cluster.node("n1");
    let link = Link::new(cluster.nats.ports().next().unwrap());
    let second = cluster.node_by(&format!("nats://127.0.0.1:{}", link.port()), "n2", &[]);
    first.until_shards(&HALVES).await;
    second.until_shards(&HALVES).await;
    let source = first.fresh("source", "text/plain").await;
    let fork = second.fresh("fork", "text/plain").await;
    send(&first, &source.put()).await;

    // The source receives its reference, but the outcome of the fork's write remains unknown.
    link.set(Way::Silent);
    fork.send(&fork.put_fork(&source)).await.expect(503);
    first.until_shards(&[("n1", SHARDS)]).await;
    link.set(Way::Open);
    first.until_shards(&HALVES).await;

    source.delete().await.expect(204);
    eventually("the end of the source", async || source.head().await.status == 404).await;
}
