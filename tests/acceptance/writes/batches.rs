//! Batch requests: each entry is an ordinary append, with its own result.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper::SystemConfig;
use streamkeeper::server::ServerExt;
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::stream::{MOUNT, answer, in_background};
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Connection, Request, Response, Stream, eventually};
use streamkeeper_testkit_embedded::faulty::Pace;
use streamkeeper_testkit_http::Setup;

const PATH: &str = "/v1/stream/__ds/batch";

fn post(body: impl Into<Vec<u8>>) -> Request {
    Request::new("POST", PATH).header("Content-Type", "application/json").body(body)
}

fn batch(entries: &[Value]) -> Request {
    post(json!({ "entries": entries }).to_string())
}

fn entry(stream: &Stream, mut members: Value) -> Value {
    members["stream"] = stream.path[MOUNT.len() + 1..].into();
    if members.get("text").or(members.get("base64")).is_some() {
        members["contentType"] = stream.content_type.as_str().into();
    }
    members
}

fn text(stream: &Stream, text: &str) -> Value {
    entry(stream, json!({ "text": text }))
}

fn results(response: Response) -> Vec<Value> {
    body(&response.expect(200))["results"].as_array().unwrap().clone()
}

async fn send(address: SocketAddr, entries: &[Value]) -> Vec<Value> {
    results(Connection::open(address).await.send(&batch(entries)).await)
}

