//! A producer of the official TypeScript client that was idle for a long time, or that the stream
//! refuses: it gets a clear result after one request.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper::protocol::{Producer, ProducerId};
use streamkeeper::{
    AppendOutcome, AppendRequest, CreateRequest, MemoryStorage, StreamName, Streamkeeper,
};
use streamkeeper_conformance::package_dir;
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_protocol::stream::{MAX_PRODUCERS, Record, StreamConfig, StreamId};
use streamkeeper_protocol::{ContentType, Timestamp};
use streamkeeper_storage::{Entry, Storage};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_embedded::TestClock;
use tokio::net::TcpListener;

struct Bench {
    keeper: Streamkeeper,
    storage: Arc<MemoryStorage>,
    clock: TestClock,
    url: String,
}

impl Bench {
    /// `None` if there is no Node.js here.
    async fn start() -> Option<Self> {
        if !rig::require(Tool::Npm("conformance")) {
            return None;
        }
        let storage = Arc::new(MemoryStorage::new());
        let clock = TestClock::default();
        let builder = Streamkeeper::builder().shared_storage(storage.clone()).clock(clock.clone());
        let keeper = builder.start().await.unwrap();
        let app = StreamService::open(keeper.clone(), HttpConfig::default()).routes();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        spawn(async move { axum::serve(listener, app).await });
        Some(Self { keeper, storage, clock, url })
    }

    async fn create(&self, name: &str) -> StreamName {
        let name = StreamName::new(name).unwrap();
        self.keeper.create(&name, CreateRequest::json()).await.unwrap();
        name
    }

    async fn messages(&self, name: &StreamName) -> Vec<Value> {
        let client = streamkeeper_client::Client::builder(&self.url).no_proxy().build().unwrap();
        client.stream(name.as_str()).read_json("-1").await.unwrap().items
    }
}

/// A producer of the official client.
struct Official {
    node: Child,
    input: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Official {
    /// Appends `count` messages, and pauses.
    fn start(bench: &Bench, name: &StreamName, count: usize) -> Self {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/faults/client/official_producer.mjs");
        let script = std::fs::read_to_string(script).unwrap();
        // Node.js finds the client from this folder.
        let mut node = Command::new("node")
            .args(["--input-type=module", "--eval", &script, "--"])
            .args([format!("{}/{name}", bench.url), count.to_string()])
            .current_dir(package_dir())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = node.stdin.take().unwrap();
        let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "paused");
        Self { node, input, lines }
    }

    /// Appends one more message, and returns the result.
    fn go_on(mut self) -> Value {
        self.input.write_all(b"go on\n").unwrap();
        let line = self.lines.next().expect("a result").unwrap();
        self.node.wait().unwrap();
        serde_json::from_str(&line).unwrap()
    }
}

fn producer(id: &str) -> Producer {
    Producer { id: ProducerId::parse(id.as_bytes()).unwrap(), epoch: 0, seq: 0 }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_producer_goes_on_after_weeks_and_thousands_of_others() {
    let Some(bench) = Bench::start().await else { return };
    // The client forgets what it has sent itself after some twenty appends.
    for count in [3, 40] {
        let name = bench.create(&format!("idle-{count}")).await;
        let official = Official::start(&bench, &name, count);
        bench.clock.advance(Duration::from_secs(30 * 24 * 3600));
        for other in 0..10_001 {
            let request = AppendRequest::json("null").producer(producer(&format!("other {other}")));
            bench.keeper.append(&name, request).await.unwrap();
        }
        assert_eq!(official.go_on(), json!({ "requests": 1, "errors": [] }));
        let mut messages = bench.messages(&name).await;
        messages.retain(|message| !message.is_null());
        let expected = (0..count).map(Value::from).chain(["after the pause".into()]);
        assert_eq!(messages, expected.collect::<Vec<_>>());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_producer_of_a_full_stream_gets_an_error_and_the_others_go_on() {
    let Some(bench) = Bench::start().await else { return };
    let name = StreamName::new("full").unwrap();
    fill(&bench.storage, &name).await;
    let official = Official::start(&bench, &name, 0);
    let ended = official.go_on();
    assert_eq!(ended["requests"], 1);
    let error = ended["errors"][0].as_str().unwrap();
    assert!(error.contains("413") && error.contains("takes no new one"), "{error}");
    // A known producer is recognized, and can append.
    let old = AppendRequest::json("1").producer(producer("old 7"));
    let appended = bench.keeper.append(&name, old).await.unwrap();
    assert_eq!(appended.outcome, AppendOutcome::Duplicate);
    let next = AppendRequest::json("1").producer(Producer { seq: 1, ..producer("old 7") });
    assert_eq!(bench.keeper.append(&name, next).await.unwrap().outcome, AppendOutcome::Appended);
    assert_eq!(bench.messages(&name).await, [json!(1)]);
}

/// Writes a stream with the maximum number of producers.
async fn fill(storage: &MemoryStorage, name: &StreamName) {
    let id: StreamId = "00000000-0000-7000-8000-000000000001".parse().unwrap();
    let at = Timestamp::from_millis(0);
    let content_type = ContentType::parse("application/json").unwrap();
    let config = StreamConfig { content_type, ..StreamConfig::default() };
    let created = Record::Created { id, config, origin: None, batch: None, closed: false, at };
    let appended = (0..MAX_PRODUCERS).map(|number| Record::Appended {
        batch: None,
        producer: Some(producer(&format!("old {number}"))),
        note: None,
        seq: None,
        closes: false,
        at,
    });
    for (follows, record) in std::iter::once(created).chain(appended).enumerate() {
        let name = name.clone();
        let follows = follows as u64;
        storage.commit(Entry { name, id, follows, record }).await.unwrap();
    }
}
