//! `Stream-Erase` in a cluster: readers on all nodes, interruptions, and the files of NATS.
//!
//! With `STREAMKEEPER_LONG=1`, a test also stops a NATS server, and waits for the Raft logs.
//!
//! The bytes also remain in the shard's Raft log. NATS truncates that every two to three minutes,
//! but skips a log below 2 MiB if a write is in flight.

use std::path::{Path, PathBuf};
use std::time::Duration;

use streamkeeper_protocol::StreamName;
use streamkeeper_storage::{Range, Storage};
use streamkeeper_storage_jetstream::{JetStreamSnapshot, shard_of};
use streamkeeper_testkit::stream::{MOUNT, fresh_name};
use streamkeeper_testkit::{
    Connection, DEADLINE, NatsServers, Request, Response, Server, Stream, rig, until,
};
use tokio::time::{Instant, sleep};

use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS};
use crate::cluster::moves::{JSON, run, serve};

/// The time that the manual allows for the Raft logs.
const RAFT_SNAPSHOTS: Duration = Duration::from_secs(600);

/// The files of all NATS servers that contain a text.
pub(crate) fn files_with(nats: &NatsServers, text: &str) -> Vec<PathBuf> {
    fn search(path: &Path, text: &regex::bytes::Regex) -> Vec<PathBuf> {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.flatten().flat_map(|it| search(&it.path(), text)).collect(),
            // NATS may have removed the file meanwhile.
            Err(_) if text.is_match(&std::fs::read(path).unwrap_or_default()) => vec![path.into()],
            Err(_) => Vec::new(),
        }
    }
    let text = regex::bytes::Regex::new(text).unwrap();
    let dir = |at| nats.monitor(at, "/jsz").unwrap()["config"]["store_dir"].clone();
    let dirs = (0..nats.urls().len()).map(dir);
    dirs.flat_map(|dir| search(Path::new(dir.as_str().unwrap()), &text)).collect()
}

/// The same without the Raft logs.
pub(crate) fn blocks_with(nats: &NatsServers, text: &str) -> Vec<PathBuf> {
    let is_block = |file: &PathBuf| file.components().any(|part| part.as_os_str() == "streams");
    files_with(nats, text).into_iter().filter(is_block).collect()
}

fn erasure(stream: &Stream, messages: &str) -> Request {
    Request::new("PATCH", &stream.path).header("Stream-Erase", messages)
}

async fn erase(stream: &Stream, messages: &str) -> Response {
    stream.send(&erasure(stream, messages)).await
}

fn through(node: &Node, stream: &Stream) -> Stream {
    Stream::at(node.address(), &stream.path, JSON)
}

fn on_shard(node: &Node, shard: u32) -> Stream {
    let is_there = |name: &String| shard_of(&name.parse().unwrap(), SHARDS as u32) == shard;
    let name = std::iter::repeat_with(fresh_name).find(is_there).unwrap();
    Stream::at(node.address(), format!("{MOUNT}/{name}"), JSON)
}

