//! Clients of a server whose last appends were lost with its disk.

use serde_json::{Value, json};
use streamkeeper_archive::testing::{Effect, Fault, S3Server};
use streamkeeper_testkit::{Client, Request, Response};

use crate::archive::place::{Place, append, send, until};
use crate::crash::server::CheckedServer;

const RESTORE: [&str; 1] = ["--archive-restore"];

fn header(response: &Response, name: &str) -> String {
    response.header(name).unwrap_or_else(|| panic!("{name}: {}", response.summary())).to_owned()
}

/// Appends to a stream. Returns the offset after the message.
async fn appended(server: &CheckedServer, stream: &str, text: &str) -> String {
    header(&append(server, stream, text).await, "stream-next-offset")
}

/// The status of a read from an offset, and its text.
async fn read(server: &CheckedServer, stream: &str, offset: &str) -> (u16, String) {
    let response = send(server, Request::stream("GET", &format!("{stream}?offset={offset}"))).await;
    (response.status, String::from_utf8(response.body).unwrap())
}

/// Appends a message that does not reach the archive, and kills the server. Returns the offset and
/// the entity tag that a reader has then.
async fn lose(server: CheckedServer, store: &S3Server, text: &str) -> (String, String) {
    store.inject(Fault::new("PUT", u32::MAX, Effect::Cut));
    append(&server, "a", text).await;
    let page = send(&server, Request::stream("GET", "a")).await;
    drop(server);
    // Requests that are on their way must fail, too.
    streamkeeper_archive::Head::read(&store.bucket("archive")).await.expect("an archive");
    store.heal();
    (header(&page, "stream-next-offset"), header(&page, "etag"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_and_tags_of_a_lost_tail_name_no_other_messages() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    let kept = appended(&first, "a", "one;").await;
    let kept_tag = header(&send(&first, Request::stream("GET", "a")).await, "etag");
    place.caught_up("first").await;
    let mut lost = vec![lose(first, &store, "LOST;").await];
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    lost.push(lose(second, &store, "GONE;").await);

    let third = place.start("third", &store, &RESTORE).expect("a restored server");
    assert_eq!(
        send(&third, Request::stream("GET", "a").header("if-none-match", &kept_tag)).await.status,
        304
    );
    for (offset, _) in &lost {
        assert_eq!(read(&third, "a", &format!("{offset}&live=long-poll")).await.0, 410);
    }
    let new = appended(&third, "a", "new1;").await;
    for (offset, tag) in &lost {
        assert_eq!(
            send(&third, Request::stream("GET", "a").header("if-none-match", tag)).await.status,
            200
        );
        for condition in [offset, tag] {
            let post = Request::stream("POST", "a")
                .header("if-match", condition)
                .content("application/octet-stream", "x");
            assert_eq!(send(&third, post).await.status, 412, "{condition}");
        }
    }
    let tag = header(&send(&third, Request::stream("GET", "a")).await, "etag");
    let post = Request::stream("POST", "a")
        .header("if-match", tag)
        .content("application/octet-stream", "new2;");
    assert_eq!(send(&third, post).await.status, 204);
    let fork = Request::stream("PUT", "fork").header("stream-forked-from", "/v1/stream/a");
    assert_eq!(send(&third, fork).await.status, 201);
    assert!(third.terminate().expect("a clean end").success());

    // The offsets outlast a clean restore, compaction, and an export.
    let fourth = place.start("fourth", &store, &RESTORE).expect("a restored server");
    assert!(fourth.terminate().expect("a clean end").success());
    let export = place.text("export.jsonl");
    let imported = place.text("imported");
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
async fn a_worker_can_read_from_the_offsets_of_its_subscription() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "a", "one;").await;
    place.caught_up("first").await;
    lose(first, &store, "LOST;").await;
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    append(&second, "a", "new1;").await;
    send(&second, Request::stream("PUT", "wakes").content("application/json", "")).await;
    let config = json!({"type": "pull-wake", "streams": ["a"], "wake_stream": "wakes"});
    let create = Request::stream("PUT", "__ds/subscriptions/s")
        .content("application/json", config.to_string());
    let created = send(&second, create).await;
    assert_eq!(created.status, 201, "{}", created.summary());
    let description: Value = serde_json::from_slice(&created.body).unwrap();
    append(&second, "a", "new2;").await;
    let cursor = description["streams"][0]["acked_offset"].as_str().unwrap();
    assert_eq!(read(&second, "a", cursor).await, (200, "new2;".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_raw_read_is_not_resumed_in_the_messages_that_replace_a_lost_tail() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "a", "one;").await;
    place.caught_up("first").await;
    let raw = || Request::stream("GET", "a?offset=-1&live=raw");
    let begun = Client::new(first.address).begin(&raw()).await.expect("a response");
    lose(first, &store, "LOST;").await;
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    send(
        &second,
        Request::stream("POST", "a").content("application/octet-stream", "new1;new2;").closing(),
    )
    .await;
    let resume = raw().header("range", "bytes=9-").header("if-range", header(&begun, "etag"));
    let whole = send(&second, resume).await;
    assert_eq!((whole.status, &whole.body[..]), (200, &b"one;new1;new2;"[..]));
}

/// The first event of a reader of many streams: its data, and its id.
async fn event(server: &CheckedServer, offset: &str) -> (String, String) {
    let mut client = Client::new(server.address);
    let request = Request::new("GET", format!("/v1/stream?live=sse&stream=a&offset={offset}"));
    assert_eq!(client.begin(&request).await.expect("a response").status, 200);
    let mut text = String::new();
    while !text.contains("\nid:") || !text.ends_with("\n\n") {
        text += str::from_utf8(&client.chunk().await.unwrap().expect("an event")).unwrap();
    }
    let (data, id) = text.split_once("\nid:").unwrap();
    (data.to_owned(), id.lines().next().unwrap().trim().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_of_many_streams_continues_at_the_restored_end() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "a", "one;").await;
    place.caught_up("first").await;
    let (_, kept) = event(&first, "-1").await;
    store.inject(Fault::new("PUT", u32::MAX, Effect::Cut));
    append(&first, "a", "LOST;").await;
    let (_, lost) = event(&first, &kept).await;
    lose(first, &store, "x").await;
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    append(&second, "a", "new1;").await;
    append(&second, "a", "new2;").await;
    for (id, is_lost) in [(kept, false), (lost, true)] {
        let (data, next) = event(&second, &id).await;
        // This is "new1;new2;".
        assert!(data.contains(r#""base64":"bmV3MTtuZXcyOw==""#), "{data}");
        assert_eq!(data.contains("replaced"), is_lost, "{data}");
        let (data, _) = event(&second, &next).await;
        assert!(!data.contains("base64") && !data.contains("replaced"), "{data}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wake_from_before_a_restore_acknowledges_nothing() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    send(&first, Request::stream("PUT", "wakes").content("application/json", "")).await;
    let config = json!({"type": "pull-wake", "pattern": "a", "wake_stream": "wakes"});
    send(
        &first,
        Request::stream("PUT", "__ds/subscriptions/s")
            .content("application/json", config.to_string()),
    )
    .await;
    append(&first, "a", "one;").await;
    until("the wake", async || send(&first, Request::stream("GET", "wakes")).await.body.len() > 2)
        .await;
    place.caught_up("first").await;
    store.inject(Fault::new("PUT", u32::MAX, Effect::Cut));
    let offset = appended(&first, "a", "LOST;").await;
    let claim = async |server: &CheckedServer| {
        let request = Request::stream("POST", "__ds/subscriptions/s/claim")
            .content("application/json", r#"{"worker":"w"}"#);
        let claimed = send(server, request).await;
        assert_eq!(claimed.status, 200, "{}", claimed.summary());
        serde_json::from_slice::<Value>(&claimed.body).unwrap()
    };
    let old = claim(&first).await;
    lose(first, &store, "x").await;

    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    append(&second, "a", "new1;").await;
    let acks = json!([{"stream": "a", "offset": offset}]);
    let ack = json!({"wake_id": old["wake_id"], "generation": old["generation"], "acks": acks});
    let request = Request::stream("POST", "__ds/subscriptions/s/ack")
        .content("application/json", ack.to_string());
    let token = format!("Bearer {}", old["token"].as_str().unwrap());
    let refused = send(&second, request.header("authorization", token)).await;
    assert!(refused.status >= 400, "{}", refused.summary());
    let work = &claim(&second).await["streams"][0];
    let cursor = work["acked_offset"].as_str().unwrap();
    assert_eq!(read(&second, "a", cursor).await, (200, "one;new1;".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tag_of_a_lost_erasure_is_not_that_of_the_next_one() {
    let store = S3Server::start();
    let place = Place::new();
    let erased = async |server: &CheckedServer, message: &str| {
        let erased =
            send(server, Request::stream("PATCH", "a").header("stream-erase", message)).await;
        assert_eq!(erased.status, 200, "{}", erased.summary());
        header(&send(server, Request::stream("GET", "a")).await, "etag")
    };
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "a", "one;").await;
    append(&first, "a", "two;").await;
    place.caught_up("first").await;
    store.inject(Fault::new("PUT", u32::MAX, Effect::Cut));
    let lost = erased(&first, "message:0").await;
    lose(first, &store, "x").await;
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    assert_ne!(erased(&second, "message:1").await, lost);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_keeps_the_restore_of_a_stream_without_new_appends() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "a", "one;").await;
    place.caught_up("first").await;
    let (lost, _) = lose(first, &store, "LOST;").await;
    let second = place.start("second", &store, &RESTORE).expect("a restored server");
    second.terminate().expect("a clean end");
    let export = place.text("export.jsonl");
    super::place::succeeds(&store, &["log", "export", &place.text("second"), "-o", &export]);
    super::place::succeeds(&store, &["log", "import", &export, &place.text("imported")]);
    let imported = place.start_plain("imported", &store, &[]).expect("a server");
    append(&imported, "a", "new1;new2;").await;
    assert_eq!(read(&imported, "a", &lost).await.0, 410);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_take_over_warns_only_if_it_gives_up_an_append() {
    for has_append in [false, true] {
        let store = S3Server::start();
        let place = Place::new();
        let first = place.start("first", &store, &[]).expect("a server");
        append(&first, "a", "one;").await;
        first.terminate().expect("a clean end");
        for name in ["second", "third"] {
            let server = place.start(name, &store, &RESTORE).expect("a restored server");
            if has_append && name == "second" {
                append(&server, "a", "two;").await;
            }
            server.terminate().expect("a clean end");
        }
        let first = place.start("first", &store, &["--archive-take-over"]).expect("a server");
        place.caught_up("first").await;
        first.terminate().expect("a clean end");
        let log = std::fs::read_to_string(place.log("first")).unwrap();
        assert_eq!(log.contains("gives up the archived data"), has_append, "{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_copy_of_a_backup_directory_makes_later_offsets_stale() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start_plain("first", &store, &[]).expect("a server");
    let kept = appended(&first, "a", "one;").await;
    super::place::succeeds(&store, &["backup", &place.text("first"), &place.text("backup")]);
    let mut lost = vec![appended(&first, "a", "LOST;").await];
    for name in ["second", "third"] {
        let mut copy = std::process::Command::new("cp");
        assert!(
            copy.arg("-a")
                .args([place.path("backup"), place.path(name)])
                .status()
                .unwrap()
                .success()
        );
        let server = place.start_plain(name, &store, &[]).expect("a server");
        let new = appended(&server, "a", "new1;").await;
        server.terminate().expect("a clean end");
        let server = place.start_plain(name, &store, &[]).expect("a server");
        append(&server, "a", "new2;").await;
        assert_eq!(read(&server, "a", &kept).await, (200, "new1;new2;".to_owned()));
        for offset in &lost {
            assert_eq!(read(&server, "a", offset).await.0, 410);
        }
        lost.push(new);
    }
}
