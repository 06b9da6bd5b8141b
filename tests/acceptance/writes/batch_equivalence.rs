//! A batch is the same as its single requests. Random operations go singly to one server and in
//! batches to another, with a key, while actors are killed. Results and contents must be equal.
//!
//! `STREAMKEEPER_BATCH_SEEDS` sets the number of runs.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::process::Command;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{Connection, Request, Response, Server, binary, rig};

/// The streams that exist, with their content types. The key may not close `own/open`, and may not
/// use `other`.
const STREAMS: [(&str, &str); 6] = [
    ("own/text", "text/plain"),
    ("own/json", "application/json"),
    ("own/open", "text/plain"),
    ("own/closing", "text/plain"),
    ("own/limited", "text/plain"),
    ("other", "text/plain"),
];

/// The members of a result, and the headers that they stand for.
const HEADERS: [(&str, &str); 4] = [
    ("offset", "stream-next-offset"),
    ("closed", "stream-closed"),
    ("producerEpoch", "producer-epoch"),
    ("producerSeq", "producer-seq"),
];

struct KeyedServer {
    _server: Server,
    address: SocketAddr,
    admin: SocketAddr,
    connection: Connection,
    key: String,
    root_key: String,
}

#[tokio::test]
async fn batches_and_single_requests_have_the_same_results() {
    for seed in rig::seeds("STREAMKEEPER_BATCH_SEEDS", 1) {
        compare(seed, &[]).await;
        compare(seed, &["--quota", "bytes=150:own/limited"]).await;
    }
}

async fn compare(seed: u64, flags: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys.json").display().to_string();
    let key = create_key(&keys, &["read,append:own/", "close:own/closing"]);
    let root_key = create_key(&keys, &["*:*", "admin:*"]);
    let flags = [&["--keys", keys.as_str()], flags].concat();
    let mut singly = KeyedServer::start(&flags, &key, &root_key).await;
    let mut batched = KeyedServer::start(&flags, &key, &root_key).await;
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut producers = HashMap::new();
    for round in 0..20 {
        let count = rng.random_range(1..30);
        let entries: Vec<_> = (0..count).map(|_| entry(&mut rng, &mut producers)).collect();
        // Each stream stays below the restart limit.
        let (victim, _) = STREAMS[round % STREAMS.len()];
        let kills = [singly.kill(victim), batched.kill(victim)];
        let (expected, results, _) = tokio::join!(
            singly.send_singly(&entries),
            batched.send_batch(&entries),
            futures::future::join_all(kills)
        );
        for ((entry, expected), result) in entries.iter().zip(expected).zip(results) {
            assert_eq!(result, expected, "seed {seed}, round {round}, {flags:?}: {entry}");
        }
    }
    for (name, _) in STREAMS {
        assert_eq!(batched.read(name).await, singly.read(name).await, "seed {seed}: {name}");
    }
}

fn create_key(file: &str, grants: &[&str]) -> String {
    let mut command = Command::new(binary::path().unwrap());
    command.args(["key", "create", "--keys", file]);
    let output = command.args(grants.iter().flat_map(|grant| ["--grant", grant])).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    format!("Bearer {}", String::from_utf8(output.stdout).unwrap().trim())
}

/// Creates a random entry. `producers` contains the next sequence number for each stream.
fn entry(rng: &mut SmallRng, producers: &mut HashMap<&'static str, u64>) -> Value {
    let (stream, content_type) = *STREAMS.choose(rng).unwrap();
    let text = rng.random_range(0..100_000).to_string();
    let mut entry = json!({ "stream": stream, "contentType": content_type, "text": text });
    match rng.random_range(0..20) {
        0 => entry["stream"] = "own/missing".into(),
        1 => entry["contentType"] = "image/png".into(),
        2 => entry["text"] = "[not JSON, é".into(),
        3 => entry["text"] = "".into(),
        4 => entry["seq"] = rng.random_range(10..99).to_string().into(),
        5 => entry["incarnation"] = "01900000000070008000000000000000".into(),
        6 => entry["ifMatch"] = "neither an offset nor a tag".into(),
        7 => entry["close"] = true.into(),
        // Errors of HEAD have no body to compare.
        8 if stream != "other" => entry = json!({ "stream": stream, "head": true }),
        9 => entry["producer"] = json!({ "id": "p", "epoch": 1_u64 << 60, "seq": 0 }),
        // A refused append would leave a gap, behind which entries may overtake each other.
        10..15 if stream != "own/limited" => {
            let next = producers.entry(stream).or_default();
            let is_repeated = *next > 0 && rng.random_bool(0.3);
            *next += u64::from(!is_repeated);
            entry["producer"] = json!({ "id": " p ", "epoch": 0, "seq": *next - 1 });
        }
        _ => {}
    }
    entry
}

