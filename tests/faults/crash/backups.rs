//! A backup of a cluster under load, and its restore into another cluster.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use streamkeeper_testkit::link::Link;
use streamkeeper_testkit::{Client, NatsServers, Request, binary};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::kit::{self, LONG_LEASE};
use crate::crash::eraser::Eraser;
use crate::crash::ledger::{Ledger, Outcome, Shared};
use crate::crash::progress::{COMPLETE_WITHIN, PAUSE, complete, read, send};
use crate::crash::sizes::Sizes;
use crate::crash::worker::{QUEUES, Worker};

/// The distance of the command from NATS. It lets clients advance between two shards.
const DELAY: Duration = Duration::from_millis(40);

/// A running backup, and the data that was acknowledged before it began.
pub(crate) struct Backup {
    command: Child,
    dir: TempDir,
    _links: Vec<Link>,
    /// The shared streams, with their tails.
    tails: Vec<(String, u64)>,
    sizes: Sizes,
    eraser: Eraser,
}

impl Backup {
    pub(crate) fn start(
        nats: &NatsServers,
        ledger: &Ledger,
        sizes: &Sizes,
        eraser: Eraser,
    ) -> Self {
        let tails = ledger.shared.iter().map(|shared| acknowledged(&shared.lock())).collect();
        let links: Vec<Link> = nats.ports().map(|port| Link::delayed(port, DELAY)).collect();
        let urls = links.iter().map(|link| format!("nats://127.0.0.1:{}", link.port()));
        let dir = tempfile::tempdir().unwrap();
        let command = spawn(dir.path(), &format!("backup {} copy", Vec::from_iter(urls).join(",")));
        Self { command, dir, _links: links, tails, sizes: sizes.clone(), eraser }
    }

    /// Repeats `load` until the command ends. Returns its message if it has failed.
    pub(crate) async fn wait(&mut self, mut load: impl AsyncFnMut()) -> Result<(), String> {
        let begun = Instant::now();
        while self.command.try_wait().unwrap().is_none() {
            assert!(begun.elapsed() < 2 * COMPLETE_WITHIN, "no progress: the backup does not end");
            load().await;
            sleep(PAUSE).await;
        }
        outcome(&mut self.command, self.dir.path()).await
    }

    /// Imports the backup into a new cluster, and compares that with the original one.
    pub(crate) async fn restore_and_check(self, original: SocketAddr, mut worker: Worker) {
        let cluster = kit::Cluster::with_servers(1, LONG_LEASE).unwrap();
        let dir = self.dir.path();
        let import =
            format!("log import all {} --nats-replicas 1 --shards 2", cluster.nats.urls()[0]);
        for words in ["log export copy -o all", &import] {
            outcome(&mut spawn(dir, words), dir).await.unwrap();
        }
        let node = cluster.node("restored");
        let restored = node.address();
        for (name, tail) in &self.tails {
            let copy = read(restored, name).await;
            assert!(copy.len() as u64 >= *tail, "the backup lacks appends to {name}");
            assert!(read(original, name).await.starts_with(&copy), "{name} has other data");
        }
        self.sizes.check(restored).await;
        self.eraser.check_last(&[restored], 50).await;
        Worker::check_cursors(restored).await;
        worker.settle(restored).await;

        let append = Request::stream("POST", QUEUES[0]).content("application/json", "0");
        let lost = complete("an append", async || send(original, append.clone()).await).await;
        let lost = format!("{}?offset={}", QUEUES[0], lost.header("Stream-Next-Offset").unwrap());
        let answer = Client::new(restored).send(&Request::stream("GET", &lost)).await.unwrap();
        assert_eq!(answer.status, 410, "a lost offset: {}", answer.summary());
    }
}

/// The name of a stream, and the end of its last acknowledged append.
fn acknowledged(shared: &Shared) -> (String, u64) {
    let ends = shared.appends.iter().filter_map(|append| match append.outcome {
        Outcome::Acknowledged { end, .. } => Some(end),
        Outcome::Unknown => None,
    });
    (shared.name.clone(), ends.fold(shared.content.len() as u64, u64::max))
}

fn spawn(dir: &Path, words: &str) -> Child {
    let output = File::create(dir.join("output")).unwrap();
    let mut command = Command::new(binary::path().unwrap());
    command.current_dir(dir).args(words.split(' ')).kill_on_drop(true);
    command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap()
}

async fn outcome(command: &mut Child, dir: &Path) -> Result<(), String> {
    let status = timeout(COMPLETE_WITHIN, command.wait()).await.expect("the command ends").unwrap();
    let said = fs::read_to_string(dir.join("output")).unwrap();
    assert!(
        status.success() || said.contains("streamkeeper: "),
        "{status} without a reason: {said}"
    );
    status.success().ok_or(said)
}
