//! Clients that send many requests of each kind, and read no response. The server stays within
//! `--memory`, and serves other clients meanwhile.
//!
//! `STREAMKEEPER_SEED` chooses the sizes and the order. With `STREAMKEEPER_LONG=1`, each kind has
//! more requests, and also uses HTTP/1.1. Only then do live batches send enough to exceed the memory.

use std::any::Any;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use h2::client::SendRequest;
use http_body_util::BodyExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use streamkeeper::{CreateRequest, Streamkeeper};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{
    Connection, DEADLINE, Holder, Request, Server, Stream, Subscription, eventually, rig, spawn,
};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const MEMORY: u64 = 128 << 20;

/// The part of [`MEMORY`] for responses, and the one response that may exceed it.
const OUTGOING: u64 = MEMORY / 6 + (5 << 20);

/// The size of an HTTP/2 response that is sent even without room.
const ASSURED: u64 = 4 << 10;

/// The number of streams of the subscription.
const STREAMS: usize = 80;

/// After this silence a client assumes that the server makes it wait, and sends no more. On a slow
/// machine, that only makes the test milder.
const SILENCE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
enum Kind {
    Work,
    Backlog,
    Description,
    RepeatedCreation,
    Listing,
    Page,
    FilteredPage,
    LongPoll,
    Batch,
    Error,
}

const KINDS: [Kind; 10] = {
    use Kind::*;
    [
        Work,
        Backlog,
        Description,
        RepeatedCreation,
        Listing,
        Page,
        FilteredPage,
        LongPoll,
        Batch,
        Error,
    ]
};

impl Kind {
    /// The number of requests. In the gate, those of most kinds fill the budget twice.
    fn requests(self, is_http2: bool) -> usize {
        match self {
            // The server always admits 768 connections.
            _ if !is_http2 => 700,
            _ if rig::is_long() => 1500,
            Self::Work => 20,
            Self::Batch | Self::Error => 20,
            _ => 600,
        }
    }

    /// The time for the head of a response. Only some kinds wait for memory.
    fn patience(self) -> Duration {
        if matches!(self, Self::Listing | Self::Batch) { SILENCE } else { DEADLINE }
    }
}

/// A server with a subscription, whose streams have long names and one large message each.
struct Site {
    server: Server,
    subscription: Subscription,
    streams: Vec<Stream>,
    /// The last `seq` of the worker that reads nothing.
    seq: u64,
}

/// A request, independent of the version of HTTP.
struct Call {
    patience: Duration,
    method: &'static str,
    target: String,
    body: String,
}

fn start() -> Server {
    Server::start(&["--memory", "128MiB", "--storage", "memory"]).unwrap()
}

fn assert_within_memory(server: &Server, what: impl std::fmt::Debug) {
    let memory = |figure| rig::memory_bytes(server.pid(), figure);
    let peak = memory("VmHWM").saturating_sub(memory("RssFile"));
    assert!(peak < MEMORY, "{what:?}, seed {}: {} MiB", rig::seed(), peak >> 20);
}

/// Entries with a reserved name. Their results are large, and cost the server little time.
fn failing_entries(count: usize) -> Value {
    json!(vec![json!({"stream": "__ds/x", "contentType": "text/plain", "text": "x"}); count])
}

impl Site {
    async fn start(random: &mut SmallRng) -> Self {
        let server = start();
        let subscription = Subscription::fresh(server.address());
        let mut site = Self { server, subscription, streams: Vec::new(), seq: 0 };
        site.subscription.put(site.config()).await.expect(201);
        for number in 0..STREAMS {
            let name = format!("{number}{}", "n".repeat(random.random_range(800..950)));
            let path = format!("{MOUNT}/{}", site.subscription.stream(&name));
            let stream = Stream::at(site.server.address(), path, JSON);
            let message = json!({"n": 1, "text": "x".repeat(random.random_range(55_000..65_000))});
            stream.send(&stream.put().body(message.to_string())).await.expect(201);
            site.streams.push(stream);
        }
        site
    }

    fn config(&self) -> Value {
        let pattern = self.subscription.stream("*");
        json!({"type": "pull-wake", "pattern": pattern, "lease_ttl_ms": 600_000})
    }

    fn call(&mut self, kind: Kind, random: &mut SmallRng) -> Call {
        let patience = kind.patience();
        let get = |target| Call { patience, method: "GET", target, body: String::new() };
        let post =
            |target, body: Value| Call { patience, method: "POST", target, body: body.to_string() };
        let stream = &self.streams[random.random_range(0..STREAMS)].path;
        let subscription = &self.subscription.path;
        self.seq += 1;
        match kind {
            Kind::Work => post(
                format!("{subscription}/work"),
                json!({"worker": "deaf", "seq": self.seq, "capacity": STREAMS - 1, "page_size": 65_536}),
            ),
            Kind::Backlog => get(format!("{subscription}/backlog")),
            Kind::Description => get(subscription.clone()),
            Kind::RepeatedCreation => {
                Call { method: "PUT", ..post(subscription.clone(), self.config()) }
            }
            Kind::Listing => get(format!("{MOUNT}?prefix=")),
            Kind::Page => get(stream.clone()),
            Kind::FilteredPage => get(format!("{stream}?where=n=1")),
            Kind::LongPoll => get(format!("{stream}?offset=-1&live=long-poll")),
            Kind::Batch => {
                post(format!("{MOUNT}/__ds/batch"), json!({"entries": failing_entries(1000)}))
            }
            Kind::Error => post(format!("{subscription}/work"), json!({"x".repeat(50_000): 1})),
        }
    }

