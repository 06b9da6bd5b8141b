//! Many streams on one connection: joining, ending, and continuing after an event.

mod finished;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper::{AppendRequest, CreateRequest};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared, start};
use streamkeeper_testkit::stream::{MOUNT, fresh_name, offset};
use streamkeeper_testkit::{
    Connection, EventReader, NatsServers, OffsetToken, Request, Server, Stream, eventually, spawn,
};
use streamkeeper_testkit_http::Setup;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// A reader of many streams, like an `EventSource`.
struct Reader {
    events: EventReader,
    /// The id of the last event.
    id: String,
}

fn request(query: &str, last_event_id: &str) -> Request {
    let request = Request::new("GET", format!("{MOUNT}?live=sse&{query}"));
    match last_event_id {
        "" => request,
        id => request.header("Last-Event-ID", id),
    }
}

impl Reader {
    /// Connects; the server knows the streams when this returns.
    async fn open(address: SocketAddr, query: &str, last_event_id: &str) -> Self {
        let mut connection = Connection::open(address).await;
        connection.write(&request(query, last_event_id).encode()).await;
        let events = EventReader::begin(connection).await;
        assert_eq!(events.head.status, 200, "{}", events.head.text());
        Self { events, id: last_event_id.to_owned() }
    }

    /// The next event; `None` at the end of the connection.
    async fn event(&mut self) -> Option<Value> {
        let event = timeout(Duration::from_secs(20), self.events.next());
        let event = event.await.expect("an event arrives")?;
        assert_eq!(event.name, "", "a browser calls `onmessage`");
        self.id = event.id;
        Some(serde_json::from_str(&event.data).unwrap())
    }

    /// The updates until the reader has everything.
    async fn updates(&mut self) -> Vec<Value> {
        let mut updates = Vec::new();
        loop {
            let event = self.event().await.expect("the connection stays open");
            updates.extend(event["updates"].as_array().unwrap().clone());
            if event["upToDate"] == true {
                return updates;
            }
        }
    }

    /// The updates of the next event that has any.
    async fn next(&mut self) -> Vec<Value> {
        loop {
            let updates = self.updates().await;
            if !updates.is_empty() {
                return updates;
            }
        }
    }

    async fn rest(mut self) -> Vec<Value> {
        let mut updates = Vec::new();
        while let Some(event) = self.event().await {
            updates.extend(event["updates"].as_array().unwrap().clone());
        }
        updates
    }
}

fn stream(address: SocketAddr, name: &str, content_type: &str) -> Stream {
    Stream::at(address, format!("{MOUNT}/{name}"), content_type)
}

async fn create(address: SocketAddr, name: &str) -> Stream {
    let stream = stream(address, name, "text/plain");
    stream.send(&stream.put()).await.expect(201);
    stream
}

/// An update without its offset, whose digits differ.
fn plain(mut update: Value) -> Value {
    update.as_object_mut().unwrap().remove("offset");
    update
}

#[tokio::test]
async fn a_prefix_and_names_select_the_streams() {
    let server = Shared::with(LONG_TIMEOUTS);
    let address = server.address();
    let base = fresh_name();
    for (name, content_type, body) in [
        ("chat/1", "application/json", &b"[{\"a\": 1}, [2]]"[..]),
        ("chat/2", "text/plain", b"one\n\"two\""),
        ("chat/3", "application/octet-stream", b"\xff\0"),
        ("other", "text/plain", b"x"),
    ] {
        let stream = stream(address, &format!("{base}/{name}"), content_type);
        stream.send(&stream.put().body(body)).await.expect(201);
    }
    let mut reader = Reader::open(address, &format!("offset=-1&prefix={base}/chat/"), "").await;
    assert_eq!(reader.events.head.header("content-type"), Some("text/event-stream"));
    assert_eq!(reader.events.head.header("cache-control"), Some("no-cache, no-transform"));
    let updates: Vec<Value> = reader.updates().await.into_iter().map(plain).collect();
    let name = |name: &str| format!("{base}/{name}");
    let chats = [
        json!({ "stream": name("chat/1"), "messages": [{ "a": 1 }, [2]] }),
        json!({ "stream": name("chat/2"), "text": "one\n\"two\"" }),
        json!({ "stream": name("chat/3"), "base64": "/wA=" }),
    ];
    assert_eq!(updates, chats);

    let query = format!("offset=-1&stream={base}%2Fother&stream={base}/chat/2&stream={base}/none");
    let mut reader = Reader::open(address, &query, "").await;
    let updates = reader.updates().await;
    assert_eq!(updates[0], json!({ "stream": name("none"), "status": "missing" }));
    assert_eq!(updates.len(), 3);
    let other = stream(address, &name("other"), "text/plain");
    let end = other.append("yz").await;
    let update = json!({ "stream": name("other"), "offset": &*end, "text": "yz" });
    assert_eq!(reader.next().await, [update]);
}

