//! The public API on a storage that hangs, panics and returns each kind of error in each method.
//!
//! The seed selects the runtime, the verdict of the policy and the owner of the system.
//! `STREAMKEEPER_EMBEDDING_SEEDS` sets the number of seeds; 36 cover all combinations.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::protocol::subscription::SubscriptionId;
use streamkeeper::server::ServerExt;
use streamkeeper::storage::{Storage, StorageError};
use streamkeeper::storage_log::{LogOptions, LogStorage};
use streamkeeper::supervisor::{Backoff, Incident, RestartPolicy, StandardPolicy, Verdict};
use streamkeeper::{
    AppendError, Builder, EraseRequest, MemoryStorage, ReadFrom, Streamkeeper, SystemConfig,
    Timestamp, Unavailable,
};
use streamkeeper_testkit::rig::seeds;
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_embedded::faulty::Method;
use tokio::runtime;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::kit::*;
use crate::owners::supervise;

const TIMEOUT: Duration = Duration::from_millis(20);
/// The time after which a call counts as hanging.
const FOR_EVER: Duration = Duration::from_secs(120);
/// The streams that are never deleted, trimmed or erased.
const KEPT: [&str; 2] = ["kept/0", "kept/1"];

struct Always(Verdict);

impl RestartPolicy for Always {
    fn decide(&self, _: &Incident<'_>) -> Verdict {
        self.0
    }
}

/// An append with a definite result.
#[derive(Debug)]
struct Written {
    stream: &'static str,
    text: String,
    result: Result<(), AppendError>,
}

#[test]
fn every_call_ends_and_nothing_acknowledged_is_lost() {
    let mut acknowledged = 0;
    for seed in seeds("STREAMKEEPER_EMBEDDING_SEEDS", 12) {
        let is_paused = seed % 3 == 0;
        let mut runtime = match seed % 3 {
            0 | 1 => runtime::Builder::new_current_thread(),
            _ => runtime::Builder::new_multi_thread(),
        };
        runtime.worker_threads(2).enable_all().start_paused(is_paused);
        acknowledged += runtime.build().unwrap().block_on(run(seed, is_paused));
    }
    assert!(acknowledged > 0);
}

/// Runs one system with faults, and checks its data. Returns the number of acknowledged appends.
async fn run(seed: u64, is_paused: bool) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { has_reserve: false, prepared_bytes: 0, ..LogOptions::default() };
    let open_log = || LogStorage::open(dir.path(), options).map(|(log, _)| log);
    // Paused time would jump while a log waits for the disk.
    let memory = Arc::new(MemoryStorage::new());
    let inner: Arc<dyn Storage> =
        if is_paused { memory.clone() } else { Arc::new(open_log().unwrap()) };
    let plain = Streamkeeper::builder().shared_storage(inner.clone()).start().await.unwrap();
    for stream_name in KEPT {
        plain.create(stream_name, stream()).await.unwrap();
    }
    plain.shutdown(FOR_EVER).await;

    let keeper = start(seed, unreliable(inner, seed, is_paused)).await;
    let calls = if is_paused { 400 } else { 40 };
    let clients = (0..4).map(|client| spawn(call_at_random(keeper.clone(), seed, client, calls)));
    let clients = join_all(clients).await.into_iter();
    let written: Vec<_> = clients.flat_map(|client| client.expect("no call panics")).collect();
    let end = timeout(FOR_EVER, keeper.shutdown(5 * TIMEOUT)).await;
    assert!(end.is_ok(), "seed {seed}: the shutdown hangs");

    let builder = Streamkeeper::builder();
    let builder = if is_paused {
        builder.shared_storage(memory)
    } else {
        builder.storage(open_log().unwrap())
    };
    let reopened = builder.start().await.unwrap();
    for stream_name in KEPT {
        let stored = reopened.read_all(stream_name).await.unwrap();
        for append in written.iter().filter(|append| append.stream == stream_name) {
            let copies = stored.iter().filter(|message| message.data == append.text).count();
            assert_eq!(copies, usize::from(append.result.is_ok()), "seed {seed}: {append:?}");
        }
    }
    reopened.shutdown(FOR_EVER).await;
    written.iter().filter(|append| append.result.is_ok()).count()
}

/// Wraps a storage so that about one call in ten has a fault. A `close` that hangs takes 30 s.
fn unreliable(inner: Arc<dyn Storage>, seed: u64, may_hang_at_close: bool) -> Arc<Scripted> {
    let storage = Scripted::over(inner);
    let mut rng = StdRng::seed_from_u64(seed);
    storage.script(move |entry| match random_fault(&mut rng) {
        CallFault::None => Fault::None,
        CallFault::Wait(_) => Fault::Hang,
        CallFault::Fail(error) => Fault::Refuse(error),
        CallFault::Panic if entry.follows.is_multiple_of(2) => Fault::PanicAfter,
        CallFault::Panic => Fault::Panic,
    });
    let mut rng = StdRng::seed_from_u64(!seed);
    storage.script_calls(move |method| match method {
        Method::Sync if rng.random_bool(0.1) => CallFault::Panic,
        Method::Sync => CallFault::None,
        Method::Close => match rng.random_range(0..3) {
            0 if may_hang_at_close => hang(),
            1 => CallFault::Panic,
            _ => CallFault::None,
        },
        _ => random_fault(&mut rng),
    });
    storage
}

