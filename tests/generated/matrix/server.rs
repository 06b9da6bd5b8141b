//! The server of one rule, with keys for each cell, and the list of cells that were wrong.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use ring::rand::SystemRandom;
use streamkeeper::Timestamp;
use streamkeeper_auth::keys::LockedKeyFile;
use streamkeeper_auth::{KeyEntry, Secret};
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::tls::certify;
use streamkeeper_testkit::{DEADLINE, Server, eventually, until};
use tempfile::TempDir;

use super::cell::{Case, Cell};
use super::client::{Answer, Call, Connection, Endpoint, Version};
use super::requests::{self, Row};

/// A time in the past.
pub(super) const PAST: Timestamp = Timestamp::from_millis(1_500_000_000_000);

/// Flags with which only an event ends a live request.
const LONG_TIMEOUTS: [&str; 4] = ["--long-poll-timeout", "10m", "--sse-lifetime", "10m"];

pub(super) struct RuleServer {
    seed: u64,
    cases: Vec<Case>,
    /// A key with all grants.
    pub(super) root: Secret,
    pub(super) clients: Endpoint,
    operators: Endpoint,
    /// The connection for preparations.
    shared: Mutex<Connection>,
    server: Mutex<Option<Server>>,
    dir: TempDir,
    /// Number of checks, and the descriptions of those that failed.
    pub(super) verdicts: Mutex<(usize, Vec<String>)>,
}

/// The content of a key file.
#[derive(Default)]
pub(super) struct Keys(Vec<KeyEntry>);

impl Keys {
    /// Adds a key that may also sign URLs.
    pub(super) fn add(&mut self, grants: &str, change: impl FnOnce(&mut KeyEntry)) -> Secret {
        let secret = Secret::generate(&SystemRandom::new()).unwrap();
        let entry = KeyEntry::for_secret(secret.parts(), &grants.parse().unwrap(), PAST);
        let mut entry = entry.may_sign(secret.parts());
        change(&mut entry);
        self.0.push(entry);
        secret
    }
}

impl RuleServer {
    pub(super) async fn start(seed: u64, flags: &[&str]) -> Self {
        Self::start_with(seed, flags, |_, _| None).await
    }

    /// Starts a server. `extend` adds keys to a case, or returns another flag.
    pub(super) async fn start_with(
        seed: u64,
        flags: &[&str],
        extend: fn(&mut Case, &mut Keys) -> Option<String>,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut keys = Keys::default();
        let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
        let root = keys.add("*,admin:*", |_| {});
        let mut cases = cases(seed, &mut keys);
        let mut flags: Vec<String> =
            LONG_TIMEOUTS.iter().chain(flags).map(|&flag| flag.into()).collect();
        flags.extend(cases.iter_mut().filter_map(|case| extend(case, &mut keys)));
        let mut file = LockedKeyFile::open(&dir.path().join("keys.json")).unwrap();
        file.content.keys = keys.0;
        file.save().unwrap();
        flags.push(format!("--keys={}", path("keys.json")));
        flags.push("--admin-listen=127.0.0.1:0".into());
        let on_disk = format!("--data-dir={}", path("data"));
        flags.push(if seed & 2 == 0 { "--storage=memory".into() } else { on_disk });
        let tls = (seed & 1 == 1).then(|| {
            flags.push(format!("--tls-cert={}", path("cert.pem")));
            flags.push(format!("--tls-key={}", path("key.pem")));
            certify(&path("cert.pem"), &path("key.pem"))
        });
        let server = Server::start(&flags.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
        let port = server.authority().rsplit(':').next().unwrap().parse().unwrap();
        let clients = Endpoint { address: ([127, 0, 0, 1], port).into(), tls };
        let address = until(DEADLINE, "the address for operators", async || {
            server.log().split("operators at http://").nth(1)?.split('/').next()?.parse().ok()
        });
        let operators = Endpoint { address: address.await, tls: None };
        let shared = Mutex::new(clients.connect(Version::Http2).await);
        let server = Mutex::new(Some(server));
        let verdicts = Mutex::default();
        Self { seed, cases, root, clients, operators, shared, server, dir, verdicts }
    }

    /// The cells of all rows and both versions, without their streams.
    pub(super) fn bare_cells(&self) -> impl Iterator<Item = Cell<'_>> {
        self.cases.iter().map(|case| Cell::new(self, case))
    }

