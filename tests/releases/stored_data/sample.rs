//! Streams and subscriptions of every kind, for an archive of the current build.

use serde_json::{Value, json};
use streamkeeper_testkit::{Request, Response};

use super::server::{Server, path_of};

pub(super) const SUBSCRIPTIONS: [&str; 2] = ["indexer", "named"];

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const JSON: (&str, &str) = ("Content-Type", "application/json");
/// Unusual names: in Persian, with an emoji, and with special characters of URLs and shells.
const NAMES: [&str; 8] = [
    "name/می\u{200c}روم",
    "name/👩\u{200d}👧",
    "name/été",
    "name/a b",
    "name/50%",
    "name/q?x=1#y",
    "name//double",
    "name/trail/",
];

/// The headers of the first append of a producer whose note is its id.
fn noted(id: &str) -> [(&str, &str); 5] {
    [
        TEXT,
        ("Producer-Id", id),
        ("Producer-Epoch", "1"),
        ("Producer-Seq", "0"),
        ("Producer-Note", id),
    ]
}

/// Requests to the streams of a server, each of which has to succeed.
struct Writer<'a>(&'a mut Server);

impl Writer<'_> {
    async fn send(
        &mut self,
        method: &str,
        name: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Response {
        let request = Request::new(method, path_of(name)).headers(headers).body(body);
        let answer = self.0.send(&request).await;
        assert!((200..300).contains(&answer.status), "{method} {name:?}: {answer:?}");
        answer
    }

    async fn create(&mut self, name: &str, headers: &[(&str, &str)], body: &str) {
        self.send("PUT", name, headers, body).await.expect(201);
    }

    async fn append(&mut self, name: &str, headers: &[(&str, &str)], body: &str) -> String {
        self.send("POST", name, headers, body).await.next_offset().to_string()
    }

    async fn fork(&mut self, source: &str, name: &str, offset: &str, headers: &[(&str, &str)]) {
        let source = path_of(source);
        let of = [("Stream-Forked-From", source.as_str()), ("Stream-Fork-Offset", offset)];
        self.create(name, &[&of[..], headers].concat(), "").await;
    }

    async fn subscription(&mut self, method: &str, path: &str, body: Value) -> Value {
        let answer = self
            .send(method, &format!("__ds/subscriptions/{path}"), &[JSON], &body.to_string())
            .await;
        serde_json::from_slice(&answer.body).unwrap_or_default()
    }
}

