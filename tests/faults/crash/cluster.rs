//! Cluster faults under the load of the same clients: nodes and NATS servers are killed, paused,
//! cut off and restarted, a disk is full, a link is slow, and readers stall. Servers compete for
//! the shards, and a third of the faults damage the files of a NATS server.
//!
//! After each fault the cluster must recover by itself. Then its data is compared with all
//! responses that clients got. The clients continue during the fault as long as they get responses.
//! One of them erases messages, one appends messages of mixed sizes, and one works for a
//! subscription. Each operation must end in bounded time. Further clients record a
//! [history](super::history) of each fault, which must be linearizable.
//!
//! The cluster begins in format 1, which its first node raises to 4. It is upgraded to the latest
//! format during one of the first faults.
//!
//! | variable | |
//! |---|---|
//! | `STREAMKEEPER_CLUSTER_FAULTS` | number of faults (default 1); 21 include every kind |
//! | `STREAMKEEPER_CLUSTER_RESTORES` | number of faults with a backup and its restore (default 0) |
//! | `STREAMKEEPER_CLUSTER_LARGEST` | largest append (default 10 MB; 100 kB without `FAULTS`) |
//! | `STREAMKEEPER_CLUSTER_SECONDS` | start no more faults after this time |
//! | `STREAMKEEPER_CLUSTER_KIND` | only this fault, such as `NatsSplit` |
//! | `STREAMKEEPER_SEED` | seed of all random choices, and of the first fault |

mod damage;
mod pauses;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::link::Way;
use streamkeeper_testkit::rig::nats::Damage;
use streamkeeper_testkit::rig::{self, Signal, Tool};
use streamkeeper_testkit::spawn;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::cluster::erasing::blocks_with;
use crate::crash::backups::Backup;
use crate::crash::crowd::{Crowd, NOTICE_WITHIN};
use crate::crash::eraser::{Eraser, SECRET};
use crate::crash::history::Recording;
use crate::crash::ledger::Ledger;
use crate::crash::nodes::{COUNT, Nodes};
use crate::crash::sizes::Sizes;
use crate::crash::worker::Worker;
use crate::crash::{checker, disk, probe, stalled};

const READERS: usize = 64;
/// Number of erasures that are checked after each fault. The last check has all of them.
const ERASURES: usize = 20;
/// Maximum time for a fault with all its checks.
const FAULT_WITHIN: Duration = Duration::from_secs(600);

/// Duration of a pause, and maximum duration of a network cut. Longer than any lease, so that other
/// nodes have taken over by the end.
const PAUSED: Duration = Duration::from_secs(15);

/// Minimum duration of a network cut. It is repaired once the cluster answers all requests without
/// that link.
const CUT: Duration = Duration::from_secs(5);

/// Time for requests that a client has abandoned to finish between nodes.
const SETTLED: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    NodeKilled,
    NatsKilled,
    /// The owner of a shard, and the NATS server that leads its stream.
    BothKilled,
    NodePaused,
    NatsPaused,
    /// A node reaches no NATS server.
    NodeCutOff,
    /// A node reaches one of three NATS servers.
    NodeNearlyCutOff,
    /// A NATS server reaches none of the others.
    NatsCutOff,
    /// Two NATS servers do not reach each other; both reach the third.
    NatsSplit,
    /// A NATS server has no space left.
    DiskFull,
    /// SIGTERM to one node after the other.
    RollingRestart,
    /// A node reaches NATS at about 100 Mbit/s, or a NATS server is 20 ms away from the others.
    SlowLink,
    /// Readers of uncached history stop receiving.
    StalledReaders,
    /// Further servers take the shards from the nodes and from each other.
    Competition,
    /// A file of a shard is damaged on one NATS server, and then the shard's owner is killed.
    Damaged(Damage),
}