    /// The cells of some rows, with their streams and subscriptions.
    pub(super) async fn cells_of(&self, is_wanted: fn(&Row) -> bool) -> Vec<Cell<'_>> {
        let mut cells: Vec<_> = self.bare_cells().filter(|cell| is_wanted(&cell.row)).collect();
        for cell in &mut cells {
            cell.prepare().await;
        }
        cells
    }

    pub(super) async fn cells(&self) -> Vec<Cell<'_>> {
        self.cells_of(|_| true).await
    }

    /// Sends a request with all grants.
    pub(super) async fn as_root(&self, call: Call) -> Answer {
        let exchange = self.shared.lock().begin(&call.bearer(self.root.reveal()));
        exchange.answer().await
    }

    /// Like [`Self::as_root`], for a request that must succeed.
    pub(super) async fn arrange(&self, call: Call) -> Answer {
        let answer = self.as_root(call).await;
        assert!((200..300).contains(&answer.status), "seed {}: {answer:?}", self.seed);
        answer
    }

    /// The series of some metrics, and their values.
    pub(super) async fn metrics(&self, names: &[&str]) -> BTreeMap<String, u64> {
        let call = Call::new("GET", "/metrics").bearer(self.root.reveal());
        let answer = self.operators.connect(Version::Http1).await.begin(&call).answer().await;
        let lines =
            answer.text.lines().filter(|line| names.iter().any(|name| line.starts_with(name)));
        let series = lines.map(|line| line.rsplit_once(' ').unwrap());
        series.map(|(name, value)| (name.to_owned(), value.parse().unwrap())).collect()
    }

    /// Waits until the server has this number of live readers.
    pub(super) async fn await_readers(&self, count: usize) {
        eventually("the number of live readers", async || {
            let series = self.metrics(&["streamkeeper_live_readers"]).await;
            series.values().sum::<u64>() == count as u64
        })
        .await;
    }

    /// Revokes all keys except the root's, and waits until the server knows it.
    pub(super) async fn revoke_keys(&self) {
        let mut file = LockedKeyFile::open(&self.dir.path().join("keys.json")).unwrap();
        for entry in &mut file.content.keys[1..] {
            entry.revoked_at = Some(PAST.to_rfc3339());
        }
        file.save().unwrap();
        self.signal(Signal::HUP);
        let probe = Call::new("HEAD", "/v1/stream/probe").bearer(self.cases[0].key.reveal());
        eventually("the revocation", async || {
            let exchange = self.shared.lock().begin(&probe);
            exchange.answer().await.status == 401
        })
        .await;
    }

    pub(super) fn signal(&self, signal: Signal) {
        rig::signal(self.server.lock().as_ref().unwrap().pid(), signal).expect("it runs");
    }

    /// Starts a shutdown. The future waits for the end of the process.
    pub(super) fn terminate(&self) -> impl Future<Output = ExitStatus> + use<> {
        let server = self.server.lock().take().unwrap();
        let ended = tokio::task::spawn_blocking(|| server.terminate(Duration::from_secs(60)));
        async { ended.await.unwrap().unwrap() }
    }

    /// Fails if a cell was wrong.
    pub(super) fn judge(self) {
        let (checks, wrong) = self.verdicts.into_inner();
        assert!(checks > 0, "the rule has checked nothing");
        let seed = self.seed;
        let count = wrong.len();
        assert!(wrong.is_empty(), "seed {seed}: {count} of {checks} checks:\n{}", wrong.join("\n"));
    }
}

/// Each row with each version of HTTP, in random order.
fn cases(seed: u64, keys: &mut Keys) -> Vec<Case> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut cases = Vec::new();
    for (number, row) in requests::all().into_iter().enumerate() {
        let mut bases = ["/v1/stream", "/streams"];
        bases.shuffle(&mut random);
        let folder = ["x", "x/y.z", "~x_(1)"][random.random_range(0..3)];
        for (version, mark) in [(Version::Http1, 'p'), (Version::Http2, 'q')] {
            let id = format!("cell{number:02}{mark}");
            let grants = row.grants().replace("{N}", &format!("{id}/{folder}"));
            let key = keys.add(&grants, |_| {});
            cases.push(Case { row, version, id, folder, bases, grants, key, others: Vec::new() });
        }
    }
    cases.shuffle(&mut random);
    cases
}