    /// Checks that a client that reads its responses can append, read and renew its lease.
    async fn assert_serves_others(&self, worker: &mut Holder) {
        let stream = Stream::create(self.server.address(), "text/plain").await;
        let name = stream.path.strip_prefix(MOUNT).unwrap().trim_start_matches('/');
        let entry = json!({"stream": name, "contentType": "text/plain", "text": "a"});
        let batch = Request::stream("POST", "__ds/batch");
        let batch = batch.content(JSON, json!({"entries": vec![entry; 100]}).to_string());
        let results = body(&stream.send(&batch).await.expect(200));
        assert_eq!(results["results"][99]["status"], 204);
        assert_eq!(stream.text().await, "a".repeat(100));
        assert!(self.streams[0].read("").await.expect(200).body.len() > 55_000);
        let renewed = body(&worker.send(json!({})).await.expect(200));
        assert_eq!(renewed["held"].as_array().unwrap().len(), 1);
    }
}

/// The connections of a client that reads only the heads of its responses.
#[derive(Default)]
struct DeafClient {
    open: Vec<Box<dyn Any>>,
    sender: Option<SendRequest<Bytes>>,
    /// The bytes that HTTP/2 responses hold beyond their assured size.
    unread: u64,
}

impl DeafClient {
    /// Sends a request on a new HTTP/1.1 connection. Returns the status, unless the server is silent.
    async fn send_http1(&mut self, address: SocketAddr, call: Call) -> Option<u16> {
        let mut connection = Connection::open(address).await;
        connection
            .write(&Request::new(call.method, call.target).content(JSON, call.body).encode())
            .await;
        let head = timeout(call.patience, connection.head()).await.ok()??;
        self.open.push(Box::new(connection));
        Some(head.status)
    }

    /// The same over HTTP/2. Without a window, the whole body remains in the server.
    async fn send_http2(&mut self, address: SocketAddr, call: Call) -> Option<u16> {
        if self.open.len().is_multiple_of(100) {
            let socket = TcpStream::connect(address).await.unwrap();
            socket.set_nodelay(true).unwrap();
            let handshake = h2::client::Builder::new().initial_window_size(0).handshake(socket);
            let (sender, connection) = handshake.await.unwrap();
            drop(spawn(async move { _ = connection.await }));
            self.sender = Some(sender);
        }
        let request = http::Request::builder().method(call.method).header("content-type", JSON);
        let request = request.uri(format!("http://{address}{}", call.target)).body(()).unwrap();
        let mut sender = self.sender.clone()?.ready().await.unwrap();
        let (response, mut body) = sender.send_request(request, call.body.is_empty()).unwrap();
        if !call.body.is_empty() {
            body.send_data(call.body.into(), true).unwrap();
        }
        let response = timeout(call.patience, response).await.ok()?.unwrap();
        let length: u64 = response.headers()["content-length"].to_str().unwrap().parse().unwrap();
        self.unread += length.saturating_sub(ASSURED);
        let status = response.status().as_u16();
        self.open.push(Box::new(response));
        Some(status)
    }
}

#[tokio::test]
async fn unread_responses_of_every_kind_stay_within_the_memory() {
    if !rig::require_linux("figures of memory") {
        return;
    }
    let mut random = SmallRng::seed_from_u64(rig::seed());
    let mut site = Site::start(&mut random).await;
    let address = site.server.address();
    let mut worker = Holder::new(&site.subscription, "healthy");
    worker.next(json!({})).await;
    let versions = if rig::is_long() { &[true, false][..] } else { &[true][..] };
    let mut kinds = KINDS;
    kinds.shuffle(&mut random);
    for kind in kinds {
        for &is_http2 in versions {
            let mut client = DeafClient::default();
            for _ in 0..kind.requests(is_http2) {
                let call = site.call(kind, &mut random);
                let status = if is_http2 {
                    client.send_http2(address, call).await
                } else {
                    client.send_http1(address, call).await
                };
                match (kind, status) {
                    (Kind::Error, Some(400)) | (_, Some(200)) => {}
                    (Kind::Work, _) => panic!("a renewal has failed with {status:?}"),
                    (_, Some(503)) if rig::is_long() => {}
                    (_, None | Some(503)) => break,
                    (_, Some(status)) => panic!("{kind:?}: {status}"),
                }
                assert!(client.unread < OUTGOING, "{kind:?}: {} bytes are unread", client.unread);
            }
            assert_within_memory(&site.server, kind);
            site.assert_serves_others(&mut worker).await;
        }
    }
    // The memory returns, and responses are whole again.
    let mut is_whole = async || {
        let response = worker.send(json!({"after": 0, "page_size": 65_536})).await;
        body(&response.expect(200))["granted"][0]["batch"].is_object()
    };
    eventually("a batch", &mut is_whole).await;
}

