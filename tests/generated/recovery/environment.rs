//! The surroundings of a subject: a supervised system, and a task that appends messages and
//! carries out faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use streamkeeper::server::{RunningServer, ServerExt};
use streamkeeper::storage::StorageError;
use streamkeeper::supervisor::{
    Backoff, ChildSpec, NoObserver, StandardPolicy, Supervisor, SupervisorFlags,
};
use streamkeeper::{AppendRequest, CreateRequest, EraseRequest, ReadFrom, Streamkeeper};
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_embedded::faulty::CallFault;
use streamkeeper_testkit_embedded::{FaultyStorage, TestClock};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::faults::{Fault, Faults, Injected, Step};
use super::ledger::{FIRST, Ledger};
use super::{Case, DEADLINE};

/// The number of appends to each stream after the start, and the time before each.
const ROUNDS: usize = 3;
const ROUND: Duration = Duration::from_secs(2);
/// The time for which a subject stays down. Messages arrive meanwhile.
pub(super) const DOWNTIME: Duration = Duration::from_secs(3);
/// The time in which a subject must stop.
const STOP_TIME: Duration = Duration::from_secs(15);
/// The TTL of an unused stream, and its age when the subject starts.
const UNUSED_TTL: Duration = Duration::from_secs(8);
const UNUSED_AGE: Duration = Duration::from_secs(1);

/// The source of an environment's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Feed {
    /// Each stream has messages at the start, receives more, and is then closed.
    Existing,
    /// The same, but the streams are created after the subject has started.
    Late,
    /// The streams are empty, and the subject appends.
    BySubject,
}