fn statuses(results: &[Value]) -> Vec<u64> {
    results.iter().map(|result| result["status"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn each_entry_gets_the_result_of_its_single_request() {
    let server = Setup::default().start().await;
    let a = Stream::create(server.address, "application/octet-stream").await;
    let b = Stream::create(server.address, "application/json").await;
    let own = a.head().await;
    let other = b.head().await;
    let own = own.header("stream-incarnation");
    let other = other.header("stream-incarnation");
    let start = a.tail().await.to_string();
    let by = |epoch, seq| {
        entry(&a, json!({ "text": "p", "producer": { "id": "p", "epoch": epoch, "seq": seq } }))
    };
    let ok = |status| json!({ "status": status });
    let no = |status, code| json!({ "status": status, "code": code });
    let table = [
        (entry(&a, json!({ "base64": "/wA=", "ifMatch": start, "seq": "2" })), ok(204)),
        (text(&b, "[1,2]"), ok(204)),
        (text(&b, "[3"), no(400, "invalid_json")),
        (by(1, 0), json!({ "status": 200, "incarnation": own })),
        (by(1, 0), json!({ "status": 204, "producerSeq": 0 })),
        (by(0, 0), json!({ "code": "stale_epoch", "producerEpoch": 1 })),
        (by(1, 5), json!({ "code": "sequence_gap", "expectedSeq": 1, "receivedSeq": 5 })),
        (entry(&a, json!({ "text": "x", "ifMatch": start })), no(412, "tail_mismatch")),
        (entry(&a, json!({ "text": "x", "seq": "1" })), no(409, "seq_regression")),
        (entry(&a, json!({ "text": "x", "seq": "3\n" })), no(400, "invalid_entry")),
        (entry(&a, json!({ "text": "x", "incarnation": other })), no(412, "stream_replaced")),
        (entry(&a, json!({ "head": true, "incarnation": other })), no(412, "stream_replaced")),
        (entry(&a, json!({})), no(400, "empty_body")),
        (entry(&a, json!({ "text": "é", "close": true, "incarnation": own })), ok(204)),
        (entry(&a, json!({ "head": true })), json!({ "closed": true, "incarnation": own })),
        (text(&a, "x"), json!({ "code": "stream_closed", "closed": true })),
        (json!({ "stream": "none", "head": true }), no(404, "stream_not_found")),
        (json!({ "stream": "a/../b", "close": true }), no(400, "invalid_stream_name")),
        (json!({ "stream": "__ds/batch", "close": true }), no(404, "reserved_name")),
        (json!({ "stream": "", "close": true }), no(404, "stream_name_missing")),
    ];
    let results = send(server.address, &table.clone().map(|(entry, _)| entry)).await;
    assert_eq!(results.len(), table.len());
    for ((entry, expected), result) in table.iter().zip(&results) {
        for (name, value) in expected.as_object().unwrap() {
            assert_eq!(result[name], *value, "{entry}: {result}");
        }
    }
    assert_eq!(results[1]["offset"], b.tail().await.to_string());
    assert_eq!((a.bytes().await, b.text().await), (b"\xff\0p\xc3\xa9".into(), "[1,2]".into()));
}

#[tokio::test]
async fn a_malformed_or_oversized_batch_stores_nothing() {
    let server = Setup::default().start().await;
    let a = Stream::create(server.address, "text/plain").await;
    let good = || batch(&[text(&a, "x")]);
    let with = |members| batch(&[text(&a, "x"), entry(&a, members)]);
    for request in [
        with(json!({ "text": "x", "ifmatch": "0" })),
        with(json!({ "text": "x", "base64": "eA==" })),
        with(json!({ "base64": "!" })),
        with(json!({ "text": 1 })),
        with(json!({ "head": true, "close": true })),
        with(json!({ "close": true, "producer": { "id": "p" } })),
        post(r#"{"entries":[{"stream":"a","text":"\ud80"}]}"#),
        post(""),
        post(json!([[text(&a, "x")]]).to_string()),
        batch(&[json!(["a", "text/plain", "x", null, null, null, null, null])]),
        with(json!({ "text": "x", "producer": ["p", 0, 0] })),
        good().header("Stream-Closed", "true"),
        good().producer("p", 0, 0),
    ] {
        a.send(&request).await.expect_problem(400, "invalid_batch");
    }
    let refusal = body(&a.send(&with(json!({ "text": "x", "seq": 5 }))).await);
    assert!(refusal["detail"].as_str().unwrap().contains("entries[1].seq"), "{refusal}");
    a.send(&good().header("If-Match", "*")).await.expect_problem(400, "unsupported_condition");
    a.send(&Request::new("GET", PATH)).await.expect_problem(405, "method_not_allowed");
    let form = Request::new("POST", PATH).header("Content-Type", "text/plain");
    let form = form.body(json!({ "entries": [text(&a, "x")] }).to_string());
    a.send(&form).await.expect_problem(415, "batch_not_json");
    for count in [1001, 1500] {
        a.send(&batch(&vec![text(&a, "x"); count])).await.expect_problem(413, "too_many_entries");
    }
    assert!(send(server.address, &[]).await.is_empty());
    assert_eq!(a.text().await, "");
}

#[tokio::test]
async fn all_entries_wait_for_the_disk_together_in_order_and_without_a_limit() {
    let server = Setup::default().start().await;
    let a = Stream::create(server.address, "text/plain").await;
    let b = Stream::create(server.address, "text/plain").await;
    let numbers: Vec<_> = (0..500).map(|number| format!("{number},")).collect();
    let entries: Vec<_> = numbers.iter().flat_map(|one| [text(&a, one), text(&b, one)]).collect();
    server.storage.pace(Pace::OnCommand);
    let waiting = in_background(server.address, batch(&entries)).await;
    server.storage.until_held(&a.path, 500).await;
    server.storage.until_held(&b.path, 500).await;
    tokio::time::sleep(Duration::from_millis(1200)).await;
    assert!(!waiting.is_finished(), "success means durable");
    server.storage.release_all();
    assert_eq!(statuses(&results(answer(waiting).await)), [204; 1000]);
    assert_eq!([a.text().await, b.text().await], [numbers.concat(), numbers.concat()]);
}

#[tokio::test]
async fn a_stream_that_does_not_start_fails_only_its_own_entries() {
    let server = Setup::default().start().await;
    let running = Stream::create(server.address, "text/plain").await;
    let slow = Stream::fresh(server.address, "text/plain");
    let entries = [text(&slow, "1"), text(&running, "x"), text(&slow, "2")];
    let held = server.storage.hold_loads().await;
    let results = send(server.address, &entries).await;
    assert_eq!(statuses(&results), [503, 204, 503]);
    assert_eq!((&results[0]["code"], &results[0]["retryAfter"]), (&json!("restarting"), &json!(1)));
    drop(held);
    slow.send(&slow.put()).await.expect(201);
    assert_eq!(statuses(&send(server.address, &entries).await), [204; 3]);
    assert_eq!(slow.text().await, "12");
}

#[tokio::test]
async fn no_entry_overtakes_one_that_found_no_memory() {
    let config = SystemConfig::default;
    for config in [config().pending_bytes(24_000), config().pending_bytes_per_stream(24_000)] {
        let server = Setup { config, ..Setup::default() }.start().await;
        let a = Stream::create(server.address, "text/plain").await;
        let b = Stream::create(server.address, "text/plain").await;
        let large = text(&a, &"x".repeat(21_000));
        let entries = [text(&a, "1"), text(&a, "2"), large, text(&a, "4"), text(&b, "1")];
        assert_eq!(statuses(&send(server.address, &entries).await), [204, 204, 503, 503, 204]);
        assert_eq!(a.text().await, "12");
        eventually("the memory is free", async || server.keeper.pending_bytes() == 0).await;
    }
}

#[tokio::test]
async fn each_entry_counts_for_the_rates() {
    let bytes = ["--max-append-rate", "64KiB", "--max-body", "64KiB"];
    for flags in [&["--max-request-rate", "5"][..], &bytes] {
        let server = start(flags);
        let a = Stream::create(server.address(), "text/plain").await;
        let entries = vec![text(&a, &"x".repeat(1000)); 50];
        eventually("a batch is limited", async || {
            let response = a.send(&batch(&entries)).await;
            let statuses = statuses(&results(response));
            assert!(statuses.is_sorted(), "{statuses:?}");
            statuses.contains(&429)
        })
        .await;
    }
}

#[tokio::test]
async fn put_and_head_offer_the_name_unless_batches_are_off() {
    const NAME: &str = "a%20b/%C3%A9%3F/__ds/batch";
    for (flags, offered) in [(&[][..], Some(NAME)), (&["--confined"], None)] {
        let server = start(flags);
        let a = Stream::at(server.address(), format!("{MOUNT}/{NAME}"), "text/plain");
        for request in [a.put(), Request::new("HEAD", &a.path)] {
            let asked = a.send(&request.clone().header("Stream-Batch", "true")).await;
            assert_eq!(asked.header("stream-batch-name"), offered);
            assert_eq!(a.send(&request).await.header("stream-batch-name"), None);
        }
        a.append("1").await;
        let unescaped = json!({ "stream": "a b/é?/__ds/batch", "close": true });
        let response = a.send(&batch(&[text(&a, "2"), unescaped])).await;
        if offered.is_some() {
            assert_eq!((statuses(&results(response)), a.text().await), (vec![204; 2], "12".into()));
        } else {
            response.expect_problem(403, "confined_to_path");
        }
    }
}

#[tokio::test]
async fn text_is_refused_where_readers_expect_another_charset() {
    let server = Setup::default().start().await;
    let latin = Stream::create(server.address, "text/plain; charset=iso-8859-1").await;
    let wide = Stream::create(server.address, "text/plain; charset=UTF-16LE").await;
    let encoded = entry(&latin, json!({ "base64": "6Q==" }));
    let entries = [text(&latin, "caf"), text(&latin, "é"), encoded, text(&wide, "a")];
    assert_eq!(statuses(&send(server.address, &entries).await), [204, 400, 204, 400]);
    assert_eq!(latin.bytes().await, b"caf\xe9");
}

#[tokio::test]
async fn entries_that_store_nothing_leave_the_quota_to_others() {
    let server = start(&["--quota", "bytes=1000:test/"]);
    let address = server.address();
    let mut entries = Vec::new();
    for _ in 0..6 {
        entries.push(text(&Stream::fresh(address, "text/plain"), &"x".repeat(500)));
    }
    entries.push(text(&Stream::create(address, "text/plain").await, &"x".repeat(500)));
    assert_eq!(statuses(&send(address, &entries).await), [404, 404, 404, 404, 404, 404, 204]);
}

#[tokio::test]
async fn refused_entries_leave_the_quota_to_later_entries_of_their_stream() {
    let server = start(&["--quota", "bytes=1000:test/"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let fitting = text(&stream, &"x".repeat(600));
    let mut refused = fitting.clone();
    refused["contentType"] = "image/png".into();
    let mut entries = vec![refused; 4];
    entries.push(fitting);
    assert_eq!(statuses(&send(stream.address, &entries).await), [409, 409, 409, 409, 204]);
}

#[tokio::test]
async fn a_failed_entry_has_the_id_of_its_line_in_the_log() {
    let server = start(&["--max-stream-bytes", "5"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let result = send(stream.address, &[text(&stream, "too long")]).await.remove(0);
    let id = result["requestId"].as_str().expect("an id");
    let name = &stream.path[MOUNT.len() + 1..];
    let is_logged = |line: &str| line.contains(id) && line.contains(name);
    eventually("the log names the stream", async || server.log().lines().any(is_logged)).await;
}
