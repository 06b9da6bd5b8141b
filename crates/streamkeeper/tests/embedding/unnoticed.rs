//! Crashes that callers do not notice: commits in flight are answered, and waiting requests go to
//! the next actor.

use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper::server::ServerExt;
use streamkeeper::supervisor::{Backoff, OnExhausted, StandardPolicy};
use streamkeeper::{AppendError, ReadError, Streamkeeper, Unavailable};
use streamkeeper_storage::StorageError;
use streamkeeper_testkit::spawn;
use tokio::time::{Instant, sleep};

use crate::kit::*;

/// Policies whose verdict on the first crash keeps the stream available.
fn policies() -> [StandardPolicy; 4] {
    let at_once = StandardPolicy::transient();
    let delayed = Backoff::doubling(Duration::from_secs(1), Duration::from_secs(1));
    let exhausted = at_once.clone().intensity(0, Duration::from_secs(60));
    [
        at_once.clone(),
        at_once.backoff(delayed),
        exhausted.clone().on_exhausted(OnExhausted::Stop),
        exhausted.on_exhausted(OnExhausted::Escalate),
    ]
}

#[tokio::test(start_paused = true)]
async fn commits_in_flight_are_answered_and_then_visible() {
    for victim in ["stream_supervisor/s", "stream_supervisor"] {
        let storage = Scripted::new();
        let keeper = keeper(&storage).await;
        let s = name("s");
        keeper.create(&s, stream()).await.unwrap();
        storage.script(|_| Fault::Hold);
        let mut calls = Calls::new();
        for request in [message("a"), closing(), message("too late")] {
            calls.add(append(&keeper, &s, request)).await;
        }
        assert!(keeper.kill_node(victim).await);
        settle().await;
        assert_eq!(calls.answered(), [false; 3]);
        storage.release_all();
        let answers = calls.answers().await;
        assert!(answers[0].is_ok() && answers[1].is_ok(), "{answers:?}");
        assert_matches!(answers[2], Err(AppendError::Rejected(_)), "{answers:?}");
        assert_eq!(contents(&keeper, &s).await, "a");
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_fails_after_the_crash_reports_its_error() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    storage.script(|_| Fault::Hold);
    let mut calls = Calls::new();
    for body in ["a", "b"] {
        calls.add(append(&keeper, &s, message(body))).await;
    }
    assert!(keeper.kill(&s));
    settle().await;
    storage.complete(&s);
    storage.fail_held(&s, StorageError::Full);
    let answers = calls.answers().await;
    assert!(answers[0].is_ok());
    assert_eq!(answers[1], Err(Unavailable::Storage(StorageError::Full).into()));
    assert_eq!(contents(&keeper, &s).await, "a");
}

#[tokio::test(start_paused = true)]
async fn requests_behind_a_panic_keep_their_order() {
    for policy in policies() {
        let storage = Scripted::new();
        let builder = Streamkeeper::builder().shared_storage(storage.clone());
        let keeper = builder.policy(policy.clone()).start().await.unwrap();
        let s = name("s");
        keeper.create(&s, stream()).await.unwrap();
        let mut commits = 0;
        storage.script(move |_| {
            commits += 1;
            if commits == 2 { Fault::Panic } else { Fault::After(Duration::from_millis(5)) }
        });
        let before = ["a", "panic", "b", "c"].map(|body| append(&keeper, &s, message(body)));
        let before = spawn(join_all(before));
        settle().await;
        keeper.append(&s, message("d")).await.unwrap();
        let failed: Vec<_> = before.await.unwrap().iter().map(Result::is_err).collect();
        assert_eq!(failed, [false, true, false, false], "{policy:?}");
        assert_eq!(contents(&keeper, &s).await, "abcd", "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_behind_a_deletion_reach_the_next_stream_in_order() {
    let keeper = keeper(&Scripted::new()).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let (deleted, missed, created, appended) = tokio::join!(
        biased;
        keeper.delete(&s),
        keeper.append(&s, message("missed")),
        keeper.create(&s, stream()),
        keeper.append(&s, message("a")),
    );
    assert!(deleted.is_ok() && missed.is_err() && created.unwrap().fresh && appended.is_ok());
    assert_eq!(contents(&keeper, &s).await, "a");
}

#[tokio::test(start_paused = true)]
async fn a_load_that_hangs_ends_at_its_deadline() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    let hanging = storage.hold_loads().await;
    let began = Instant::now();
    let error = keeper.metadata(&s).await.unwrap_err();
    assert_matches!(error, ReadError::Unavailable(Unavailable::Storage(_)));
    assert!(error.is_retryable());
    assert_eq!(began.elapsed().as_secs(), 60);
    drop(hanging);
    keeper.create(&s, stream()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_kill_ends_a_load_that_hangs() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    let hanging = storage.hold_loads().await;
    let creating = spawn(create(&keeper, &s, stream()));
    sleep(Duration::from_secs(50)).await;
    assert!(keeper.kill(&s));
    // Only a new load, with a new deadline, can still be running then.
    sleep(Duration::from_secs(50)).await;
    drop(hanging);
    assert!(creating.await.unwrap().unwrap().fresh);
}