const FAULTS: [Fault; 14] = [
    Fault::BothKilled,
    Fault::Competition,
    Fault::SlowLink,
    Fault::StalledReaders,
    Fault::NodeKilled,
    Fault::NatsKilled,
    Fault::RollingRestart,
    Fault::NodePaused,
    Fault::NatsPaused,
    Fault::NodeCutOff,
    Fault::NodeNearlyCutOff,
    Fault::NatsCutOff,
    Fault::NatsSplit,
    Fault::DiskFull,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_was_acknowledged_survives_faults_of_a_cluster() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let seed = rig::seed();
    let faults = rig::setting("STREAMKEEPER_CLUSTER_FAULTS");
    // A long run measures the recovery time that users see. In a short one, a busy machine must not
    // look like a dead node.
    let (lease, largest) = if faults.is_some() { ("2s", 10_000_000) } else { ("10s", 100_000) };
    let largest = rig::setting("STREAMKEEPER_CLUSTER_LARGEST").unwrap_or(largest);
    let faults: usize = faults.unwrap_or(1);
    let restores: usize = rig::setting("STREAMKEEPER_CLUSTER_RESTORES").unwrap_or(0);
    let seconds = rig::setting("STREAMKEEPER_CLUSTER_SECONDS").map(Duration::from_secs);
    eprintln!("cluster: {faults} faults, STREAMKEEPER_SEED={seed}");
    let mut campaign = Campaign::new(seed, lease, largest).await;
    let kind = std::env::var("STREAMKEEPER_CLUSTER_KIND").ok();
    let is_wanted =
        |fault: &Fault| kind.as_ref().is_none_or(|kind| format!("{fault:?}").starts_with(kind));
    // Each kind of damage follows two other faults.
    let damages = Damage::ALL.into_iter().cycle().map(Fault::Damaged);
    let triples = FAULTS.chunks(2).zip(damages).map(|(two, damage)| [two, &[damage]].concat());
    let kinds: Vec<Fault> = triples.flatten().filter(is_wanted).collect();
    assert!(!kinds.is_empty(), "no fault is named {kind:?}");
    // The seed 1 begins with the first kind.
    let first = (seed.wrapping_sub(1) % kinds.len() as u64) as usize;
    let upgrade_at = campaign.rng.random_range(0..faults.div_ceil(10));
    let begun = Instant::now();
    for number in 0..faults {
        if seconds.is_some_and(|seconds| begun.elapsed() > seconds) {
            break;
        }
        let fault = kinds[(first + number) % kinds.len()];
        let restores = campaign.restores * faults < (number + 1) * restores;
        let run = campaign.run_fault(fault, restores, number == upgrade_at);
        if timeout(FAULT_WITHIN, run).await.is_err() {
            campaign.fail(&format!("{fault:?} does not end"));
        }
    }
    campaign.final_check().await;
    eprintln!("cluster: {}", campaign.figures());
    // NATS does not overwrite on a server that misses an erasure and catches up from a snapshot.
    let done = campaign.eraser.done;
    let left = blocks_with(&campaign.nodes.nats, SECRET);
    eprintln!("cluster: {done} erasures; blocks that still have an erased message: {left:?}");
}

struct Campaign {
    seed: u64,
    rng: SmallRng,
    nodes: Nodes,
    ledger: Arc<Ledger>,
    crowd: Crowd,
    eraser: Eraser,
    sizes: Sizes,
    worker: Worker,
    /// The history of the current fault.
    history: Recording,
    restores: usize,
    /// The NATS server whose files are damaged.
    damaged: Option<usize>,
    /// Time from each fault until all shards answered again.
    healed: Vec<(Fault, Duration)>,
}

impl Campaign {
    async fn new(seed: u64, lease: &'static str, largest: usize) -> Self {
        let nodes = Nodes::start(lease, Some("1")).await;
        let ledger = Arc::new(Ledger::new());
        ledger.has_takeovers.store(true, Ordering::SeqCst);
        probe::create_all(&ledger, nodes.addresses()[0]).await;
        let rng = SmallRng::seed_from_u64(seed);
        let crowd = Crowd::new(seed, READERS);
        let sizes = Sizes::create(nodes.addresses()[0], largest).await;
        let worker = Worker::subscribe(nodes.addresses()[0]).await;
        let eraser = Eraser::default();
        let healed = Vec::new();
        let history = Recording::default();
        Self {
            seed,
            rng,
            nodes,
            ledger,
            crowd,
            eraser,
            sizes,
            worker,
            history,
            restores: 0,
            damaged: None,
            healed,
        }
    }