fn random_fault(rng: &mut StdRng) -> CallFault {
    let reason = || "on purpose".to_owned();
    CallFault::Fail(match rng.random_range(0..120) {
        0 | 1 => return hang(),
        2 | 3 => return CallFault::Panic,
        4 => StorageError::NotFound,
        5 => StorageError::Conflict,
        6 => StorageError::Fenced,
        7 => StorageError::Full,
        8 => StorageError::TooLarge { size: 2, limit: 1 },
        9 => StorageError::Corrupt(reason()),
        10 => StorageError::NotReady(reason()),
        11 => StorageError::Unavailable(reason()),
        _ => return CallFault::None,
    })
}

fn hang() -> CallFault {
    CallFault::Wait(Arc::new(Semaphore::new(0)))
}

async fn start(seed: u64, storage: Arc<Scripted>) -> Streamkeeper {
    let restart = Verdict::Restart { after: Duration::from_millis(1) };
    let verdicts = [restart, Verdict::Quarantine, Verdict::Stop, Verdict::Escalate];
    let config = SystemConfig::default()
        .storage_patience(TIMEOUT)
        .restart_patience(2 * TIMEOUT)
        .quarantine_time(TIMEOUT)
        .dormant_after(TIMEOUT)
        .retention_interval(TIMEOUT)
        .recent_bytes_per_stream(0);
    let builder: Builder =
        Streamkeeper::builder().shared_storage(storage).config(config).seed(seed);
    let builder = builder.policy(Always(verdicts[seed as usize % 4]));
    match (seed + seed / 12) % 9 / 3 {
        0 => builder.start().await.unwrap(),
        1 => builder.parent(supervise(Vec::new()).await.cell()).start().await.unwrap(),
        _ => {
            let (mut child, keeper) = builder.child_spec("streams");
            let policy = StandardPolicy::permanent().intensity(u32::MAX, TIMEOUT);
            child.policy = Arc::new(policy.backoff(Backoff::NONE));
            supervise(vec![child]).await;
            keeper
        }
    }
}

async fn call_at_random(keeper: Streamkeeper, seed: u64, client: u64, calls: u64) -> Vec<Written> {
    let mut rng = StdRng::seed_from_u64(seed.wrapping_mul(4).wrapping_add(client));
    let mut written = Vec::new();
    for number in 0..calls {
        let kind = rng.random_range(0..28);
        let stream = KEPT[rng.random_range(0..KEPT.len())];
        let call = call(&keeper, kind, stream, format!("{client}.{number};"));
        if rng.random_bool(0.15) {
            // The caller drops the future.
            written.extend(call.now_or_never().flatten());
        } else {
            let result = timeout(FOR_EVER, call).await;
            written.extend(result.unwrap_or_else(|_| panic!("seed {seed}: call {kind} hangs")));
        }
        sleep(Duration::from_millis(rng.random_range(0..3))).await;
    }
    written
}

/// Makes one call. Only the results of appends are checked: every other call may fail.
async fn call(
    keeper: &Streamkeeper,
    kind: u32,
    kept: &'static str,
    text: String,
) -> Option<Written> {
    let subscription = SubscriptionId::stored("none").unwrap();
    match kind {
        0 => drop(keeper.read(kept, ReadFrom::Start, ALL).await),
        1 => drop(keeper.read(kept, ReadFrom::Last(3), ALL).await),
        2 => drop(keeper.read(kept, ReadFrom::Since(Timestamp::from_millis(0)), ALL).await),
        3 => drop(keeper.read_live(kept, ReadFrom::Now, ALL, TIMEOUT / 4).await),
        4 => drop(keeper.find_message(kept, 1).await),
        5 => drop(keeper.first_message_at(kept).await),
        6 => drop(keeper.details(kept).await),
        7 => drop(keeper.list("", None, 10).await),
        8 => drop(keeper.create("other", keeping(1).body(text)).await),
        9 => drop(keeper.create("other", fork_of(&name(kept))).await),
        10 => drop(keeper.append("other", message(text)).await),
        11 => drop(keeper.trim("other", ReadFrom::Now).await),
        12 => drop(keeper.delete("other").await),
        13 => drop(keeper.create("erased", stream().body(text)).await),
        14 => drop(keeper.erase("erased", EraseRequest::new().message(ReadFrom::Start)).await),
        15 => drop(keeper.erase_deleted("other").await),
        16 => drop(keeper.retention().check_now().await),
        17 => drop(keeper.remove_expired().await),
        18 => drop(keeper.subscriptions().get(&subscription).await),
        19 => drop(keeper.subscriptions().list(None, 10).await),
        20 => {
            drop((keeper.health(), keeper.storage_stats(), keeper.revision(), keeper.tree().await))
        }
        21 => drop((keeper.kill(kept), keeper.lift_quarantine(kept).await)),
        _ => {
            let result = keeper.append(kept, message(text.clone())).await;
            let is_definite = !result.as_ref().is_err_and(|error| error.outcome_unknown());
            return is_definite.then_some(Written { stream: kept, text, result: result.map(drop) });
        }
    }
    None
}

#[tokio::test(start_paused = true)]
async fn a_commit_without_an_outcome_fails_in_time_and_the_stream_resumes() {
    let storage = Scripted::new();
    let config = SystemConfig::default().storage_patience(Duration::from_secs(8));
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(config);
    let keeper = builder.start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    storage.script(|_| Fault::Hold);
    let began = tokio::time::Instant::now();
    let late = StorageError::Unavailable("`commit` missed its time limit".into());
    assert_eq!(keeper.append("s", message("a")).await, Err(Unavailable::Storage(late).into()));
    assert!((8..=9).contains(&began.elapsed().as_secs()));

    storage.calm();
    storage.release_all();
    sleep(Duration::from_secs(10)).await;
    keeper.append("s", message("b")).await.unwrap();
    assert_eq!(contents(&keeper, &name("s")).await, "ab");
}
