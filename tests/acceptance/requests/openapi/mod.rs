//! The OpenAPI description of the stream routes: a tour uses each of its operations, parameters,
//! statuses and response headers, and the server sends nothing that it lacks.

mod document;

use std::net::SocketAddr;

use serde_json::{Value, json};
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Connection, Receiver, Request, Response, Server, eventually};

use document::{Document, Sent};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const JSON: (&str, &str) = ("Content-Type", "application/json");
const CLOSED: (&str, &str) = ("Stream-Closed", "true");
const LIVE: (&str, &str) = ("Stream-Append", "live");
const PLAIN: (&str, &str) = ("Content-Encoding", "identity");

struct Tour {
    address: SocketAddr,
    document: Document,
}

impl Tour {
    /// Sends `METHOD TARGET` and expects a status. A relative target is below the mount.
    async fn ask(
        &mut self,
        line: &str,
        headers: &[(&str, &str)],
        body: &str,
        status: u16,
    ) -> Response {
        let (method, target) = line.split_once(' ').unwrap();
        let mount = if target.starts_with('/') { "" } else { "/v1/stream/" };
        let target = &format!("{mount}{target}");
        let request = Request::new(method, target).headers(headers).body(body);
        let response = Connection::open(self.address).await.send(&request).await;
        assert_eq!(response.status, status, "{line}: {response:?}");
        self.document.check(&Sent { method, target, headers, body }, &response);
        response
    }

    async fn writes(&mut self) {
        let limits = [
            TEXT,
            ("Stream-TTL", "600"),
            ("Stream-Retention-Max-Age", "600"),
            ("Stream-Retention-Max-Messages", "100"),
            ("Stream-Retention-Max-Bytes", "1000"),
            ("Stream-Max-Bytes", "2000"),
        ];
        let created = self.ask("PUT a", &limits, "one", 201).await;
        self.ask("PUT a", &limits, "", 200).await;
        self.ask("PUT a", &[("If-None-Match", "*")], "", 412).await;
        let bound = ("Stream-Incarnation", created.header("stream-incarnation").unwrap());
        let tail = ("If-Match", created.header("stream-next-offset").unwrap());
        self.ask("POST a", &[TEXT, PLAIN, bound, tail, ("Stream-Seq", "1")], "two", 204).await;
        self.ask("POST a", &[TEXT, tail], "late", 412).await;
        for (epoch, seq, status) in
            [("1", "0", 200), ("1", "0", 204), ("1", "900", 409), ("0", "0", 403)]
        {
            let producer =
                [TEXT, ("Producer-Id", "p"), ("Producer-Epoch", epoch), ("Producer-Seq", seq)];
            self.ask("POST a", &producer, "three", status).await;
        }
        for _ in 0..2 {
            self.ask("POST a", &[TEXT, ("Idempotency-Key", "event")], "once", 204).await;
        }
        let fork = [
            ("Stream-Forked-From", "/v1/stream/a"),
            ("Stream-Fork-Offset", tail.1),
            ("Stream-Fork-Sub-Offset", "1"),
        ];
        self.ask("PUT fork", &fork, "", 201).await;
        self.ask("POST a", &[TEXT, LIVE, CLOSED], "four", 204).await;
        self.ask("POST a", &[TEXT], "five", 409).await;
        self.ask("PATCH a", &[bound, ("Stream-Earliest-Offset", "now-2")], "", 200).await;
        self.ask("GET a?offset=message:0", &[], "", 410).await;
        self.ask("HEAD a", &[], "", 200).await;
        self.ask("OPTIONS a", &[], "", 204).await;
        self.ask("DELETE a", &[bound], "", 204).await;
        self.ask("HEAD a", &[], "", 410).await;

        let table = [JSON, ("Stream-Fold", "key"), ("Stream-Expires-At", "2999-01-01T00:00:00Z")];
        self.ask("PUT table", &table, "", 201).await;
        self.ask("HEAD table", &[], "", 200).await;
    }

