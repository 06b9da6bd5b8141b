//! Batch requests whose streams are on several nodes.

use serde_json::json;
use streamkeeper_client::RetryPolicy;
use streamkeeper_testkit::rig::Signal;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Connection, LiveBatch, Request};

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};

#[tokio::test(flavor = "multi_thread")]
async fn entries_reach_each_owner_and_a_dead_one_fails_only_its_own() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = [cluster.node("n1"), cluster.node("n2"), cluster.node("n3")];
    let mut owned = Vec::new();
    for node in &nodes {
        node.until_shards(&["n1", "n2", "n3"].map(|name| (name, SHARDS / 3))).await;
        for name in ["a", "b"] {
            let stream = node.fresh(name, "text/plain").await;
            stream.send(&stream.put()).await.expect(201);
            owned.push(stream);
        }
    }
    let names: Vec<_> = owned.iter().map(|stream| &stream.path[MOUNT.len() + 1..]).collect();
    let send = async |node: usize, seqs: std::ops::Range<u64>| {
        let client = nodes[node].client(RetryPolicy::never());
        let appends = seqs.flat_map(|seq| names.iter().map(move |name| (name, seq)));
        let appends = appends.map(|(name, seq)| {
            let append = client.stream(name).append(format!("{name}:{seq} "));
            append.content_type("text/plain").producer("p", 0, seq)
        });
        client.append_many(appends).await.unwrap()
    };
    let first = send(0, 0..2).await;
    let repeated = send(1, 0..2).await;
    assert!(repeated.into_iter().all(|result| result.unwrap().duplicate));
    for ((stream, name), last) in owned.iter().zip(&names).zip(&first[names.len()..]) {
        assert_eq!(stream.text().await, format!("{name}:0 {name}:1 "));
        let end = last.clone().unwrap().next_offset.unwrap();
        assert_eq!(end.to_string(), stream.tail().await.to_string());
    }

    let mut live = LiveBatch::open(owned[0].address).await;
    for seq in 0..2 {
        let producer = json!({ "id": "live", "epoch": 0, "seq": seq });
        let entry = |name| json!({ "stream": name, "contentType": "text/plain", "text": "+", "producer": producer });
        live.send(seq, &Vec::from_iter(names.iter().map(entry))).await;
        assert_eq!(live.statuses(seq).await, [200; 6]);
    }

    for stream in &owned {
        assert!(stream.text().await.ends_with(" ++"));
        let closed = stream.close().await.next_offset().to_string();
        let head = stream.head().await;
        let id = head.header("stream-incarnation");
        let entries = names.iter().map(|n| json!({ "stream": n, "head": true, "incarnation": id }));
        let request = Request::new("POST", format!("{MOUNT}/__ds/batch"))
            .header("Content-Type", "application/json")
            .body(json!({ "entries": Vec::from_iter(entries) }).to_string());
        let response = body(&owned[0].send(&request).await.expect(200));
        for (asked, result) in owned.iter().zip(response["results"].as_array().unwrap()) {
            if asked.path == stream.path {
                assert!(result["closed"] == true && result["offset"] == closed, "{result}");
            } else {
                assert_eq!(result["code"], "stream_replaced");
            }
        }
    }

    // The first node names its peer, whichever node owns the stream.
    let mut connection = Connection::open(owned[0].address).await;
    for stream in &owned {
        let direct = stream.post_close().header("Stream-Batch", "live");
        let response = connection.send(&direct).await.expect(204);
        assert_eq!(response.header("stream-peer-port"), Some(&*connection.port()));
        let proxied = direct.header("X-Forwarded-For", "127.0.0.1");
        assert_eq!(connection.send(&proxied).await.header("stream-peer-port"), None);
    }

    nodes[1].signal(Signal::KILL);
    let results = send(0, 1..2).await;
    let retries = results.iter().map(|one| one.as_ref().is_err_and(|error| error.is_retryable()));
    assert_eq!(Vec::from_iter(retries), [false, false, true, true, false, false], "{results:?}");
}
