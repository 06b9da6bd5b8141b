//! A simulation of a fleet of workers on one subscription.
//!
//! The real Rust [`workers`] use a lossy [`network`] to reach two systems that share a log on a
//! simulated disk ([`site`]). The seed chooses the actions of a run: appends, trims, deletions,
//! kills, pauses and stops of workers, restarts, power losses, takeovers and restores. All runs in
//! paused time. The rules:
//!
//! 1. No stream has two valid holds: neither in the server's responses ([`network`]), nor as two
//!    handlers that make progress ([`ledger`]).
//! 2. Every message is handled in order, or reported as removed. No other message is reported.
//! 3. Each fenced output contains each token of each handled message once, and in order.
//! 4. No fault ends a worker. When the faults end, all work is done, and no hold remains.
//!
//! A restore returns everything to one moment, and takes longer than a lease, as the manual demands.
//! And nothing interrupts the subscription while it has yet to hear of a stream that is deleted.
//!
//! `STREAMKEEPER_SEED` is the first seed, and `STREAMKEEPER_FLEETS` the number of seeds. A seed fixes
//! the actions, but not the order of simultaneous events, so repeat it to see a rare failure again.

mod ledger;
mod network;
mod site;
mod workers;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper_client::{Client, Stream, SubscriptionError, SubscriptionSpec};
use streamkeeper_storage_log::SimEnv;
use streamkeeper_testkit::rig;
use tokio::time::{Instant, sleep, sleep_until};

use self::ledger::{History, Ledger};
use self::network::Network;
use self::site::Site;
use self::workers::Process;
use crate::storm::kit::prepare;

const SUBSCRIPTION: &str = "agents";
/// Three groups of different sizes.
const INPUTS: [&str; 6] = ["in/a/1", "in/a/2", "in/a/3", "in/b/1", "in/b/2", "in/c/1"];
const WORKERS: usize = 3;
const ACTIONS: usize = 150;

/// The longest lease of a worker.
const LEASE: Duration = Duration::from_secs(6);
/// The time after which the subscription has stored the link of a new stream.
const NEWS_TIME: Duration = Duration::from_millis(1500);
/// The time in which the work must be done after the last fault. A stream can pause for a minute.
const RECOVERY: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Copy)]
enum Action {
    Append,
    Trim,
    /// A later append creates the stream again.
    Delete,
    KillWorker,
    PauseWorker,
    StopWorker,
    Restart,
    PowerLoss,
    Handover,
    Takeover,
    Backup,
    Restore,
}

/// The actions with their weights.
const MIX: [(Action, u32); 12] = [
    (Action::Append, 50),
    (Action::Trim, 4),
    (Action::Delete, 5),
    (Action::KillWorker, 4),
    (Action::PauseWorker, 5),
    (Action::StopWorker, 4),
    (Action::Restart, 2),
    (Action::PowerLoss, 2),
    (Action::Handover, 2),
    (Action::Takeover, 2),
    (Action::Backup, 3),
    (Action::Restore, 2),
];

#[test]
fn a_fleet_keeps_each_stream_in_order_and_each_output_exact() {
    prepare();
    for seed in rig::seeds("STREAMKEEPER_FLEETS", if rig::is_long() { 300 } else { 6 }) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async { Fleet::start(seed).await.run().await });
    }
}

struct Fleet {
    rng: SmallRng,
    ledger: Arc<Ledger>,
    network: Arc<Network>,
    site: Site,
    workers: Vec<Process>,
    /// Whether the workers take single messages, and write outputs.
    is_single: bool,
    backup: Option<(BTreeMap<PathBuf, Vec<u8>>, History)>,
    /// The time at which each input was created, or at which the site has started if that is later.
    births: BTreeMap<String, Instant>,
    /// The time at which the subscription has started on its present system.
    moved_at: Instant,
}

impl Fleet {
    async fn start(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let ledger = Ledger::new(seed);
        let site = Site::start(SimEnv::new(seed), rng.random()).await;
        let network = Network::new(ledger.clone(), rng.random());
        network.connect(site.routes());
        let is_single = !seed.is_multiple_of(4);
        Self {
            rng,
            ledger,
            network,
            site,
            workers: Vec::new(),
            is_single,
            backup: None,
            births: BTreeMap::new(),
            moved_at: Instant::now(),
        }
    }

    async fn run(mut self) {
        for _ in 0..3 {
            self.act(Action::Append).await;
        }
        let spec = SubscriptionSpec::workers().pattern("in/*/*").from("-1").lease(LEASE);
        self.site.client().subscription(SUBSCRIPTION).create(&spec).await.unwrap();
        self.workers = (0..WORKERS).map(|_| self.new_worker()).collect();
        for _ in 0..ACTIONS {
            let pause = *[0, 3, 30, 300, 1500].choose(&mut self.rng).unwrap();
            sleep(Duration::from_millis(self.rng.random_range(0..=pause))).await;
            let (action, _) = *MIX.choose_weighted(&mut self.rng, |(_, weight)| *weight).unwrap();
            self.act(action).await;
            self.ledger.check();
        }
        self.finish().await;
    }

