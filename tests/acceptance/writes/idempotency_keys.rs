//! `Idempotency-Key`: a stream stores the first append with a key, and no request ignores one.

use futures::future::join_all;
use serde_json::json;
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::{Request, Response, Stream};

const TEXT: &str = "text/plain";
const KEY: &str = "Idempotency-Key";
const INVALID: &str = "invalid_idempotency_key";

/// Sends an append that must succeed, and returns whether it was a repeat.
async fn is_repeat(stream: &Stream, request: Request, key: &str) -> bool {
    is_replayed(&stream.send(&request.header(KEY, key)).await.expect(204))
}

fn is_replayed(response: &Response) -> bool {
    response.header("idempotent-replayed") == Some("true")
}

#[tokio::test]
async fn concurrent_appends_with_one_key_store_one_message_and_all_succeed() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    let extensions = stream.head().await;
    assert!(extensions.header("stream-extensions").unwrap().contains("idempotency-key"));
    let request = stream.post("once").header(KEY, "event");
    let responses = join_all((0..8).map(|_| stream.send(&request))).await;
    assert_eq!(responses.iter().filter(|response| !is_replayed(response)).count(), 1);
    let tail = stream.tail().await;
    for response in responses {
        assert_eq!(response.header("producer-epoch"), None);
        assert_eq!(response.expect(204).next_offset(), tail);
    }
    assert_eq!(stream.text().await, "once");
}

#[tokio::test]
async fn a_repeat_precedes_every_condition_and_a_refusal_does_not_use_up_the_key() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    let start = stream.tail().await;
    let conditional = |text| stream.post(text).header("If-Match", &start).header("Stream-Seq", "1");
    assert!(!is_repeat(&stream, conditional("a"), "first").await);
    assert!(is_repeat(&stream, conditional("other").closing(), "\"first\"").await);
    stream.send(&conditional("b").header(KEY, "First")).await.expect_problem(412, "tail_mismatch");
    assert!(!is_repeat(&stream, stream.post("b").closing(), "First").await);

    let late = stream.send(&stream.post("a").header(KEY, "first")).await.expect(204);
    assert!(is_replayed(&late) && late.closed());
    assert_eq!(late.next_offset(), stream.tail().await);
    stream.send(&stream.post("c").header(KEY, "new")).await.expect_problem(409, "stream_closed");
    assert_eq!(stream.text().await, "ab");
}

#[tokio::test]
async fn a_key_outlives_trims_and_erasures_but_not_its_stream() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    let key = &"! ~x".repeat(64);
    assert!(!is_repeat(&stream, stream.post("line\n"), key).await);
    for change in [("Stream-Erase", "message:0"), ("Stream-Earliest-Offset", "now")] {
        stream.send(&Request::new("PATCH", &stream.path).headers(&[change])).await.expect(200);
        assert!(is_repeat(&stream, stream.post("line\n"), key).await);
    }
    let fork = Stream::fresh(server.address(), TEXT);
    for _ in 0..2 {
        fork.send(&fork.put_fork(&stream)).await.expect(201);
        assert!(!is_repeat(&fork, fork.post("line\n"), key).await);
        fork.delete().await.expect(204);
    }
}

#[tokio::test]
async fn a_request_that_cannot_honour_a_key_is_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    let missing = Stream::fresh(server.address(), TEXT);
    let live = ("Stream-Append", "live");
    let name = stream.path.rsplit('/').next().unwrap();
    let entries = json!({ "entries": [{ "stream": name, "contentType": TEXT, "text": "x" }] });
    let batch = || Request::stream("POST", "__ds/batch");
    for request in [
        missing.put(),
        missing.put().body("x").headers(&[live]),
        stream.post(""),
        stream.post("x").headers(&[live]),
        stream.post("x").producer("p", 0, 0),
        stream.post("x").note("1"),
        stream.post_claim("p", 0, 0),
        stream.post_close(),
        batch().content("application/json", entries.to_string()),
        batch().content("application/x-ndjson", "").headers(&[live]),
        Request::stream("POST", "__ds/subscriptions/s/claim").content("application/json", "{}"),
        Request::new("PATCH", &stream.path).header("Stream-Earliest-Offset", "now"),
        Request::new("DELETE", &stream.path),
    ] {
        stream.send(&request.header(KEY, "event")).await.expect_problem(400, INVALID);
    }
    stream.send(&stream.get("").header(KEY, "event")).await.expect(200);
    for key in ["", "\"\"", "é", "a\tb", &"x".repeat(257)] {
        stream.send(&stream.post("x").header(KEY, key)).await.expect_problem(400, INVALID);
    }
    let twice = stream.post("x").header(KEY, "a").header(KEY, "b");
    stream.send(&twice).await.expect_problem(400, "repeated_header");
    let reserved = format!("sk-key-{:032x}", 1);
    for (epoch, seq) in [(1, 0), (0, 1)] {
        let request = stream.post("x").producer(&reserved, epoch, seq);
        stream.send(&request).await.expect_problem(400, INVALID);
    }
    missing.head().await.expect(404);
    assert!(!is_repeat(&stream, stream.post("first"), "event").await);
    assert_eq!(stream.text().await, "first");
}
