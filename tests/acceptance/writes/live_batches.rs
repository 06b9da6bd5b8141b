//! Batch requests with `Stream-Append: live`: each line is a batch, and waits for no other.

use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper::server::ServerExt;
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, LiveBatch, Request, Stream, eventually, within};
use streamkeeper_testkit_embedded::faulty::Pace;
use streamkeeper_testkit_http::Setup;

const TEXT: &str = "text/plain";

fn text(stream: &Stream, text: &str) -> Value {
    json!({ "stream": &stream.path[MOUNT.len() + 1..], "contentType": TEXT, "text": text })
}

fn line(id: u64, entry: Value) -> String {
    format!("{}\n", json!({ "id": id, "entries": [entry] }))
}

#[tokio::test]
async fn lines_are_answered_however_they_are_split_into_chunks() {
    let server = Setup::default().start().await;
    let stream = Stream::create(server.address, TEXT).await;
    let missing = Stream::fresh(server.address, TEXT);
    let mut batch = LiveBatch::open(server.address).await;
    assert_eq!(batch.head.header("stream-append"), Some("live"));
    assert_eq!(batch.head.header("content-type"), Some("application/x-ndjson"));
    batch.send(7, &[text(&stream, "a"), text(&missing, "x")]).await;
    assert_eq!(batch.statuses(7).await, [204, 404]);
    for byte in line(0, text(&stream, "é")).replace('\n', "\r\n").bytes() {
        batch.write([byte]).await;
    }
    let answer = batch.answer().await;
    assert_eq!(answer["results"][0]["offset"], stream.tail().await.to_string());

    let numbers: Vec<_> = (0..300).map(|number| format!("{number},")).collect();
    let lines = numbers.iter().zip(0..).map(|(number, id)| line(id, text(&stream, number)));
    batch.write(lines.collect::<String>()).await;
    batch.write("").await;
    let mut ids = Vec::new();
    while let Some(line) = batch.line().await {
        ids.push(serde_json::from_str::<Value>(&line).unwrap()["id"].as_u64().unwrap());
    }
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter(0..300));
    assert_eq!(stream.text().await, format!("aé{}", numbers.concat()));
}

#[tokio::test]
async fn a_slow_line_delays_no_other_and_is_answered_after_the_end_line() {
    let server = Setup::default().start().await;
    let slow = Stream::create(server.address, TEXT).await;
    let fast = Stream::create(server.address, TEXT).await;
    let mut batch = LiveBatch::open(server.address).await;
    server.storage.pace(Pace::OnCommand);
    batch.send(1, &[text(&slow, "1")]).await;
    batch.send(2, &[text(&fast, "2")]).await;
    server.storage.until_held(&fast.path, 1).await;
    server.storage.complete(&fast.path);
    assert_eq!(batch.statuses(2).await, [204]);

    batch.write(format!("nonsense\n{}", line(3, text(&fast, "3")))).await;
    assert_eq!(batch.expect_end(400, "invalid_batch").await, [1]);
    server.storage.pace(Pace::AtOnce);
    assert_eq!(batch.statuses(1).await, [204]);
    assert_eq!(batch.line().await, None);
    assert_eq!([slow.text().await, fast.text().await], ["1", "2"]);
}

#[tokio::test]
async fn a_line_that_cannot_be_read_ends_the_request_and_stores_nothing() {
    let server = start(&["--max-body", "200KiB"]);
    let stream = Stream::create(server.address(), TEXT).await;
    let entries = [text(&stream, "x")];
    let many = vec![text(&stream, "x"); 1001];
    for (body, status, code) in [
        (format!("{}\n", json!({ "entries": entries })), 400, "invalid_batch"),
        (format!("{}\n", json!({ "id": -1, "entries": entries })), 400, "invalid_batch"),
        (format!("{}\n", json!({ "id": 1, "entries": entries, "if": 1 })), 400, "invalid_batch"),
        (format!("{}\n", json!({ "id": 1, "entries": many })), 413, "too_many_entries"),
        (line(1, text(&stream, &"x".repeat(200 << 10))), 413, "body_too_large"),
        (json!({ "id": 1, "entries": entries }).to_string(), 400, "incomplete_body"),
    ] {
        let mut batch = LiveBatch::open(server.address()).await;
        batch.write(body).await;
        batch.write("").await;
        assert!(batch.expect_end(status, code).await.is_empty());
        assert_eq!(batch.line().await, None);
    }
    assert_eq!(stream.text().await, "");
}

#[tokio::test]
async fn the_end_at_an_invalid_line_says_which_lines_were_not_run() {
    let server = Setup::default().start().await;
    let mut batch = LiveBatch::open(server.address).await;
    batch.write("nonsense\n").await;
    let end = format!("{:?}", batch.line().await);
    assert!(end.contains("this line and later ones were not run"), "{end}");
}

