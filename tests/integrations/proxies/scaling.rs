//! The recipes of `docs/operations/scaling.md`, with the files of `deploy/scaling` and real nginx.

use futures::future::join_all;
use streamkeeper_testkit::proxy::nodes_in;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::{Connection, DEADLINE, Request, Stream, eventually, until};
use tokio::process::Command;

use super::shipped::nginx_with;

#[tokio::test]
async fn each_group_of_users_has_its_own_server_and_batches() {
    if !rig::require(Tool::Program("nginx")) || !rig::require(Tool::Program("node")) {
        return;
    }
    let groups = ["a", "b"];
    let servers =
        groups.map(|it| start(&["--access-log", "--base-path", &format!("/v1/stream/{it}")]));
    let file = include_str!("../../../deploy/scaling/groups.conf");
    let addresses = servers.iter().map(|server| server.authority());
    let proxy = nginx_with(file, &Vec::from_iter(nodes_in(file).into_iter().zip(addresses))).await;

    let mut worker = Command::new("node");
    worker.arg(rig::repository().join("tests/integrations/proxies/keep.cjs"));
    worker.args((0..8).flat_map(|user| groups.map(|group| format!("{group}/in-{group}-{user}"))));
    worker.env("STREAM_URL", format!("http://{}/v1/stream", proxy.address));
    let output = worker.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let mut client = Connection::open(proxy.address).await;
    for (group, server) in groups.into_iter().zip(&servers) {
        let is_batch = |line: &str| line.contains("/__ds/batch") && line.contains("status=200");
        eventually("a batch is logged", async || server.log().lines().any(is_batch)).await;
        let listed = client.send(&Request::stream("GET", &format!("{group}/"))).await.text();
        for other in groups {
            assert_eq!(listed.contains(&format!("\"in-{other}-")), other == group, "{listed}");
        }
    }
}

#[tokio::test]
async fn the_long_polls_of_many_readers_become_one_request() {
    const READERS: usize = 100;
    const MESSAGES: [&str; 3] = ["one", "two", "three"];
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let server = start(&["--access-log"]);
    let changes = [("127.0.0.1:4437", server.authority()), ("/var/lib/nginx/", "")];
    let cache = nginx_with(include_str!("../../../deploy/scaling/cache.conf"), &changes).await;
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut readers = join_all((0..READERS).map(|_| Connection::open(cache.address))).await;
    let mut offset = stream.tail().await;
    for message in MESSAGES {
        for (cursor, reader) in readers.iter_mut().enumerate() {
            let query = match cursor % 3 {
                0 => format!("offset={offset}&live=long-poll"),
                1 => format!("offset={offset}&live=long-poll&cursor={cursor}"),
                _ => format!("cursor={cursor}&offset={offset}&live=long-poll"),
            };
            reader.write(&stream.get(&query).encode()).await;
        }
        offset = stream.append(message).await;
        for reader in &mut readers {
            assert_eq!(reader.response("GET").await.expect(200).text(), message);
        }
    }
    stream.delete().await.expect(204);
    eventually("the log is complete", async || server.log().contains("method=DELETE")).await;
    assert_eq!(server.log().matches("method=GET").count(), MESSAGES.len());
}

#[tokio::test]
async fn readers_that_begin_now_miss_nothing_behind_the_cache() {
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let server = start(&["--admin-listen=127.0.0.1:0"]);
    let logged =
        async || server.log().split_once("operators at http://")?.1.split_once('/')?.0.parse().ok();
    let admin = until(DEADLINE, "the address for operators", logged).await;
    let changes = [("127.0.0.1:4437", server.authority()), ("/var/lib/nginx/", "")];
    let cache = nginx_with(include_str!("../../../deploy/scaling/cache.conf"), &changes).await;
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut readers = Vec::new();
    for offset in ["now", "now", "now-1", "now-1"] {
        let mut reader = Connection::open(cache.address).await;
        reader.write(&stream.get(&format!("offset={offset}&live=long-poll")).encode()).await;
        readers.push(reader);
    }
    let metrics =
        async || Connection::open(admin).await.send(&Request::new("GET", "/metrics")).await.text();
    let all_wait = async || metrics().await.contains("streamkeeper_live_readers 4\n");
    eventually("all readers wait at the server", all_wait).await;
    stream.append("first").await;
    for reader in &mut readers {
        assert_eq!(reader.response("GET").await.expect(200).text(), "first");
    }
}