    async fn run_fault(&mut self, fault: Fault, restores: bool, upgrades: bool) {
        let ledger = self.ledger.clone();
        ledger.ending.store(false, Ordering::SeqCst);
        ledger.over.store(false, Ordering::SeqCst);
        let mut addresses = self.nodes.addresses();
        addresses.rotate_left(self.rng.random_range(0..COUNT));
        let before = self.acknowledged();
        let running = self.crowd.start(&ledger, &addresses);
        self.history = Recording::start(self.rng.random(), &addresses);
        let erasing = spawn(self.eraser.run(ledger.clone(), addresses.clone()));
        let working = spawn(self.worker.clone().run(ledger.clone(), addresses.clone()));
        let begun = Instant::now();
        while self.acknowledged() == before {
            assert!(begun.elapsed() < NOTICE_WITHIN, "no append is acknowledged");
            sleep(Duration::from_millis(2)).await;
        }
        sleep(Duration::from_millis(self.rng.random_range(50..1500))).await;

        // From here on, connections may break and outcomes may be unknown.
        ledger.ending.store(true, Ordering::SeqCst);
        let appending = spawn(self.sizes.begin_next(addresses[0]));
        // Every other backup meets the fault.
        let backup = (restores && self.restores % 2 == 1).then(|| self.start_backup());
        let upgrade = upgrades.then(|| self.nodes.upgrade_format());
        let healed = self.inject(fault).await;
        self.healed.push((fault, healed));
        self.nodes.until_complete().await;
        if let Some(upgrade) = upgrade {
            self.finish_upgrade(upgrade);
        }
        ledger.over.store(true, Ordering::SeqCst);
        self.history.stop();
        self.crowd.join(running).await;
        self.eraser = erasing.await.expect("no erased message is read");
        self.nodes.until_healed().await;
        self.worker = working.await.expect("the worker can read at its cursors");
        appending.await.expect("the append gets a valid response, or none");
        let address = self.any_node();
        let history = self.history.check(address).await.unwrap_or_else(|calls| self.fail(&calls));
        self.worker.settle(address).await;
        if restores {
            self.restore(backup, address).await;
        }
        self.sizes.settle(address).await;
        self.eraser.settle(&self.nodes.addresses(), ERASURES).await;
        sleep(SETTLED).await;
        ledger.ending.store(false, Ordering::SeqCst);
        self.check(false).await;
        self.repair().await;
        let number = self.healed.len();
        let took = begun.elapsed();
        eprintln!(
            "{number} {fault:?}: healed in {healed:.1?}, checked after {took:.1?}; {history}"
        );
    }

    /// Waits for an upgrade. One that has met the fault may fail, but the next one may not.
    fn finish_upgrade(&mut self, mut first: Child) {
        let succeeds = |upgrade: &mut Child| upgrade.wait().is_ok_and(|status| status.success());
        let is_upgraded = || succeeds(&mut first) || succeeds(&mut self.nodes.upgrade_format());
        if !tokio::task::block_in_place(is_upgraded) {
            self.fail("the format cannot be upgraded");
        }
    }

    fn start_backup(&self) -> Backup {
        Backup::start(&self.nodes.nats, &self.ledger, &self.sizes, self.eraser)
    }

    /// Restores a backup. One that has met the fault may fail, but one of a healed cluster not.
    async fn restore(&mut self, mut backup: Option<Backup>, address: SocketAddr) {
        let backup = loop {
            let may_fail = backup.is_some();
            let mut backup = backup.take().unwrap_or_else(|| self.start_backup());
            match backup.wait(async || self.worker.settle(address).await).await {
                Ok(()) => break backup,
                Err(reason) if may_fail => eprintln!("the fault has ended a backup: {reason}"),
                Err(reason) => self.fail(&reason),
            }
        };
        backup.restore_and_check(address, self.worker.clone()).await;
        self.restores += 1;
        eprintln!("restore {}: checked", self.restores);
    }