#[tokio::test]
async fn a_wrong_head_is_refused_before_the_body() {
    let server = Setup::default().start().await;
    let with = |method, append, content_type| {
        let headers = [("Stream-Append", append), ("Content-Type", content_type)];
        Request::stream(method, "__ds/batch").headers(&headers)
    };
    let good = LiveBatch::request;
    for (request, status, code) in [
        (with("PUT", "live", "application/x-ndjson"), 405, "method_not_allowed"),
        (with("POST", "later", "application/x-ndjson"), 400, "invalid_stream_append"),
        (with("POST", "live", "application/json"), 415, "batch_not_json"),
        (good().header("Content-Encoding", "gzip"), 415, "unsupported_content_encoding"),
        (good().closing(), 400, "invalid_batch"),
        (good().header("If-Match", "*"), 400, "unsupported_condition"),
    ] {
        let mut connection = Connection::open(server.address).await;
        connection.write(&request.head("Transfer-Encoding: chunked\r\n")).await;
        let response = connection.response("POST").await.expect_problem(status, code);
        assert!(response.closes_connection());
    }
}

#[tokio::test]
async fn the_running_lines_are_limited_and_a_lost_client_frees_their_memory() {
    let server = Setup::default().start().await;
    let stream = Stream::create(server.address, TEXT).await;
    let mut batch = LiveBatch::open(server.address).await;
    server.storage.pace(Pace::OnCommand);
    batch.write((0..200).map(|id| line(id, text(&stream, "x"))).collect::<String>()).await;
    server.storage.until_held(&stream.path, 128).await;
    stream.head().await.expect(200);
    assert_eq!(server.storage.held(&stream.path), 128);
    drop(batch);
    server.storage.pace(Pace::AtOnce);
    eventually("the memory is free", async || server.keeper.pending_bytes() == 0).await;
}

#[tokio::test]
async fn each_line_counts_for_the_rate() {
    let server = start(&["--max-request-rate", "5"]);
    let stream = Stream::create(server.address(), TEXT).await;
    let mut batch = LiveBatch::open(server.address()).await;
    eventually("a line is limited", async || {
        batch.send(1, &[text(&stream, "x")]).await;
        let result = &batch.answer().await["results"][0];
        result["code"] == "rate_limited" && result["retryAfter"].is_u64()
    })
    .await;
}

#[tokio::test]
async fn live_batches_take_half_of_the_slots_and_an_idle_one_frees_its_slot() {
    let server = start(&["--live-append-idle", "4s", "--max-live-appends", "2"]);
    let stream = Stream::create(server.address(), TEXT).await;
    let mut batch = LiveBatch::open(server.address()).await;
    stream.send(&LiveBatch::request()).await.expect_problem(503, "too_many_live_appends");
    stream.send(&stream.post("x").header("Stream-Append", "live")).await.expect(204);
    assert!(batch.expect_end(408, "body_timeout").await.is_empty());
    assert_eq!(batch.line().await, None);
    LiveBatch::open(server.address()).await;
}

#[tokio::test]
async fn a_shutdown_does_not_run_an_incomplete_line() {
    let server = start(&["--shutdown-timeout", "30s"]);
    let stream = Stream::create(server.address(), TEXT).await;
    let mut batch = LiveBatch::open(server.address()).await;
    batch.write(line(1, text(&stream, "1")) + line(2, text(&stream, "2")).trim_end()).await;
    assert_eq!(batch.statuses(1).await, [204]);
    let ended = tokio::task::spawn_blocking(move || server.terminate(Duration::from_secs(15)));
    assert!(batch.expect_end(503, "shutting_down").await.is_empty());
    batch.write("\n").await;
    assert_eq!(batch.line().await, None);
    assert_eq!(within("the end", ended).await.unwrap().unwrap().code(), Some(0));
}

#[tokio::test]
async fn a_request_that_asks_learns_its_port_unless_it_shows_a_proxy() {
    let server = start(&["--anonymous", "*:*"]);
    let stream = Stream::create(server.address(), TEXT).await;
    let entries = json!({ "entries": [text(&stream, "x")] }).to_string();
    let batch = Request::stream("POST", "__ds/batch").content("application/json", entries);
    let mut connection = Connection::open(server.address()).await;
    let port = connection.port();
    for request in [stream.post("x"), batch] {
        let asking = request.clone().header("Stream-Batch", "live");
        let direct = connection.send(&asking).await;
        assert_eq!(direct.header("stream-peer-port"), Some(&*port));
        for other in [
            request,
            asking.clone().header("X-Forwarded-For", "127.0.0.1"),
            asking.header("Forwarded", "proto=https"),
        ] {
            let response = connection.send(&other).await.expect(direct.status);
            assert_eq!(response.header("stream-peer-port"), None);
        }
    }
    // The head of a live batch answers too, before any byte of the body.
    let live = LiveBatch::request().header("Stream-Batch", "live");
    connection.write(&live.head("Transfer-Encoding: chunked\r\n")).await;
    let head = connection.head().await.unwrap().expect(200);
    assert_eq!(head.header("stream-peer-port"), Some(&*port));
}
