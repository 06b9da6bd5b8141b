//! Versions: stored data of an earlier release, data of a later one, and nodes of two versions.

use std::path::PathBuf;
use std::{env, io, thread};

use async_nats::jetstream::{self, Context, kv};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};
use streamkeeper_storage_jetstream::JetStreamStorage;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{
    Connection, DEADLINE, Holder, Request, Server, Stream, Subscription, rig, until,
};
use tokio::task::block_in_place;

use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS, settle};
use crate::cluster::moves;

/// All messages of a cluster in format 1, by shard and sequence number, followed by its answers.
const SAMPLE: &str = include_str!("format-1.jsonl");
/// The same in format 2, with replacements and with the keys of the bucket that they need.
const ERASED_SAMPLE: &str = include_str!("format-2.jsonl");
/// The same in format 3. The journal has a record that is also in a group, and one that is not.
const JOURNAL_SAMPLE: &str = include_str!("format-3.jsonl");

async fn connect(cluster: &Cluster) -> Context {
    jetstream::new(async_nats::connect(cluster.nats.urls()).await.unwrap())
}

async fn bucket(cluster: &Cluster) -> kv::Store {
    connect(cluster).await.get_key_value("streamkeeper").await.unwrap()
}

/// The revision of the last write to the bucket.
async fn last_revision(cluster: &Cluster) -> u64 {
    bucket(cluster).await.stream.cached_info().state.last_sequence
}

/// Checks both keys of the bucket that contain the version of the format.
async fn expect_format(cluster: &Cluster, version: u32) {
    let bucket = bucket(cluster).await;
    assert_eq!(bucket.get("format").await.unwrap().unwrap(), version.to_string());
    assert_eq!(bucket.get("shards").await.unwrap().unwrap(), format!("{SHARDS} format={version}"));
}

/// Starts a server without a name, which takes all shards.
fn standalone(cluster: &Cluster) -> io::Result<Server> {
    let nats = cluster.nats.urls().join(",");
    Server::start(&["--storage", "jetstream", "--nats", &nats, "--nats-skip-sync-check"])
}

/// Stores the messages of a sample, and returns its recorded answers.
async fn store(cluster: &Cluster, sample: &str) -> Vec<Value> {
    drop(JetStreamStorage::connect(cluster.options()).await.unwrap());
    let jetstream = connect(cluster).await;
    let bucket = bucket(cluster).await;
    bucket.put("shards", SHARDS.to_string().into()).await.unwrap();
    // Releases up to 0.1.1 have neither key, and 0.1.2 has only the first.
    bucket.stream.purge().filter("$KV.streamkeeper.format").await.unwrap();
    bucket.stream.purge().filter("$KV.streamkeeper.id").await.unwrap();
    let lines = sample.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let (answers, messages): (Vec<_>, Vec<_>) = lines.partition(|line| line["read"].is_string());
    for message in messages {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut headers = async_nats::HeaderMap::new();
        for pair in message["header"].as_array().into_iter().flat_map(|all| all.chunks(2)) {
            headers.insert(&*text(&pair[0]), &*text(&pair[1]));
        }
        let payload = BASE64.decode(text(&message["payload"])).unwrap().into();
        let sent = jetstream.publish_with_headers(text(&message["subject"]), headers, payload);
        sent.await.unwrap().await.unwrap();
    }
    for shard in 0..SHARDS {
        let stream = jetstream.get_stream(format!("streamkeeper-{shard}")).await.unwrap();
        stream.purge().filter(format!("streamkeeper.{shard}.purged")).await.unwrap();
    }
    answers
}

/// Stores the messages of a sample, starts a node, and compares its answers with the recorded ones.
async fn serve(cluster: &Cluster, sample: &str) -> Node {
    let answers = store(cluster, sample).await;
    let node = cluster.node("n1");
    compare(&node.server, answers).await;
    node
}

