//! A failure of the server never counts as the idleness of a stream with a TTL.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper::storage::{Storage, StorageError};
use streamkeeper::supervisor::{Incident, RestartPolicy, Verdict};
use streamkeeper::{
    AppendRequest, CreateRequest, MemoryStorage, ReadError, ReadFrom, Streamkeeper, SystemConfig,
};
use streamkeeper_storage_log::{LogOptions, LogStorage};
use tokio::time::{Instant, sleep};

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(3);
/// The time between two requests of a client. The margin of a restart is too short to cover it.
const PACE: Duration = Duration::from_millis(2_300);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone, Copy)]
enum Use {
    Read,
    Append,
    /// An append that needs the stream's type before it is sent to the actor.
    UntypedAppend,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    RefusedAsFull,
    FailedAsFull,
    Unavailable,
    UnavailableWhileDormant,
    UnavailableAfterACrash,
    Quarantine,
    LongDelay,
    /// Requests wait for the restart, longer than the TTL.
    ShortDelay,
}

/// An event at the end of a failure.
#[derive(Debug, Clone, Copy)]
enum Then {
    Nothing,
    /// The failure lasts long enough for the actor to be stopped.
    Passivation,
    KillOfTheActor,
    KillOfTheSupervisor,
    Shutdown,
    /// The next system finds only what the storage has at this moment.
    PowerLoss,
}

const USES: [Use; 3] = [Use::Read, Use::Append, Use::UntypedAppend];

struct Always(Verdict);

impl RestartPolicy for Always {
    fn decide(&self, _: &Incident<'_>) -> Verdict {
        self.0
    }
}

struct RestartableSystem {
    memory: Arc<MemoryStorage>,
    storage: Arc<Scripted>,
    clock: TestClock,
    keeper: Streamkeeper,
}

impl RestartableSystem {
    async fn start(memory: Arc<MemoryStorage>, clock: TestClock, verdict: Verdict) -> Self {
        let storage = Scripted::over(memory.clone());
        let config = SystemConfig::default().dormant_after(SECOND / 5);
        let builder = Streamkeeper::builder().shared_storage(storage.clone()).clock(clock.clone());
        let keeper = builder.config(config).policy(Always(verdict)).start().await.unwrap();
        Self { memory, storage, clock, keeper }
    }

    /// Creates the stream `s`, and begins a failure.
    async fn failing(failure: Failure) -> Self {
        let verdict = match failure {
            Failure::Quarantine => Verdict::Quarantine,
            Failure::LongDelay => Verdict::Restart { after: HOUR },
            Failure::ShortDelay => Verdict::Restart { after: 4 * SECOND },
            _ => Verdict::Restart { after: Duration::ZERO },
        };
        let system = Self::start(Arc::default(), TestClock::following_tokio(0), verdict).await;
        let Self { storage, keeper, .. } = &system;
        keeper.create("s", stream().ttl(TTL).body("precious")).await.unwrap();
        match failure {
            Failure::RefusedAsFull => storage.script(|_| Fault::Refuse(StorageError::Full)),
            Failure::FailedAsFull => storage.script(|_| Fault::Fail(StorageError::Full)),
            Failure::Unavailable => {
                system.set_available(false);
                keeper.append("s", message("x")).await.unwrap_err();
            }
            Failure::UnavailableWhileDormant => {
                sleep(SECOND / 2).await;
                assert_eq!(keeper.processes(None, 1).streams, []);
                system.set_available(false);
            }
            Failure::UnavailableAfterACrash => {
                system.set_available(false);
                assert!(keeper.kill("s"));
            }
            Failure::Quarantine | Failure::LongDelay | Failure::ShortDelay => {
                assert!(keeper.kill("s"));
            }
        }
        settle().await;
        system
    }

    fn set_available(&self, is_available: bool) {
        let error = (!is_available).then(|| StorageError::NotReady("scripted outage".into()));
        self.storage.fail_all_loads(error.clone());
        self.storage.script(move |_| error.clone().map_or(Fault::None, Fault::Refuse));
    }

    /// Sends one request, whose result does not matter.
    async fn attempt(&self, how: Use) {
        match how {
            Use::Read => drop(self.keeper.read("s", ReadFrom::Start, ALL).await),
            Use::Append => drop(self.keeper.append("s", message("x")).await),
            Use::UntypedAppend => drop(self.keeper.append("s", AppendRequest::messages("x")).await),
        }
    }

    async fn successor(&self) -> Self {
        Self::start(self.memory.clone(), self.clock.clone(), Verdict::Stop).await
    }

    async fn is_there(&self) -> bool {
        match self.keeper.metadata("s").await {
            Ok(_) => true,
            Err(ReadError::NotFound) => false,
            Err(error) => panic!("{error}"),
        }
    }
}