#[tokio::test]
async fn the_offset_is_for_streams_that_exist() {
    let server = Setup::default().start().await;
    let old = create(server.address, "a").await;
    old.append("one").await;
    old.append("two").await;
    let mut now = Reader::open(server.address, "offset=now", "").await;
    let mut last = Reader::open(server.address, "offset=now-1", "").await;
    assert_eq!(now.updates().await, Vec::<Value>::new());
    assert_eq!(last.updates().await[0]["text"], "two");
    let new = stream(server.address, "b/c", "text/plain");
    new.send(&new.put().body("new")).await.expect(201);
    for reader in [&mut now, &mut last] {
        assert_eq!(plain(reader.next().await.remove(0)), json!({ "stream": "b/c", "text": "new" }));
    }
    old.append("three").await;
    assert_eq!(now.next().await[0]["text"], "three");
}

#[tokio::test]
async fn the_end_of_a_stream_does_not_end_the_others() {
    let server = Setup::default().start().await;
    let closed = create(server.address, "closed").await;
    let deleted = create(server.address, "deleted").await;
    let kept = create(server.address, "kept").await;
    let mut reader = Reader::open(server.address, "offset=now", "").await;
    reader.updates().await;
    closed.append_and_close("bye").await;
    let update = reader.next().await.remove(0);
    assert_eq!(plain(update), json!({ "stream": "closed", "text": "bye", "status": "closed" }));
    deleted.delete().await.expect(204);
    assert_eq!(reader.next().await, [json!({ "stream": "deleted", "status": "deleted" })]);
    deleted.send(&deleted.put().body("again")).await.expect(201);
    assert_eq!(reader.next().await[0]["text"], "again");
    kept.append("on").await;
    assert_eq!(reader.next().await[0]["stream"], "kept");
    // The next connection does not repeat that the stream is closed.
    let mut next = Reader::open(server.address, "offset=now", &reader.id).await;
    assert_eq!(next.updates().await, Vec::<Value>::new());
}

#[tokio::test]
async fn a_long_history_does_not_delay_other_streams() {
    let server = Setup::default().start().await;
    let long = create(server.address, "long").await;
    for _ in 0..40 {
        long.append("x".repeat(50_000)).await;
    }
    create(server.address, "short").await.append("hello").await;
    let mut reader = Reader::open(server.address, "offset=-1", "").await;
    let mut received = 0;
    let mut seen_at = None;
    while received < 2_000_000 {
        for update in reader.event().await.unwrap()["updates"].as_array().unwrap() {
            match update["text"].as_str().unwrap() {
                "hello" => seen_at = Some(received),
                text => received += text.len(),
            }
        }
    }
    assert!(seen_at.is_some_and(|received| received <= 100_000), "{seen_at:?}");
}

#[tokio::test]
async fn a_steady_flow_of_news_does_not_delay_events() {
    let server = Setup::default().start().await;
    let mut reader = Reader::open(server.address, "offset=now", "").await;
    let writers = (0..4).map(|number| {
        let keeper = server.keeper.clone();
        let name = format!("{number}");
        spawn(async move {
            keeper.create(&*name, CreateRequest::text()).await.unwrap();
            loop {
                keeper.append(&*name, AppendRequest::text("x")).await.unwrap();
                sleep(Duration::from_millis(2)).await;
            }
        })
    });
    let writers: Vec<_> = writers.collect();
    let begin = Instant::now();
    let mut events = 0;
    while begin.elapsed() < Duration::from_secs(2) {
        reader.event().await.unwrap();
        events += 1;
    }
    writers.iter().for_each(JoinHandle::abort);
    // They would be fewer than 10 if each were filled.
    assert!(events > 20, "{events}");
}