    /// Returns the time until all shards answered again.
    async fn inject(&mut self, fault: Fault) -> Duration {
        let at = self.rng.random_range(0..COUNT);
        let begun = Instant::now();
        match fault {
            Fault::NodeKilled => {
                self.kill(at);
                self.nodes.until_healed().await;
                let healed = begun.elapsed();
                self.nodes.restart(at);
                healed
            }
            Fault::NatsKilled => {
                self.nodes.nats.kill(at).expect("SIGKILL");
                self.nodes.until_healed().await;
                let healed = begun.elapsed();
                self.restart_nats(at).await;
                healed
            }
            Fault::BothKilled => {
                let (owner, leader) = self.nodes.owner_and_leader(at as u32).await;
                let begun = Instant::now();
                self.nodes.nats.kill(leader).expect("SIGKILL");
                self.kill(owner);
                self.nodes.until_healed().await;
                let healed = begun.elapsed();
                self.nodes.restart(owner);
                self.restart_nats(leader).await;
                healed
            }
            Fault::NodePaused => {
                self.nodes.signal(at, Signal::STOP).expect("SIGSTOP");
                self.nodes.away = Some(at);
                let healed = self.history.while_paused(heal_for_a_while(&self.nodes, PAUSED)).await;
                self.nodes.signal(at, Signal::CONT).expect("SIGCONT");
                self.return_and_heal(begun, healed).await
            }
            Fault::NatsPaused => {
                self.nodes.signal_nats(at, Signal::STOP).expect("SIGSTOP");
                let healed = heal_for_a_while(&self.nodes, PAUSED).await;
                self.nodes.signal_nats(at, Signal::CONT).expect("SIGCONT");
                self.return_and_heal(begun, healed).await
            }
            Fault::NodeCutOff | Fault::NodeNearlyCutOff => {
                let way = *[Way::Silent, Way::Closed].choose(&mut self.rng).expect("some");
                let all = fault == Fault::NodeCutOff;
                self.nodes.links.cut_node(at, &from(at)[usize::from(!all)..], way);
                self.nodes.away = all.then_some(at);
                self.mend_after_a_while(begun).await
            }
            Fault::NatsCutOff | Fault::NatsSplit => {
                let way = *[Way::Silent, Way::Closed].choose(&mut self.rng).expect("some");
                let all = fault == Fault::NatsCutOff;
                self.nodes.links.cut_server(at, &from(at)[if all { 1 } else { 2 }..], way);
                self.mend_after_a_while(begun).await
            }
            Fault::SlowLink => {
                let slow = |millis| Way::Slow(Duration::from_millis(millis));
                if self.rng.random() {
                    self.nodes.links.cut_node(at, &from(at), slow(4));
                } else {
                    self.nodes.links.cut_server(at, &from(at)[1..], slow(20));
                }
                self.mend_after_a_while(begun).await
            }
            Fault::StalledReaders => {
                // The other clients stop, so that only the stalled readers can delay a response.
                self.ledger.over.store(true, Ordering::SeqCst);
                self.history.stop();
                stalled::block_no_others(&mut self.nodes, at).await
            }
            Fault::DiskFull => {
                let urls = self.nodes.nats.urls();
                disk::fill(&urls).await;
                let begun = Instant::now();
                self.nodes.until_healed().await;
                let healed = begun.elapsed();
                sleep(SETTLED).await;
                disk::free(&urls).await;
                healed
            }
            Fault::Competition => self.compete().await,
            Fault::Damaged(kind) => self.damage(at, kind).await,
            Fault::RollingRestart => {
                let mut longest = Duration::ZERO;
                for at in 0..COUNT {
                    let server = self.nodes.take(at);
                    let ended = tokio::task::spawn_blocking(move || server.terminate()).await;
                    let status = self.fine(ended.expect("no panic"));
                    assert!(status.success(), "a node ended with {status}");
                    let ended = Instant::now();
                    self.nodes.until_healed().await;
                    longest = longest.max(ended.elapsed());
                    self.nodes.restart(at);
                    self.nodes.until_complete().await;
                }
                longest
            }
        }
    }