async fn expires_on_time(failure: Failure, how: Use, then: Then) -> Result<(), &'static str> {
    let mut system = RestartableSystem::failing(failure).await;
    for _ in 0..6 {
        if failure == Failure::ShortDelay {
            system.keeper.kill("s");
            settle().await;
        } else {
            sleep(PACE).await;
        }
        system.attempt(how).await;
    }
    let last_use = Instant::now();
    match then {
        Then::Nothing | Then::Passivation => {}
        Then::KillOfTheActor if failure == Failure::ShortDelay => {}
        Then::KillOfTheActor => _ = system.keeper.kill("s"),
        Then::KillOfTheSupervisor => assert!(system.keeper.kill_node("stream_supervisor").await),
        Then::Shutdown => {
            system.keeper.shutdown(SECOND / 2).await;
            system = system.successor().await;
        }
        Then::PowerLoss => {
            sleep(SECOND + SECOND / 10).await;
            system.storage.cut();
            system = system.successor().await;
        }
    }
    if !matches!(then, Then::Passivation) {
        system.set_available(true);
    }
    tokio::time::sleep_until(last_use + SECOND * 3 / 2).await;
    system.set_available(true);
    tokio::time::sleep_until(last_use + PACE).await;
    if !system.is_there().await {
        return Err("it has expired early");
    }
    sleep(2 * TTL).await;
    system.storage.state("s").map_or(Ok(()), |_| Err("it has not expired"))
}

#[tokio::test(start_paused = true)]
async fn a_stream_lives_for_its_ttl_after_the_last_request_through_any_failure() {
    use {Failure::*, Then::*};
    let of_storage =
        [RefusedAsFull, FailedAsFull, Unavailable, UnavailableWhileDormant, UnavailableAfterACrash];
    let mut wrong = Vec::new();
    for failure in of_storage.into_iter().chain([Quarantine, LongDelay, ShortDelay]) {
        for then in [Nothing, Passivation, KillOfTheActor, KillOfTheSupervisor, Shutdown, PowerLoss]
        {
            for how in USES {
                if let Err(why) = expires_on_time(failure, how, then).await {
                    wrong.push(format!("{failure:?}, {how:?}, {then:?}: {why}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_failure_neither_keeps_an_idle_stream_nor_revives_an_expired_one() {
    use Failure::*;
    for failure in [RefusedAsFull, Unavailable, UnavailableWhileDormant, Quarantine, LongDelay] {
        for how in USES {
            let system = RestartableSystem::failing(failure).await;
            sleep(PACE).await;
            drop(system.keeper.metadata("s").await);
            sleep(SECOND).await;
            system.attempt(how).await;
            system.set_available(true);
            sleep(2 * SECOND).await;
            assert!(!system.is_there().await, "{failure:?}, {how:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn refused_uses_are_stored_later_and_then_extend_no_other_stream() {
    let system =
        RestartableSystem::start(Arc::default(), TestClock::following_tokio(0), Verdict::Stop)
            .await;
    for s in ["s", "idle"] {
        system.keeper.create(s, CreateRequest { expiry: ttl(100), ..stream() }).await.unwrap();
    }
    sleep(80 * SECOND).await;
    system.set_available(false);
    system.attempt(Use::Append).await;
    sleep(2 * SECOND).await;
    system.set_available(true);
    sleep(3 * SECOND).await;
    system.keeper.shutdown(SECOND).await;
    // The time without a server counts.
    sleep(90 * SECOND).await;
    let system = system.successor().await;
    assert!(system.is_there().await);
    assert_eq!(system.keeper.exists("idle").await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn a_stream_outlasts_the_time_in_which_no_system_could_serve_it() {
    for is_taken_over in [false, true] {
        let system =
            RestartableSystem::start(Arc::default(), TestClock::following_tokio(0), Verdict::Stop)
                .await;
        system.keeper.create("s", stream().ttl(TTL)).await.unwrap();
        system.keeper.hand_over(|_| true).await;
        if is_taken_over {
            sleep(10 * TTL).await;
            system.keeper.take_over(|_| true).await;
        } else {
            // The startup scan cannot load the stream.
            system.set_available(false);
            assert!(system.keeper.kill_node("startup_scan").await);
            sleep(10 * TTL).await;
            system.set_available(true);
        }
        sleep(TTL / 2).await;
        assert!(system.is_there().await, "taken over: {is_taken_over}");
        sleep(2 * TTL).await;
        assert!(system.storage.state("s").is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn no_ttl_ends_while_other_systems_refuse_the_requests() {
    let system =
        RestartableSystem::start(Arc::default(), TestClock::following_tokio(0), Verdict::Stop)
            .await;
    system.keeper.create("s", stream().ttl(TTL)).await.unwrap();
    system.keeper.create("followed", stream().ttl(TTL)).await.unwrap();
    let _follower = system.keeper.pages("followed", ReadFrom::Now, ALL).await.unwrap();
    for _ in 0..30 {
        sleep(SECOND).await;
        system.keeper.note_outage();
    }
    sleep(PACE).await;
    assert!(system.is_there().await && system.keeper.exists("followed").await.unwrap());
    sleep(SECOND).await;
    assert!(!system.is_there().await && !system.keeper.exists("followed").await.unwrap());
}

#[tokio::test]
async fn the_log_keeps_the_time_of_unstored_uses_until_it_is_cleared() {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    let mut expected = None;
    for millis in [Some(5), Some(70), Some(70), Some(6), None, None] {
        let (log, _) = LogStorage::open(dir.path(), options).unwrap();
        assert_eq!(log.unstored_use(), expected);
        expected = millis.map(streamkeeper::Timestamp::from_millis);
        log.set_unstored_use(expected).await.unwrap();
        assert_eq!(log.unstored_use(), expected);
        log.close().await;
        assert!(log.set_unstored_use(None).await.is_err(), "the directory is not its own any more");
    }
}
