//! A node that was cut off must learn what other nodes did with its shards in the meantime.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use futures::future::join_all;
use streamkeeper::{CreateRequest, Streamkeeper};
use streamkeeper_protocol::StreamName;
use streamkeeper_storage_jetstream::{JetStreamStorage, shard_of};
use streamkeeper_testkit::link::{Link, Way};
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, DEADLINE, Request, Stream};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::cluster::kit::{Cluster, LEASE, SHARDS, settle};
use crate::cluster::long_retries;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_cut_off_lists_streams_created_by_others() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let link = Link::new(cluster.nats.ports().next().unwrap());
    let node = cluster.node_by(&format!("nats://127.0.0.1:{}", link.port()), "n1", &[]);
    node.until_shards(&[("n1", SHARDS)]).await;

    link.set(Way::Closed);
    let cut = Instant::now();
    let storage = Arc::new(JetStreamStorage::connect(cluster.options()).await.unwrap());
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

/// Begins a live read of a stream in each mode. Returns the modes and their connections.
async fn begin_readers(stream: &Stream) -> Vec<(&'static str, Connection)> {
    let name = &stream.path[MOUNT.len() + 1..];
    let tail = stream.tail().await;
    let named = format!("{MOUNT}/?stream={name}&offset=now&live=sse");
    let mut readers = Vec::new();
    for (mode, request) in [
        ("long-poll", stream.get(&format!("offset={tail}&live=long-poll"))),
        ("sse", stream.get(&format!("offset={tail}&live=sse"))),
        ("raw", stream.get(&format!("offset={tail}&live=raw"))),
        ("named", Request::new("GET", named)),
    ] {
        let mut reader = Connection::open(stream.address).await;
        reader.write(&request.encode()).await;
        if mode != "long-poll" {
            reader.head().await.expect(mode).expect(200);
        }
        readers.push((mode, reader));
    }
    readers
}

#[tokio::test(flavor = "multi_thread")]
async fn the_readers_of_a_node_without_nats_end_after_the_takeover() {
    // An idle machine needs less than 15 s. No other timeout ends a read this early.
    const LIMIT: Duration = Duration::from_secs(25);
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let link = Link::new(cluster.nats.ports().next().unwrap());
    let node = cluster.node_by(&format!("nats://127.0.0.1:{}", link.port()), "n1", &[]);
    let successor = cluster.node("n2");
    settle(&[&node, &successor]).await;
    let idle = node.create("idle").await;
    let written = node.create("written").await;
    let mut readers = begin_readers(&idle).await;
    readers.extend(begin_readers(&written).await);
    let mut writer = Connection::open(node.address()).await;

    link.set(Way::Silent);
    let cut = Instant::now();
    // An append without an outcome must not keep the readers of its stream.
    writer.write(&written.post("unconfirmed").encode()).await;
    let end = async |(mode, mut reader): (&str, Connection)| {
        if mode == "long-poll" {
            let response = reader.response("GET").await;
            assert!([204, 503].contains(&response.status), "{response:?}");
        } else {
            while let Some(Some(_)) = reader.chunk().await {}
        }
        eprintln!("{mode} ended {:?} after the cut", cut.elapsed());
    };
    timeout_at(cut + LIMIT, join_all(readers.into_iter().map(end))).await.expect("all reads end");

    successor.through(&idle).append("news").await;
    link.set(Way::Open);
    settle(&[&node, &successor]).await;
    assert_eq!(idle.text().await, "news");
}

/// Long enough that a busy machine causes no takeover when NATS returns.
const PATIENT_LEASE: Duration = Duration::from_secs(6);

/// Checks that readers on two nodes still receive messages after a disturbance.
async fn readers_outlast(cluster: &Cluster, disturbance: impl Future<Output = ()>) {
    let nodes = [cluster.node("n1"), cluster.node("n2")];
    settle(&nodes.each_ref()).await;
    let streams = join_all(nodes.iter().map(|node| node.create("kept"))).await;
    let readers = join_all(streams.iter().map(begin_readers)).await;
    disturbance.await;
    for (node, (stream, readers)) in nodes.iter().zip(streams.iter().zip(readers)) {
        let name = &stream.path[MOUNT.len() + 1..];
        node.client(long_retries()).stream(name).append("news").await.unwrap();
        // A long-poll may have reached its timeout.
        for (mode, mut reader) in readers.into_iter().filter(|(mode, _)| *mode != "long-poll") {
            let mut received = Vec::new();
            while !String::from_utf8_lossy(&received).contains("news") {
                received.extend(reader.chunk().await.flatten().expect(mode));
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_of_nats_drops_no_reader() {
    let Some(cluster) = Cluster::with_servers(1, PATIENT_LEASE) else { return };
    let nats = cluster.nats.pid(0).unwrap();
    let outage = async {
        rig::signal(nats, Signal::STOP).unwrap();
        sleep(PATIENT_LEASE + Duration::from_secs(2)).await;
        rig::signal(nats, Signal::CONT).unwrap();
    };
    readers_outlast(&cluster, outage).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_election_in_nats_drops_no_reader() {
    let Some(cluster) = Cluster::with_servers(3, PATIENT_LEASE) else { return };
    let elections = async {
        let shards = (0..SHARDS).map(|shard| format!("streamkeeper-{shard}"));
        for stream in shards.chain(["KV_streamkeeper".to_owned()]) {
            let subject = format!("$JS.API.STREAM.LEADER.STEPDOWN.{stream}");
            cluster.nats.request(0, &subject, "").unwrap();
        }
        // Each node probes the other within this time.
        sleep(Duration::from_secs(6)).await;
    };
    readers_outlast(&cluster, elections).await;
}
