//! Clients of a server whose last appends were lost with its disk.

use serde_json::{Value, json};
use streamkeeper_archive::testing::{Effect, Fault, S3Server};

use crate::archive::place::{Place, append, send};
use crate::crash::client::{Client, Request, Response};
use crate::crash::server::Server;

const RESTORE: [&str; 1] = ["--archive-restore"];

fn header(response: &Response, name: &str) -> String {
    response.header(name).unwrap_or_else(|| panic!("{name}: {}", response.summary())).to_owned()
}

/// Appends to a stream. Returns the offset after the message.
async fn appended(server: &Server, stream: &str, text: &str) -> String {
    header(&append(server, stream, text).await, "stream-next-offset")
}

/// The status of a read from an offset, and its text.
async fn read(server: &Server, stream: &str, offset: &str) -> (u16, String) {
    let response = send(server, Request::get(&format!("{stream}?offset={offset}"))).await;
    (response.status, String::from_utf8(response.body).unwrap())
}

/// Appends a message that does not reach the archive, and kills the server. Returns the offset and
/// the entity tag that a reader has then.
async fn lose(server: Server, store: &S3Server, text: &str) -> (String, String) {
    store.inject(Fault::new("PUT", u32::MAX, Effect::Cut));
    append(&server, "a", text).await;
    let page = send(&server, Request::get("a")).await;
    drop(server);
    // Requests that are on their way must fail, too.
    streamkeeper_archive::Head::read(&store.bucket("archive")).await.expect("an archive");
    store.heal();
    (header(&page, "stream-next-offset"), header(&page, "etag"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_and_tags_of_a_lost_tail_name_no_other_messages() {
    let (store, place) = (S3Server::start(), Place::new());
    let first = place.start("first", &store, &[]).expect("a server");
    let kept = appended(&first, "a", "one;").await;
    let kept_tag = header(&send(&first, Request::get("a")).await, "etag");
    place.caught_up("first").await;
    let mut lost = vec![lose(first, &store, "LOST;").await];
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    lost.push(lose(second, &store, "GONE;").await);

    let third = place.start("third", &store, &RESTORE).expect("a restored server");
    assert_eq!(
        send(&third, Request::get("a").header("if-none-match", &kept_tag)).await.status,
        304
    );
    for (offset, _) in &lost {
        assert_eq!(read(&third, "a", &format!("{offset}&live=long-poll")).await.0, 410);
    }
    let new = appended(&third, "a", "new1;").await;
    for (offset, tag) in &lost {
        assert_eq!(send(&third, Request::get("a").header("if-none-match", tag)).await.status, 200);
        for condition in [offset, tag] {
            let post = Request::new("POST", "a").header("if-match", condition).body(false, "x");
            assert_eq!(send(&third, post).await.status, 412, "{condition}");
        }
    }
    let tag = header(&send(&third, Request::get("a")).await, "etag");
    let post = Request::new("POST", "a").header("if-match", tag).body(false, "new2;");
    assert_eq!(send(&third, post).await.status, 204);
    let fork = Request::new("PUT", "fork").header("stream-forked-from", "/v1/stream/a");
    assert_eq!(send(&third, fork).await.status, 201);
    assert!(third.terminate().expect("a clean end").success());

    // The offsets outlast a clean restore, compaction, and an export.
    let fourth = place.start("fourth", &store, &RESTORE).expect("a restored server");
    assert!(fourth.terminate().expect("a clean end").success());
    let (export, imported) = (place.text("export.jsonl"), place.text("imported"));
    std::fs::write(
        &export,
        super::place::program(&store)
            .args(["log", "export", &place.text("fourth")])
            .output()
            .unwrap()
            .stdout,
    )
    .unwrap();
    super::place::succeeds(&store, &["log", "import", &export, &imported]);
    for name in ["fourth", "imported"] {
        let server = place.start_plain(name, &store, &[]).expect("a server");
        for stream in ["a", "fork"] {
            assert_eq!(read(&server, stream, &kept).await, (200, "new1;new2;".into()));
            assert_eq!(read(&server, stream, &new).await, (200, "new2;".into()));
            for (offset, _) in &lost {
                let (status, problem) = read(&server, stream, offset).await;
                assert!(status == 410 && problem.contains("offset_stale"), "{problem}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_after_a_stop_changes_no_offset() {
    let (store, place) = (S3Server::start(), Place::new());
    let first = place.start("first", &store, &[]).expect("a server");
    let before = appended(&first, "a", "one;").await;
    assert!(first.terminate().expect("a clean end").success());
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    let after = appended(&second, "a", "two;").await;
    assert_eq!(before[..16], after[..16]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_can_read_from_the_offsets_of_its_subscription() {
    let (store, place) = (S3Server::start(), Place::new());
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "a", "one;").await;
    place.caught_up("first").await;
    lose(first, &store, "LOST;").await;
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    append(&second, "a", "new1;").await;
    send(&second, Request::new("PUT", "wakes").body(true, "")).await;
    let config = json!({"type": "pull-wake", "streams": ["a"], "wake_stream": "wakes"});
    let create = Request::new("PUT", "__ds/subscriptions/s").body(true, config.to_string());
    let created = send(&second, create).await;
    assert_eq!(created.status, 201, "{}", created.summary());
    let description: Value = serde_json::from_slice(&created.body).unwrap();
    append(&second, "a", "new2;").await;
    let cursor = description["streams"][0]["acked_offset"].as_str().unwrap();
    assert_eq!(read(&second, "a", cursor).await, (200, "new2;".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_raw_read_is_not_resumed_in_the_messages_that_replace_a_lost_tail() {
    let (store, place) = (S3Server::start(), Place::new());
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "a", "one;").await;
    place.caught_up("first").await;
    let raw = || Request::get("a?offset=-1&live=raw");
    let begun = Client::new(first.address).begin(&raw()).await.expect("a response");
    lose(first, &store, "LOST;").await;
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    send(&second, Request::new("POST", "a").body(false, "new1;new2;").closing()).await;
    let resume = raw().header("range", "bytes=9-").header("if-range", header(&begun, "etag"));
    let whole = send(&second, resume).await;
    assert_eq!((whole.status, &whole.body[..]), (200, &b"one;new1;new2;"[..]));
}