    async fn batch(&mut self) {
        let asks = ("Stream-Batch", "true");
        self.ask("PUT b", &[TEXT, asks], "", 201).await;
        self.ask("HEAD b", &[asks], "", 200).await;
        let by = |seq| {
            let producer = json!({ "id": "p", "epoch": 0, "seq": seq });
            json!({ "stream": "b", "contentType": "text/plain", "text": "x", "producer": producer })
        };
        let head = json!({ "stream": "b", "head": true });
        let close = json!({ "stream": "b", "close": true });
        let producer = json!({ "id": "job", "epoch": 0, "seq": 0 });
        let claim = json!({ "stream": "b", "producer": producer, "claim": true, "note": "0" });
        let body = json!({ "entries": [by(0), by(0), by(9), claim, head, close] }).to_string();
        let numbers = [("Producer-Id", "job"), ("Producer-Epoch", "0"), ("Producer-Seq", "0")];
        let claim = [("Producer-Claim", "true"), ("Producer-Note", "0"), asks];
        self.ask("POST b", &[&numbers[..], &claim].concat(), "", 204).await;
        self.ask("POST __ds/batch", &[JSON, ("Stream-Batch", "live")], &body, 200).await;
        self.ask("POST __ds/batch", &[TEXT], &body, 415).await;
        let line = format!("{}\n", json!({ "id": 1, "entries": [by(0)] }));
        let lines = ("Content-Type", "application/x-ndjson");
        self.ask("POST __ds/batch", &[lines, LIVE], &line, 200).await;
    }

