//! The server of a run: its backend, its restarts, and a record of the requests for failures.

use std::collections::HashMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use flate2::read::GzDecoder;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use serde_json::Value;
use streamkeeper_testkit::{Connection, Request, Response, Server, binary, until};
use tempfile::TempDir;

/// Maximum time for a server to stop.
const STOP: Duration = Duration::from_secs(30);

/// Flags, and the values from which a seed chooses. Small values move data out of each cache.
const FLAGS: &[(&str, &[&str])] = &[
    ("--retention-interval", &["10ms"]),
    ("--dormant-after", &["20ms", "60s"]),
    ("--max-awake-streams", &["2", "10000"]),
    ("--tail-cache", &["1KiB", "64MiB"]),
    ("--page-size", &["4KiB", "64MiB", "64MiB"]),
];
const LOG_FLAGS: &[(&str, &[&str])] = &[
    ("--journal-segment-size", &["4KiB", "4KiB", "64KiB"]),
    ("--journal-ahead", &["0"]),
    ("--read-cache", &["0", "32MiB"]),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Backend {
    Memory,
    Log,
    /// One server on JetStream.
    JetStream(Nats),
    /// Three nodes. The first one gets all requests, and is restarted.
    Cluster(Nats),
}

/// A NATS server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Nats {
    pub(super) url: String,
    pub(super) monitor: String,
    pub(super) dir: PathBuf,
}

impl Backend {
    pub(super) fn number(&self) -> u64 {
        match self {
            Self::Memory => 0,
            Self::Log => 1,
            Self::JetStream(_) => 2,
            Self::Cluster(_) => 1 << 32,
        }
    }

    /// Whether deleted and trimmed messages can be erased. Otherwise that gets 501.
    pub(super) fn erases_deleted(&self) -> bool {
        matches!(self, Self::Memory | Self::Log)
    }

    pub(super) fn restarts(&self) -> &'static [Restart] {
        match self {
            Self::Memory => &[],
            Self::Log => &[Restart::Terminate, Restart::Kill, Restart::Export, Restart::Backup],
            Self::JetStream(_) => &[Restart::Terminate, Restart::Kill],
            // The others would wait for the end of a killed node's lease.
            Self::Cluster(_) => &[Restart::Terminate],
        }
    }
}

/// A way to get from one process to the next.
#[derive(Debug, Clone, Copy)]
pub(super) enum Restart {
    Terminate,
    Kill,
    /// The next process gets the import of an export.
    Export,
    /// The next process gets a backup of the running one.
    Backup,
}

pub(super) struct ModelledServer {
    pub(super) backend: Backend,
    seed: u64,
    flags: Vec<String>,
    server: Option<Server>,
    /// The other nodes of a cluster.
    others: Vec<Server>,
    dir: TempDir,
    /// Number of data directories before the current one.
    moves: usize,
    reader: Option<Connection>,
    /// The last entity tag and body of each read, as a cache keeps them.
    cache: HashMap<String, (String, Vec<u8>)>,
    steps: Vec<String>,
    /// The reads since the last step.
    reads: Vec<String>,
}

impl ModelledServer {
    pub(super) async fn start(backend: Backend, seed: u64, random: &mut SmallRng) -> Self {
        let (storage, more) = match &backend {
            Backend::Memory => ("memory".to_owned(), &[][..]),
            Backend::Log => ("log".to_owned(), LOG_FLAGS),
            Backend::JetStream(Nats { url, monitor, .. })
            | Backend::Cluster(Nats { url, monitor, .. }) => {
                let cluster = format!("--nats-replicas 1 --shards 3 --cluster-name model{seed}");
                (format!("jetstream --nats {url} --nats-monitor {monitor} {cluster}"), &[][..])
            }
        };
        let mut flags = format!("--storage {storage}");
        for (flag, values) in FLAGS.iter().chain(more) {
            flags = format!("{flags} {flag} {}", values.choose(random).unwrap());
        }
        let mut server = Self {
            backend,
            seed,
            flags: flags.split(' ').map(Into::into).collect(),
            server: None,
            others: Vec::new(),
            dir: tempfile::tempdir().unwrap(),
            moves: 0,
            reader: None,
            cache: HashMap::new(),
            steps: Vec::new(),
            reads: Vec::new(),
        };
        server.spawn().await;
        server
    }

    /// The value of `--page-size`.
    pub(super) fn page_bytes(&self) -> u64 {
        let is_small = self.flags.windows(2).any(|flag| flag == ["--page-size", "4KiB"]);
        if is_small { 4 << 10 } else { 64 << 20 }
    }

    fn data(&self) -> String {
        format!("{}/data-{}", self.dir.path().display(), self.moves)
    }

    async fn spawn(&mut self) {
        let data = self.data();
        let mut flags = Vec::from_iter(self.flags.iter().map(|f| &f[..]));
        if self.backend == Backend::Log {
            flags.extend(["--data-dir", &data]);
        }
        let is_cluster = matches!(self.backend, Backend::Cluster(_));
        let start = |node: &str| {
            let node = ["--node-name", node, "--cluster-lease", "30s"];
            let node = if is_cluster { &node[..] } else { &[] };
            Server::start(&[&flags, node].concat()).expect("the server starts")
        };
        self.server = Some(start("n1"));
        if is_cluster && self.others.is_empty() {
            self.others = vec![start("n2"), start("n3")];
        }
        // A handover would end the live requests of the next step.
        for node in self.others.iter().chain(self.server.iter().filter(|_| is_cluster)) {
            let is_balanced = async || {
                let mut connection = Connection::open(node.address()).await;
                let ready = connection.send(&Request::new("GET", "/readyz")).await;
                let ready: Value = serde_json::from_slice(&ready.body).ok()?;
                let nodes = ready["cluster"]["nodes"].as_array()?.iter();
                (nodes.filter(|node| node["shards"][0].is_u64()).count() == 3).then_some(())
            };
            until(2 * STOP, "one shard on each node", is_balanced).await;
        }
        self.reader = Some(self.connect().await);
    }

