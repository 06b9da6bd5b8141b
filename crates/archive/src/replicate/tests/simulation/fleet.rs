//! The machines of a history, their actions, and what the archive must contain.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};

use futures::TryStreamExt;
use object_store::memory::InMemory;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper_protocol::Timestamp;
use streamkeeper_testkit::rig;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::super::kit::copy_dir;
use super::server::{self, Messages, PERIOD, Server};
use super::store::{Link, Mode};
use crate::bucket::Bucket;
use crate::format::Step;
use crate::replicate::{ArchivePhase, ArchiveRefusal, ArchiverError, has_log};
use crate::{ArchiveError, Restore};

enum Process {
    Off,
    Starting(JoinHandle<Result<Server, ArchiverError>>),
    Running(Server),
}

/// A data directory, and the process on it.
struct Machine {
    dir: PathBuf,
    link: Link,
    process: Process,
    /// Messages that are not reported as archived yet, each with the time when it was acknowledged.
    /// Those from before the start have none.
    waiting: Vec<(Option<Instant>, u64)>,
    /// The messages of the log, while a take-over may replace the newest state by it.
    taking_over: Option<Messages>,
}

pub(super) struct Fleet {
    seed: u64,
    random: SmallRng,
    root: TempDir,
    begun: Instant,
    objects: Arc<InMemory>,
    machines: Vec<Machine>,
    last_message: u64,
    /// The messages that the newest state must have.
    promised: Messages,
    /// The messages of the last restored state.
    restored: Messages,
    /// Archived messages that a take-over has given up. A paused server may report them later.
    given_up: Messages,
    /// The objects and the number of promises at the last check.
    checked: (Vec<ObjectMeta>, usize),
    trace: Vec<String>,
    outcomes: Vec<&'static str>,
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("STREAMKEEPER_SEED={}\n{}", self.seed, self.trace.join("\n"));
        }
    }
}