#[tokio::test]
async fn a_reader_of_closed_streams_is_told_to_stop() {
    let server = Setup::default().start().await;
    for name in ["a", "b"] {
        create(server.address, name).await.append_and_close("x").await;
    }
    let query = "offset=-1&stream=a&stream=b";
    let mut reader = Reader::open(server.address, query, "").await;
    assert_eq!(reader.updates().await.len(), 2);
    let id = reader.id.clone();
    assert!(reader.event().await.is_none());
    let stream = stream(server.address, "a", "");
    // If the reads take over 10 ms, the reader receives empty events instead, and reconnects.
    eventually("204", async || stream.send(&request(query, &id)).await.status == 204).await;
    // Other streams may appear below a prefix.
    let mut all = Reader::open(server.address, "offset=-1", &id).await;
    assert_eq!(all.updates().await, Vec::<Value>::new());
}

#[tokio::test]
async fn dropped_messages_are_reported() {
    let server = start(&["--retention-interval", "20ms"]);
    let address = server.address();
    let stream = stream(address, "a", "text/plain");
    let put = stream.put().header("Stream-Retention-Max-Messages", "1");
    stream.send(&put).await.expect(201);
    let mut reader = Reader::open(address, "offset=-1", "").await;
    reader.updates().await;
    let id = reader.id.clone();
    drop(reader);
    for _ in 0..10 {
        stream.append("0123456789").await;
    }
    // A further trim during the read would be reported too.
    eventually("all old messages are dropped", async || {
        stream.head().await.header("stream-earliest-offset").map(OffsetToken::from)
            == Some(offset(90))
    })
    .await;
    let mut reader = Reader::open(address, "offset=-1", &id).await;
    let updates = reader.updates().await;
    assert_eq!(updates[0]["status"], "trimmed");
    assert_eq!(offset(90), OffsetToken::from(updates[0]["offset"].as_str().unwrap()));
    assert_eq!(updates[1]["text"], "0123456789");
}

#[tokio::test]
async fn one_connection_has_a_limit_of_streams() {
    let server = Setup::default().start().await;
    for number in 0..300 {
        create(server.address, &format!("s/{number:03}")).await;
    }
    let mut reader = Reader::open(server.address, "offset=-1&prefix=s/", "").await;
    reader.updates().await;
    assert!(reader.id.len() <= 4096);
    stream(server.address, "s/299", "text/plain").append("last").await;
    assert_eq!(reader.next().await[0]["text"], "last");
    create(server.address, "s/one-too-many").await;
    let last = reader.rest().await;
    assert_eq!(last, [json!({ "stream": "s/one-too-many", "status": "too_many_streams" })]);
    let any = stream(server.address, "s/000", "");
    let refused = any.send(&request("offset=-1&prefix=s/", "")).await;
    refused.expect_problem(400, "too_many_streams");
}

