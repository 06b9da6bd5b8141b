//! Pull-wake: wake events, claims, leases, fencing (PROTOCOL.md sections 7.2 and 7.3).

use streamkeeper::protocol::subscription::{ClaimRejection, Status};
use streamkeeper::{AckError, ClaimError};

use crate::subscriptions::kit::{LEASE, SubscriptionSystem, subscription};

#[tokio::test(start_paused = true)]
async fn a_wake_event_is_written_and_the_work_is_claimed_acked_and_over() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let wakes = system.wait_for_wakes(1).await;
    assert_eq!(wakes[0]["type"], "wake");
    assert_eq!(wakes[0]["subscription_id"], "s");
    assert_eq!(wakes[0]["stream"], "e/a");
    assert_eq!(wakes[0]["generation"], 1);
    assert!(wakes[0]["ts"].as_i64().unwrap() >= 1_700_000_000_000);
    let tail = system.append("e/a").await;
    let claimed = system.claim("s", "w").await.unwrap();
    assert_eq!((claimed.generation, claimed.lease_ttl), (1, LEASE));
    assert_eq!((claimed.streams[0].tail, claimed.streams[0].has_pending), (tail, true));
    assert!(!system.ack("s", &claimed, true).await.unwrap().next_wake);
    assert_eq!(system.cursors("s").await, [("e/a".to_owned(), tail)]);
    let nothing = system.claim("s", "w").await.unwrap_err();
    assert_eq!(nothing, ClaimError::Rejected(ClaimRejection::NoPendingWork));
    assert_eq!(system.wakes().await.len(), 1);
    system.append("e/a").await;
    assert_eq!(system.wait_for_wakes(2).await[1]["generation"], 2);
}

#[tokio::test(start_paused = true)]
async fn a_claim_needs_no_wake_event() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "").await;
    for _ in 0..20 {
        system.append("e/a").await;
        let claimed = system.claim("s", "w").await.unwrap();
        system.ack("s", &claimed, true).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_crashes_loses_its_lease_and_another_is_woken() {
    for age in crate::kit::AGES {
        lose_a_lease(age).await;
    }
}

async fn lose_a_lease(uptime: std::time::Duration) {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    tokio::time::advance(uptime).await;
    system.create("e/a", "1").await;
    let crashed = system.claim("s", "w1").await.unwrap();
    let busy = system.claim("s", "w2").await.unwrap_err();
    let current_holder = "w1".to_owned();
    let claimed = ClaimRejection::AlreadyClaimed { current_holder, generation: 1 };
    assert_eq!(busy, ClaimError::Rejected(claimed));
    tokio::time::sleep(LEASE / 2).await;
    system.ack("s", &crashed, false).await.expect("a heartbeat");
    tokio::time::sleep(LEASE / 2).await;
    let busy = system.claim("s", "w2").await;
    assert!(busy.is_err(), "the heartbeat has extended the lease");
    system.append("e/a").await;
    tokio::time::sleep(LEASE).await;
    let events = system.wait_for_wakes(2).await;
    assert_eq!(events.last().unwrap()["generation"], 2);
    assert_eq!(system.ack("s", &crashed, true).await, Err(AckError::Fenced));
    assert_eq!(system.release("s", &crashed).await, Err(AckError::Fenced));
    let other = system.claim("s", "w2").await.unwrap();
    assert_eq!(system.ack("s", &crashed, true).await, Err(AckError::Fenced));
    system.ack("s", &other, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_of_many_claims_holds() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    for _ in 0..20 {
        let workers: Vec<String> = (0..16).map(|n| format!("w{n}")).collect();
        let claims = workers.iter().map(|worker| system.claim("s", worker));
        let claims = futures::future::join_all(claims).await;
        let held: Vec<_> = claims.into_iter().filter_map(Result::ok).collect();
        assert_eq!(held.len(), 1);
        system.release("s", &held[0]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn work_that_is_given_back_wakes_again() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    system.release("s", &claimed).await.unwrap();
    let again = system.claim("s", "w").await.unwrap();
    assert_eq!(again.generation, claimed.generation + 1);
    assert_ne!(again.wake_id, claimed.wake_id);
    assert!(again.streams[0].has_pending);
    system.append("e/a").await;
    assert!(system.ack("s", &again, true).await.unwrap().next_wake);
}

#[tokio::test(start_paused = true)]
async fn a_wake_stream_that_is_missing_gets_its_event_once_it_is_there() {
    let system = SubscriptionSystem::new().await;
    system.delete("wakes").await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    tokio::time::sleep(LEASE).await;
    assert_eq!(system.get("s").await.status, Status::Failed);
    system.create("wakes", "").await;
    let wakes = system.wait_for_wakes(1).await;
    assert_eq!(wakes[0]["generation"], 1);
    assert_eq!(system.get("s").await.status, Status::Active);
    tokio::time::sleep(LEASE * 20).await;
    assert_eq!(system.wakes().await.len(), 1, "once");
}

#[tokio::test(start_paused = true)]
async fn tokens_prove_one_wake_of_one_subscription() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.subscribe("t").await;
    system.create("e/a", "1").await;
    let mut s = system.claim("s", "w").await.unwrap();
    let t = system.claim("t", "w").await.unwrap();
    s.token.clone_from(&t.token);
    assert_eq!(system.ack("s", &s, true).await, Err(AckError::TokenInvalid));
    for token in ["", "1", "1.", "x.y", "é"] {
        s.token = token.into();
        assert_eq!(system.ack("s", &s, true).await, Err(AckError::TokenInvalid));
    }
    assert_eq!(system.ack("s", &t, true).await, Err(AckError::Fenced), "its wake is of another");
    assert_eq!(system.ack("missing", &t, true).await, Err(AckError::NotFound));
    let request = crate::subscriptions::kit::acks(&t, true);
    let subscriptions = system.keeper.subscriptions();
    let callback = subscriptions.callback(&subscription("t"), &t.token, request).await;
    assert_eq!(callback, Err(AckError::WrongDelivery));
    system.ack("t", &t, true).await.unwrap();
}
