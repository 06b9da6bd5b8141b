//! Kills the real server repeatedly under load, and checks that no acknowledged data is lost.
//!
//! Each cycle starts the server on the same data and compares it with all responses that clients
//! got before ([`checker`]). Then 64 writers, stream owners and readers use the server until it is
//! ended at a random moment. The clients run independently, so a crash interrupts appends,
//! creations, closings, forks and deletions.
//!
//! | variable | |
//! |---|---|
//! | `STREAMKEEPER_CRASH_CYCLES` | number of cycles (default 12) |
//! | `STREAMKEEPER_SEED` | random seed; timing still varies, so repeat the run |
//! | `STREAMKEEPER_BIN` | path of another executable to test |
//!
//! [`pipes`] does the same with live appends and raw reads.
//! [`cluster`] does the same with three nodes and three NATS servers.

mod backups;
mod checker;
mod closer;
mod cluster;
mod crowd;
mod disk;
mod eraser;
mod family;
mod history;
mod ledger;
mod links;
mod message;
mod nodes;
mod owners;
mod pipes;
mod probe;
mod progress;
mod readers;
pub(crate) mod server;
mod sizes;
mod solo;
mod stalled;
mod worker;
mod writers;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::{Client, Request, rig};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::crash::crowd::{Crowd, NOTICE_WITHIN};
use crate::crash::ledger::Ledger;
use crate::crash::server::{CheckedServer, READY_WITHIN};