#[tokio::test]
async fn finished_streams_do_not_count_for_the_limit() {
    let clock = streamkeeper_testkit_embedded::TestClock::following_tokio(1_800_000_000_000);
    let keeper =
        streamkeeper::Streamkeeper::builder().memory().clock(clock.clone()).start().await.unwrap();
    let streams = streamkeeper_http::StreamService::open(keeper.clone(), Default::default());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = axum::serve(listener, axum::Router::new().nest_service(MOUNT, streams));
    let _server = spawn(async move { serving.await.unwrap() });
    keeper.create("chat/open", CreateRequest::text()).await.unwrap();
    let mut id = String::new();
    let mut seen = BTreeMap::<String, Vec<Value>>::new();
    for round in 0..5 {
        for number in 0..250 {
            let chat = CreateRequest::text().body("hi").closed();
            keeper.create(format!("chat/{round}/{number}"), chat).await.unwrap();
        }
        keeper.append("chat/open", AppendRequest::text("x")).await.unwrap();
        let mut reader = Reader::open(address, "offset=-1&prefix=chat/", &id).await;
        let updates = reader.updates().await;
        assert_eq!(updates.len(), 251, "round {round}");
        for update in updates {
            seen.entry(update["stream"].as_str().unwrap().into()).or_default().push(update);
        }
        id = reader.id;
        assert!(id.len() <= 4096, "round {round}: {} bytes", id.len());
        clock.advance(Duration::from_secs(60));
    }
    assert_eq!(seen.remove("chat/open").unwrap().len(), 5);
    assert_eq!(seen.len(), 1250);
    assert!(seen.values().all(|all| all.len() == 1 && all[0]["text"] == "hi"));

    let mut reader = Reader::open(address, "offset=now&prefix=chat/", "").await;
    assert_eq!(reader.updates().await, [] as [Value; 0]);
    keeper.append("chat/open", AppendRequest::text("y")).await.unwrap();
    assert_eq!(reader.next().await[0]["text"], "y");
    let mut late = Reader::open(address, "offset=now-1&prefix=chat/", "").await;
    assert_eq!(late.updates().await.len(), 1251);
    assert!(late.id.len() < 100, "{} bytes", late.id.len());

    for number in 0..3750 {
        keeper.create(format!("chat/more/{number}"), CreateRequest::text().closed()).await.unwrap();
    }
    let unread = request("offset=-1&prefix=chat/", "");
    stream(address, "chat/open", "").send(&unread).await.expect_problem(400, "too_many_streams");
}

/// Deletes one of many streams and creates another again, between two connections.
async fn deletions_are_reported_by(address: SocketAddr) {
    let names: Vec<String> = (0..8).map(|number| format!("d/{number}")).collect();
    for name in &names {
        create(address, name).await.append("old").await;
    }
    let listed: String = names.iter().map(|name| format!("&stream={name}")).collect();
    let mut ids = Vec::new();
    for query in ["offset=-1&prefix=d/".to_owned(), format!("offset=-1{listed}")] {
        let mut reader = Reader::open(address, &query, "").await;
        reader.updates().await;
        let unchanged = Reader::open(address, &query, &reader.id).await.event().await.unwrap();
        assert_eq!(unchanged, json!({ "updates": [], "upToDate": true }));
        ids.push((query, reader.id));
    }
    for name in &names[..2] {
        stream(address, name, "").delete().await.expect(204);
    }
    create(address, &names[1]).await.append("new").await;
    for (query, id) in ids {
        let mut reader = Reader::open(address, &query, &id).await;
        let mut event = reader.event().await.unwrap();
        event["deleted"]["except"].as_array_mut().unwrap().sort_by_key(Value::to_string);
        assert_eq!(event["deleted"], json!({ "count": 2, "of": 8, "except": names[2..] }));
        let next = Reader::open(address, &query, &reader.id).await.event().await.unwrap();
        assert_eq!(next.get("deleted"), None, "it is reported once");
    }
}

#[tokio::test]
async fn deletions_between_two_connections_are_reported() {
    let server = Setup::default().start().await;
    deletions_are_reported_by(server.address).await;
}

#[tokio::test]
async fn a_reader_that_was_behind_learns_that_it_has_everything() {
    let server = Setup::default().start().await;
    let open = create(server.address, "a").await;
    let closed = create(server.address, "z").await;
    closed.close().await;
    let mut reader = Reader::open(server.address, "offset=-1", "").await;
    reader.updates().await;
    open.append("x".repeat(70_000)).await;
    let mut reader = Reader::open(server.address, "offset=-1", &reader.id).await;
    assert_eq!(reader.updates().await.len(), 1);
}

#[tokio::test]
async fn streams_are_followed_by_name_where_listing_is_off() {
    let server = start(&["--no-listing"]);
    let address = server.address();
    let a = create(address, "a").await;
    a.append("hi").await;
    assert_eq!(Reader::open(address, "offset=-1&stream=a", "").await.next().await[0]["text"], "hi");
    for query in ["offset=-1", "offset=-1&stream=a&prefix=b"] {
        a.send(&request(query, "")).await.expect_problem(404, "stream_name_missing");
    }
}

