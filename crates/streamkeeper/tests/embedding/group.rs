//! A group during outages of the storage and restarts of the system.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::FutureExt;
use streamkeeper::server::{GroupFollower, GroupUpdate, ServerExt};
use streamkeeper::storage::StorageError;
use streamkeeper::{ReadFrom, Streamkeeper};
use tokio::time::timeout;

use crate::kit::*;
use crate::owners::supervise;

const MINUTE: Duration = Duration::from_secs(60);

fn lost() -> StorageError {
    StorageError::Unavailable("connection lost".into())
}

/// Follows a group for a minute, and adds the streams that appear. Returns the other updates,
/// sorted, because streams have no order among each other.
async fn follow(group: &mut GroupFollower) -> Vec<String> {
    let mut seen = Vec::new();
    let following = async {
        while let Some((name, update)) = group.next().await {
            match update {
                GroupUpdate::Appeared => group.add([name], |_| ReadFrom::Start).await,
                GroupUpdate::Page(page) => seen.push(format!("{name}: {}", texts(&page).concat())),
                GroupUpdate::Unavailable(_) => {
                    seen.push(format!("{name} is unavailable"));
                    group.add([name], |_| ReadFrom::Start).await;
                }
                other => seen.push(format!("{name} is {other:?}")),
            }
        }
        seen.push("ended".into());
    };
    let _ = timeout(MINUTE, following).await;
    seen.sort();
    seen
}

/// Returns a system whose closed streams `s/1` and `s/2` are dormant.
async fn with_dormant_streams() -> (Streamkeeper, Arc<Scripted>) {
    let storage = Scripted::new();
    let first = keeper(&storage).await;
    for name in ["s/1", "s/2"] {
        first.create(name, stream().body("x").closed()).await.unwrap();
    }
    first.shutdown(MINUTE).await;
    (keeper(&storage).await, storage)
}

#[tokio::test(start_paused = true)]
async fn a_failing_read_is_retried_with_a_backoff_and_delays_no_other_stream() {
    let (keeper, storage) = with_dormant_streams().await;
    let failing = storage.state("s/1").unwrap().id;
    let attempts = Arc::new(AtomicU32::new(0));
    let counter = attempts.clone();
    storage.script_reads(move |range| {
        if range.id != failing {
            return CallFault::None;
        }
        counter.fetch_add(1, Ordering::SeqCst);
        CallFault::Fail(lost())
    });
    let mut group = keeper.group();
    group.add([name("s/1"), name("s/2")], |_| ReadFrom::Start).await;
    assert_eq!(follow(&mut group).await, ["s/1 is unavailable", "s/2: x"]);
    assert!(!group.is_up_to_date());
    assert!((10..40).contains(&attempts.load(Ordering::SeqCst)), "{attempts:?}");

    storage.script_reads(|_| CallFault::None);
    assert_eq!(follow(&mut group).await, ["ended", "s/1: x"]);
    assert!(group.is_complete());
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_could_not_be_added_appears_or_is_missing_after_the_outage() {
    let (keeper, storage) = with_dormant_streams().await;
    storage.fail_all_loads(Some(lost()));
    let mut group = keeper.group();
    group.add([name("s/1"), name("s/3")], |_| ReadFrom::Start).await;
    assert_eq!(follow(&mut group).await, ["s/1 is unavailable", "s/3 is unavailable"]);
    assert!(!group.is_up_to_date());

    storage.fail_all_loads(None);
    assert_eq!(follow(&mut group).await, ["s/1: x", "s/3 is Missing"]);
    assert!(group.is_up_to_date());
}

#[tokio::test(start_paused = true)]
async fn watch_all_finds_the_readable_streams_below_its_prefix() {
    let (keeper, _) = with_dormant_streams().await;
    keeper.create("other", stream().body("x")).await.unwrap();
    // The storage keeps the source for its fork.
    keeper.create("fork", fork_of(&name("s/2"))).await.unwrap();
    keeper.delete("s/2").await.unwrap();
    let mut group = keeper.group();
    group.watch_all("s/");
    assert!(!group.is_up_to_date());
    assert_eq!(follow(&mut group).await, ["s/1: x"]);
    assert!(group.is_up_to_date());
}

#[tokio::test(start_paused = true)]
async fn a_group_finds_the_commits_that_a_restart_left_unreported() {
    let storage = Scripted::new();
    let (child, keeper) = Streamkeeper::builder().shared_storage(storage.clone()).child_spec("s");
    let mut group = keeper.group();
    group.watch("s/");
    assert_eq!(follow(&mut group).await, [""; 0], "it waits for the first start");
    let supervisor = supervise(vec![child]).await;
    group.add([name("named")], |_| ReadFrom::Start).await;
    keeper.create("s/1", stream().body("a")).await.unwrap();
    assert_eq!(follow(&mut group).await, ["named is Missing", "s/1: a"]);

    storage.script(|_| Fault::Hold);
    let mut calls = Calls::new();
    calls.add(append(&keeper, &name("s/1"), message("b")).map(drop)).await;
    for new in ["s/2", "named"] {
        let creation = create(&keeper, &name(new), stream().body("c"));
        calls.add(creation.map(drop)).await;
    }
    assert!(supervisor.kill_child("s").await);
    calls.answers().await;
    storage.calm();
    storage.release_all();
    assert_eq!(follow(&mut group).await, ["named: c", "s/1: b", "s/2: c"]);

    supervisor.shutdown(MINUTE).await;
    assert_eq!(follow(&mut group).await, ["ended"]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_was_added_at_the_second_attempt_is_not_reported_as_missing() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let mut group = keeper.group();
    group.add([name("s")], |_| ReadFrom::Start).await;
    keeper.create("s", stream().body("hello")).await.unwrap();
    group.add([name("s")], |_| ReadFrom::Start).await;
    let update = group.next().await;
    assert_matches!(update, Some((_, GroupUpdate::Page(_))));
}