impl KeyedServer {
    async fn start(flags: &[&str], key: &str, root_key: &str) -> Self {
        let admin = rig::address();
        let listen = admin.to_string();
        let server = start(&[flags, &["--admin-listen", &listen, "--admin-actions"]].concat());
        let address = server.address();
        let mut connection = Connection::open(address).await;
        for (name, content_type) in STREAMS {
            let put = request("PUT", name, root_key).header("Content-Type", content_type);
            connection.send(&put).await.expect(201);
        }
        let key = key.to_owned();
        Self { _server: server, address, admin, connection, key, root_key: root_key.to_owned() }
    }

    fn kill(&self, name: &str) -> impl Future<Output = ()> + use<> {
        let kill = Request::new("DELETE", format!("/v1/admin/processes/{name}"));
        let kill = kill.header("Authorization", &self.root_key);
        let admin = self.admin;
        async move { drop(Connection::open(admin).await.send(&kill).await.expect(204)) }
    }

    async fn read(&self, name: &str) -> String {
        let get = request("GET", name, &self.root_key);
        Connection::open(self.address).await.send(&get).await.expect(200).text()
    }

    async fn send_batch(&mut self, entries: &[Value]) -> Vec<Value> {
        let post = request("POST", "__ds/batch", &self.key);
        let post = post.header("Content-Type", "application/json");
        let post = post.body(json!({ "entries": entries }).to_string());
        let response = body(&self.connection.send(&post).await.expect(200));
        let results = response["results"].as_array().unwrap().iter();
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let comparable = |result: &Value| {
            let members = HEADERS.map(|(member, _)| result.get(member).map(text));
            comparable(&result["status"], &result["code"], members)
        };
        results.map(comparable).collect()
    }

    async fn send_singly(&mut self, entries: &[Value]) -> Vec<Value> {
        // In a batch, the entries after a server error receive the same result.
        let mut failed: HashMap<&Value, Value> = HashMap::new();
        let mut results = Vec::new();
        for entry in entries {
            if let Some(result) = failed.get(&entry["stream"]) {
                results.push(result.clone());
                continue;
            }
            let response = self.connection.send(&single(entry, &self.key)).await;
            results.push(result_of(&response));
            if response.status >= 500 {
                failed.insert(&entry["stream"], result_of(&response));
            }
        }
        results
    }
}

fn request(method: &str, name: &str, key: &str) -> Request {
    Request::new(method, format!("/v1/stream/{name}")).header("Authorization", key)
}

/// Creates the request that the manual gives for an entry.
fn single(entry: &Value, key: &str) -> Request {
    let method = if entry["head"] == true { "HEAD" } else { "POST" };
    let mut single = request(method, entry["stream"].as_str().unwrap(), key);
    for (header, value) in [
        ("Content-Type", &entry["contentType"]),
        ("Stream-Seq", &entry["seq"]),
        ("Stream-Incarnation", &entry["incarnation"]),
        ("If-Match", &entry["ifMatch"]),
        ("Stream-Closed", &entry["close"]),
        ("Producer-Id", &entry["producer"]["id"]),
        ("Producer-Epoch", &entry["producer"]["epoch"]),
        ("Producer-Seq", &entry["producer"]["seq"]),
    ] {
        single = match value {
            Value::Null => single,
            Value::String(text) => single.header(header, text),
            other => single.header(header, other.to_string()),
        };
    }
    match entry["text"].as_str() {
        Some(text) => single.body(text),
        None => single,
    }
}

fn result_of(response: &Response) -> Value {
    let code = if response.status < 400 { Value::Null } else { body(response)["code"].clone() };
    // With 200, a batch omits the numbers of the producer.
    let is_shown = |header: &&str| response.status != 200 || !header.starts_with("producer");
    let member = |header| Some(header).filter(is_shown).and_then(|it| response.header(it));
    let members = HEADERS.map(|(_, header)| member(header).map(str::to_owned));
    comparable(&response.status.into(), &code, members)
}

/// Removes the first half of an offset, which differs between servers.
fn comparable(status: &Value, code: &Value, members: [Option<String>; 4]) -> Value {
    let members = members.map(|text| Some(text?.rsplit('_').next()?.to_owned()));
    json!({ "status": status, "code": code, "members": members })
}