async fn compare(server: &Server, answers: Vec<Value>) {
    let text = moves::stream(server, "text");
    for answer in answers {
        let target = format!("{MOUNT}/{}", answer["read"].as_str().unwrap());
        let read = text.send(&Request::new("GET", &target)).await;
        assert_eq!(answer["status"], read.status, "{target}");
        if read.status == 200 {
            assert_eq!(answer["body"], read.text(), "{target}");
            assert_eq!(answer["next"], read.header("stream-next-offset").unwrap(), "{target}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_the_release_0_1_2_wrote_is_served_and_backed_up() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = serve(&cluster, include_str!("release-0.1.2.jsonl")).await;
    let dir = tempfile::tempdir().unwrap();
    moves::run(&cluster, dir.path(), "backup NATS copy").unwrap();
    for server in [&node.server, &moves::serve(&dir.path().join("copy"))] {
        let chat = moves::stream(server, "chat");
        chat.send(&chat.post("0").producer("p", 0, 1)).await.expect(204);
        chat.send(&chat.post("4").producer("p", 0, 2)).await.expect(200);
        assert_eq!(chat.text().await.replace(' ', ""), r#"["one",null,"three",4]"#);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erased_data_of_the_second_format_is_served_and_erased_again() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = serve(&cluster, ERASED_SAMPLE).await;
    let chat = Stream::at(node.address(), format!("{MOUNT}/chat"), "application/json");
    let erase = Request::new("PATCH", &chat.path).header("Stream-Erase", "message:2");
    chat.send(&erase).await.expect(200);
    assert_eq!(chat.text().await.replace(' ', ""), r#"[null,null,null,"four",null]"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_first_format_is_served_and_continued() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = serve(&cluster, SAMPLE).await;
    expect_format(&cluster, 4).await;
    let text = Stream::at(node.address(), format!("{MOUNT}/text"), "text/plain");
    text.send(&text.post("again").producer("p", 1, 3)).await.expect(204);
    text.send(&text.post("p4").producer("p", 1, 4)).await.expect(200);
    assert_eq!(text.text().await, "one p0 p1 p2 p3 p4");
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_keep_the_first_format_and_a_server_without_a_name_raises_it() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let answers = store(&cluster, SAMPLE).await;
    let revision = last_revision(&cluster).await;
    let dir = tempfile::tempdir().unwrap();
    moves::run(&cluster, dir.path(), "backup NATS copy").unwrap();
    moves::run(&cluster, dir.path(), "log export NATS -o all.jsonl").unwrap();
    assert_eq!(last_revision(&cluster).await, revision);
    moves::refused(moves::run(&cluster, dir.path(), "log import all.jsonl NATS"), "has streams");
    assert_eq!(bucket(&cluster).await.get("format").await.unwrap(), None);

    let server = standalone(&cluster).unwrap();
    expect_format(&cluster, 4).await;
    compare(&server, answers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_start_together_complete_an_interrupted_raise() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let answers = store(&cluster, JOURNAL_SAMPLE).await;
    // A raise writes this key first.
    bucket(&cluster).await.put("shards", format!("{SHARDS} format=4").into()).await.unwrap();
    let nodes = block_in_place(|| {
        thread::scope(|scope| {
            let first = scope.spawn(|| cluster.node("n1"));
            let second = cluster.node("n2");
            [first.join().unwrap(), second]
        })
    });
    expect_format(&cluster, 4).await;
    settle(&nodes.each_ref()).await;
    compare(&nodes[0].server, answers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn journaled_data_of_the_third_format_is_served_backed_up_and_erased() {
    back_up_and_erase(JOURNAL_SAMPLE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_the_release_0_1_5_wrote_is_served_backed_up_and_erased() {
    back_up_and_erase(include_str!("release-0.1.5.jsonl")).await;
}

/// The sample has an index page, places for forks, a replacement, and messages after a checkpoint.
#[tokio::test(flavor = "multi_thread")]
async fn data_with_checkpoints_is_served_backed_up_and_erased() {
    back_up_and_erase(include_str!("checkpoints-1.jsonl")).await;
}

/// The checkpoints of this sample list two streams that 0.1.5 has purged. One has a group from the
/// journal that follows the purge, and the name of the other one has a later incarnation.
#[tokio::test(flavor = "multi_thread")]
async fn data_that_the_release_0_1_6_wrote_is_served_without_the_streams_that_it_has_revived() {
    back_up_and_erase(include_str!("release-0.1.6.jsonl")).await;
}

/// The checkpoints of this sample are marked as verified.
#[tokio::test(flavor = "multi_thread")]
async fn data_that_the_release_0_1_7_wrote_is_served_backed_up_and_erased() {
    back_up_and_erase(include_str!("release-0.1.7.jsonl")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn notes_of_the_fourth_format_are_served() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = serve(&cluster, include_str!("format-4.jsonl")).await;
    for id in ["in-state", "in-journal"] {
        assert_eq!(moves::stream(&node.server, "chat").claim(id).await.1.as_deref(), Some(id));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holds_of_the_fifth_format_are_served() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = serve(&cluster, include_str!("format-5.jsonl")).await;
    let path = format!("{MOUNT}/__ds/subscriptions/s");
    let subscription = Subscription { path, ..Subscription::fresh(node.address()) };
    assert_eq!(Holder::new(&subscription, "new").work(json!({})).await["held"], json!([]));
    assert_eq!(Holder::new(&subscription, "holder").next(json!({})).await["attempt"], 2);
}

async fn back_up_and_erase(sample: &str) {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = serve(&cluster, sample).await;
    let dir = tempfile::tempdir().unwrap();
    moves::run(&cluster, dir.path(), "backup NATS copy").unwrap();
    for server in [&node.server, &moves::serve(&dir.path().join("copy"))] {
        let chat = moves::stream(server, "chat");
        chat.send(&chat.post("0").producer("p", 0, 4)).await.expect(204);
        chat.send(&chat.post("5").producer("p", 0, 5)).await.expect(200);
        let erase = Request::new("PATCH", &chat.path).header("Stream-Erase", "message:4");
        chat.send(&erase).await.expect(200);
        assert_eq!(chat.text().await.replace(' ', ""), r#"["zero",null,"two","three",null,5]"#);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_keeps_the_fourth_format_until_it_is_upgraded_without_older_nodes() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    cluster.create_in_first_format().await;
    let jetstream = connect(&cluster).await;
    let dir = tempfile::tempdir().unwrap();
    let upgrade = || moves::run(&cluster, dir.path(), "cluster --nats NATS upgrade-format");
    // The name `chat` is on shard 5, which is set up and owned as by an older server.
    let mut shard = jetstream.get_stream("streamkeeper-5").await.unwrap();
    let mut config = shard.cached_info().config.clone();
    let republish = config.republish.as_mut().unwrap();
    republish.source = "streamkeeper.5.>".to_owned();
    republish.destination = "streamkeeper-tail.5.>".to_owned();
    jetstream.update_stream(config).await.unwrap();
    cluster.nats.publish(0, ["streamkeeper.5._owner".to_owned()], "Sk-Owner: old").unwrap();
    let is_announced = async || shard.get_raw_message(1).await.ok();
    until(DEADLINE, "the announcement", is_announced).await;
    moves::refused(upgrade(), "shard 5 was last served");

    let node = cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0"]);
    node.until_shards(&[("n1", SHARDS)]).await;
    let chat = moves::stream(&node.server, "chat");
    chat.send(&chat.put()).await.expect(201);
    announce_old_node(&cluster, Some(4)).await;
    moves::refused(upgrade(), "node old is too old");
    chat.append("1").await;
    shard.get_last_raw_message_by_subject("streamkeeper.5._journal").await.unwrap();
    expect_format(&cluster, 4).await;

    bucket(&cluster).await.delete("node.old").await.unwrap();
    for _ in 0..2 {
        assert_eq!(upgrade().unwrap(), b"cluster streamkeeper has the latest format\n");
    }
    let mut operator = Connection::open(node.operators_address().await).await;
    let metrics = operator.send(&Request::new("GET", "/metrics")).await;
    let metrics = metrics.text();
    let size =
        metrics.lines().find_map(|it| it.strip_prefix("streamkeeper_cluster_journal_bytes "));
    assert_ne!(size.unwrap(), "0");
    expect_format(&cluster, 5).await;
    let republish = shard.info().await.unwrap().config.republish.clone();
    assert_eq!(republish.unwrap().source, "streamkeeper.5._owner");
    let written = chat.text().await;
    node.server.kill().unwrap();
    assert_eq!(moves::stream(&cluster.node("n1").server, "chat").text().await, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_refuse_data_of_a_later_format() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let running = cluster.node("n1");
    running.until_shards(&[("n1", SHARDS)]).await;
    let jetstream = connect(&cluster).await;
    jetstream.get_key_value("streamkeeper").await.unwrap().put("format", "6".into()).await.unwrap();
    jetstream.client().publish("streamkeeper-news", "".into()).await.unwrap();
    let error = cluster.try_node("n2").unwrap_err().to_string();
    assert!(error.contains("has format \"6\"") && error.contains("newer streamkeeper"), "{error}");
    running.until_shards(&[("n1", 0)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_worker_with_holds_raises_the_format_once_no_older_node_is_listed() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    cluster.create_in_first_format().await;
    let node = cluster.node("n1");
    let subscription = Subscription::pull_wake(node.address(), 600_000).await;
    subscription.append("a").await;
    announce_old_node(&cluster, Some(4)).await;
    let mut worker = Holder::new(&subscription, "w");
    worker.send(json!({})).await.expect_problem(503, "storage_not_ready");
    let without_wakes = Subscription::fresh(node.address());
    let refused = without_wakes.put(json!({"type": "pull-wake", "pattern": "*"})).await;
    refused.expect_problem(503, "storage_not_ready");
    // Notes need only the format that the older node reads.
    node.create("job").await.claim("job").await;
    expect_format(&cluster, 4).await;

    bucket(&cluster).await.delete("node.old").await.unwrap();
    worker.next(json!({})).await;
    expect_format(&cluster, 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn notes_survive_a_takeover_a_backup_and_an_import_into_an_older_cluster() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node("n1");
    let chat = moves::stream(&node.server, "chat");
    chat.send(&chat.put()).await.expect(201);
    let (epoch, _) = chat.claim("job").await;
    chat.send(&chat.post("1").producer("job", epoch, 1).note("1")).await.expect(200);
    node.server.kill().unwrap();

    let dir = tempfile::tempdir().unwrap();
    moves::run(&cluster, dir.path(), "backup NATS copy").unwrap();
    moves::run(&cluster, dir.path(), "log export copy -o all.jsonl").unwrap();
    let Some(older) = Cluster::start(LONG_LEASE) else { return };
    older.create_in_first_format().await;
    moves::run(&older, dir.path(), "log import all.jsonl NATS").unwrap();
    expect_format(&older, 5).await;
    let copy = moves::serve(&dir.path().join("copy"));
    for server in [&cluster.node("n1").server, &copy, &older.node("n1").server] {
        assert_eq!(moves::stream(server, "chat").claim("job").await.1.as_deref(), Some("1"));
    }
}

/// The binary of the last release, if `STREAMKEEPER_OLDER_NODES` names it.
pub(super) fn last_release() -> Option<PathBuf> {
    env::split_paths(&env::var_os("STREAMKEEPER_OLDER_NODES")?).next()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_serves_every_stream_during_a_rolling_upgrade() {
    let Some(release) = last_release() else { return };
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nats = cluster.nats.urls().join(",");
    let start_old = |name| cluster.start_binary(&release, &nats, name, &[]).unwrap();
    let mut nodes = Vec::from(["n1", "n2", "n3"].map(start_old));
    let mut streams = Vec::new();
    settle(&Vec::from_iter(&nodes)).await;
    for node in &nodes {
        streams.push(node.create("job").await);
    }

    let subscription = Subscription::pull_wake(nodes[0].address(), 600_000).await;
    let tail = subscription.append("a").await.to_string();
    let mut worker = Holder::new(&subscription, "w");
    let hold = worker.next(json!({"lease_ms": 600_000})).await;

    let mut written = String::new();
    for _ in 0..nodes.len() {
        let Node { name, server } = nodes.remove(0);
        assert!(server.terminate(DEADLINE).unwrap().success());
        nodes.push(cluster.node(&name));
        settle(&Vec::from_iter(&nodes)).await;
        for node in &nodes {
            let next = format!("{written}x");
            for stream in streams.iter().map(|stream| node.through(stream)) {
                let (epoch, note) = stream.claim("job").await;
                assert_eq!(note, Some(written.len().to_string()));
                let append =
                    stream.post("x").producer("job", epoch, 1).note(&next.len().to_string());
                stream.send(&append).await.expect(200);
                assert_eq!(stream.text().await, next);
            }
            written = next;

            worker.subscription.address = node.address();
            let renewed = worker.work(json!({"lease_ms": 600_000})).await;
            assert_eq!(renewed["held"], json!([hold["fence"]]));
        }
    }
    worker.finish(&hold, &tail).await;
    assert_eq!(worker.subscription.cursor("a").await.unwrap().to_string(), tail);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_release_serves_a_format_that_was_raised_during_a_rolling_upgrade() {
    let Some(release) = last_release() else { return };
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    cluster.create_in_first_format().await;
    let nats = cluster.nats.urls().join(",");
    let old = cluster.start_binary(&release, &nats, "n1", &[]).unwrap();
    let new = cluster.node("n2");
    settle(&[&old, &new]).await;
    expect_format(&cluster, 4).await;
    let streams = [old.create("job").await, new.create("job").await];
    for stream in &streams {
        old.through(stream).append("a").await;
        new.through(stream).append("b").await;
    }

    // The way back.
    assert!(new.server.terminate(DEADLINE).unwrap().success());
    let replaced = cluster.start_binary(&release, &nats, "n2", &[]).unwrap();
    settle(&[&old, &replaced]).await;
    for stream in streams.iter().map(|stream| replaced.through(stream)) {
        stream.append("c").await;
        assert_eq!(stream.text().await, "abc");
    }
}

/// Writes a heartbeat of the node `old`, with this version of the requests between nodes.
async fn announce_old_node(cluster: &Cluster, version: Option<u64>) {
    let url = format!("http://{}", rig::address());
    // The node is leaving, so that it gets no shards.
    let old = json!({"url": url, "shards": {}, "leaving": true, "start": 1, "beat": 1, "version": version});
    bucket(cluster).await.put("node.old", old.to_string().into()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_server_starts_or_raises_the_format_while_an_outdated_node_is_listed() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    cluster.create_in_first_format().await;
    for version in [None, Some(2), Some(3)] {
        announce_old_node(&cluster, version).await;
        let said = cluster.try_node("n1").unwrap_err().to_string();
        for part in ["node old is too old", "to 0.2.0 first", "forget"] {
            assert!(said.contains(part), "{said}");
        }
    }
    let said = standalone(&cluster).unwrap_err().to_string();
    assert!(said.contains("node old is too old"), "{said}");
    let bucket = bucket(&cluster).await;
    assert_eq!(bucket.get("format").await.unwrap().unwrap(), "1");
    assert_eq!(bucket.get("shards").await.unwrap().unwrap(), SHARDS.to_string());

    assert!(super::operators::cluster_command(&cluster, &["forget", "old"]).status.success());
    cluster.node("n1").until_shards(&[("n1", SHARDS)]).await;

    announce_old_node(&cluster, Some(4)).await;
    cluster.try_node("n2").unwrap();
}
