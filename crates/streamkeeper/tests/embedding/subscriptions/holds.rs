//! Holds in the actor: shared commits, failures of the storage, and very many streams.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use streamkeeper::protocol::stream::StreamId;
use streamkeeper::protocol::subscription::{
    HoldResult, MAX_LINKED_STREAMS, NewSubscription, Outcome, Seen, Tail, WorkRequest, WorkResponse,
};
use streamkeeper::storage::StorageError;
use streamkeeper::{
    CreateRequest, DeleteSubscriptionError, MemoryStorage, Streamkeeper, Timestamp, Unavailable,
    WorkError,
};
use streamkeeper_testkit::until;
use streamkeeper_testkit_embedded::FaultyStorage;
use streamkeeper_testkit_embedded::faulty::Fault;
use tokio::time::sleep;
use uuid::Uuid;

use crate::subscriptions::kit::{LEASE, SubscriptionSystem, TIMEOUT, name, subscription};

pub(super) fn request(worker: &str, capacity: usize) -> WorkRequest {
    WorkRequest { worker: worker.to_owned(), capacity, ..WorkRequest::default() }
}

pub(super) async fn work(
    system: &SubscriptionSystem,
    request: WorkRequest,
) -> Result<WorkResponse, WorkError> {
    let response = system.keeper.subscriptions().work(&subscription("s"), request).await?;
    Ok(response.expect("no other request replaces it"))
}