/// The messages of a JSON stream, each cut to eight characters.
async fn messages(stream: &Stream) -> String {
    let pages = stream.walk("-1").await;
    let parse = |page: &Response| serde_json::from_slice::<Vec<Option<String>>>(&page.body);
    let all = pages.iter().flat_map(|page| parse(page).unwrap());
    Vec::from_iter(all.map(|it| it.map_or("-".into(), |it| format!("{it:.8}")))).join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_serves_an_erased_message_and_forks_lose_it() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let source = first.fresh("source", JSON).await;
    let fork = second.fresh("fork", JSON).await;
    source.send(&source.put().body(r#"["secret-a","secret-b","secret-c"]"#)).await.expect(201);
    // This group takes two messages of JetStream.
    source.append(format!(r#"["secret-d{}secret-d","public-e"]"#, "x".repeat(1 << 20))).await;
    fork.send(&fork.put_fork(&source)).await.expect(201);
    fork.append(r#""public-f""#).await;
    assert_eq!(messages(&fork).await, "secret-a secret-b secret-c secret-d public-e public-f");
    let tag = async |stream: &Stream| stream.read("").await.header("etag").unwrap().to_owned();
    let before = tag(&fork).await;

    erase(&fork, "message:0").await.expect_problem(409, "message_inherited");
    let erased = erase(&through(&third, &source), "message:0,message:3").await.expect(200);
    assert!(erased.text().starts_with(r#"{"messages":2,"#), "{erased:?}");
    assert_eq!(messages(&source).await, "- secret-b secret-c - public-e");
    assert_eq!(messages(&fork).await, "- secret-b secret-c - public-e public-f");
    assert_ne!(tag(&fork).await, before);
    erase(&source, "message:1").await.expect(200);
    source.delete().await.expect(204);
    erase(&source, "deleted").await.expect_problem(501, "erase_unsupported");
    let below = Request::new("PATCH", "/v1/stream/?all=true").header("Stream-Erase", "deleted");
    source.send(&below).await.expect_problem(501, "erase_unsupported");
    erase(&fork, "message:2").await.expect(200);
    let expected = "- - - - public-e public-f";
    assert_eq!(messages(&fork).await, expected);
    let is_gone = async || blocks_with(&cluster.nats, "secret-").is_empty().then_some(());
    until(DEADLINE, "the overwritten blocks", is_gone).await;
    assert!(!blocks_with(&cluster.nats, "public-e").is_empty());

    let before = tag(&fork).await;
    let late = cluster.node("n4");
    for node in [first, second, third] {
        let stopped = tokio::task::block_in_place(|| node.server.terminate(DEADLINE));
        assert!(stopped.unwrap().success());
    }
    late.until_shards(&[("n4", SHARDS)]).await;
    let fork = through(&late, &fork);
    assert_eq!((messages(&fork).await, tag(&fork).await), (expected.to_owned(), before));
    assert_eq!(fork.read("offset=message:5").await.text(), r#"["public-f"]"#);
    let dir = tempfile::tempdir().unwrap();
    run(&cluster, dir.path(), "backup NATS copy").unwrap();
    let copy = serve(&dir.path().join("copy"));
    let restored = Stream::at(copy.authority().parse().unwrap(), &fork.path, JSON);
    assert_eq!(messages(&restored).await, expected);

    fork.delete().await.expect(204);
    let jetstream =
        async_nats::jetstream::new(async_nats::connect(cluster.nats.urls()).await.unwrap());
    for shard in 0..SHARDS {
        let stream = jetstream.get_stream(format!("streamkeeper-{shard}")).await.unwrap();
        let replacements = format!("streamkeeper.{shard}.*.>");
        let is_purged = async || stream.get_last_raw_message_by_subject(&replacements).await.err();
        until(DEADLINE, "the purge of the replacements", is_purged).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_under_load_leaves_neither_the_text_nor_the_key_of_its_journaled_copy() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    let [chat, busy] = [0, 0].map(|shard| on_shard(&node, shard));
    for stream in [&chat, &busy] {
        stream.send(&stream.put()).await.expect(201);
    }
    let jetstream =
        async_nats::jetstream::new(async_nats::connect(cluster.nats.urls()).await.unwrap());
    let shard = jetstream.get_stream("streamkeeper-0").await.unwrap();
    let erasures = async {
        for _ in 0..3 {
            chat.append(r#"["secret-a","public-b"]"#).await;
            let key = shard.get_last_raw_message_by_subject("streamkeeper.0._key").await.unwrap();
            let bytes = key.payload.iter().map(|byte| format!("(?-u:\\x{byte:02x})"));
            let key = String::from_iter(bytes);
            assert_eq!(blocks_with(&cluster.nats, &key).len(), cluster.nats.urls().len());
            erase(&chat, "now-2").await.expect(200);
            let secrets = format!("secret-a|{key}");
            let is_gone = async || blocks_with(&cluster.nats, &secrets).is_empty().then_some(());
            until(DEADLINE, "the overwritten blocks", is_gone).await;
        }
    };
    let load = async {
        loop {
            busy.append(r#""more""#).await;
        }
    };
    tokio::select! {
        () = erasures => {}
        () = load => {}
    }
    assert_eq!(messages(&chat).await, "- public-b - public-b - public-b");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_waits_for_a_backup_and_the_next_owner_completes_it() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let options = cluster.options();
    let path = format!("{MOUNT}/chat");
    let flags = format!(
        "--storage jetstream --nats {} --nats-monitor {} --nats-replicas {} --shards {SHARDS}",
        options.nats.servers.join(","),
        cluster.nats.monitors().join(","),
        options.replicas
    );
    let start = || {
        let server = Server::start(&Vec::from_iter(flags.split(' '))).unwrap();
        (Stream::at(server.authority().parse().unwrap(), &path, JSON), server)
    };
    let (chat, server) = start();
    chat.send(&chat.put().body(r#"["secret-a","public-b"]"#)).await.expect(201);
    let snapshot = JetStreamSnapshot::take(options.clone()).await.unwrap();
    let mut waiting = Connection::open(chat.address).await;
    waiting.write(&erasure(&chat, "message:0").encode()).await;
    let is_blank = async || (messages(&chat).await == "- public-b").then_some(());
    until(DEADLINE, "the blank", is_blank).await;
    let state = snapshot.load(&StreamName::new("chat").unwrap()).await.unwrap().unwrap();
    let range = Range { name: None, id: state.id, from: 0, until: state.tail, max_bytes: 99 };
    let read = snapshot.read(range).await.unwrap();
    assert_eq!(read[0].batch.payload(), r#""secret-a","public-b","#);
    assert!(waiting.is_silent());

    server.kill().unwrap();
    drop(snapshot);
    assert!(!blocks_with(&cluster.nats, "secret-a").is_empty());
    let (chat, _server) = start();
    let is_gone = async || blocks_with(&cluster.nats, "secret-a").is_empty().then_some(());
    until(DEADLINE, "the overwritten block", is_gone).await;
    assert_eq!(messages(&chat).await, "- public-b");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_that_waits_for_a_backup_follows_its_shard_to_another_node() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second] = ["n1", "n2"].map(|name| cluster.node(name));
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let chat = first.fresh("chat", JSON).await;
    chat.send(&chat.put().body(r#"["secret-a","public-b"]"#)).await.expect(201);
    let snapshot = JetStreamSnapshot::take(cluster.options()).await.unwrap();
    let mut waiting = Connection::open(chat.address).await;
    waiting.write(&erasure(&chat, "message:0").encode()).await;
    let is_blank = async || (messages(&chat).await == "- public-b").then_some(());
    until(DEADLINE, "the blank", is_blank).await;

    let dir = tempfile::tempdir().unwrap();
    run(&cluster, dir.path(), "cluster --nats NATS drain n1").unwrap();
    second.until_shards(&[("n1", 0), ("n2", SHARDS)]).await;
    let moved = through(&second, &chat);
    moved.append(r#""public-c""#).await;

    drop(snapshot);
    waiting.response("PATCH").await.expect(200);
    assert_eq!(messages(&moved).await, "- public-b public-c");
    let is_gone = async || blocks_with(&cluster.nats, "secret-a").is_empty().then_some(());
    until(DEADLINE, "the overwritten block", is_gone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nats_servers_overwrite_what_is_erased() {
    let Some(mut cluster) = Cluster::with_servers(3, LONG_LEASE) else { return };
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    let [quiet, busy, deleted] = [0, 1, 0].map(|shard| on_shard(&node, shard));
    for (stream, text) in [(&quiet, "secret-a"), (&busy, "secret-b"), (&deleted, "purged-c")] {
        stream.send(&stream.put().body(format!(r#"["{text}","public"]"#))).await.expect(201);
    }
    let is_stored = async || (blocks_with(&cluster.nats, "secret-a").len() == 3).then_some(());
    until(DEADLINE, "three replicas", is_stored).await;
    deleted.delete().await.expect(204);
    for stream in [&quiet, &busy] {
        // A busy machine may make a server lag behind.
        let is_erased = async || (erase(stream, "message:0").await.status == 200).then_some(());
        until(4 * DEADLINE, "the erasure", is_erased).await;
    }
    let begun = Instant::now();
    let is_gone = |text| files_with(&cluster.nats, text).is_empty();
    let is_overwritten = async || blocks_with(&cluster.nats, "secret-").is_empty().then_some(());
    until(DEADLINE, "the overwritten blocks", is_overwritten).await;
    assert_eq!(messages(&quiet).await, "- public");
    if !rig::is_long() {
        return;
    }

    eprintln!("{:.1?}: in no block", begun.elapsed());
    let mut left = vec!["secret-a", "secret-b"];
    while !left.is_empty() {
        assert!(begun.elapsed() < RAFT_SNAPSHOTS, "{:?}", files_with(&cluster.nats, "secret-"));
        for _ in 0..50 {
            busy.append("\"more\"").await;
            sleep(Duration::from_millis(20)).await;
        }
        for text in left.extract_if(.., |text| is_gone(*text)) {
            eprintln!("{:.1?}: {text} is in no file", begun.elapsed());
        }
    }
    eprintln!("deleted, and still in {:?}", files_with(&cluster.nats, "purged-c"));

    quiet.append(r#""secret-d""#).await;
    let away = (cluster.nats.leader("streamkeeper-0").unwrap() + 1) % 3;
    cluster.nats.kill(away).unwrap();
    sleep(Duration::from_secs(15)).await;
    erase(&quiet, "now-1").await.expect_problem(503, "storage_unavailable");
    cluster.nats.restart(away).unwrap();
    tokio::task::block_in_place(|| cluster.nats.wait(away)).unwrap();
    let is_overwritten = async || blocks_with(&cluster.nats, "secret-d").is_empty().then_some(());
    until(4 * DEADLINE, "the erasure after the return of a server", is_overwritten).await;
}
