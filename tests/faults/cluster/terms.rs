//! Forwarded writes whose term ends: with a pause of their owner, and with an orderly handover.

use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use streamkeeper_protocol::subscription::SubscriptionId;
use streamkeeper_storage_jetstream::shard_of;
use streamkeeper_testkit::rig::Signal;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{
    Client, Connection, DEADLINE, Request, Response, Server, Stream, Subscription, until,
};
use tokio::time::sleep;

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, Node, SHARDS};

/// Size in bytes of a body of which the forwarding node keeps no copy.
const LARGE: usize = 300_000;

async fn two(cluster: &Cluster) -> [Node; 2] {
    let nodes = ["n1", "n2"].map(|name| cluster.node(name));
    until_balanced(&nodes).await;
    nodes
}

async fn until_balanced(nodes: &[Node; 2]) {
    for node in nodes {
        node.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    }
}

/// Creates a stream of `owner` with one message, for requests through another node.
async fn created(owner: &Node, name: &str, through: &Node) -> Stream {
    let stream = Stream { address: through.address(), ..owner.fresh(name, "text/plain").await };
    let put = stream.put().body("old;");
    assert_matches!(stream.send(&put).await.status, 200 | 201);
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn no_abandoned_write_takes_effect_when_its_owner_resumes() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let nodes = two(&cluster).await;
    let [first, owner] = &nodes;
    let mut streams = Vec::new();
    for name in ["append", "large", "live", "batch", "delete", "trim", "erase", "close"] {
        streams.push(created(owner, name, first).await);
    }
    let [append, large, live, batch, delete, trim, erase, close] = &streams[..] else { panic!() };
    let new = owner.fresh("new", "text/plain").await;
    let fork = owner.fresh("fork", "text/plain").await;
    let shards = owner.shards().await.remove(&owner.name).unwrap();
    let is_on_owner = |subscription: &Subscription| {
        let name = SubscriptionId::new(&subscription.id).unwrap().stream_name();
        shards.contains(&shard_of(&name, SHARDS as u32))
    };
    let mut fresh = std::iter::repeat_with(|| Subscription::fresh(first.address()));
    let subscription = fresh.find(is_on_owner).unwrap();
    let webhook = subscription.webhook_config(first.server.url(), 60_000).to_string();
    let name = &batch.path[MOUNT.len() + 1..];
    let entry = json!({ "stream": name, "contentType": "text/plain", "text": "new;" });
    let writes = [
        append.post("new;"),
        large.post(vec![b'x'; LARGE]),
        live.post("new;").header("Stream-Append", "live"),
        Request::stream("POST", "__ds/batch")
            .content("application/json", json!({ "entries": [entry] }).to_string()),
        Request::new("DELETE", &delete.path),
        Request::new("PATCH", &trim.path).header("Stream-Earliest-Offset", "now"),
        Request::new("PATCH", &erase.path).header("Stream-Erase", "message:0"),
        close.post_close(),
        new.put(),
        fork.put_fork(append),
        Request::new("PUT", &subscription.path).content("application/json", webhook),
    ];
    let paths = streams.iter().chain([&new, &fork]).map(|stream| &stream.path);
    let paths: Vec<&String> = paths.chain([&subscription.path]).collect();
    let send = async |request: &Request| Client::new(first.address()).send(request).await;
    let read_all = async || {
        let read = async |path: &String| loop {
            let response = send(&Request::new("GET", path)).await.unwrap();
            if response.status != 503 {
                let content =
                    (response.status == 200).then(|| (response.text(), response.closed()));
                return (path.clone(), response.status, content);
            }
        };
        join_all(paths.iter().map(|path| read(path))).await
    };
    // This opens a connection between the nodes for each write.
    read_all().await;

    owner.signal(Signal::STOP);
    let responses = join_all(writes.iter().map(send)).await;
    let is_abandoned = |response: &Response| response.text().contains("outcome_unknown");
    assert!(responses.iter().flatten().any(is_abandoned), "{responses:?}");
    first.until_shards(&[("n1", SHARDS)]).await;
    let seen = read_all().await;
    owner.signal(Signal::CONT);
    until_balanced(&nodes).await;
    assert_eq!(read_all().await, seen);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_every_size_follow_a_handover() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, owner] = &two(&cluster).await;
    let stream = created(owner, "s", first).await;
    // An incomplete request keeps the handover of its shard waiting.
    let mut slow = Connection::open(owner.address()).await;
    slow.write(&stream.post("").head("Content-Length: 1\r\nExpect: 100-continue\r\n")).await;
    assert_eq!(slow.head().await.unwrap().status, 100);
    owner.signal(Signal::TERM);
    while first.shards().await.get("n2").is_some_and(|shards| shards.len() > 1) {
        sleep(Duration::from_millis(20)).await;
    }

    let large = vec![b'x'; LARGE];
    let requests = [
        stream.post("x").encode(),
        stream.post(&large[..60_000]).encode(),
        stream.post(large.clone()).encode(),
        stream.post("").encode_chunked(&[b"x", &large]),
        // The terms that a client names are ignored.
        stream.post("x").header("Streamkeeper-Terms", "0=0").encode(),
    ];
    let send = async |request: &Vec<u8>| {
        let mut connection = Connection::open(first.address()).await;
        connection.write(request).await;
        connection.response("POST").await
    };
    let finish_slow = async {
        sleep(Duration::from_millis(300)).await;
        slow.write(b"x").await;
        slow.try_response("POST").await.is_some_and(|response| response.status == 204)
    };
    let (responses, is_stored) = tokio::join!(join_all(requests.iter().map(send)), finish_slow);
    for response in responses {
        response.expect(204);
    }
    let expected = "old;".len() + usize::from(is_stored) + 3 + 60_000 + 2 * LARGE;
    assert_eq!(stream.bytes().await.len(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_receives_the_refusal_of_a_large_forwarded_write() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, owner] = &two(&cluster).await;
    let stream = created(owner, "s", first).await;
    let mut connection = Connection::open(first.address()).await;
    let invalid = stream.post(vec![b'x'; 4_000_000]).header("Content-Encoding", "unknown");
    connection.send(&invalid).await.expect(415);
    connection.send(&stream.post("new;")).await.expect(204);
    assert_eq!(stream.text().await, "old;new;");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_a_name_answers_no_reads_once_another_has_taken_over() {
    let Some(cluster) = Cluster::with_servers(1, LONG_LEASE) else { return };
    let nats = cluster.nats.urls().join(",");
    let monitor = format!("--nats-monitor={}", cluster.nats.monitors()[0]);
    let flags = ["--storage", "jetstream", "--nats", &nats, &monitor, "--nats-replicas", "1"];
    let first = Server::start(&flags).unwrap();
    let stale = super::moves::stream(&first, "chat");
    stale.send(&stale.put().body("[1]")).await.expect(201);
    let second = Server::start(&flags).unwrap();
    let current = super::moves::stream(&second, "chat");
    current.append("2").await;
    let is_refused = async || Some(stale.read("").await).filter(|read| read.status != 200);
    until(DEADLINE, "the refusal", is_refused).await.expect_problem(503, "storage_fenced");
    assert_eq!(current.text().await, "[1,2]");
}
