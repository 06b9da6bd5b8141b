//! The storm in real time: 200 writers and 200 readers use streams that crash, whose storage fails,
//! whose actors are killed or become dormant. Other clients create and delete short-lived streams.
//!
//! At the end every acknowledged append is present exactly once and in order, streams without
//! faults have had no errors, and those that crash too often are in quarantine, as configured, and
//! recover from it.

mod brief;
mod finale;
mod readers;
mod report;
mod state;
mod writers;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper::MemoryStorage;
use streamkeeper::storage::Storage;
use streamkeeper::{CreateRequest, Streamkeeper, SystemConfig};
use streamkeeper_storage_log::{LogOptions, LogStorage, OpenReport};
use streamkeeper_testkit::{eventually, rig, spawn};
use streamkeeper_testkit_embedded::FaultyStorage;
use tokio::time::sleep;

use self::finale::Finale;
use self::readers::Reader;
use self::state::{Storm, text};
use self::writers::Writer;
use crate::storm::kit::{Book, Fate, FaultConfig, FaultScript, prepare};

const WRITERS: usize = 200;
const READERS: usize = 200;

/// The period in which restarts count.
const PERIOD: Duration = Duration::from_secs(2);
/// The idle time of actors; short, so that streams are stopped and woken all the time.
const DORMANT_AFTER: Duration = Duration::from_millis(40);
/// Fewer than the number of streams, so that the limit is always reached.
const ACTIVE_STREAMS: usize = 64;
/// The length of a quarantine; short, so that some end during the storm.
const QUARANTINE: Duration = Duration::from_secs(1);

const FAULTS: FaultConfig = FaultConfig {
    odds: 150,
    grace: 20,
    slowest: 3,
    journaled: |name| Fate::of(name) == Fate::Brief,
};

/// Returns the duration of the storm: `STREAMKEEPER_STORM_SECONDS`, or 8 seconds.
fn duration() -> Duration {
    Duration::from_secs(rig::setting("STREAMKEEPER_STORM_SECONDS").unwrap_or(8))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn upon_memory() {
    run("memory", Arc::new(MemoryStorage::new())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn upon_the_log() {
    let dir = tempfile::tempdir().expect("a directory");
    // Small segments, so that they are compacted and merged during the storm.
    let options = LogOptions { segment_bytes: 4 << 20, ..LogOptions::default() };
    let (log, _) = LogStorage::open(dir.path(), options).expect("a new log opens");
    let finale = run("log", Arc::new(log)).await;
    // All data is on disk: another process would find the same.
    let (log, report) = open_again(dir.path(), options).await;
    assert!(report.damage.is_empty(), "{report:?}");
    let keeper = Streamkeeper::builder().storage(log).start().await.expect("it starts");
    finale.compare(&keeper).await;
    assert!(keeper.shutdown(Duration::from_secs(30)).await.is_clean());
}

/// Reopens the log. Its directory stays locked until the last commit of the storm is done.
async fn open_again(dir: &Path, options: LogOptions) -> (LogStorage, OpenReport) {
    let mut opened = None;
    eventually("the log opens again", async || {
        opened = LogStorage::open(dir, options).ok();
        opened.is_some()
    })
    .await;
    opened.expect("it has opened")
}

async fn run(backend: &str, storage: Arc<dyn Storage>) -> Finale {
    prepare();
    let seed = rig::seed();
    eprintln!("storm on {backend}: STREAMKEEPER_SEED={seed}");
    let storm = begin(storage, seed).await;
    let writers: Vec<_> =
        (0..WRITERS).map(|id| spawn(Writer::new(&storm, id, seed).run())).collect();
    let readers: Vec<_> =
        (0..READERS).map(|id| spawn(Reader::new(&storm, id, seed).run())).collect();
    let clients: Vec<_> =
        (0..brief::CLIENTS).map(|id| spawn(brief::race(storm.clone(), id, seed))).collect();
    let killer = spawn(storm.clone().kill(seed));
    sleep(duration()).await;
    storm.stop();
    killer.await.expect("the killer");
    let writers = join_all(writers).await.into_iter().map(|writer| writer.expect("a writer"));
    let clients = join_all(clients).await.into_iter().map(|client| client.expect("a client"));
    let writers = writers.collect();
    let clients = clients.collect();
    let mut finale = Finale::play(&storm, writers, readers, clients).await;
    finale.report(backend, duration(), &storm);
    finale.shut_down(storm).await;
    finale
}

async fn begin(backend: Arc<dyn Storage>, seed: u64) -> Arc<Storm> {
    let storage = FaultyStorage::over(backend);
    let faults = FaultScript::install(&storage, FAULTS, seed);
    let book = Book::new(PERIOD);
    let limits = SystemConfig::default()
        .dormant_after(DORMANT_AFTER)
        .awake_streams(ACTIVE_STREAMS)
        .quarantine_time(QUARANTINE)
        .restart_patience(Duration::from_secs(20));
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).policy(book.clone());
    let keeper = builder.config(limits).seed(seed).start().await.expect("it starts");
    let storm = Storm::new(keeper, storage, faults, book);
    for (fate, name) in &storm.streams {
        let request = CreateRequest { content_type: text(), ..Default::default() };
        // Faults may already occur here, so retry.
        while let Err(error) = storm.keeper.create(name, request.clone()).await {
            assert_ne!(*fate, Fate::Calm, "{name}: {error:?}");
            sleep(Duration::from_millis(2)).await;
        }
    }
    storm
}