/// Writes the data that is compacted.
pub(super) async fn write(server: &mut Server) {
    let mut to = Writer(server);
    to.create("plain/a", &[TEXT], "").await;
    for number in 0..5 {
        to.append("plain/a", &[TEXT], &format!("line {number}\n")).await;
    }
    to.create("plain/empty", &[TEXT], "").await;
    to.create("bin/blob", &[("Content-Type", "application/octet-stream")], "\u{0}\r\n\u{1f}é")
        .await;
    to.create("json/orders", &[JSON], r#"[{"id":1},{"id":2,"total":1.10},"é\n",null]"#).await;
    to.create(
        "state/users",
        &[JSON],
        r#"[{"type":"user","key":"1","value":{"name":"a"},"headers":{"operation":"insert"}}]"#,
    )
    .await;
    to.create("large", &[TEXT], "").await;
    for number in 0..20 {
        to.append("large", &[TEXT], &format!("{number:04}").repeat(2500)).await;
    }
    to.create("expiry/ttl", &[TEXT, ("Stream-TTL", "86400")], "x").await;
    to.create("expiry/at", &[TEXT, ("Stream-Expires-At", "2031-01-01T00:00:00Z")], "x").await;
    to.create("closed/at-creation", &[TEXT, ("Stream-Closed", "true")], "the end").await;
    to.create("closed/later", &[TEXT], "a").await;
    to.append("closed/later", &[TEXT, ("Stream-Closed", "true")], "b").await;
    to.create("keep/messages", &[TEXT, ("Stream-Retention-Max-Messages", "3")], "").await;
    to.create("keep/age", &[TEXT, ("Stream-Retention-Max-Age", "7776000")], "young").await;
    to.create("limited", &[TEXT, ("Stream-Max-Bytes", "100")], "short").await;
    to.create("prod/a", &[JSON], "").await;
    for (id, epoch, sequence) in [("till-1", "1", "0"), ("till-2", "0", "0"), ("till-1", "3", "0")]
    {
        let producer = [("Producer-Id", id), ("Producer-Epoch", epoch), ("Producer-Seq", sequence)];
        to.append("prod/a", &[&[JSON], &producer[..]].concat(), r#"{"n":1}"#).await;
    }
    to.create("prod/noted", &[TEXT], "").await;
    to.append("prod/noted", &noted("compacted"), "a").await;
    to.create("prod/seq", &[TEXT, ("Stream-Seq", "007")], "").await;
    to.append("prod/seq", &[TEXT, ("Stream-Seq", "008")], "8").await;
    for name in NAMES {
        to.create(name, &[TEXT], name).await;
    }
    let change = |n| json!({ "type": "t", "key": "k", "value": { "n": n }, "headers": { "operation": "upsert" } });
    let changes = Value::from_iter((0..2000).map(change)).to_string();
    to.create("state/folded", &[JSON, ("Stream-Fold", "key")], &changes).await;
    to.create("erased", &[JSON], r#"["kept","secret",1]"#).await;
    to.send("PATCH", "erased", &[("Stream-Erase", "message:1")], "").await;
    to.create("docs/a", &[JSON], "[1,2]").await;
    to.create("docs/b", &[JSON], "[3]").await;
    to.create("wakes", &[JSON], "").await;
    let by_pattern = json!({ "type": "pull-wake", "pattern": "docs/**", "wake_stream": "wakes", "lease_ttl_ms": 600_000 });
    to.subscription("PUT", "indexer", by_pattern).await;
    let by_name = json!({ "type": "pull-wake", "streams": [NAMES[0], NAMES[1]], "wake_stream": "wakes", "description": "names" });
    to.subscription("PUT", "named", by_name).await;
}

/// Writes the data that stays in the journal: more data of the same streams, forks, and deleted or
/// closed streams.
pub(super) async fn write_more(server: &mut Server) {
    let mut to = Writer(server);
    to.create("fork/root", &[TEXT], "root").await;
    let middle = to.append("fork/root", &[TEXT], " and more").await;
    to.fork("fork/root", "fork/1", &middle, &[]).await;
    let end = to.append("fork/1", &[TEXT], ", its own").await;
    to.fork("fork/1", "fork/1/2", &end, &[]).await;
    to.append("fork/1/2", &[TEXT], "; and again").await;
    to.send("DELETE", "fork/root", &[], "").await;
    for number in 0..9 {
        to.append("keep/messages", &[TEXT], &format!("{number}")).await;
    }
    to.append("plain/a", &[TEXT], "later\n").await;
    to.append("json/orders", &[JSON], r#"[{"id":3}]"#).await;
    let producer =
        [JSON, ("Producer-Id", "till-1"), ("Producer-Epoch", "3"), ("Producer-Seq", "1")];
    to.append("prod/a", &producer, r#"{"n":2}"#).await;
    to.append("prod/noted", &noted("journaled"), "b").await;
    for incarnation in ["first", "second"] {
        to.create("again/x", &[TEXT], incarnation).await;
        if incarnation == "first" {
            to.send("DELETE", "again/x", &[], "").await;
        }
    }
    to.append("docs/a", &[JSON], "[4]").await;
    acknowledge(server).await;
}

/// Waits for work of a subscription, claims it, and acknowledges all of it.
async fn acknowledge(server: &mut Server) {
    let path = "/v1/stream/__ds/subscriptions/indexer";
    let claim = Request::new("POST", format!("{path}/claim")).header(JSON.0, JSON.1);
    let claim = claim.body(json!({ "worker": "recorder" }).to_string());
    let claimed: Value = loop {
        let answer = server.send(&claim).await;
        match answer.status {
            200 => break serde_json::from_slice(&answer.body).unwrap(),
            409 => tokio::task::yield_now().await,
            _ => panic!("{answer:?}"),
        }
    };
    let streams = claimed["streams"].as_array().unwrap().iter();
    let acks =
        streams.map(|stream| json!({ "stream": stream["path"], "offset": stream["tail_offset"] }));
    let ack = json!({
        "wake_id": claimed["wake_id"], "generation": claimed["generation"], "acks": acks.collect::<Vec<_>>(), "done": true,
    });
    let token = format!("Bearer {}", claimed["token"].as_str().unwrap());
    let request = Request::new("POST", format!("{path}/ack")).header("Authorization", token);
    server.send(&request.header(JSON.0, JSON.1).body(ack.to_string())).await.expect(200);
}