#[tokio::test]
async fn live_batches_that_read_no_answers_stay_within_the_memory() {
    if !rig::is_long() || !rig::require_linux("figures of memory") {
        return;
    }
    let server = start();
    let request = Request::stream("POST", "__ds/batch").header("Stream-Append", "live");
    let head = request.header("Content-Type", NDJSON).head("Transfer-Encoding: chunked\r\n");
    let open = async || {
        let mut connection = Connection::open(server.address()).await;
        connection.write(&head).await;
        connection.head().await.unwrap().expect(200);
        connection
    };
    let line = |entries| chunk_of(format!("{}\n", json!({"id": 1, "entries": entries})).as_bytes());
    let large = line(failing_entries(1000));
    let stall = async |_| {
        let mut connection = open().await;
        for _ in 0..150 {
            if timeout(SILENCE, connection.write(&large)).await.is_err() {
                break;
            }
        }
        connection
    };
    let mut healthy = open().await;
    let _stalled = join_all((0..200).map(&stall)).await;
    // The sockets still contain lines, which the server may run.
    let peak = || rig::memory_bytes(server.pid(), "VmHWM");
    let mut before = 0;
    while std::mem::replace(&mut before, peak()) < before {
        assert_within_memory(&server, "live batches");
        sleep(2 * SILENCE).await;
    }
    healthy.write(&line(failing_entries(1))).await;
    let answer: Value = serde_json::from_slice(&healthy.chunk().await.flatten().unwrap()).unwrap();
    assert_eq!(answer["results"][0]["status"], 404);
    assert_within_memory(&server, "live batches");
}

#[tokio::test(start_paused = true)]
async fn a_live_batch_waits_for_its_reader_and_then_answers_every_line() {
    const LINES: u64 = 40;
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("log", CreateRequest::text()).await.unwrap();
    let config = HttpConfig::default().batch(true).outgoing_bytes(1 << 20);
    let streams = StreamService::open(keeper.clone(), config).at(MOUNT);
    let entries = vec![json!({"stream": "log", "contentType": "text/plain", "text": "x"}); 200];
    let lines = (0..LINES).map(|id| format!("{}\n", json!({"id": id, "entries": entries})));
    let request = http::Request::post(format!("{MOUNT}/__ds/batch")).header("host", "localhost");
    let request = request.header("stream-append", "live").header("content-type", NDJSON);
    let Ok(response) = streams.serve(request.body(lines.collect::<String>()).unwrap()).await;
    sleep(Duration::from_secs(1)).await;
    let stored = async || keeper.metadata("log").await.unwrap().bytes;
    assert!((200..=10 * 200).contains(&stored().await), "{}", stored().await);
    assert!(streams.internals().outgoing_bytes() >= 64 << 10);

    let mut answers = response.into_body();
    for _ in 0..LINES {
        let answer = answers.frame().await.unwrap().unwrap().into_data().unwrap();
        let answer: Value = serde_json::from_slice(&answer).unwrap();
        assert_eq!(answer["results"][199]["status"], 204);
    }
    assert_eq!(stored().await, LINES * 200);
    assert_eq!(streams.internals().outgoing_bytes(), 0);
}

#[tokio::test]
async fn a_worker_receives_all_its_holds_while_the_budget_is_full() {
    let mut random = SmallRng::seed_from_u64(rig::seed());
    let mut site = Site::start(&mut random).await;
    let mut client = DeafClient::default();
    for _ in 0..400 {
        let call = site.call(Kind::Page, &mut random);
        client.send_http2(site.server.address(), call).await;
    }
    let mut worker = Holder::new(&site.subscription, "healthy");
    let mut granted = 0;
    eventually("all grants", async || {
        let response =
            worker.work(json!({"capacity": STREAMS, "wait": true, "page_size": 1})).await;
        granted += response["granted"].as_array().unwrap().len();
        granted >= STREAMS
    })
    .await;
    assert_eq!(granted, STREAMS);
}

#[tokio::test]
async fn workers_that_read_nothing_leave_room_for_a_large_batch() {
    let mut random = SmallRng::seed_from_u64(rig::seed());
    let mut site = Site::start(&mut random).await;
    let address = site.server.address();
    let mut client = DeafClient::default();
    for _ in 0..8 {
        let call = site.call(Kind::Work, &mut random);
        assert_eq!(client.send_http2(address, call).await, Some(200));
    }
    let batch = site.call(Kind::Batch, &mut random);
    assert_eq!(client.send_http1(address, Call { patience: DEADLINE, ..batch }).await, Some(200));
}
