//! `Idempotency-Key` across kills and takeovers, and beside a node that would ignore it.

use async_nats::jetstream;
use futures::future::join_all;
use serde_json::json;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{DEADLINE, Request, Response, Stream, rig, until};

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, SHARDS, name_on};
use crate::cluster::moves;

async fn send(stream: &Stream, number: u32) -> Response {
    stream
        .send(&stream.post(number.to_string()).header("Idempotency-Key", number.to_string()))
        .await
}

/// Appends a number as its own key. A node may seem dead on a busy machine, so this retries.
async fn append(stream: &Stream, number: u32) {
    let attempt = async || Some(send(stream, number).await).filter(|sent| sent.status != 503);
    until(DEADLINE, "an owner", attempt).await.expect(204);
}

#[tokio::test]
async fn keys_survive_a_kill_and_are_not_on_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let key = "a key that must remain private";
    let server = moves::serve(dir.path());
    let stream = moves::stream(&server, "events");
    stream.send(&stream.put()).await.expect(201);
    let request = stream.post("1").header("Idempotency-Key", key);
    stream.send(&request).await.expect(204);
    server.kill().unwrap();

    let journal = std::fs::read(dir.path().join("journal/0000000000000000.journal")).unwrap();
    let journal = String::from_utf8_lossy(&journal);
    assert!(journal.contains("sk-key-") && !journal.contains(key));

    let server = moves::serve(dir.path());
    let stream = moves::stream(&server, "events");
    let repeat = stream.send(&request).await.expect(204);
    assert_eq!(repeat.header("idempotent-replayed"), Some("true"));
    assert_eq!(stream.text().await, "[1]");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_stored_once_through_any_node_and_across_a_takeover() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let [first, second] = cluster.nodes_with(&[]).await;
    let direct = second.create("events").await;
    let forwarded = first.through(&direct);
    for number in 0..3 {
        join_all([&direct, &forwarded, &forwarded].map(|stream| append(stream, number))).await;
    }
    second.server.kill().unwrap();
    for number in 0..5 {
        append(&forwarded, number).await;
    }
    assert_eq!(forwarded.text().await, "01234");
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_neither_announced_nor_forwarded_while_an_older_node_runs() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    cluster.create_in_first_format().await;
    let nats = async_nats::connect(cluster.nats.urls()).await.unwrap();
    let bucket = jetstream::new(nats.clone()).get_key_value("streamkeeper").await.unwrap();
    // A heartbeat of 0.3.0. The node is leaving, so that it gets no other shards.
    let url = format!("http://{}", rig::address());
    let old = json!({"url": url, "shards": {"0": 1}, "leaving": true, "start": 1, "beat": 1, "version": 5});
    bucket.put("node.old", old.to_string().into()).await.unwrap();
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS - 1), ("old", 1)]).await;
    let stream = Stream::at(node.address(), format!("{MOUNT}/{}", name_on(0, "s")), "text/plain");
    let is_announced = async || {
        let options = stream.send(&Request::new("OPTIONS", &stream.path)).await;
        options.header("stream-extensions").unwrap().contains("idempotency-key")
    };
    assert!(!is_announced().await);
    let refused = send(&stream, 1).await.expect_problem(503, "no_owner");
    assert!(refused.text().contains("too old for Idempotency-Key"), "{refused:?}");
    append(&node.create("here").await, 1).await;

    bucket.delete("node.old").await.unwrap();
    nats.publish("streamkeeper-news", "".into()).await.unwrap();
    node.until_shards(&[("n1", SHARDS)]).await;
    assert!(is_announced().await);
}