pub(super) async fn subscribe(system: &SubscriptionSystem) {
    let creation = br#"{"type":"pull-wake","pattern":"e/*","from":"-1","lease_ttl_ms":10000}"#;
    let creation = NewSubscription::from_json(creation).unwrap();
    system.keeper.subscriptions().create(&subscription("s"), creation, None).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_share_a_commit_and_heartbeats_need_none() {
    let system = SubscriptionSystem::new().await;
    system.crowd_with("e", 50, b"1").await;
    subscribe(&system).await;
    let commits = Arc::new(AtomicUsize::new(0));
    let counter = commits.clone();
    system.lifeline.script(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        Fault::After(Duration::from_millis(5))
    });
    for expected in [2, 0] {
        let requests = (0..50).map(|number| work(&system, request(&number.to_string(), 1)));
        assert!(join_all(requests).await.into_iter().all(|it| it.unwrap().held.len() == 1));
        assert_eq!(commits.swap(0, Ordering::Relaxed), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn history_is_not_idle_and_a_deferral_outlasts_a_crash() {
    let mut system = SubscriptionSystem::new().await;
    system.create("e/a", "1").await;
    subscribe(&system).await;
    assert!(!work(&system, request("w", 0)).await.unwrap().is_idle);
    let fence = work(&system, request("w", 1)).await.unwrap().held[0];
    let results = vec![HoldResult { fence, outcome: Outcome::Deferred(Duration::from_mins(10)) }];
    assert!(work(&system, WorkRequest { results, ..request("w", 1) }).await.unwrap().is_idle);
    let deferred_at = tokio::time::Instant::now();
    system.kill().await;
    let waiting = WorkRequest { wait: true, ..request("w", 1) };
    let grant = async || work(&system, waiting.clone()).await.unwrap().granted.pop();
    assert_eq!(until(Duration::from_hours(1), "a grant", grant).await.attempt, 1);
    assert!(deferred_at.elapsed() >= Duration::from_secs(599));
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_was_not_stored_is_not_sent() {
    let system = SubscriptionSystem::new().await;
    system.create("e/a", "1").await;
    subscribe(&system).await;
    system.refuse_subscriptions(1);
    assert_matches!(work(&system, request("w", 1)).await, Err(WorkError::Unavailable(_)));
    let next = until(TIMEOUT, "a response", async || work(&system, request("v", 1)).await.ok());
    assert_eq!(next.await.granted[0].attempt, 1);
}

#[tokio::test(start_paused = true)]
async fn a_lease_does_not_expire_while_its_extension_waits_for_a_commit() {
    let system = SubscriptionSystem::new().await;
    system.create("e/a", "1").await;
    system.create("e/b", "1").await;
    subscribe(&system).await;
    let held = work(&system, request("w", 1)).await.unwrap().held;
    system.lifeline.script(|_| Fault::After(2 * LEASE));
    let heartbeat = async {
        sleep(LEASE / 2).await;
        work(&system, request("w", 1)).await
    };
    let (_, extended) = tokio::join!(work(&system, request("slow", 1)), heartbeat);
    assert_eq!(extended.unwrap().granted.iter().map(|it| it.fence).collect::<Vec<_>>(), held);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_worker_receives_the_stream_of_a_dead_one_after_its_lease_and_the_pause() {
    let system = SubscriptionSystem::new().await;
    system.create("e/a", "1").await;
    subscribe(&system).await;
    work(&system, request("dead", 1)).await.unwrap();
    let died_at = tokio::time::Instant::now();
    let waiting = WorkRequest { wait: true, ..request("w", 1) };
    while work(&system, waiting.clone()).await.unwrap().granted.is_empty() {}
    assert_eq!(died_at.elapsed().as_secs(), LEASE.as_secs() + 1);
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_a_deletion_waits_for_idle_workers_to_return() {
    let mut system = SubscriptionSystem::new().await;
    subscribe(&system).await;
    let id = subscription("s");
    system.kill().await;
    let subscriptions = system.keeper.subscriptions();
    let returns = async {
        sleep(Duration::from_secs(10)).await;
        work(&system, request("w", 1)).await.unwrap();
    };
    let (refused, ()) = tokio::join!(subscriptions.delete_if_idle(&id), returns);
    assert_eq!(refused, Err(DeleteSubscriptionError::Workers(1)));
    system.kill().await;
    assert_eq!(system.keeper.subscriptions().delete_if_idle(&id).await, Ok(true));
}

#[tokio::test(start_paused = true)]
async fn only_pending_data_that_expires_during_a_downtime_is_reported() {
    let mut system = SubscriptionSystem::new().await;
    subscribe(&system).await;
    let expiring = || CreateRequest::json().ttl(Duration::from_secs(60));
    system.keeper.create("e/empty", expiring()).await.unwrap();
    system.keeper.create("e/pending", expiring().body("1")).await.unwrap();
    system.get("s").await;
    system.keeper.shutdown(LEASE).await;
    sleep(Duration::from_secs(100)).await;
    system.kill().await;
    sleep(LEASE).await;
    let [notice] = &work(&system, request("w", 9)).await.unwrap().granted[..] else { panic!() };
    assert_eq!((notice.stream.as_str(), notice.removed.unwrap().position()), ("e/pending", 2));
}

#[tokio::test(start_paused = true)]
async fn overtaken_news_of_another_system_neither_ends_a_link_nor_moves_its_cursor() {
    let system = SubscriptionSystem::new().await;
    system.create("e/a", "1").await;
    system.subscribe("s").await;
    let life = StreamId::new(Uuid::from_u128(1));
    let earlier =
        Tail { life, position: 9, epochs: None, appended_at: Timestamp::default(), is_json: true };
    for seen in [Seen::Absent, Seen::At(earlier), Seen::Gone(life)] {
        system.keeper.subscriptions().tell(&name("e/a"), seen, None);
        assert_eq!(work(&system, request("w", 1)).await.unwrap().granted, []);
        assert_eq!(system.cursors("s").await, [("e/a".to_owned(), 2)]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_history_of_more_streams_than_the_limit_is_delivered() {
    let system = SubscriptionSystem::new().await;
    system.crowd_with("e", MAX_LINKED_STREAMS + 5, b"1").await;
    subscribe(&system).await;
    let subscriptions = system.keeper.subscriptions();
    assert!(subscriptions.backlog(&subscription("s")).await.unwrap().is_full);
    let mut results = Vec::new();
    for hold in work(&system, request("w", 5)).await.unwrap().granted {
        let end = system.keeper.metadata(&hold.stream).await.unwrap().next_offset;
        results.push(HoldResult { fence: hold.fence, outcome: Outcome::Done(end) });
    }
    work(&system, WorkRequest { results, ..request("w", 0) }).await.unwrap();
    let backlog = subscriptions.backlog(&subscription("s")).await.unwrap();
    assert_eq!((backlog.streams, backlog.is_full), (MAX_LINKED_STREAMS, false));
}

#[tokio::test(start_paused = true)]
async fn a_message_waits_since_its_own_append_also_after_a_restart() {
    const IDLE: Duration = Duration::from_secs(120);
    let mut system = SubscriptionSystem::new().await;
    system.create("e/a", "1").await;
    system.subscribe("s").await;
    system.restart().await;
    sleep(IDLE).await;
    // The subscription is busy, so the start of the stream and both appends share one update.
    system
        .lifeline
        .script(|entry| if entry.name.is_reserved() { Fault::After(LEASE) } else { Fault::None });
    system.create("e/busy", "").await;
    sleep(LEASE / 4).await;
    let appended_at = tokio::time::Instant::now();
    system.append("e/a").await;
    sleep(LEASE / 4).await;
    system.append("e/a").await;
    system.lifeline.calm();
    sleep(LEASE).await;
    let backlog = system.keeper.subscriptions().backlog(&subscription("s")).await.unwrap();
    assert!(backlog.oldest.abs_diff(appended_at.elapsed()) < LEASE / 10, "{backlog:?}");
}

#[tokio::test(start_paused = true)]
async fn a_full_storage_refuses_work_without_reloads_until_it_has_room() {
    let storage = FaultyStorage::over(Arc::new(MemoryStorage::with_limit(1 << 16)));
    let keeper = Streamkeeper::builder().shared_storage(storage.clone()).start().await.unwrap();
    let id = subscription("s");
    let creation = NewSubscription::from_json(br#"{"type":"pull-wake","pattern":"e/*"}"#).unwrap();
    keeper.subscriptions().create(&id, creation, None).await.unwrap();
    keeper.create("e/a", CreateRequest::json().body("1")).await.unwrap();
    keeper.subscriptions().backlog(&id).await.unwrap();
    for bits in (0..16).rev() {
        let filler = CreateRequest::text().body("x".repeat(1 << bits));
        drop(keeper.create(name(&format!("filler/{bits}")), filler).await);
    }
    let loads = storage.loads(&id.stream_name());
    for _ in 0..50 {
        let refused = keeper.subscriptions().work(&id, request("w", 1)).await;
        assert_eq!(refused, Err(Unavailable::Storage(StorageError::Full).into()));
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(storage.loads(&id.stream_name()), loads + 1);
    keeper.delete("filler/15").await.unwrap();
    sleep(Duration::from_secs(2)).await;
    let response = keeper.subscriptions().work(&id, request("w", 1)).await;
    assert_eq!(response.unwrap().unwrap().granted.len(), 1);
}