pub(super) struct Environment {
    pub(super) keeper: Streamkeeper,
    pub(super) faults: Arc<Faults>,
    streams: Vec<(&'static str, Ledger)>,
    storage: Arc<FaultyStorage>,
    system: Supervisor,
    kill: Notify,
    is_fed: AtomicBool,
    /// Whether the environment itself uses the storage, so that reads are no steps of the subject.
    is_acting: AtomicBool,
}

impl Environment {
    pub(super) async fn start(
        case: &Case,
        faults: Arc<Faults>,
        names: &[&'static str],
        feed: Feed,
    ) -> Arc<Self> {
        let storage = FaultyStorage::new();
        let clock = TestClock::following_tokio(1_800_000_000_000);
        let builder = Streamkeeper::builder().shared_storage(storage.clone()).clock(clock);
        let (child, keeper) = builder.seed(case.seed).child_spec("system");
        let env = Arc::new(Self {
            keeper,
            streams: names.iter().map(|name| (*name, Ledger::new(faults.clone()))).collect(),
            faults,
            storage,
            system: supervisor(child).await,
            kill: Notify::new(),
            is_fed: AtomicBool::new(feed == Feed::BySubject),
            is_acting: AtomicBool::new(false),
        });
        if feed != Feed::Late {
            env.create().await;
        }
        if feed == Feed::Existing {
            env.append(false).await;
        }
        spawn(env.clone().act(feed));
        env
    }

    pub(super) fn ledger(&self, name: &str) -> &Ledger {
        &self.streams.iter().find(|(known, _)| *known == name).unwrap().1
    }

    /// Notes that the subject starts at the beginning of the streams. After a trim, only its first
    /// read shows where that is.
    pub(super) fn expect_all_messages(&self, case: &Case) {
        if case.plan.count(&[Fault::Trim]) == 0 {
            self.streams.iter().for_each(|(_, ledger)| ledger.due_from(FIRST));
        }
    }

    /// Creates an unused stream, and checks later that it has expired in time.
    pub(super) async fn add_unused_stream(self: &Arc<Self>, case: &Case, name: &'static str) {
        // A system that was killed cannot know the last use, and extends all TTLs.
        if case.plan.count(&[Fault::RestartSystem]) > 0 {
            return;
        }
        self.keeper.create(name, CreateRequest::json().ttl(UNUSED_TTL)).await.unwrap();
        let env = self.clone();
        spawn(async move {
            sleep(UNUSED_TTL + UNUSED_AGE / 2).await;
            if env.keeper.exists(name).await.unwrap() {
                env.faults.report("background work is not a use", format!("{name} remains"));
            }
        });
        sleep(UNUSED_AGE).await;
    }

    /// Makes each read of the storage a request of the subject, which has no other.
    pub(super) fn count_reads_as_requests(self: &Arc<Self>) {
        self.keeper.set_tail_cache_bytes(0);
        let env = Arc::downgrade(self);
        self.storage.script_reads(move |_| {
            let env = env.upgrade().filter(|env| !env.is_acting.load(Ordering::SeqCst));
            match env.map_or(Ok(()), |env| env.faults.begin(Step::Request)) {
                Ok(()) => CallFault::None,
                Err(Injected::Halted) => CallFault::Wait(Arc::new(Semaphore::new(0))),
                Err(_) => CallFault::Fail(StorageError::Unavailable("injected".into())),
            }
        });
    }

    /// Waits until the subject is to be killed. Cancel safe.
    pub(super) async fn until_kill(&self) {
        self.kill.notified().await;
    }

    /// Starts the subject under a supervisor, which restarts it after [`DOWNTIME`].
    pub(super) async fn supervise(self: &Arc<Self>, mut child: ChildSpec) -> Supervisor {
        let backoff = Backoff { jitter: 0.0, ..Backoff::doubling(DOWNTIME, 10 * DOWNTIME) };
        let policy = StandardPolicy::transient().intensity(100, DEADLINE).backoff(backoff);
        child.policy = Arc::new(policy);
        let id = child.id.clone();
        let supervisor = supervisor(child).await;
        let env = self.clone();
        let killer = supervisor.clone();
        spawn(async move {
            loop {
                env.until_kill().await;
                killer.kill_child(&id).await;
            }
        });
        supervisor
    }

    /// Waits until the subject has handled all messages of a stream, and has had time to repeat
    /// some.
    pub(super) async fn until_handled(&self, name: &str) {
        let ledger = self.ledger(name);
        let deadline = Instant::now() + DEADLINE;
        while !(self.is_fed.load(Ordering::SeqCst) && ledger.is_complete()) {
            if Instant::now() > deadline {
                let detail = format!("{name}: {:?}", ledger.entries());
                return self.faults.report("no message is skipped without a report", detail);
            }
            sleep(ROUND).await;
        }
        sleep(2 * DOWNTIME).await;
    }

    /// Waits for a subject that was asked to stop.
    pub(super) async fn stopped<T>(&self, stop: impl Future<Output = T>) -> T {
        let Ok(stopped) = timeout(STOP_TIME, stop).await else {
            self.faults.report("`stop` returns", format!("not within {STOP_TIME:?}"));
            return std::future::pending().await;
        };
        stopped
    }

    /// Appends and carries out faults, one at a time, so that no append has an unknown outcome.
    async fn act(self: Arc<Self>, feed: Feed) {
        let mut round = 1;
        let mut next_round = Instant::now() + ROUND;
        loop {
            tokio::select! {
                biased;
                (fault, delay) = self.faults.next_action() => {
                    if !delay.is_zero() {
                        sleep(delay).await;
                    }
                    self.carry_out(fault).await;
                }
                () = sleep_until(next_round), if !self.is_fed.load(Ordering::SeqCst) => {
                    if feed == Feed::Late && round == 1 {
                        self.create().await;
                    }
                    self.append(round == ROUNDS).await;
                    self.is_fed.store(round == ROUNDS, Ordering::SeqCst);
                    round += 1;
                    next_round += ROUND;
                }
            }
        }
    }

    async fn create(&self) {
        for (name, _) in &self.streams {
            self.keeper.create(*name, CreateRequest::json()).await.unwrap();
        }
    }

    /// Appends two messages to each stream.
    async fn append(&self, closes: bool) {
        for (name, ledger) in &self.streams {
            let next = ledger.entries().next;
            ledger.entries().next += 2;
            let request = AppendRequest::json(format!("[{next},{}]", next + 1));
            let request = if closes { request.and_close() } else { request };
            self.keeper.append(*name, request).await.unwrap();
        }
    }

    async fn carry_out(&self, fault: Fault) {
        match fault {
            Fault::KillSubject => self.kill.notify_one(),
            Fault::EndLiveReads => RunningServer::new(&self.keeper).finish(),
            Fault::KillStream => {
                for (name, _) in &self.streams {
                    self.keeper.kill(*name);
                }
                self.until_healthy().await;
            }
            Fault::RestartSystem => {
                self.system.kill_child("system").await;
                self.until_healthy().await;
            }
            _ => {
                self.is_acting.store(true, Ordering::SeqCst);
                for (name, ledger) in &self.streams {
                    self.remove(name, ledger, fault).await;
                }
                self.is_acting.store(false, Ordering::SeqCst);
            }
        }
    }

    async fn remove(&self, name: &str, ledger: &Ledger, fault: Fault) {
        let last = ledger.entries().next - 1;
        if last < FIRST {
            return;
        }
        if fault == Fault::Trim {
            ledger.entries().trimmed_before = last;
            self.keeper.trim(name, ReadFrom::Last(1)).await.unwrap();
        } else {
            ledger.entries().erased.insert(last);
            self.keeper.erase(name, EraseRequest::new().message(ReadFrom::Last(1))).await.unwrap();
        }
    }

    async fn until_healthy(&self) {
        loop {
            sleep(Duration::from_millis(100)).await;
            let metadata = self.keeper.metadata(self.streams[0].0).await;
            if !matches!(metadata, Err(streamkeeper::ReadError::Unavailable(_))) {
                return;
            }
        }
    }
}

pub(super) async fn supervisor(child: ChildSpec) -> Supervisor {
    let intensity = streamkeeper::supervisor::Intensity::new(100, DEADLINE);
    let flags = SupervisorFlags { intensity, ..SupervisorFlags::default() };
    Supervisor::start(flags, vec![child], Arc::new(NoObserver), None).await.unwrap()
}
