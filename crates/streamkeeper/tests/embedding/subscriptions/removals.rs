//! What workers learn of streams that are deleted or erased while they have work.

use std::assert_matches;
use std::time::Duration;

use streamkeeper::protocol::subscription::WorkRequest;
use streamkeeper::{EraseError, EraseRequest, ReadFrom};
use streamkeeper_testkit::until;
use streamkeeper_testkit_embedded::faulty::Fault;
use tokio::time::sleep;

use super::holds::{request, subscribe, work};
use super::kit::{SubscriptionSystem, TIMEOUT};

/// A system whose worker `w` holds `e/ada` and `e/bob`.
async fn with_two_holds() -> SubscriptionSystem {
    let system = SubscriptionSystem::new().await;
    system.create("e/ada", "12345").await;
    system.create("e/bob", "1").await;
    subscribe(&system).await;
    assert_eq!(work(&system, request("w", 2)).await.unwrap().held.len(), 2);
    system
}

async fn held(system: &SubscriptionSystem) -> Vec<String> {
    let answer = async || work(system, request("w", 0)).await.ok();
    let granted = until(TIMEOUT, "a response", answer).await.granted;
    granted.iter().map(|hold| hold.stream.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn an_erasure_ends_only_the_holds_that_it_covers_also_right_after_a_start() {
    for (is_prefix, restarts) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut system = with_two_holds().await;
        system.delete("e/ada").await;
        system.delete("e/bob").await;
        if restarts {
            system.kill().await;
        }
        if is_prefix {
            drop(system.keeper.erase_deleted_by_prefix("e/a").await.unwrap());
        } else {
            system.keeper.erase_deleted("e/ada").await.unwrap();
        }
        system.kill().await;
        assert_eq!(held(&system).await, ["e/bob"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_ends_the_hold_of_a_stream_whose_messages_were_erased() {
    let system = with_two_holds().await;
    let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
    system.keeper.erase("e/ada", all).await.unwrap();
    assert_eq!(held(&system).await, ["e/ada", "e/bob"]);
    system.delete("e/ada").await;
    system.delete("e/bob").await;
    assert_eq!(held(&system).await, ["e/bob"]);
}

#[tokio::test(start_paused = true)]
async fn an_erasure_fails_only_if_a_hold_that_it_covers_cannot_be_ended() {
    let system = with_two_holds().await;
    system.full(true);
    system.delete("e/ada").await;
    sleep(Duration::from_secs(5)).await;
    let failed = system.keeper.erase_deleted_by_prefix("e/").await;
    assert_matches!(failed, Err(EraseError::Read(_)));
    sleep(Duration::from_secs(1)).await;
    system.keeper.erase_deleted("e/eve").await.unwrap();
    system.full(false);
    until(TIMEOUT, "the erasure", async || system.keeper.erase_deleted("e/ada").await.ok()).await;
    assert_eq!(held(&system).await, ["e/bob"]);
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_wake_loses_no_notice_at_a_restart() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/first", "1").await;
    system.wait_for_wakes(1).await;
    // Most deletions then arrive during a commit.
    system.lifeline.script(|entry| {
        if entry.name.is_reserved() { Fault::After(Duration::from_millis(5)) } else { Fault::None }
    });
    for number in 0..20 {
        let stream = format!("e/{number}");
        system.create(&stream, "1").await;
        sleep(Duration::from_millis(number)).await;
        system.append(&stream).await;
        system.delete(&stream).await;
    }
    sleep(Duration::from_secs(1)).await;
    system.restart().await;
    let granted = work(&system, request("w", 99)).await.unwrap().granted;
    let ends = granted.iter().filter_map(|hold| Some(hold.removed?.position()));
    assert_eq!(Vec::from_iter(ends), [4; 20]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_linked_durably_during_an_unanswered_wake() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/first", "1").await;
    system.wait_for_wakes(1).await;
    system.create("e/late", "1").await;
    sleep(Duration::from_secs(1)).await;
    system.full(true);
    system.delete("e/late").await;
    system.kill().await;
    let all = WorkRequest { wait: true, ..request("w", 9) };
    let granted = work(&system, all).await.unwrap().granted;
    let notices = granted.iter().filter(|hold| hold.removed.is_some());
    assert_eq!(Vec::from_iter(notices.map(|hold| hold.stream.as_str())), ["e/late"]);
}
