//! The supervision tree: the reaction of each part to failures of others, and the reports of its
//! end.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use streamkeeper::supervisor::{OnExhausted, StandardPolicy};
use streamkeeper::{AppendError, CreateRequest, ReadFrom, Streamkeeper, SystemConfig, Unavailable};
use streamkeeper_testkit::spawn;
use tokio::sync::Semaphore;

use crate::kit::*;

/// The actor has not processed these requests, so they are sent again and written once.
#[tokio::test(start_paused = true)]
async fn requests_that_a_crashing_actor_has_not_processed_are_asked_again() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let mut first = true;
    storage.script(move |_| if std::mem::take(&mut first) { Fault::Panic } else { Fault::None });
    // All requests are in the mailbox before the actor runs, because the runtime has one thread.
    let calls = ["a", "b", "c", "d"].map(|body| spawn(append(&keeper, &s, message(body))));
    let mut answers = Vec::new();
    for call in calls {
        answers.push(call.await.unwrap());
    }
    let unknown = AppendError::Unavailable(Unavailable::OutcomeUnknown);
    assert_eq!(answers.remove(0), Err(unknown), "it was in the actor's hands");
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    assert_eq!(contents(&keeper, &s).await, "bcd");
}

/// A reader holds a lease on the actor.
#[tokio::test(start_paused = true)]
async fn a_stream_that_is_being_read_is_not_passivated() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let limits =
        SystemConfig::default().dormant_after(Duration::from_secs(1)).recent_bytes_per_stream(0);
    let keeper = keeper_with(&storage, &clock, limits).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    keeper.append(&s, message("a")).await.unwrap();
    keeper.append(&s, message("b")).await.unwrap();
    let gate = Arc::new(Semaphore::new(0));
    let closed = gate.clone();
    storage.script_reads(move |_| CallFault::Wait(closed.clone()));
    let reading = {
        let keeper = keeper.clone();
        let s = s.clone();
        spawn(async move { keeper.read(&s, ReadFrom::Start, ALL).await })
    };
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(keeper.processes(None, 10).streams.len(), 1, "it has a reader");
    gate.add_permits(1);
    assert_eq!(texts(&reading.await.unwrap().unwrap()), ["a", "b"]);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(keeper.processes(None, 10).streams, []);
}

/// A load that panics affects only its own stream.
#[tokio::test(start_paused = true)]
async fn a_load_that_panics_in_the_startup_scan_fells_nothing() {
    let storage = Scripted::new();
    let clock = TestClock::at(0);
    let first = keeper_at(&storage, &clock).await;
    for s in ["bad", "good"] {
        first.create(&name(s), CreateRequest { expiry: ttl(10), ..stream() }).await.unwrap();
    }
    first.shutdown(Duration::from_secs(1)).await;
    storage.panic_loads(&name("bad"), 1_000);
    let keeper = keeper_at(&storage, &clock).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(keeper.tree().await.processes.iter().all(|process| process.restarts == 0));
    // The scan found the other stream: it expires without being accessed.
    clock.set(3_600_000);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(storage.state(&name("good")).is_none());
    assert!(storage.state(&name("bad")).is_some());
    assert_eq!(keeper.health(), Ok(()));
}

/// The top supervisor escalates after three restarts. This is reported, also by the health check.
#[tokio::test(start_paused = true)]
async fn the_end_of_the_tree_is_reported() {
    let storage = Scripted::new();
    let policy = StandardPolicy::transient()
        .intensity(0, Duration::from_secs(60))
        .on_exhausted(OnExhausted::Escalate);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).policy(policy);
    let keeper = builder.start().await.unwrap();
    let watched = keeper.clone();
    let stopped = spawn(async move { watched.stopped().await });
    storage.script(when("s", "append", Fault::Panic));
    for round in 0..4 {
        assert_eq!(keeper.health(), Ok(()), "round {round}");
        let _ = keeper.create(&name("s"), stream()).await;
        let _ = keeper.append(&name("s"), message("x")).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(stopped.await.unwrap().is_abnormal());
    assert_eq!(keeper.health(), Err(Unavailable::Stopped));
}

/// After a client has cancelled its request, the search for the sub-offset stops and no reference
/// remains.
#[tokio::test(start_paused = true)]
async fn a_fork_stops_reading_with_its_client() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let source = name("source");
    let request = CreateRequest { content_type: json(), ..Default::default() };
    keeper.create(&source, request).await.unwrap();
    let value = format!("\"{}\"", "x".repeat(200 << 10));
    for _ in 0..8 {
        let append = streamkeeper::AppendRequest::json(value.clone());
        keeper.append(&source, append).await.unwrap();
    }
    let gate = Arc::new(Semaphore::new(0));
    let reads = Arc::new(AtomicU64::new(0));
    let closed = gate.clone();
    let count = reads.clone();
    storage.script_reads(move |_| {
        count.fetch_add(1, Ordering::Relaxed);
        CallFault::Wait(closed.clone())
    });
    let forking = spawn(create(&keeper, &name("fork"), fork_at(&source, 0, 7)));
    settle().await;
    assert_eq!(reads.load(Ordering::Relaxed), 1);
    forking.abort();
    gate.add_permits(100);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(reads.load(Ordering::Relaxed), 1, "it reads on without a receiver");
    assert!(storage.state(&source).unwrap().forks.is_empty());
    assert!(keeper.create(&name("fork"), fork_at(&source, 0, 7)).await.unwrap().fresh);
    assert_eq!(read_all(&keeper, &name("fork"), ALL).await.unwrap().len(), 7 * (value.len() + 1));
}

/// A shutdown interrupts a cascade of releases; the next start continues it.
#[tokio::test(start_paused = true)]
async fn a_cascade_of_deletions_is_finished_after_a_restart() {
    let storage = Scripted::new();
    let first = keeper(&storage).await;
    let names: Vec<_> = (0..12).map(|i| name(&format!("f{i}"))).collect();
    first.create(&names[0], stream()).await.unwrap();
    for pair in names.windows(2) {
        first.create(&pair[1], fork_of(&pair[0])).await.unwrap();
    }
    storage.script(|entry| match kind(&entry.record) {
        "release" => Fault::Refuse(streamkeeper::storage::StorageError::Full),
        _ => Fault::None,
    });
    for s in &names {
        first.delete(s).await.unwrap();
    }
    first.shutdown(Duration::from_secs(1)).await;
    let left = || names.iter().filter(|s| storage.state(*s).is_some()).count();
    assert_eq!(left(), 11, "all but the last are there for their forks");
    storage.calm();
    let second = keeper(&storage).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(left(), 0, "they end without anybody asking for them");
    assert!(second.create(&names[0], stream()).await.unwrap().fresh);
}
