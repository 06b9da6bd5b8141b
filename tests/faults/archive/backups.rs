//! Backups of a running server to object storage, and servers on what is restored from there.

mod errors;
mod volumes;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;
use streamkeeper_archive::testing::{Effect, Fault, S3Server};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, Request, Server, Stream, Subscription, spawn};

use crate::archive::place::succeeds;

const URL: &str = "s3://bucket/some/prefix";

/// Headers in which a client sees the state of a stream.
const HEADERS: [&str; 6] = [
    "content-type",
    "stream-next-offset",
    "stream-closed",
    "stream-ttl",
    "stream-expires-at",
    "stream-up-to-date",
];

/// A server whose log has small segments, so that some are compacted during a test.
fn serve(dir: &Path) -> Server {
    let dir = dir.to_str().unwrap();
    let log = ["--storage", "log", "--data-dir", dir, "--journal-segment-size", "16KiB"];
    Server::start(&[&log[..], &["--admin-listen", "127.0.0.1:0"]].concat()).unwrap()
}

fn stream(address: SocketAddr, name: &str, content_type: &str) -> Stream {
    Stream::at(address, format!("{MOUNT}/{name}"), content_type)
}

/// Writes data of all kinds. Returns the paths at which a client sees it.
async fn write_all_kinds(address: SocketAddr) -> Vec<String> {
    let text = stream(address, "text", "text/plain");
    text.send(&text.put()).await.expect(201);
    text.append("one").await;
    text.send(&text.post("two").producer("p", 3, 0)).await.expect(200);
    let json = stream(address, "json", "application/json");
    json.send(&json.put().header("Stream-TTL", "86400")).await.expect(201);
    json.append(r#"[{"a": 1}, {"a": 2}]"#).await;
    let fork = stream(address, "fork", "text/plain");
    fork.send(&fork.put_fork(&text)).await.expect(201);
    fork.append("own").await;
    let closed = stream(address, "closed", "application/octet-stream");
    closed.send(&closed.put()).await.expect(201);
    closed.append_and_close(vec![0, 255]).await;
    let deleted = stream(address, "deleted", "text/plain");
    deleted.send(&deleted.put()).await.expect(201);
    deleted.delete().await;
    let large = stream(address, "large", "application/octet-stream");
    large.send(&large.put()).await.expect(201);
    for letter in b'a'..b'k' {
        large.append(vec![letter; 9_000]).await;
    }
    let path = format!("{MOUNT}/__ds/subscriptions/mail");
    let subscription = Subscription { path: path.clone(), ..Subscription::fresh(address) };
    let config = json!({"type": "pull-wake", "pattern": "text", "wake_stream": "wakes"});
    subscription.put(config).await.expect(201);

    let names = ["text", "json", "fork", "closed", "deleted", "large"];
    let streams = names.map(|name| format!("{MOUNT}/{name}"));
    [&streams[..], &[path, format!("{MOUNT}/__ds/jwks.json")]].concat()
}

/// The responses of a server to reads.
async fn seen(address: SocketAddr, paths: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for path in paths {
        for method in ["HEAD", "GET"] {
            let mut connection = Connection::open(address).await;
            let response = connection.send(&Request::new(method, path)).await;
            let headers = HEADERS.map(|name| format!("{name}: {:?}", response.header(name)));
            // Errors contain the id of the request.
            let status = response.status;
            let body = if status == 200 {
                String::from_utf8_lossy(&response.body).into_owned()
            } else {
                String::new()
            };
            all.push(format!("{method} {path}: {status} {headers:?} {body}"));
        }
    }
    all
}

/// Fails at the first response that differs.
async fn assert_same(restored: SocketAddr, original: SocketAddr, paths: &[String]) {
    let restored = seen(restored, paths).await;
    let original = seen(original, paths).await;
    restored.iter().zip(&original).for_each(|(restored, original)| assert_eq!(restored, original));
    assert!(original.iter().any(|response| response.contains(": 200")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_server_answers_like_the_original() {
    let store = S3Server::start();
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let copy = dir.path().join("copy");
    let data_path = data.to_str().unwrap();
    let copy_path = copy.to_str().unwrap();
    let server = serve(&data);
    let address = server.address();
    let paths = write_all_kinds(address).await;

    // The log is written during the backups.
    let acknowledged = Arc::new(AtomicUsize::new(0));
    let busy = stream(address, "busy", "text/plain");
    busy.send(&busy.put()).await.expect(201);
    let writing = spawn({
        let acknowledged = acknowledged.clone();
        async move {
            loop {
                busy.append("0123456789").await;
                acknowledged.fetch_add(10, Ordering::Relaxed);
            }
        }
    });
    store.inject(Fault::new("PUT", 1, Effect::RefuseAfterwards(500, "InternalError")));
    succeeds(&store, &["backup", data_path, URL]);
    let before = acknowledged.load(Ordering::Relaxed);
    store.inject(Fault::new("PUT", 1, Effect::CutAfterwards));
    let said = succeeds(&store, &["backup", data_path, URL]);
    assert!(said.contains("sent") && !said.contains(", 0 B were there already"), "{said}");
    writing.abort();

    let planned = succeeds(&store, &["restore", URL, copy_path, "--dry-run"]);
    assert!(planned.contains("requests") && !copy.exists(), "{planned}");
    store.inject(Fault::new("GET", 2, Effect::Cut));
    let said = succeeds(&store, &["restore", URL, copy_path]);
    assert!(said.contains("clean"), "{said}");

    let restored = serve(&copy);
    let restored = restored.address();
    assert_same(restored, address, &paths).await;
    let busy = stream(restored, "busy", "text/plain").text().await;
    assert!(busy.len() >= before && busy == "0123456789".repeat(busy.len() / 10), "{before}");
    // The restored log knows what the producer has sent.
    let text = stream(restored, "text", "text/plain");
    text.send(&text.post("two").producer("p", 3, 0)).await.expect(204);
    text.send(&text.post("three").producer("p", 3, 1)).await.expect(200);
    assert_eq!(text.text().await, "onetwothree");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_on_another_machine_is_backed_up_by_its_url() {
    let store = S3Server::start();
    let dir = tempfile::tempdir().unwrap();
    let server = serve(&dir.path().join("data"));
    let paths = write_all_kinds(server.address()).await;
    let log = server.log();
    let admin = log
        .split_whitespace()
        .find(|word| word.starts_with("http://127.0.0.1:") && !word.starts_with(server.url()));
    let admin = admin.unwrap_or_else(|| panic!("no address for operators: {log}"));
    succeeds(&store, &["backup", admin, URL]);
    let copy = dir.path().join("copy");
    succeeds(&store, &["restore", URL, copy.to_str().unwrap()]);
    let restored = serve(&copy);
    assert_same(restored.address(), server.address(), &paths).await;
}
