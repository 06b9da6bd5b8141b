//! The data and the requests that readers and backups cost NATS.

use std::time::Duration;

use streamkeeper_testkit::link::{Link, Way};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, DEADLINE, Stream, eventually};

use crate::cluster::kit::{Cluster, LONG_LEASE, Node};
use crate::cluster::moves::{run, serve, stream};

fn counter(cluster: &Cluster, name: &str) -> usize {
    cluster.nats.monitor(0, "/varz").unwrap()[name].as_u64().unwrap() as usize
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_more_is_fetched_for_readers_that_have_left() {
    const READERS: usize = 32;
    const BYTES: usize = 500_000;
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let streams = |node: &Node| {
        let at = |n| Stream::at(node.address(), format!("{MOUNT}/{n}"), "application/octet-stream");
        Vec::from_iter((0..=READERS).map(at))
    };
    let first = cluster.node("n1");
    for stream in streams(&first) {
        stream.send(&stream.put().body(vec![0; BYTES])).await.expect(201);
    }
    assert!(first.server.terminate(DEADLINE).unwrap().success());
    let link = Link::new(cluster.nats.ports().next().unwrap());
    let node = cluster.node_by(&format!("nats://127.0.0.1:{}", link.port()), "n1", &[]);
    let streams = streams(&node);
    let mut readers = Vec::new();
    for stream in &streams {
        stream.head().await.expect(200);
    }

    link.set(Way::Slow(Duration::from_millis(25)));
    let before = counter(&cluster, "out_bytes");
    let fetched = || (counter(&cluster, "out_bytes") - before) / BYTES;
    for stream in &streams[1..] {
        let mut reader = Connection::open(node.address()).await;
        let get = format!("GET {} HTTP/1.1\r\nHost: localhost\r\n\r\n", stream.path);
        reader.write(get.as_bytes()).await;
        readers.push(reader);
    }
    eventually("the first fetches", async || fetched() > 2).await;
    drop(readers);
    // This read waits behind all that still run.
    assert_eq!(streams[0].bytes().await.len(), BYTES);
    assert!(fetched() < READERS * 3 / 4, "{} streams were fetched", fetched());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_sends_no_request_for_each_small_stream() {
    const STREAMS: usize = 300;
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let dir = tempfile::tempdir().unwrap();
    let log = serve(&dir.path().join("log"));
    let run = |words| run(&cluster, dir.path(), words);
    for number in 0..STREAMS {
        let small = stream(&log, &number.to_string());
        small.send(&small.put().body(number.to_string())).await.expect(201);
    }
    assert!(log.terminate(DEADLINE).unwrap().success());
    run("log export log -o all").unwrap();
    run("log import all NATS --shards 2").unwrap();
    let all = std::fs::read(dir.path().join("all")).unwrap();
    let before = counter(&cluster, "in_msgs");
    assert!(run("log export NATS").unwrap() == all);
    let requests = counter(&cluster, "in_msgs") - before;
    assert!(requests < STREAMS, "{requests} requests");

    let mut export = std::process::Command::new(streamkeeper_testkit::binary::path().unwrap());
    export.args(["log", "export", &cluster.nats.urls()[0]]).env("TMPDIR", dir.path().join("none"));
    let without_file = export.output().unwrap();
    assert!(without_file.stdout == all);
    assert!(String::from_utf8_lossy(&without_file.stderr).contains("read one by one"));
}