#[tokio::test]
async fn a_malformed_request_is_refused() {
    let server = Setup::default().start().await;
    let any = stream(server.address, "a", "");
    for (query, code) in [
        ("", "offset_required"),
        ("offset=", "invalid_offset"),
        ("offset=AQA", "invalid_offset"),
        ("offset=0000000000000000_0000000000000001", "invalid_offset"),
        ("offset=now&offset=now", "repeated_parameter"),
        ("offset=now&prefix=a&prefix=b", "repeated_parameter"),
        ("offset=now&stream=", "stream_name_missing"),
        ("offset=now&stream=a%00", "invalid_stream_name"),
        ("offset=now&stream=__ds/x", "reserved_name"),
    ] {
        let refused = any.send(&request(query, "")).await;
        assert!(refused.text().contains(&format!("\"{code}\"")), "{query}: {}", refused.text());
    }
}

#[tokio::test]
async fn one_connection_takes_the_place_of_one_reader() {
    let mut setup = Setup::default();
    setup.options.max_live_readers = 1;
    let server = setup.start().await;
    for name in ["a", "b"] {
        create(server.address, name).await;
    }
    let reader = Reader::open(server.address, "offset=now", "").await;
    let any = stream(server.address, "a", "");
    any.send(&request("offset=now", "")).await.expect_problem(503, "too_many_readers");
    drop(reader);
    for _ in 0..200 {
        let mut connection = Connection::open(server.address).await;
        connection.write(&request("offset=now", "").encode()).await;
        if connection.head().await.unwrap().status == 200 {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("the place is free again");
}

#[tokio::test]
async fn only_permitted_streams_are_followed() {
    let grants =
        ["--anonymous=create,append:*", "--anonymous=read,list:open/", "--anonymous=read:named"];
    let server = start(&grants);
    let address = server.address();
    for name in ["open/1", "hidden/1", "named"] {
        create(address, name).await;
    }
    let mut reader =
        Reader::open(address, "offset=now&stream=hidden/1&stream=named&prefix=", "").await;
    assert_eq!(reader.updates().await, [json!({ "stream": "hidden/1", "status": "forbidden" })]);
    create(address, "hidden/2").await.append("secret").await;
    create(address, "open/2").await.append("public").await;
    stream(address, "hidden/1", "text/plain").append("secret").await;
    stream(address, "named", "text/plain").append("known").await;
    let updates = [reader.next().await, reader.next().await].concat();
    let updates: Vec<Value> = updates.into_iter().map(plain).collect();
    let open = json!({ "stream": "open/2", "text": "public" });
    assert_eq!(updates, [open, json!({ "stream": "named", "text": "known" })]);

    // Streams that are given by name need no permission to list them.
    let mut reader = Reader::open(address, "offset=-1&stream=named", "").await;
    let updates: Vec<Value> = reader.updates().await.into_iter().map(plain).collect();
    assert_eq!(updates, [json!({ "stream": "named", "text": "known" })]);
    let refused = request("offset=-1&stream=hidden/1", "");
    stream(address, "named", "").send(&refused).await.expect(401);
}

#[tokio::test]
async fn a_reader_continues_after_a_restart_of_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap()];
    let server = Server::start(&flags).unwrap();
    let address = server.address();
    for name in ["a", "b"] {
        create(address, name).await.append(format!("{name}1")).await;
    }
    let mut reader = Reader::open(address, "offset=now", "").await;
    reader.updates().await;
    stream(address, "a", "text/plain").append("a2").await;
    assert_eq!(reader.next().await[0]["text"], "a2");
    let id = reader.id.clone();
    stream(address, "b", "text/plain").append("b2").await;
    stream(address, "a", "text/plain").append("a3").await;
    create(address, "new").await.append("n1").await;
    server.kill().unwrap();

    let server = Server::start(&flags).unwrap();
    // In the URL, the id has the same effect as in the header: for a page that was loaded again.
    for (query, last) in [("offset=now".to_owned(), &*id), (format!("offset={id}"), "")] {
        let mut reader = Reader::open(server.address(), &query, last).await;
        let texts = reader.updates().await;
        let mut texts: Vec<&str> =
            texts.iter().map(|update| update["text"].as_str().unwrap()).collect();
        // Different streams have no order.
        texts.sort_unstable();
        assert_eq!(texts, ["a3", "b2", "n1"]);
    }
}

