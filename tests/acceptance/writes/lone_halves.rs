//! Half of a surrogate pair is stored as `\ufffd`, however it is written to a JSON stream.

use serde_json::json;
use streamkeeper::{AppendRequest, CreateRequest, Streamkeeper};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Connection, Request, Stream};

const JSON: &str = "application/json";
const SENT: &str = r#"{"a\ud83d":"\ude00\uD83D\ud83d\ude00 \\ud83d \ud83d\u0041"}"#;
const STORED: &str = r#"{"a\ufffd":"\ufffd\ufffd\ud83d\ude00 \\ud83d \ufffd\u0041"}"#;

fn stored(times: usize) -> String {
    format!("[{}]", vec![STORED; times].join(","))
}

#[tokio::test]
async fn a_creation_an_append_and_a_producer_store_the_replacement() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::fresh(server.address(), JSON);
    stream.send(&stream.put().body(SENT)).await.expect(201);
    stream.append(SENT).await;
    stream.send(&stream.post(SENT).producer("p", 0, 0)).await.expect(200);
    // The server scans a body of this size in several steps.
    stream.append(format!("[{}]", vec![SENT; 5000].join(", "))).await;
    assert!(stream.text().await == stored(5003));
}

#[tokio::test]
async fn a_pair_remains_whole_wherever_a_chunk_ends() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), JSON).await;
    let line = format!("{SENT}\n");
    for request in [stream.post(""), stream.post("").header("Stream-Append", "live")] {
        for at in 1..line.len() {
            let (first, second) = line.as_bytes().split_at(at);
            let mut connection = Connection::open(server.address()).await;
            connection.write(&request.encode_chunked(&[first, second])).await;
            connection.response("POST").await.expect(204);
        }
    }
    assert_eq!(stream.text().await, stored(2 * SENT.len()));
}

#[tokio::test]
async fn other_content_types_keep_their_bytes() {
    let server = Shared::with(LONG_TIMEOUTS);
    for content_type in ["text/plain", "application/x-ndjson", "application/ld+json"] {
        let stream = Stream::create(server.address(), content_type).await;
        stream.append(SENT).await;
        assert_eq!(stream.text().await, SENT);
    }
}

#[tokio::test]
async fn a_half_in_one_entry_fails_no_entry_of_a_batch() {
    let server = Shared::with(LONG_TIMEOUTS);
    let values = Stream::create(server.address(), JSON).await;
    let words = Stream::create(server.address(), "text/plain").await;
    let entries = [(&values, SENT), (&values, "\"HALF\""), (&words, SENT), (&words, "HALF")];
    let entries = entries.map(|(stream, text)| {
        let name = &stream.path[MOUNT.len() + 1..];
        json!({ "stream": name, "contentType": stream.content_type, "text": text })
    });
    let batch = json!({ "entries": entries }).to_string().replace("HALF", r"\ud83d");
    values.send(&Request::stream("POST", "__ds/batch").content(JSON, batch)).await.expect(200);
    assert_eq!(values.text().await, format!("[{STORED},\"\u{fffd}\"]"));
    assert_eq!(words.text().await, format!("{SENT}\u{fffd}"));
}

#[tokio::test]
async fn a_filter_finds_a_value_as_it_was_written() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), JSON).await;
    stream.append(r#"[{"name":"a"},{"name":"a\ud83d"}]"#).await;
    let found = stream.read("where=name=%22a%5Cud83d%22").await.expect(200);
    assert_eq!(found.text(), r#"[{"name":"a\ufffd"}]"#);
}

#[tokio::test]
async fn the_description_of_a_subscription_may_contain_a_half() {
    let server = Shared::with(LONG_TIMEOUTS);
    let wakes = Stream::create(server.address(), JSON).await;
    let name = &wakes.path[MOUNT.len() + 1..];
    let settings = format!(
        r#"{{"type":"pull-wake","wake_stream":"{name}","pattern":"halves/*","description":"a\ud83d"}}"#
    );
    let request = Request::stream("PUT", "__ds/subscriptions/halves").content(JSON, settings);
    assert_eq!(body(&wakes.send(&request).await.expect(201))["description"], "a\u{fffd}");
}

#[tokio::test]
async fn the_embedding_api_stores_the_replacement() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("a", CreateRequest::json()).await.unwrap();
    keeper.append("a", AppendRequest::json(SENT)).await.unwrap();
    let loaded = keeper.load::<serde_json::Value>("a").await.unwrap();
    assert_eq!(loaded.items, [STORED.parse::<serde_json::Value>().unwrap()]);
}