    fn new_worker(&mut self) -> Process {
        Process::start(&self.ledger, &self.network, self.is_single, self.rng.random())
    }

    /// Performs one action after the other, so that none has an unknown outcome.
    async fn act(&mut self, action: Action) {
        let input = self.site.client().stream(INPUTS.choose(&mut self.rng).unwrap());
        let worker = self.rng.random_range(0..WORKERS);
        let time = LEASE.mul_f64(*[0.0, 0.1, 0.4, 0.9, 1.1, 2.5].choose(&mut self.rng).unwrap());
        self.ledger.note(format!("{action:?} ({}, {time:?})", input.path()));
        match action {
            Action::Append => {
                for _ in 0..self.rng.random_range(1..4) {
                    self.append(&input).await;
                }
            }
            Action::Trim | Action::Delete if input.head().await.is_err() => {}
            Action::Trim => {
                self.ledger.trim(input.path());
                input.trim("now-1").await.unwrap();
            }
            Action::Delete => self.delete(&input).await,
            Action::KillWorker | Action::StopWorker => {
                let successor = self.new_worker();
                let old = std::mem::replace(&mut self.workers[worker], successor);
                if matches!(action, Action::KillWorker) { old.kill() } else { old.stop() }
            }
            Action::PauseWorker => self.workers[worker].pause(time),
            Action::Restart => {
                self.site.shut_down().await;
                self.start_again(self.site.disk.clone(), time).await;
            }
            Action::PowerLoss => {
                self.site.disk.crash();
                self.start_again(self.site.disk.clone(), time).await;
            }
            Action::Handover | Action::Takeover => {
                let is_orderly = matches!(action, Action::Handover);
                self.site.move_subscription(is_orderly, &self.network).await;
                self.moved_at = Instant::now();
            }
            Action::Backup => self.backup = Some((self.site.disk.files(), self.ledger.history())),
            Action::Restore => self.restore(time).await,
        }
    }

    async fn append(&mut self, input: &Stream) {
        let stream = input.create().content_type("application/json").await.unwrap();
        if stream.created {
            self.births.insert(input.path().to_owned(), Instant::now());
        }
        let id = self.ledger.add(input.path(), stream.next_offset.filter(|_| stream.created));
        let end = input.append(id.to_string()).await.unwrap().next_offset.unwrap();
        self.ledger.place(input.path(), id, end);
    }

    async fn delete(&self, input: &Stream) {
        let is_young = self.births[input.path()].elapsed() < NEWS_TIME;
        if is_young {
            sleep_until(self.moved_at + NEWS_TIME).await;
        }
        self.ledger.delete(input.path());
        input.delete().await.unwrap();
        if is_young {
            sleep(NEWS_TIME).await;
        }
    }

    async fn start_again(&mut self, disk: SimEnv, downtime: Duration) {
        self.network.disconnect();
        self.site.disk.restart();
        self.site.abandon();
        sleep(downtime).await;
        self.site = self.site.successor(disk, self.rng.random()).await;
        self.network.connect(self.site.routes());
        self.moved_at = Instant::now();
        self.births.values_mut().for_each(|birth| *birth = self.moved_at);
    }

    async fn restore(&mut self, downtime: Duration) {
        let Some((files, history)) = self.backup.clone() else { return };
        self.network.disconnect();
        sleep(LEASE).await;
        let disk = SimEnv::new(self.rng.random());
        files.iter().for_each(|(path, bytes)| disk.write_file(path, bytes).unwrap());
        self.ledger.restore(history, self.is_single);
        self.network.forget_holds();
        self.start_again(disk, downtime).await;
    }

    async fn finish(self) {
        self.ledger.note("the faults end");
        self.ledger.calm();
        let client = self.site.client();
        let deadline = Instant::now() + RECOVERY;
        // Stopped workers and late requests may remain for a while.
        sleep(4 * LEASE).await;
        while let Some(open) = self.open_work().await {
            if Instant::now() > deadline {
                self.ledger.report(format!("the work is not done: {open}"));
            }
            self.ledger.check();
            sleep(LEASE).await;
        }
        for input in INPUTS.into_iter().filter(|_| self.is_single) {
            self.ledger.compare_output(input, &read_output(&client, input).await);
        }
        self.ledger.check();
    }

    async fn open_work(&self) -> Option<String> {
        if let Some(message) = self.ledger.first_open() {
            return Some(message);
        }
        match self.site.subscription().claim("auditor").await {
            Err(SubscriptionError::NoPendingWork { .. }) => None,
            Err(error) => Some(error.to_string()),
            Ok(lease) => {
                lease.release().await.unwrap();
                Some(format!("{:?}", lease.items()))
            }
        }
    }
}

fn output_of(input: &str) -> String {
    input.replace("in/", "out/")
}

/// The tokens of an output: the id of a message, and the token's number.
async fn read_output(client: &Client, input: &str) -> Vec<(u64, u64)> {
    client.stream(&output_of(input)).read_json("-1").await.map_or_default(|batch| batch.items)
}