const READERS: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Kill,
    Terminate,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_was_acknowledged_survives_sigkill() {
    run("kill", End::Kill, cycles(12)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_was_acknowledged_survives_sigterm() {
    run("term", End::Terminate, cycles(12).div_ceil(3)).await;
}

fn cycles(default: usize) -> usize {
    rig::setting("STREAMKEEPER_CRASH_CYCLES").unwrap_or(default)
}

async fn run(name: &str, end: End, cycles: usize) {
    let seed = rig::seed();
    eprintln!("{name}: {cycles} cycles, STREAMKEEPER_SEED={seed}");
    let mut test_run = TestRun::new(seed, end);
    for cycle in 0..cycles {
        test_run.cycle = cycle;
        test_run.cycle().await;
    }
    test_run.cycle = cycles;
    test_run.last_look().await;
    eprintln!("{name}: {}", test_run.figures());
    assert!(test_run.acknowledged() > 0, "nothing was acknowledged, so nothing was tested");
}

/// The state of a test run.
struct TestRun {
    seed: u64,
    cycle: usize,
    end: End,
    rng: SmallRng,
    /// `None` only after a violation, when the directory is kept.
    dir: Option<TempDir>,
    ledger: Arc<Ledger>,
    crowd: Crowd,
    starts: Vec<Duration>,
}

impl TestRun {
    fn new(seed: u64, end: End) -> Self {
        Self {
            seed,
            cycle: 0,
            end,
            rng: SmallRng::seed_from_u64(seed),
            dir: Some(TempDir::with_prefix("streamkeeper-crash-").expect("a directory")),
            ledger: Arc::new(Ledger::new()),
            crowd: Crowd::new(seed, READERS),
            starts: Vec::new(),
        }
    }

    async fn cycle(&mut self) {
        let server = self.start().await;
        self.check(server.address, self.cycle % 25 == 24).await;
        let before = self.acknowledged();
        let clients = self.crowd.start(&self.ledger, &[server.address]);
        // The time starts at the first response, so that a slow machine also gets some work done.
        let notice_deadline = Instant::now() + NOTICE_WITHIN;
        while self.acknowledged() == before && Instant::now() < notice_deadline {
            sleep(Duration::from_millis(2)).await;
        }
        sleep(Duration::from_millis(self.rng.random_range(50..800))).await;
        self.ledger.ending.store(true, Ordering::SeqCst);
        self.stop(server).await;
        self.crowd.join(clients).await;
        self.verdict();
    }

    /// Checks everything, and lets the server shut down in order.
    async fn last_look(&mut self) {
        let server = self.start().await;
        self.check(server.address, true).await;
        self.ledger.ending.store(false, Ordering::SeqCst);
        self.crowd.settle_owners(&self.ledger, server.address).await;
        self.check(server.address, true).await;
        self.end = End::Terminate;
        self.ledger.ending.store(true, Ordering::SeqCst);
        self.stop(server).await;
        self.verdict();
    }

    async fn start(&mut self) -> CheckedServer {
        self.ledger.ending.store(false, Ordering::SeqCst);
        let binary = streamkeeper_testkit::binary::path().expect("the server is built");
        let dir = self.dir().to_owned();
        // Recovery must be repeatable, so it is sometimes interrupted.
        while self.cycle > 0 && self.rng.random_bool(0.3) {
            let after = Duration::from_millis(self.rng.random_range(0..40));
            let run = format!("{}-cut-short-{}", self.cycle, self.starts.len());
            let killed = CheckedServer::start_and_kill(binary, &dir, &run, after);
            self.fine("a start that was cut short", killed);
        }
        let started = CheckedServer::start(binary, &dir, &self.cycle.to_string());
        let server = self.fine("start", started);
        self.starts.push(server.started_in);
        let answer = Client::new(server.address).send(&Request::new("GET", "/readyz")).await;
        let answer = self.fine("/readyz", answer);
        assert_eq!(answer.status, 200, "/readyz: {}", answer.summary());
        assert!(server.started_in < READY_WITHIN, "ready after {:?}", server.started_in);
        server
    }

    async fn check(&mut self, address: SocketAddr, thorough: bool) {
        if self.cycle == 0 && self.acknowledged() == 0 {
            probe::create_all(&self.ledger, address).await;
        }
        let seed = self.rng.random();
        checker::check(&self.ledger, address, seed, thorough).await;
        self.verdict();
    }

    async fn stop(&mut self, server: CheckedServer) {
        match self.end {
            End::Kill => self.fine("SIGKILL", server.kill()),
            End::Terminate => {
                let ended = tokio::task::spawn_blocking(|| server.terminate()).await;
                let status = self.fine("SIGTERM", ended.expect("no panic"));
                if !status.success() {
                    self.fine("SIGTERM", Err(std::io::Error::other(status.to_string())))
                }
            }
        }
    }

    /// Unwraps the result of a server operation; an error fails the test.
    fn fine<T>(&mut self, what: &str, outcome: std::io::Result<T>) -> T {
        outcome.unwrap_or_else(|error| {
            self.verdict();
            self.fail(&format!("{what}: {error}"))
        })
    }

    /// Fails if a guarantee was violated.
    fn verdict(&mut self) {
        let violations = self.ledger.violations();
        if !violations.is_empty() {
            self.fail(&violations.join("\n"));
        }
    }

    fn fail(&mut self, what: &str) -> ! {
        let kept = self.dir.take().map_or_default(TempDir::keep);
        let seed = self.seed;
        let cycle = self.cycle;
        let figures = self.figures();
        panic!("seed {seed}, cycle {cycle}, data kept in {}\n{figures}\n{what}", kept.display());
    }

    fn dir(&self) -> &Path {
        self.dir.as_ref().expect("there is a directory until a test has failed").path()
    }

    fn acknowledged(&self) -> u64 {
        self.ledger.counts.acknowledged.load(Ordering::Relaxed)
    }

    fn figures(&self) -> String {
        let mut starts = self.starts.clone();
        starts.sort_unstable();
        let median = starts.get(starts.len() / 2).copied().unwrap_or_default();
        let longest = starts.last().copied().unwrap_or_default();
        let ledger = self.ledger.figures();
        format!("{} starts, median {median:?}, longest {longest:?}; {ledger}", starts.len())
    }
}