    async fn reads(&mut self) {
        self.ask("PUT json", &[JSON], r#"[{"n":1},{"n":2}]"#, 201).await;
        self.ask("PATCH json?where=n=1", &[("Stream-Erase", "-1..now; filtered")], "", 200).await;
        self.ask("PATCH json", &[("Stream-Erase", "deleted")], "", 200).await;
        let page = self.ask("GET json", &[], "", 200).await;
        let tag = page.header("etag").unwrap();
        self.ask("GET json", &[("If-None-Match", tag)], "", 304).await;
        self.ask("GET json", &[("If-Match", tag)], "", 200).await;
        self.ask("GET json?offset=now-1&page-size=100&message-offsets=false", &[], "", 200).await;
        self.ask("GET json?whole-lines=true", &[], "", 200).await;
        self.ask("GET json?epochs=true", &[], "", 200).await;
        self.ask("GET json?offset=message:1", &[], "", 200).await;
        self.ask("GET json?where=n=2", &[], "", 200).await;
        self.ask("GET table?fold=key", &[], "", 200).await;
        self.ask("GET json?offset=-1&live=long-poll&cursor=1", &[], "", 200).await;
        self.ask("GET json?offset=now&live=long-poll&timeout=0", &[], "", 204).await;

        self.ask("PUT bytes", &[LIVE, CLOSED, PLAIN], "0123", 201).await;
        let end = self.ask("GET bytes?offset=-1&live=sse", &[], "", 200).await.text();
        let last = ("Last-Event-ID", last_id(&end));
        self.ask("GET bytes?offset=-1&live=sse", &[last], "", 204).await;
        let raw = self.ask("GET bytes?offset=-1&live=raw", &[], "", 200).await;
        let range = [("Range", "bytes=1-"), ("If-Range", raw.header("etag").unwrap())];
        self.ask("GET bytes?offset=-1&live=raw", &range, "", 206).await;
        self.ask("GET bytes?offset=-1&live=raw&closed=204", &[], "", 204).await;
        self.ask("GET none?offset=-1&live=raw&missing=204&keep-alive=15", &[], "", 204).await;

        self.ask("GET ?prefix=&after=a&limit=1", &[], "", 200).await;
        self.ask("GET x/?list=true&prefix=&after=a&limit=1", &[], "", 200).await;
        self.ask("PUT folder%2Fclosed", &[CLOSED], "", 201).await;
        let follow = "GET folder/?list=true&live=sse&offset=-1&stream=closed";
        let end = self.ask(follow, &[], "", 200).await.text();
        self.ask(follow, &[("Last-Event-ID", last_id(&end))], "", 204).await;
        let below = [("Stream-Erase", "deleted-below")];
        self.ask("PATCH folder/", &below, "", 200).await;
        self.ask("PATCH folder/?progress=true", &below, "", 202).await;
        self.ask("GET ?limit=0", &[], "", 400).await;
        let deleted = [("Stream-Erase", "deleted")];
        self.ask("PATCH ?prefix=none/", &deleted, "", 200).await;
        self.ask("PATCH ?all=true&progress=true", &deleted, "", 202).await;
        let end = self.ask("GET ?live=sse&offset=-1&stream=bytes", &[], "", 200).await.text();
        let last = ("Last-Event-ID", last_id(&end));
        self.ask("GET ?live=sse&offset=-1&stream=bytes", &[last], "", 204).await;
        for path in ["/healthz", "/readyz", "__ds/jwks.json"] {
            self.ask(&format!("GET {path}"), &[], "", 200).await;
        }
    }

    async fn subscriptions(&mut self) {
        let at = "__ds/subscriptions/s";
        let config =
            r#"{"type":"pull-wake","pattern":"x/*","wake_stream":"json","lease_ttl_ms":600000}"#;
        self.ask(&format!("PUT {at}"), &[], config, 201).await;
        self.ask(&format!("PUT {at}"), &[], config, 200).await;
        self.ask("GET __ds/subscriptions?prefix=&after=a&limit=1", &[], "", 200).await;
        self.ask(&format!("POST {at}/streams"), &[], r#"{"streams":["job","z"]}"#, 204).await;
        self.ask(&format!("GET {at}?after=a&limit=1"), &[], "", 200).await;
        self.ask("PUT job", &[TEXT], "work", 201).await;
        // The subscription learns of the append after its response.
        let wakes = Request::new("GET", "/v1/stream/json");
        eventually("the wake event is written", async || {
            Connection::open(self.address)
                .await
                .send(&wakes)
                .await
                .text()
                .contains("subscription_id")
        })
        .await;

        let claim = format!("POST {at}/claim");
        let lease = body(&self.ask(&claim, &[], r#"{"worker":"one"}"#, 200).await);
        self.ask(&claim, &[], r#"{"worker":"two"}"#, 409).await;
        let token = format!("Bearer {}", lease["token"].as_str().unwrap());
        let token = [("Authorization", token.as_str())];
        let wake = json!({ "wake_id": lease["wake_id"], "generation": lease["generation"] });
        let mut ack = wake.clone();
        ack["acks"] = json!([{ "stream": "job", "offset": lease["streams"][0]["tail_offset"] }]);
        ack["done"] = json!(false);
        self.ask(&format!("POST {at}/ack"), &token, &ack.to_string(), 200).await;
        self.ask(&format!("POST {at}/release"), &token, &wake.to_string(), 204).await;
        self.holds(at).await;
        self.backlog(at).await;
        self.ask(&format!("DELETE {at}/streams/z"), &[], "", 204).await;
        self.ask(&format!("DELETE {at}"), &[], "", 204).await;
        self.ask(&format!("GET {at}"), &[], "", 404).await;
    }

    async fn holds(&mut self, at: &str) {
        let work = format!("POST {at}/work");
        self.ask("POST job", &[TEXT], "more", 204).await;
        let mut request = json!({
            "worker": "w", "seq": 2, "capacity": 1, "after": 0, "wait": true, "lease_ms": 600_000,
            "retry_pause_ms": 0, "exclusive": false, "page_size": 1,
        });
        let hold =
            body(&self.ask(&work, &[], &request.to_string(), 200).await)["granted"][0].take();
        request["results"] = json!([{ "fence": hold["fence"], "error": "failed" }]);
        self.ask(&work, &[], &request.to_string(), 200).await;
        self.ask(&work, &[], r#"{"worker":"w","seq":1,"capacity":1}"#, 409).await;

        let idle = |wait| json!({ "worker": "idle", "seq": 1, "capacity": 0, "wait": wait, "lease_ms": 600_000 });
        self.ask(&work, &[], &idle(false).to_string(), 200).await;
        let next = Request::stream("POST", &format!("{at}/work")).body(idle(false).to_string());
        let mut connection = Connection::open(self.address).await;
        let replace = eventually("the request is replaced", async || {
            connection.send(&next).await;
            false
        });
        let waiting = idle(true).to_string();
        tokio::select! {
            _ = self.ask(&work, &[], &waiting, 204) => {}
            () = replace => {}
        }
    }

    async fn backlog(&mut self, at: &str) {
        let page = format!("GET {at}/backlog?stream=job&after=0.a&limit=1");
        let from = body(&self.ask(&page, &[], "", 200).await)["streams"][0]["acked_offset"].take();
        let retry = json!({ "stream": "job", "from": from, "to": from });
        self.ask(&format!("POST {at}/seek"), &[], &retry.to_string(), 204).await;
        self.ask(&format!("DELETE {at}?keep=pending"), &[], "", 409).await;
    }

    async fn callback(&mut self) {
        let mut receiver = Receiver::start().await;
        let config = json!({
            "type": "webhook",
            "streams": ["mail"],
            "webhook": { "url": receiver.url() },
            "lease_ttl_ms": 600_000,
            "description": "sends mail",
        });
        self.ask("PUT __ds/subscriptions/w", &[], &config.to_string(), 201).await;
        self.ask("PUT mail", &[TEXT], "work", 201).await;
        let wake = receiver.wake().await;
        let token = format!("Bearer {}", wake.text("callback_token"));
        let done = json!({ "wake_id": wake.body["wake_id"], "generation": wake.body["generation"], "done": true });
        let line = "POST __ds/subscriptions/w/callback";
        let token = [("Authorization", &*token)];
        self.ask(line, &token, &done.to_string(), 200).await;
        self.ask(line, &token, &done.to_string(), 409).await;
    }
}

/// The id of the last server-sent event.
fn last_id(events: &str) -> &str {
    events.lines().rev().find_map(|line| line.strip_prefix("id:")).unwrap().trim()
}

async fn served_document(server: &Server) -> Value {
    eventually("the admin address is logged", async || server.log().contains("/observer/")).await;
    let log = server.log();
    let admin = log.split("operators at http://").nth(1).and_then(|url| url.split('/').next());
    let mut connection = Connection::open(admin.unwrap().parse().unwrap()).await;
    let request = Request::new("GET", "/v1/admin/openapi-streams.json");
    body(&connection.send(&request).await.expect(200))
}

#[tokio::test]
async fn the_description_and_the_server_agree() {
    let rule = "--retention-rule=max-age=1d,delete-after=1d:*";
    let server = start(&["--admin-listen", "127.0.0.1:0", "--webhook-allow-localhost", rule]);
    let document = Document::new(served_document(&server).await);
    let mut tour = Tour { address: server.address(), document };
    tour.writes().await;
    tour.batch().await;
    tour.reads().await;
    tour.subscriptions().await;
    tour.callback().await;
    let Document { differences, unused, .. } = tour.document;
    assert!(differences.is_empty(), "the description differs: {differences:#?}");
    assert!(unused.is_empty(), "the tour does not use: {unused:#?}");
}

/// The tour alone would miss a new header that it does not provoke.
#[test]
fn every_header_of_the_protocol_is_described() {
    let document = include_str!("../../../../crates/server/src/operators/api/openapi-streams.json");
    let document = document.to_lowercase();
    let literals = include_str!("../../../../crates/protocol/src/header_name.rs").split('"');
    let is_header = |text: &&str| text.starts_with("stream-") || text.starts_with("producer-");
    let headers: Vec<_> = literals.filter(is_header).filter(|name| !name.ends_with('-')).collect();
    assert!(headers.len() > 25, "only {headers:?} were found");
    for header in headers {
        assert!(document.contains(&format!("\"{header}\"")), "{header} is not described");
    }
}
