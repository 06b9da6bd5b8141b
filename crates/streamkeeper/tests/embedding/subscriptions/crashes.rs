//! Crashes: no work is lost, no cursor moves without an ack, and fencing still works.

use std::assert_matches;
use std::time::Duration;

use streamkeeper::storage::StorageError;
use streamkeeper::{AckError, ClaimError, Unavailable};
use streamkeeper_testkit::until;

use crate::subscriptions::kit::{LEASE, SubscriptionSystem, TIMEOUT, name, names, subscription};

#[tokio::test(start_paused = true)]
async fn a_lease_outlives_the_system_and_expires_on_time() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let claimed = system.claim("s", "w1").await.unwrap();
    tokio::time::sleep(LEASE / 2).await;
    system.kill().await;
    assert!(system.claim("s", "w2").await.is_err(), "the lease still holds");
    system.ack("s", &claimed, false).await.expect("so does its token");
    tokio::time::sleep(LEASE / 2).await;
    system.restart().await;
    system.append("e/a").await;
    tokio::time::sleep(LEASE / 2).await;
    let other = system.claim("s", "w2").await.expect("the lease has expired");
    assert_eq!(system.ack("s", &claimed, true).await, Err(AckError::Fenced));
    system.ack("s", &other, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lease_expires_while_the_system_is_down() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    system.keeper.shutdown(LEASE).await;
    tokio::time::sleep(LEASE).await;
    system.kill().await;
    assert_eq!(system.ack("s", &claimed, true).await, Err(AckError::Fenced));
    assert_eq!(system.cursors("s").await, [("e/a".to_owned(), 0)]);
    let wakes = system.wait_for_wakes(2).await;
    assert_eq!(wakes[1]["generation"], 2);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_was_durable_before_the_crash_wakes_after_it() {
    let mut system = SubscriptionSystem::new().await;
    system.create("e/linked", "1").await;
    system.subscribe("s").await;
    system.refuse_subscriptions(usize::MAX);
    system.append("e/linked").await;
    system.create("e/new", "1").await;
    system.kill().await;
    system.wait_for_wakes(1).await;
    let claimed = system.claim("s", "w").await.unwrap();
    assert!(claimed.streams.iter().all(|stream| stream.has_pending));
    assert_eq!(claimed.streams.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_wake_event_is_there_once_however_often_the_system_starts() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    system.wait_for_wakes(1).await;
    for _ in 0..3 {
        system.kill().await;
        system.get("s").await;
        tokio::time::sleep(LEASE).await;
    }
    assert_eq!(system.wakes().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_ack_that_was_answered_holds() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "").await;
    for _ in 0..20 {
        let tail = system.append("e/a").await;
        let claimed = until(TIMEOUT, "an answer", async || system.claim("s", "w").await.ok()).await;
        system.ack("s", &claimed, true).await.unwrap();
        system.kill().await;
        assert_eq!(system.cursors("s").await, [("e/a".to_owned(), tail)]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_storage_is_reported_and_loses_no_work() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    system.refuse_subscriptions(3);
    let failed = system.ack("s", &claimed, true).await;
    assert_matches!(failed, Err(AckError::Unavailable(Unavailable::Storage(_))));
    // The ack was not written, so the claim is still valid.
    until(TIMEOUT, "an answer", async || system.ack("s", &claimed, true).await.ok()).await;
    system.append("e/a").await;
    system.refuse_subscriptions(2);
    system.append("e/a").await;
    let claimed = until(TIMEOUT, "an answer", async || system.claim("s", "w").await.ok()).await;
    system.ack("s", &claimed, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_creation_that_fails_leaves_nothing_behind() {
    let system = SubscriptionSystem::new().await;
    system.refuse_subscriptions(1);
    let config = crate::subscriptions::kit::config(
        r#"{"type":"pull-wake","pattern":"e/*","wake_stream":"wakes"}"#,
    );
    let id = crate::subscriptions::kit::subscription("s");
    let failed = system.keeper.subscriptions().create(&id, config, None).await;
    assert!(failed.is_err());
    let gone = until(TIMEOUT, "an answer", async || match system.claim("s", "w").await {
        Err(ClaimError::Unavailable(_)) => None,
        other => Some(other),
    });
    assert_eq!(gone.await, Err(ClaimError::NotFound));
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    system.claim("s", "w").await.expect("it works");
}

#[tokio::test(start_paused = true)]
async fn a_long_log_is_compacted_and_read_back() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "").await;
    let mut last = 0;
    for _ in 0..400 {
        system.append("e/a").await;
        let claimed = system.claim("s", "w").await.unwrap();
        system.ack("s", &claimed, true).await.unwrap();
        last = claimed.generation;
    }
    let stored = system.stored("s").await.unwrap();
    assert!(stored.earliest > 0 && stored.tail - stored.earliest < 100_000, "{stored:?}");
    let before = system.get("s").await;
    system.kill().await;
    assert_eq!(system.get("s").await, before);
    system.append("e/a").await;
    assert_eq!(system.claim("s", "w").await.unwrap().generation, last + 1);
}

/// A lease expires while the disk is full, so that each check has something to write.
#[tokio::test(start_paused = true)]
async fn a_full_disk_leaves_a_subscription_readable_and_it_resumes_by_itself() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    system.claim("s", "w1").await.unwrap();
    let restarts = || async { system.keeper.tree().await.processes[1].restarts };
    system.full(true);
    for _ in 0..10 {
        tokio::time::sleep(LEASE).await;
        assert_eq!(system.cursors("s").await, [("e/a".to_owned(), 0)], "it can be read");
        let full = ClaimError::Unavailable(Unavailable::Storage(StorageError::Full));
        assert_eq!(system.claim("s", "w2").await.unwrap_err(), full);
        assert_eq!(system.cursors("s").await.len(), 1, "right after it, too");
    }
    system.full(false);
    let claimed = until(TIMEOUT, "a claim", async || system.claim("s", "w2").await.ok()).await;
    system.ack("s", &claimed, true).await.unwrap();
    assert_eq!(system.cursors("s").await, [("e/a".to_owned(), 2)]);
    assert_eq!(restarts().await, 0, "a full disk is no crash");
}

/// An outage ends by itself. A creation during it has no effect, and a deletion frees space.
#[tokio::test(start_paused = true)]
async fn what_a_full_disk_refused_is_not_there_and_what_is_there_can_be_deleted() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("old").await;
    system.create("e/a", "1").await;
    system.wait_for_wakes(1).await;
    system.full(true);
    let subscriptions = system.keeper.subscriptions();
    let config = crate::subscriptions::kit::config(
        r#"{"type":"pull-wake","pattern":"e/*","wake_stream":"wakes"}"#,
    );
    let new = crate::subscriptions::kit::subscription("new");
    let refused = subscriptions.create(&new, config.clone(), None).await.unwrap_err();
    assert_eq!(refused, Unavailable::Storage(StorageError::Full).into());
    assert!(subscriptions.get(&new).await.is_err());
    assert!(system.claim("old", "w").await.is_err());
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(subscriptions.delete(&crate::subscriptions::kit::subscription("old")).await.unwrap());
    assert!(system.stored("old").await.is_none());
    system.full(false);
    until(TIMEOUT, "a creation", async || {
        subscriptions.create(&new, config.clone(), None).await.ok()
    })
    .await;
}

/// The machine's clock jumps: the lease still lasts for its full time, within 5 %.
#[tokio::test(start_paused = true)]
async fn a_lease_does_not_follow_the_machines_clock() {
    const HOUR: i64 = 3_600_000;
    for jump in [-HOUR, HOUR] {
        let system = SubscriptionSystem::new().await;
        system.subscribe("s").await;
        system.create("e/a", "1").await;
        let claimed = system.claim("s", "w1").await.unwrap();
        system.jump(jump);
        tokio::time::sleep(LEASE * 9 / 10).await;
        let held = system.claim("s", "w2").await.unwrap_err();
        assert_matches!(held, ClaimError::Rejected(_), "{jump}: {held:?}");
        system.append("e/a").await;
        system.ack("s", &claimed, false).await.unwrap();
        tokio::time::sleep(LEASE * 11 / 10).await;
        assert_eq!(system.claim("s", "w2").await.unwrap().generation, 2, "{jump}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_stream_does_not_keep_the_others_from_waking() {
    let mut system = SubscriptionSystem::new().await;
    for stream in ["e/damaged", "e/sound"] {
        system.create(stream, "1").await;
    }
    system.restart().await;
    system.lifeline.corrupt_loads(&name("e/damaged"), u64::MAX);
    system.subscribe("s").await;
    let named = system.keeper.subscriptions();
    named.add_streams(&subscription("s"), names(&["e/damaged"])).await.expect("it is linked");
    system.append("e/sound").await;
    let claimed = system.claim("s", "w").await.expect("there is work");
    let ahead: Vec<_> = claimed.streams.iter().filter(|stream| stream.has_pending).collect();
    assert_eq!(ahead.iter().map(|stream| stream.path.as_str()).collect::<Vec<_>>(), ["e/sound"]);
    let linked: Vec<_> = system.cursors("s").await.into_iter().map(|(stream, _)| stream).collect();
    assert_eq!(linked, ["e/damaged", "e/sound"]);
}
