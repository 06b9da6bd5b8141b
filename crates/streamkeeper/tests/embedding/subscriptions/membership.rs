//! The streams of a subscription, and its creation and deletion (PROTOCOL.md section 6).

use streamkeeper::protocol::subscription::{LinkType, MAX_LINKED_STREAMS};
use streamkeeper::{
    AckError, AppendRequest, ClaimError, CreateRequest, CreateSubscriptionError, ForkFrom,
    ReadError, ReadFrom, SubscriptionError,
};

use crate::subscriptions::kit::{SubscriptionSystem, config, json, name, names, subscription};

const CONFIG: &str =
    r#"{"type":"pull-wake","pattern":"e/*","wake_stream":"wakes","lease_ttl_ms":10000}"#;

#[tokio::test(start_paused = true)]
async fn a_subscription_is_created_once_and_confirmed_as_described() {
    let system = SubscriptionSystem::new().await;
    let subscriptions = system.keeper.subscriptions();
    let id = subscription("s");
    let creations = (0..16).map(|_| subscriptions.create(&id, config(CONFIG), None));
    let created = futures::future::join_all(creations).await;
    let fresh = created.iter().filter(|created| created.as_ref().unwrap().fresh);
    assert_eq!(fresh.count(), 1);
    let other = config(r#"{"type":"pull-wake","pattern":"e/**","wake_stream":"wakes"}"#);
    let conflict = subscriptions.create(&id, other, None).await;
    assert_eq!(conflict, Err(CreateSubscriptionError::Conflict));
    assert_eq!(subscriptions.get(&id).await.unwrap().config, config(CONFIG));
}

#[tokio::test(start_paused = true)]
async fn what_exists_is_linked_at_its_tail_and_what_comes_later_at_its_beginning() {
    let system = SubscriptionSystem::new().await;
    system.create("e/old", "1").await;
    system.create("other", "1").await;
    let tail = system.append("e/old").await;
    let links = system.subscribe("s").await.links;
    assert_eq!((links.len(), links[0].acked_offset.position()), (1, tail));
    assert!(system.claim("s", "w").await.is_err(), "the past is not replayed");
    system.create("e/new", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    let pending: Vec<_> = claimed.streams.iter().filter(|s| s.has_pending).collect();
    assert_eq!((pending.len(), pending[0].path.as_str(), pending[0].acked), (1, "e/new", 0));
}

#[tokio::test(start_paused = true)]
async fn a_pattern_that_matches_too_many_streams_is_refused_and_its_id_stays_free() {
    let system = SubscriptionSystem::new().await;
    system.crowd("e", MAX_LINKED_STREAMS + 1).await;
    let subscriptions = system.keeper.subscriptions();
    let id = subscription("s");
    for _ in 0..2 {
        let refused = subscriptions.create(&id, config(CONFIG), None).await;
        assert_eq!(refused, Err(CreateSubscriptionError::TooManyStreams));
    }
    assert_eq!(subscriptions.get(&id).await, Err(SubscriptionError::NotFound));
    let few = r#"{"type":"pull-wake","pattern":"few/*","wake_stream":"wakes"}"#;
    assert!(subscriptions.create(&id, config(few), None).await.unwrap().fresh);
}

#[tokio::test(start_paused = true)]
async fn explicit_streams_come_and_go_and_leave_the_glob_link() {
    let system = SubscriptionSystem::new().await;
    system.create("e/a", "1").await;
    system.create("x", "1").await;
    system.subscribe("s").await;
    let subscriptions = system.keeper.subscriptions();
    let id = subscription("s");
    subscriptions.add_streams(&id, names(&["x", "e/a", "later"])).await.unwrap();
    subscriptions.add_streams(&id, names(&["x"])).await.unwrap();
    let links = system.get("s").await.links;
    assert_eq!(links.len(), 3);
    assert!(links.iter().all(|link| link.link_type == LinkType::Explicit));
    assert!(system.claim("s", "w").await.is_err(), "linked at their tails");
    system.append("x").await;
    system.create("later", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    let pending = claimed.streams.iter().filter(|s| s.has_pending).map(|s| s.path.as_str());
    assert_eq!(pending.collect::<Vec<_>>(), ["later", "x"]);
    system.ack("s", &claimed, true).await.unwrap();
    for stream in ["x", "x", "e/a", "later"] {
        subscriptions.remove_stream(&id, &name(stream)).await.unwrap();
    }
    let links = system.get("s").await.links;
    assert_eq!((links.len(), links[0].link_type), (1, LinkType::Glob));
    system.append("x").await;
    assert!(system.claim("s", "w").await.is_err(), "no longer linked");
    system.append("e/a").await;
    system.claim("s", "w").await.expect("still linked");
}

#[tokio::test(start_paused = true)]
async fn a_deleted_stream_has_no_work_and_starts_at_zero_when_recreated() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    system.ack("s", &claimed, true).await.unwrap();
    system.append("e/a").await;
    system.delete("e/a").await;
    assert_eq!(system.cursors("s").await, []);
    assert!(system.claim("s", "w").await.is_err());
    system.create("e/a", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    assert_eq!((claimed.streams[0].acked, claimed.streams[0].has_pending), (0, true));
    system.delete("e/a").await;
    system.create("e/a", "[1,2,3]").await;
    let acked = system.ack("s", &claimed, true).await.unwrap();
    assert!(acked.next_wake, "what the worker has done was of the previous incarnation");
    assert_eq!(system.cursors("s").await, [("e/a".to_owned(), 0)]);
    system.delete("e/a").await;
    system.kill().await;
    assert_eq!(system.cursors("s").await, []);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_subscription_fences_its_workers_and_its_id_is_free() {
    let mut system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    system.create("e/a", "1").await;
    let claimed = system.claim("s", "w").await.unwrap();
    let subscriptions = system.keeper.subscriptions();
    let id = subscription("s");
    assert_eq!(subscriptions.delete(&id).await, Ok(true));
    assert_eq!(subscriptions.delete(&id).await, Ok(false));
    assert_eq!(system.ack("s", &claimed, true).await, Err(AckError::NotFound));
    assert_eq!(subscriptions.get(&id).await, Err(SubscriptionError::NotFound));
    assert_eq!(system.claim("s", "w").await, Err(ClaimError::NotFound));
    system.kill().await;
    let subscriptions = system.keeper.subscriptions();
    assert_eq!(subscriptions.get(&id).await, Err(SubscriptionError::NotFound));
    system.subscribe("s").await;
    system.append("e/a").await;
    let anew = system.claim("s", "w").await.unwrap();
    assert_eq!(anew.generation, 1);
    assert_eq!(system.ack("s", &claimed, true).await, Err(AckError::Fenced));
    system.ack("s", &anew, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_streams_of_subscriptions_are_out_of_reach() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    let hidden = subscription("s").stream_name();
    let keeper = &system.keeper;
    let read = keeper.read(&hidden, ReadFrom::Start, 100).await;
    assert_eq!(read.err(), Some(ReadError::NotFound));
    assert_eq!(keeper.metadata(&hidden).await, Err(ReadError::NotFound));
    let append =
        AppendRequest { content_type: Some(json()), body: "1".into(), ..Default::default() };
    assert!(keeper.append(&hidden, append).await.is_err());
    assert!(keeper.create(&hidden, CreateRequest::default()).await.is_err());
    assert!(keeper.delete(&hidden).await.is_err());
    let fork = ForkFrom { source: hidden.clone(), offset: None, sub_offset: 0 };
    let fork = CreateRequest { fork: Some(fork), ..Default::default() };
    assert!(keeper.create(name("fork"), fork).await.is_err());
    system.get("s").await;
    let everything = r#"{"type":"pull-wake","pattern":"**","wake_stream":"wakes"}"#;
    assert_eq!(system.subscribe_as("all", everything).await.links, []);
}

#[tokio::test(start_paused = true)]
async fn two_systems_do_not_disturb_each_other() {
    let one = SubscriptionSystem::new().await;
    let other = SubscriptionSystem::new().await;
    one.subscribe("s").await;
    other.subscribe("s").await;
    one.create("e/a", "1").await;
    one.claim("s", "w").await.expect("its own work");
    assert!(other.claim("s", "w").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_full_subscription_links_waiting_streams_when_others_are_finished() {
    let mut system = SubscriptionSystem::new().await;
    system
        .subscribe_as("s", r#"{"type":"pull-wake","pattern":"e/**","wake_stream":"wakes"}"#)
        .await;
    system.crowd_with("e", MAX_LINKED_STREAMS + 1, b"1").await;
    // These streams have no work. With them, the snapshot needs several parts.
    system.crowd("e/empty", 10_001).await;
    system.restart().await;
    let id = subscription("s");
    let backlog = async || system.keeper.subscriptions().backlog(&id).await.unwrap();
    assert!(backlog().await.is_full);
    let stored = system.stored("s").await.unwrap();
    assert_eq!(stored.message_count(), Some(13), "12 parts with links, and the rest of the state");
    let claimed = system.claim("s", "w").await.unwrap();
    let loads = system.lifeline.loads("e/0");
    system.ack("s", &claimed, true).await.unwrap();
    let after = backlog().await;
    assert_eq!(system.lifeline.loads("e/0"), loads, "only the waiting stream is looked up");
    assert!(!after.is_full);
    assert_eq!(after.streams, MAX_LINKED_STREAMS + 1 - claimed.streams.len());
}

#[tokio::test(start_paused = true)]
async fn the_log_of_a_subscription_shrinks_when_its_streams_are_deleted() {
    let system = SubscriptionSystem::new().await;
    system.subscribe("s").await;
    for number in 0..1000 {
        system.create(&format!("e/{number}"), "1").await;
    }
    let claimed = system.claim("s", "w").await.unwrap();
    system.ack("s", &claimed, true).await.unwrap();
    for number in 0..1000 {
        system.delete(&format!("e/{number}")).await;
    }
    assert_eq!(system.cursors("s").await, []);
    // A second request waits for the snapshot.
    system.get("s").await;
    let stored = system.stored("s").await.unwrap();
    assert!(stored.tail - stored.earliest < 64 << 10, "{}", stored.tail - stored.earliest);
}
