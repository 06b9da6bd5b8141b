//! A read of named streams involves only their owners, and follows them when shards move.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;
use streamkeeper_testkit::link::Way;
use streamkeeper_testkit::shared::LONG_TIMEOUTS;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, DEADLINE, EventReader, Request, Stream, rig, spawn};
use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS, name_on, settle};

fn name_of(stream: &Stream) -> &str {
    &stream.path[MOUNT.len() + 1..]
}

/// A read that names these streams.
pub(super) fn follow(streams: &[&Stream], offset: &str) -> Request {
    let names: Vec<_> = streams.iter().copied().map(name_of).collect();
    Request::stream("GET", &format!("?live=sse&offset={offset}&stream={}", names.join("&stream=")))
}

pub(super) async fn events(address: SocketAddr, read: &Request) -> EventReader {
    let mut connection = Connection::open(address).await;
    connection.write(&read.encode()).await;
    let reader = EventReader::begin(connection).await;
    assert_eq!(reader.head.status, 200, "{:?}", reader.head);
    reader
}

pub(super) async fn until_event(reader: &mut EventReader, text: &str) {
    while !reader.next().await.expect(text).data.contains(text) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_owns_none_of_the_streams_does_not_affect_their_reader() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [entry, owner] = cluster.nodes_with(LONG_TIMEOUTS).await;
    let (unrelated, link) = cluster.node_behind_link("n3");
    settle(&[&entry, &owner, &unrelated]).await;
    link.set(Way::Closed);
    let existing = entry.create("existing").await;
    let later = owner.fresh("later", "text/plain").await;
    let mut reader = events(entry.address(), &follow(&[&existing, &later], "-1")).await;
    until_event(&mut reader, "missing").await;
    later.send(&later.put().body("created")).await.expect(201);
    until_event(&mut reader, "created").await;

    // Both owners gain a shard, and the connection remains.
    assert!(block_in_place(|| unrelated.server.terminate(DEADLINE)).unwrap().success());
    settle(&[&entry, &owner]).await;
    existing.append("still here").await;
    until_event(&mut reader, "still here").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_of_an_owner_is_not_repeated() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [entry, owner] = cluster.nodes_with(&["--max-live-readers=1"]).await;
    let stream = entry.through(&owner.create("full").await);
    let named = follow(&[&stream], "-1");
    let _reader = events(entry.address(), &named).await;
    let by_prefix = Request::stream("GET", "?live=sse&offset=-1&prefix=f");
    for read in [named, by_prefix, stream.get("live=sse&offset=-1")] {
        let refusal = stream.send(&read).await.expect_problem(503, "too_many_readers");
        assert_eq!(refusal.header("retry-after"), Some("1"));
    }
    assert_eq!(owner.metric("streamkeeper_live_reads_refused_total").await, 3);
}

/// Reconnects at once, until all streams are closed. Returns the text of each.
async fn read_to_end(streams: Vec<Stream>) -> BTreeMap<String, String> {
    let streams = Vec::from_iter(&streams);
    let mut texts = BTreeMap::<String, String>::new();
    let mut open = streams.len();
    let mut offset = "-1".to_owned();
    loop {
        let mut reader = events(streams[0].address, &follow(&streams, &offset)).await;
        while let Some(event) = reader.next().await {
            let data: Value = serde_json::from_str(&event.data).unwrap();
            assert!(data["deleted"].is_null(), "{data}");
            for update in data["updates"].as_array().unwrap() {
                let text = texts.entry(update["stream"].as_str().unwrap().to_owned()).or_default();
                text.push_str(update["text"].as_str().unwrap_or_default());
                open -= usize::from(update["status"] == "closed");
            }
            if open == 0 {
                return texts;
            }
            offset = event.id;
        }
    }
}

async fn write_until(stop: Arc<AtomicBool>, stream: Stream) {
    stream.send(&stream.put()).await.expect(201);
    for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        stream.append(format!("{number};")).await;
        sleep(Duration::from_millis(10)).await;
    }
    stream.close().await.expect(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_update_is_missed_or_doubled_while_shards_move() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [entry, second] = cluster.nodes_with(LONG_TIMEOUTS).await;
    let path = |shard| format!("{MOUNT}/{}", name_on(shard, "moving"));
    let streams: Vec<_> = (0..SHARDS as u32)
        .map(|shard| Stream::at(entry.address(), path(shard), "text/plain"))
        .collect();
    let selections = [1, 2, SHARDS].into_iter().flat_map(|size| streams.chunks(size));
    let readers: Vec<_> =
        selections.map(|some| (some, spawn(read_to_end(some.to_vec())))).collect();
    let stop = Arc::<AtomicBool>::default();
    let writers: Vec<_> =
        streams.iter().map(|it| spawn(write_until(stop.clone(), it.clone()))).collect();

    for _ in 0..if rig::is_long() { 20 } else { 2 } {
        let third = block_in_place(|| cluster.node_with("n3", LONG_TIMEOUTS));
        settle(&[&entry, &second, &third]).await;
        assert!(block_in_place(|| third.server.terminate(DEADLINE)).unwrap().success());
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    for (selection, reader) in readers {
        let texts = reader.await.unwrap();
        for stream in selection {
            assert_eq!(texts[name_of(stream)], stream.text().await);
        }
    }
}