    pub(super) async fn restart(&mut self, restart: Restart) {
        self.note(format!("restart: {restart:?}"));
        self.reader = None;
        let server = self.server.take().unwrap();
        let old = self.data();
        match restart {
            Restart::Terminate => assert!(server.terminate(STOP).unwrap().success()),
            Restart::Kill => server.kill().unwrap(),
            Restart::Export => {
                server.kill().unwrap();
                self.moves += 1;
                let file = format!("{old}.jsonl");
                command(&["log", "export", &old, "-o", &file]);
                command(&["log", "import", &file, &self.data()]);
                // Entity tags from before an erasure become valid again.
                self.cache.clear();
            }
            Restart::Backup => {
                self.moves += 1;
                command(&["backup", &old, &self.data()]);
                server.kill().unwrap();
            }
        }
        self.spawn().await;
    }

    /// Records a step.
    pub(super) fn note(&mut self, step: String) {
        self.steps.push(step);
        self.reads.clear();
    }

    pub(super) async fn connect(&self) -> Connection {
        Connection::open(self.server.as_ref().unwrap().address()).await
    }

    /// Sends a request that changes a stream, and records it as a step.
    pub(super) async fn write(&mut self, request: &Request) -> Response {
        self.note(describe(&request.encode()));
        self.connect().await.send(request).await
    }

    /// Begins a live read on its own connection.
    pub(super) async fn open(&mut self, target: &str) -> Connection {
        self.reads.push(target.to_owned());
        let mut connection = self.connect().await;
        connection.write(&request("GET", target).encode()).await;
        connection
    }

    pub(super) async fn head(&mut self, name: &str) -> Response {
        self.reader.as_mut().unwrap().send(&request("HEAD", name)).await
    }

    /// Reads through a cache: a 304 gets the body that the server has confirmed.
    pub(super) async fn get(&mut self, target: &str, gzip: bool) -> Response {
        let key = format!("{target}{}", if gzip { " (gzip)" } else { "" });
        let mut get = request("GET", target);
        if gzip {
            get = get.header("Accept-Encoding", "gzip");
        }
        if let Some((tag, _)) = self.cache.get(&key) {
            get = get.header("If-None-Match", tag);
        }
        let mut response = self.reader.as_mut().unwrap().send(&get).await;
        self.reads.push(format!("{key}: {}", response.status));
        if response.status == 304 {
            (response.status, response.body) = (200, self.cache[&key].1.clone());
        } else if response.header("content-encoding") == Some("gzip") {
            assert!(gzip, "{response:?}");
            let compressed = std::mem::take(&mut response.body);
            GzDecoder::new(&compressed[..]).read_to_end(&mut response.body).unwrap();
        }
        if let Some(tag) = response.header("etag") {
            self.cache.insert(key, (tag.to_owned(), response.body.clone()));
        }
        response
    }

    /// Asserts that no file of the storage has any of these texts.
    pub(super) fn assert_not_stored(&self, texts: &[String]) {
        let dirs = match &self.backend {
            _ if texts.is_empty() => return,
            Backend::Memory => return,
            Backend::Log => vec![self.data().into()],
            Backend::JetStream(nats) | Backend::Cluster(nats) => {
                let dir =
                    |shard| nats.dir.join(format!("$G/streams/model{}-{shard}/msgs", self.seed));
                Vec::from_iter((0..3).map(dir))
            }
        };
        let texts = regex::bytes::Regex::new(&texts.join("|")).unwrap();
        for file in dirs.iter().flat_map(|dir| files(dir)) {
            // Compaction may have removed the file meanwhile.
            let content = std::fs::read(&file).unwrap_or_default();
            let found = texts.find(&content).map(|text| text.as_bytes().escape_ascii().to_string());
            assert_eq!(found, None, "erased, but in {}", file.display());
        }
    }
}

impl Drop for ModelledServer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let reads = &self.reads[self.reads.len().saturating_sub(4)..];
            eprintln!("server log:\n{}", self.server.as_ref().map_or_default(Server::log));
            eprintln!("steps:\n{}\n\nlast reads:\n{}\n", self.steps.join("\n"), reads.join("\n"));
            eprintln!("STREAMKEEPER_SEED={} with {}", self.seed, self.flags.join(" "));
        }
    }
}

/// Creates a request for a path below the streams.
pub(super) fn request(method: &str, target: &str) -> Request {
    Request::new(method, format!("/v1/stream/{target}"))
}

/// The beginning of a request as one line.
pub(super) fn describe(request: &[u8]) -> String {
    let text = String::from_utf8_lossy(&request[..request.len().min(600)]);
    let text = text.replace(" HTTP/1.1\r\nHost: localhost", "").replace("/v1/stream/", "");
    let text = text.replace("xxxxxxxxxx", "");
    text.replace("\r\n", " | ").replace('\n', "\\n").replace('\0', "\\0")
}

fn command(arguments: &[&str]) {
    let output = Command::new(binary::path().unwrap()).args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}
