//! A node that was cut off must learn what other nodes did with its shards in the meantime.

use std::sync::Arc;

use futures::TryStreamExt;
use streamkeeper::{CreateRequest, Streamkeeper};
use streamkeeper_protocol::StreamName;
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage, NatsOptions, shard_of};
use streamkeeper_testkit::DEADLINE;
use streamkeeper_testkit::link::{Link, Way};
use tokio::time::{Instant, sleep_until};

use crate::cluster::kit::{Cluster, LEASE, SHARDS};
use crate::cluster::long_retries;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_cut_off_lists_streams_created_by_others() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let link = Link::new(cluster.nats.ports().next().unwrap());
    let node = cluster.node_by(&format!("nats://127.0.0.1:{}", link.port()), "n1", &[]);
    node.until_shards(&[("n1", SHARDS)]).await;

    link.set(Way::Closed);
    let cut = Instant::now();
    let nats = NatsOptions { servers: cluster.nats.urls(), ..NatsOptions::default() };
    let options = JetStreamOptions { nats, ..JetStreamOptions::default() };
    let storage = Arc::new(JetStreamStorage::connect(options).await.unwrap());
    let shard = shard_of(&StreamName::new("meanwhile").unwrap(), SHARDS as u32);
    storage.acquire(shard, "n2").await.unwrap();
    let other = Streamkeeper::builder().shared_storage(storage.clone()).start().await.unwrap();
    other.create("meanwhile", CreateRequest::json()).await.unwrap();
    other.shutdown(DEADLINE).await;
    // The node gets no notification that the shard had another owner.
    storage.release(shard).await;
    sleep_until(cut + LEASE).await;
    link.set(Way::Open);

    let listed = node.client(long_retries()).list("").streams().map_ok(|stream| stream.name);
    assert_eq!(listed.try_collect::<Vec<_>>().await.unwrap(), ["meanwhile"]);
}