    /// Repairs the network after a while. Returns the time until all shards answered again, which
    /// may be earlier.
    async fn mend_after_a_while(&mut self, begun: Instant) -> Duration {
        let healed = heal_for_a_while(&self.nodes, CUT).await;
        self.nodes.links.repair();
        self.return_and_heal(begun, healed).await
    }

    /// Marks all nodes as present, and waits until all shards answer.
    async fn return_and_heal(&mut self, begun: Instant, healed: Option<Duration>) -> Duration {
        self.nodes.away = None;
        self.nodes.until_healed().await;
        healed.unwrap_or_else(|| begun.elapsed())
    }

    fn kill(&mut self, at: usize) {
        let killed = self.nodes.take(at).kill();
        self.fine(killed);
    }

    async fn restart_nats(&mut self, at: usize) {
        self.nodes.nats.restart(at).expect("it starts");
        tokio::task::block_in_place(|| self.nodes.nats.wait(at)).expect("it is healthy again");
    }

    /// Checks everything once more, after the stream owners have finished interrupted work.
    async fn final_check(&mut self) {
        self.ledger.over.store(false, Ordering::SeqCst);
        self.check(true).await;
        let address = self.any_node();
        self.eraser.check_last(&self.nodes.addresses(), usize::MAX).await;
        self.sizes.check(address).await;
        self.crowd.settle_owners(&self.ledger, address).await;
        self.check(true).await;
        assert!(self.acknowledged() > 0, "nothing was acknowledged, so nothing was tested");
    }

    async fn check(&mut self, thorough: bool) {
        let seed = self.rng.random();
        let address = self.any_node();
        checker::check(&self.ledger, address, seed, thorough).await;
        let violations = self.ledger.violations();
        if !violations.is_empty() {
            self.fail(&violations.join("\n"));
        }
    }

    fn any_node(&mut self) -> SocketAddr {
        *self.nodes.addresses().choose(&mut self.rng).expect("a node runs")
    }

    /// Unwraps the result of a node operation; an error fails the test.
    fn fine<T>(&mut self, outcome: std::io::Result<T>) -> T {
        outcome.unwrap_or_else(|error| self.fail(&error.to_string()))
    }

    fn fail(&mut self, what: &str) -> ! {
        let seed = self.seed;
        let logs = self.nodes.keep_logs();
        let figures = self.figures();
        panic!("seed {seed}, logs kept in {}\n{figures}\n{what}", logs.display());
    }

    fn acknowledged(&self) -> u64 {
        self.ledger.counts.acknowledged.load(Ordering::Relaxed)
    }

    fn figures(&self) -> String {
        let mut kinds: BTreeMap<Fault, Vec<Duration>> = BTreeMap::new();
        for (fault, healed) in &self.healed {
            kinds.entry(*fault).or_default().push(*healed);
        }
        let all = self.healed.iter().map(|(_, healed)| *healed).collect();
        let kinds =
            kinds.into_iter().map(|(fault, healed)| format!("{fault:?}: {}", times(healed)));
        let kinds: Vec<String> = kinds.collect();
        let seed = self.seed;
        let ledger = self.ledger.figures();
        format!("seed {seed}; healed: {}; {}; {ledger}", times(all), kinds.join("; "))
    }
}

/// Waits until all shards answer again: at least `least`, at most [`PAUSED`]. Returns the time that
/// took, or `None`.
async fn heal_for_a_while(nodes: &Nodes, least: Duration) -> Option<Duration> {
    let begun = Instant::now();
    let healed = timeout(PAUSED, nodes.until_healed()).await;
    let healed = healed.is_ok().then(|| begun.elapsed());
    sleep_until(begun + least).await;
    healed
}

/// The indices of all servers, starting with `at`.
fn from(at: usize) -> [usize; COUNT] {
    [at, (at + 1) % COUNT, (at + 2) % COUNT]
}

fn times(mut healed: Vec<Duration>) -> String {
    healed.sort_unstable();
    let part = |part: usize| {
        let at = (healed.len() * part).div_ceil(100).saturating_sub(1);
        healed.get(at).copied().unwrap_or_default()
    };
    format!("{} faults, p50 {:.1?}, p99 {:.1?}", healed.len(), part(50), part(99))
}