impl Fleet {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            random: SmallRng::seed_from_u64(seed),
            root: rig::fast_tempdir().unwrap(),
            begun: Instant::now(),
            objects: Arc::default(),
            machines: Vec::new(),
            last_message: 0,
            promised: Messages::new(),
            restored: Messages::new(),
            given_up: Messages::new(),
            checked: (Vec::new(), 0),
            trace: Vec::new(),
            outcomes: Vec::new(),
        }
    }

    fn note(&mut self, at: usize, what: impl std::fmt::Display) {
        self.trace.push(format!("{:>8.2?} machine {at}: {what}", self.begun.elapsed()));
    }

    /// A random machine of a kind. The newest one is preferred.
    fn pick(&mut self, fits: impl Fn(&Machine) -> bool) -> Option<usize> {
        let all: Vec<usize> =
            (0..self.machines.len()).filter(|at| fits(&self.machines[*at])).collect();
        if self.random.random_bool(0.4) { all.last() } else { all.choose(&mut self.random) }
            .copied()
    }

    fn add_machine(&mut self) -> usize {
        let dir = self.root.path().join(self.machines.len().to_string());
        let link = Link::new(self.objects.clone(), self.random.random());
        self.machines.push(Machine {
            dir,
            link,
            process: Process::Off,
            waiting: Vec::new(),
            taking_over: None,
        });
        self.machines.len() - 1
    }

    /// Performs a random action, and lets some time pass.
    pub(super) async fn act(&mut self) {
        let running = self.pick(|machine| matches!(machine.process, Process::Running(_)));
        let alive = self.pick(|machine| !matches!(machine.process, Process::Off));
        let off = self.pick(|machine| matches!(machine.process, Process::Off));
        let troubled = self.pick(|machine| !machine.link.is_up());
        match (self.random.random_range(0..20), running, alive, off, troubled) {
            (0..=5, Some(at), ..) => self.append(at).await,
            (6, Some(at), ..) => self.stop(at).await,
            (7, Some(at), ..) => self.snapshot(at).await,
            (8, Some(at), ..) => self.lose_object(at).await,
            (9 | 10, _, Some(at), ..) => self.kill(at).await,
            (11, _, Some(at), ..) => self.trap(at, 12),
            (0..=1 | 12 | 13, .., Some(at)) => {
                self.note(at, "its link is up");
                self.machines[at].link.set(0, Mode::Up);
            }
            (2..=4 | 14..=16, _, _, Some(at), _) => {
                let takes_over = self.random.random_bool(0.2);
                self.start(at, takes_over, true).await;
            }
            (17, ..) => {
                let at = self.add_machine();
                self.run_alone(at, 3).await;
            }
            _ => {
                let at = self.add_machine();
                self.start(at, false, true).await;
            }
        }
        let most = *[50, 1500, 4000, 4000, 15_000].choose(&mut self.random).unwrap();
        sleep(Duration::from_millis(self.random.random_range(1..most))).await;
    }

    /// Makes the link of a machine fail or stand still at one of its next gates.
    fn trap(&mut self, at: usize, within: u32) {
        let gates = self.random.random_range(0..within);
        let mode = if self.random.random_bool(0.7) { Mode::Paused } else { Mode::Down };
        self.note(at, format_args!("{mode:?} after {gates} gates"));
        self.machines[at].link.set(gates, mode);
    }

    async fn start(&mut self, at: usize, takes_over: bool, may_fail: bool) {
        let dir = self.machines[at].dir.clone();
        let takes_over = takes_over && has_log(&dir).unwrap();
        if takes_over {
            self.machines[at].taking_over = Some(server::messages(&server::open(&dir)).await);
        }
        self.note(at, format_args!("starts, taking over: {takes_over}"));
        self.machines[at].link.set(0, Mode::Up);
        if may_fail && self.random.random_bool(0.4) {
            let within = *[40, 160].choose(&mut self.random).unwrap();
            self.trap(at, within);
        }
        let machine = &mut self.machines[at];
        let begun = self.begun;
        machine.link.first_manifest.lock().0 = true;
        let bucket = Bucket::of(Arc::new(machine.link.clone()), "a".into());
        let clock = Arc::new(move || Timestamp::from_millis(begun.elapsed().as_millis() as i64));
        let start = Server::start(
            dir,
            bucket,
            server::options(!takes_over, takes_over),
            clock,
            self.random.random(),
        );
        machine.process = Process::Starting(tokio::spawn(start));
    }

    async fn append(&mut self, at: usize) {
        let count = *[1, 2, 25].choose(&mut self.random).unwrap();
        self.note(at, format!("appends {count} after {}", self.last_message));
        let machine = &mut self.machines[at];
        let Process::Running(server) = &machine.process else { return };
        for _ in 0..count {
            self.last_message += 1;
            if server::append(&server.log, self.last_message).await {
                machine.waiting.push((Some(Instant::now()), self.last_message));
            }
        }
        server::settle(&server.log).await;
    }

    async fn stop(&mut self, at: usize) {
        let Process::Running(server) = &self.machines[at].process else { return };
        let is_complete = server.archiver.finish(Duration::from_secs(10)).await;
        self.note(at, format_args!("stops, complete: {is_complete}"));
        self.outcomes.extend(is_complete.then_some("stopped"));
        self.kill(at).await;
    }

    async fn kill(&mut self, at: usize) {
        self.observe().await;
        self.note(at, "ends");
        let machine = &mut self.machines[at];
        if let Process::Starting(start) = std::mem::replace(&mut machine.process, Process::Off) {
            start.abort();
        }
        machine.waiting.clear();
        machine.link.set(0, Mode::Up);
        // Its tasks release the directory.
        sleep(Duration::from_millis(1)).await;
    }

    /// Copies the directory of a running server to a new machine.
    async fn snapshot(&mut self, at: usize) {
        let copy = self.add_machine();
        let Process::Running(server) = &self.machines[at].process else { return };
        server::settle(&server.log).await;
        if copy_dir(&self.machines[at].dir, &self.machines[copy].dir).is_err() {
            // A file was renamed meanwhile.
            return fs::remove_dir_all(&self.machines[copy].dir).unwrap();
        }
        self.note(copy, format_args!("is a snapshot of {at}"));
        if self.random.random_bool(0.7) {
            let count = self.random.random_range(0..2);
            self.run_alone(copy, count).await;
        }
        if self.random.random_bool(0.5) {
            // The disk is reset to the snapshot.
            self.append(at).await;
            self.stop(at).await;
            self.start(copy, false, true).await;
        }
    }

    /// Runs a log without its archive, which files its journal.
    async fn run_alone(&mut self, at: usize, appends: u64) {
        self.note(at, format!("runs alone, and appends {appends} after {}", self.last_message));
        let log = server::open(&self.machines[at].dir);
        for _ in 0..appends {
            self.last_message += 1;
            assert!(server::append(&log, self.last_message).await);
        }
        server::settle(&log).await;
    }

    /// Removes or damages an object while only the owner runs, which then has time to repair it.
    async fn lose_object(&mut self, at: usize) {
        sleep(2 * PERIOD).await;
        self.check().await;
        let Process::Running(server) = &self.machines[at].process else { return };
        let is_quiet = |(other, machine): (usize, &Machine)| match &machine.process {
            Process::Off => true,
            Process::Running(server) if server.archiver.status().phase == ArchivePhase::Fenced => {
                other != at
            }
            _ => other == at && machine.link.is_up(),
        };
        if !server.archiver.status().lag.is_zero()
            || !self.machines.iter().enumerate().all(is_quiet)
        {
            return;
        }
        let log = server.log.clone();
        let objects = self.listing().await;
        let lost = objects.choose(&mut self.random).unwrap();
        let content =
            self.random.random_bool(0.5).then(|| "?".repeat(Step::MAX_CLAIM_BYTES as usize + 1));
        self.note(at, format_args!("loses {}, content {content:?}", lost.location));
        match content {
            Some(content) => drop(self.objects.put(&lost.location, content.into()).await.unwrap()),
            None => self.objects.delete(&lost.location).await.unwrap(),
        }
        for _ in 0..6 {
            // A new copy needs the journal to be compacted, by a thread that runs in real time.
            server::settle(&log).await;
            sleep(PERIOD).await;
        }
        self.outcomes.push("repaired");
    }

    async fn listing(&self) -> Vec<ObjectMeta> {
        self.objects.list(None).try_collect().await.unwrap()
    }

    /// Notes the starts that have ended, and what the servers report as archived.
    async fn observe(&mut self) {
        // Each start could have been killed right after its first manifest.
        for at in 0..self.machines.len() {
            let objects = self.machines[at].link.first_manifest.lock().1.take();
            if let Some(objects) = objects {
                self.compare(objects).await;
            }
        }
        for at in 0..self.machines.len() {
            let machine = &mut self.machines[at];
            if let Process::Starting(start) = &mut machine.process
                && start.is_finished()
            {
                let started = start.await.unwrap();
                machine.process = Process::Off;
                let outcome = match started {
                    Ok(server) => {
                        let messages = server::messages(&server.log).await;
                        machine.waiting =
                            messages.into_iter().map(|number| (None, number)).collect();
                        machine.process = Process::Running(server);
                        "started"
                    }
                    Err(ArchiverError::Refused { reason: ArchiveRefusal::Older, .. }) => "Older",
                    Err(ArchiverError::Refused { reason: ArchiveRefusal::Taken, .. }) => "Taken",
                    Err(ArchiverError::Archive(ArchiveError::Incomplete(_))) => "incomplete",
                    Err(other) => panic!("machine {at}: {other}"),
                };
                self.note(at, outcome);
                self.outcomes.push(outcome);
            }
            let machine = &mut self.machines[at];
            let Process::Running(server) = &machine.process else { continue };
            let lag = server.archiver.status().lag;
            let is_archived = |(time, _): &mut (Option<Instant>, u64)| {
                lag.is_zero() || time.is_some_and(|time| time.elapsed() > lag)
            };
            for (time, number) in machine.waiting.extract_if(.., is_archived) {
                let is_late = time.is_some() && self.given_up.contains(&number);
                self.outcomes.extend(is_late.then_some("reported late"));
                self.promised.insert(number);
            }
        }
    }

    /// Restores the newest state, and compares it with the promises.
    pub(super) async fn check(&mut self) {
        for machine in &self.machines {
            machine.link.repeat_deletions().await;
        }
        self.observe().await;
        let is_done = |machine: &Machine| match &machine.process {
            Process::Off => true,
            Process::Starting(_) => false,
            Process::Running(server) => server.archiver.status().lag.is_zero(),
        };
        let done: Vec<bool> = self.machines.iter().map(is_done).collect();
        let objects = self.objects.fork();
        let now = (self.listing().await, self.promised.len());
        if now != self.checked {
            self.compare(objects).await;
            self.checked = (now.0, self.promised.len());
        }
        for (machine, _) in self.machines.iter_mut().zip(done).filter(|(_, is_done)| *is_done) {
            machine.taking_over = None;
        }
    }

    /// Fails unless the newest state has all promised messages, or a take-over has given them up.
    async fn compare(&mut self, objects: InMemory) {
        let restored = restore(objects, self.root.path()).await;
        let vanished = &std::mem::replace(&mut self.restored, restored.clone()) - &restored;
        let mut takers = self.machines.iter().filter_map(|machine| machine.taking_over.as_ref());
        if takers.any(|has| has.is_disjoint(&vanished)) {
            self.given_up.extend(vanished);
        }
        let promises = self.promised.len();
        self.promised.retain(|number| restored.contains(number) || !self.given_up.contains(number));
        self.outcomes.extend((self.promised.len() < promises).then_some("given up"));
        let missing: Messages = self.promised.difference(&restored).copied().collect();
        if !missing.is_empty() {
            let mut takers =
                self.machines.iter().filter_map(|machine| machine.taking_over.as_ref());
            assert!(takers.any(|has| has.is_disjoint(&missing)), "the archive lacks {missing:?}");
            self.promised.retain(|number| !missing.contains(number));
            self.outcomes.push("given up");
        }
    }

    /// Ends all servers. A new one must then start with everything that was promised.
    pub(super) async fn end(&mut self) -> Vec<&'static str> {
        for at in 0..self.machines.len() {
            self.kill(at).await;
        }
        self.check().await;
        let at = self.add_machine();
        let promised = self.promised.clone();
        self.start(at, false, false).await;
        sleep(2 * PERIOD).await;
        self.check().await;
        if !promised.is_empty() {
            let Process::Running(server) = &self.machines[at].process else { panic!("no start") };
            assert!(server.archiver.status().lag.is_zero());
            assert!(server::messages(&server.log).await.is_superset(&promised));
        }
        self.kill(at).await;
        std::mem::take(&mut self.outcomes)
    }
}

/// The messages of the newest state.
async fn restore(objects: InMemory, root: &Path) -> Messages {
    let bucket = Bucket::of(Arc::new(objects), "a".into());
    let dir = tempfile::tempdir_in(root).unwrap();
    let state = match Restore::find(&bucket, None).await {
        Err(ArchiveError::None(_) | ArchiveError::Incomplete(_)) => return Messages::new(),
        found => found.unwrap(),
    };
    state.write(&bucket, dir.path(), &mut |_, _| {}).await.unwrap();
    server::messages(&server::open(dir.path())).await
}