/// Writers append while the reader loses its connection after each event.
#[tokio::test]
async fn a_hundred_reconnects_lose_and_repeat_nothing() {
    const STREAMS: usize = 100;
    const RECONNECTS: usize = 100;
    let server = Shared::with(LONG_TIMEOUTS);
    let address = server.address();
    let base = fresh_name();
    let query = format!("offset=now&prefix={base}/");
    let mut reader = Reader::open(address, &query, "").await;
    reader.updates().await;
    let is_enough = Arc::new(AtomicBool::new(false));
    let writers = (0..STREAMS).map(|number| {
        let name = format!("{base}/{number}");
        let is_enough = is_enough.clone();
        spawn(async move {
            let stream = create(address, &name).await;
            let mut text = String::new();
            for message in 0.. {
                if is_enough.load(Ordering::Relaxed) {
                    break;
                }
                text += &format!("{message};");
                stream.append(format!("{message};")).await;
                sleep(Duration::from_millis(250)).await;
            }
            stream.close().await;
            (name, text)
        })
    });
    let writers: Vec<_> = writers.collect();
    let mut texts = BTreeMap::<String, String>::new();
    let mut reconnects = 0;
    let mut closed = 0;
    while closed < STREAMS {
        let event = reader.event().await.expect("the connection stays open");
        for update in event["updates"].as_array().unwrap() {
            let text = texts.entry(update["stream"].as_str().unwrap().to_owned()).or_default();
            text.push_str(update["text"].as_str().unwrap_or_default());
            closed += usize::from(update["status"] == "closed");
        }
        if reconnects < RECONNECTS {
            reconnects += 1;
            // Events that are on their way are lost.
            let id = reader.id.clone();
            reader = Reader::open(address, &query, &id).await;
        }
        is_enough.store(reconnects == RECONNECTS, Ordering::Relaxed);
    }
    let mut expected = BTreeMap::new();
    for writer in writers {
        expected.extend([writer.await.unwrap()]);
    }
    assert_eq!(texts, expected);
}

/// Starts a node of a cluster.
fn node(nats: &NatsServers, name: &str) -> Server {
    let url = nats.urls().remove(0);
    let monitor = format!("--nats-monitor={}", nats.monitors()[0]);
    let flags = ["--storage", "jetstream", &monitor, "--nats-replicas", "1", "--shards", "4"];
    Server::start(&[&flags[..], &["--nats", &url, "--node-name", name]].concat()).unwrap()
}

async fn until_two_nodes_have_shards(address: SocketAddr) {
    eventually("both nodes have shards", async || {
        let ready = Connection::open(address).await.send(&Request::new("GET", "/readyz")).await;
        let ready = ready.text();
        ["n1", "n2"].iter().all(|node| ready.contains(node))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_a_cluster_follows_the_streams_of_all_nodes() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = NatsServers::start(1).unwrap();
    let [first, second] = ["n1", "n2"].map(|name| node(&servers, name));
    let one = first.address();
    let two = second.address();
    until_two_nodes_have_shards(one).await;
    deletions_are_reported_by(one).await;
    let names: Vec<String> = (0..12).map(|number| format!("s/{number:02}")).collect();
    for name in &names {
        create(one, name).await.append("old;").await;
    }
    let mut reader = Reader::open(one, "offset=now&prefix=s/", "").await;
    let mut id = String::new();
    let mut texts = BTreeMap::<String, String>::new();
    let mut expected = BTreeMap::<String, String>::new();
    let mut first = Some(first);
    for round in 0..6 {
        for name in &names {
            let text = format!("{round};");
            stream(two, name, "text/plain").append(text.clone()).await;
            expected.entry(name.clone()).or_default().push_str(&text);
        }
        if let Some(first) = first.take_if(|_| round == 3) {
            // The second node takes its shards over.
            first.terminate(Duration::from_secs(20)).unwrap();
        }
        while texts != expected {
            let Some(event) = reader.event().await else {
                reader = Reader::open(two, "offset=now&prefix=s/", &id).await;
                continue;
            };
            id.clone_from(&reader.id);
            for update in event["updates"].as_array().unwrap() {
                let text = texts.entry(update["stream"].as_str().unwrap().to_owned()).or_default();
                text.push_str(update["text"].as_str().unwrap());
            }
        }
    }
}
