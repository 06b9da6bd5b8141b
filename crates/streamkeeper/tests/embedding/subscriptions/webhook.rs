//! Delivery by webhook: calls, callbacks, and the retry schedule (PROTOCOL.md section 7.1).

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::Value;
use streamkeeper::protocol::subscription::{Ack, AckRequest, Acknowledged, Status};
use streamkeeper::{AckError, CreateSubscriptionError, Offset, SystemConfig, WebhookOutcome};
use tokio::time::Instant;

use crate::subscriptions::kit::{
    HANGING, HANGING_ROUTE, LEASE, REFUSING_ROUTE, SubscriptionSystem, TIMEOUT, config, name,
    subscription,
};
use streamkeeper_testkit::until;

/// Acknowledges all streams of a call by callback.
async fn call_back(
    system: &SubscriptionSystem,
    id: &str,
    call: &Value,
    done: bool,
) -> Result<Acknowledged, AckError> {
    let acks = call["streams"].as_array().expect("as the text says").iter().map(|stream| Ack {
        stream: name(stream["path"].as_str().expect("as the text says")),
        offset: stream["tail_offset"]
            .as_str()
            .expect("as the text says")
            .parse::<Offset>()
            .expect("as the text says"),
    });
    let request = AckRequest {
        wake_id: call["wake_id"].as_str().expect("as the text says").into(),
        generation: call["generation"].as_u64().expect("as the text says"),
        acks: acks.collect(),
        done,
    };
    let token = call["callback_token"].as_str().expect("as the text says");
    system.keeper.subscriptions().callback(&subscription(id), token, request).await
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_is_done_at_once_acks_the_reported_tails() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    system.receiver().answer(WebhookOutcome::Done);
    system.create("e/a", "1").await;
    let call = system.receiver().call(0).await;
    assert_eq!(call["subscription_id"], "s");
    assert_eq!(call["callback_url"], "http://here/callback");
    assert_eq!(call["streams"][0]["has_pending"], true);
    let tail = call["streams"][0]["tail_offset"].as_str().unwrap().to_owned();
    until(TIMEOUT, "an answer", async || {
        (system.get("s").await.links[0].acked_offset.to_string() == tail).then_some(())
    })
    .await;
    assert_eq!(system.receiver().calls().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_webhook_calls_back_and_is_fenced_when_done() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    system.create("e/a", "1").await;
    let call = system.receiver().call(0).await;
    tokio::time::sleep(LEASE / 2).await;
    assert!(!call_back(&system, "s", &call, false).await.unwrap().next_wake);
    tokio::time::sleep(LEASE / 2).await;
    system.append("e/a").await;
    assert!(call_back(&system, "s", &call, true).await.unwrap().next_wake);
    assert_eq!(call_back(&system, "s", &call, true).await, Err(AckError::Fenced));
    let next = system.receiver().call(1).await;
    assert_eq!(next["generation"], 2);
    assert_ne!(next["wake_id"], call["wake_id"]);
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_never_calls_back_is_called_again() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    let begun = Instant::now();
    system.create("e/a", "1").await;
    let call = system.receiver().call(0).await;
    let again = system.receiver().call(1).await;
    assert!(begun.elapsed() >= LEASE);
    assert_eq!(again["generation"], 2);
    assert_eq!(call_back(&system, "s", &call, true).await, Err(AckError::Fenced));
    call_back(&system, "s", &again, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn failed_calls_are_repeated_on_a_schedule_that_survives_a_kill() {
    let mut system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    for _ in 0..4 {
        system.receiver().answer(WebhookOutcome::Failed("500".into()));
    }
    let mut last = Instant::now();
    system.create("e/a", "1").await;
    let first = system.receiver().call(0).await;
    for attempt in 1..4u32 {
        system.append("e/a").await;
        system.kill().await;
        assert_eq!(system.get("s").await.status, Status::Failed);
        let call = system.receiver().call(attempt as usize).await;
        assert_eq!(call["wake_id"], first["wake_id"], "it is the same wake");
        let failure = system.keeper.subscriptions().last_webhook_failure(&subscription("s"));
        assert_eq!(failure.expect("a call has failed").cause, "500");
        let base = Duration::from_secs(1 << (attempt - 1));
        let waited = last.elapsed();
        let slack = Duration::from_millis(50);
        assert!(waited >= base * 8 / 10 && waited <= base * 12 / 10 + slack, "{waited:?}");
        last = Instant::now();
    }
    let call = system.receiver().call(4).await;
    call_back(&system, "s", &call, true).await.unwrap();
    assert_eq!(system.get("s").await.status, Status::Active);
    tokio::time::sleep(LEASE * 20).await;
    assert_eq!(system.receiver().calls().len(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_hangs_ends_with_its_lease() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    system.receiver().hanging.store(true, Ordering::SeqCst);
    system.create("e/a", "1").await;
    let call = system.receiver().call(0).await;
    tokio::time::sleep(LEASE + Duration::from_millis(100)).await;
    assert_eq!(system.receiver().at_once.load(Ordering::SeqCst), 0, "it was given up");
    assert_eq!(call_back(&system, "s", &call, true).await, Err(AckError::Fenced));
    system.receiver().hanging.store(false, Ordering::SeqCst);
    let again = system.receiver().call(1).await;
    assert_eq!(again["generation"], 2);
    call_back(&system, "s", &again, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_that_was_cut_short_by_a_kill_is_made_again_with_the_same_wake() {
    let mut system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    system.receiver().hanging.store(true, Ordering::SeqCst);
    system.create("e/a", "1").await;
    let call = system.receiver().call(0).await;
    system.kill().await;
    system.receiver().hanging.store(false, Ordering::SeqCst);
    let again = system.receiver().call(1).await;
    assert_eq!(again["wake_id"], call["wake_id"]);
    // Either of the two workers may do the work.
    call_back(&system, "s", &call, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_number_of_concurrent_webhooks_is_limited_and_every_webhook_is_called() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default().webhook_calls(3)).await;
    system.receiver().hanging.store(true, Ordering::SeqCst);
    for number in 0..12 {
        system.hook(&format!("s{number}")).await;
        system.receiver().answer(WebhookOutcome::Done);
    }
    system.create("e/a", "1").await;
    system.receiver().call(2).await;
    tokio::time::sleep(LEASE / 2).await;
    assert_eq!(system.receiver().calls().len(), 3);
    system.receiver().hanging.store(false, Ordering::SeqCst);
    system.receiver().call(11).await;
    assert_eq!(system.receiver().most_at_once.load(Ordering::SeqCst), 3);
    tokio::time::sleep(LEASE).await;
    assert_eq!(system.receiver().calls().len(), 12, "no call had to wait for a second turn");
}

#[tokio::test(start_paused = true)]
async fn webhooks_need_a_client_and_an_allowed_url() {
    let json = r#"{"type":"webhook","pattern":"e/*","webhook":{"url":"http://localhost/"}}"#;
    let id = subscription("s");
    let without = SubscriptionSystem::new().await;
    let refused = without.keeper.subscriptions().create(&id, config(json), None).await;
    assert_eq!(refused, Err(CreateSubscriptionError::WebhooksDisabled));
    let with = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    let refused = with.keeper.subscriptions().create(&id, config(json), None).await;
    assert_eq!(refused, Err(CreateSubscriptionError::UrlRejected("https only".into())));
}

#[tokio::test(start_paused = true)]
async fn a_token_is_good_for_its_subscription_its_incarnation_and_its_purpose() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    system.hook("t").await;
    system.create("e/a", "1").await;
    let calls = [system.receiver().call(0).await, system.receiver().call(1).await];
    let of = |id: &str| calls.iter().find(|call| call["subscription_id"] == id).unwrap().clone();
    let mut s = of("s");
    let t = of("t");
    let own = s["callback_token"].clone();
    s["callback_token"] = t["callback_token"].clone();
    assert_eq!(call_back(&system, "s", &s, true).await, Err(AckError::TokenInvalid));
    s["callback_token"] = "expired".into();
    assert_eq!(call_back(&system, "s", &s, true).await, Err(AckError::TokenExpired));
    s["callback_token"] = own.clone();
    let subscriptions = system.keeper.subscriptions();
    let request = AckRequest {
        wake_id: s["wake_id"].as_str().unwrap().into(),
        generation: 1,
        acks: vec![],
        done: true,
    };
    let ack = subscriptions.ack(&subscription("s"), own.as_str().unwrap(), request).await;
    assert_eq!(ack, Err(AckError::TokenInvalid), "a callback's token acks no claim");
    subscriptions.delete(&subscription("s")).await.unwrap();
    system.hook("s").await;
    assert_eq!(call_back(&system, "s", &s, true).await, Err(AckError::TokenInvalid));
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_hangs_does_not_delay_the_others() {
    let config = SystemConfig::default().webhook_calls(8).webhook_calls_per_host(4);
    let system = SubscriptionSystem::with_webhooks(config).await;
    for number in 0..60 {
        let config = format!(
            r#"{{"type":"webhook","pattern":"e/*","webhook":{{"url":"{HANGING}example/{number}"}}}}"#
        );
        system.subscribe_as(&format!("hanging-{number}"), &config).await;
    }
    system
        .subscribe_as(
            "works",
            r#"{"type":"webhook","pattern":"e/*","webhook":{"url":"https://works/"}}"#,
        )
        .await;
    system.create("e/a", "1").await;
    for round in 1..=20 {
        let begin = tokio::time::Instant::now();
        until(TIMEOUT, "the call that works", async || {
            let calls = system.receiver().calls();
            let works = calls.iter().filter(|call| call["subscription_id"] == "works").cloned();
            let works: Vec<_> = works.collect();
            (works.len() == round).then_some(())
        })
        .await;
        assert!(begin.elapsed() < Duration::from_secs(1), "{round}: {:?}", begin.elapsed());
        let calls = system.receiver().calls();
        let call = calls.iter().rfind(|call| call["subscription_id"] == "works").unwrap();
        call_back(&system, "works", call, true).await.unwrap();
        tokio::time::sleep(Duration::from_secs(7)).await;
        system.append("e/a").await;
    }
    let hanging = system.receiver().calls().len() - 20;
    assert!(hanging < 30, "a host that never answers is hardly called: {hanging}");
}

#[tokio::test(start_paused = true)]
async fn failing_routes_do_not_delay_a_healthy_route_of_their_host() {
    let config = SystemConfig::default().webhook_calls_per_host(4);
    let system = SubscriptionSystem::with_webhooks(config).await;
    let hook = |pattern: &str, route: &str| {
        format!(
            r#"{{"type":"webhook","pattern":"{pattern}","webhook":{{"url":"https://host{route}"}}}}"#
        )
    };
    for number in 0..12 {
        system.subscribe_as(&format!("refusing-{number}"), &hook("old/*", REFUSING_ROUTE)).await;
        system.subscribe_as(&format!("hanging-{number}"), &hook("old/*", HANGING_ROUTE)).await;
    }
    system.subscribe_as("healthy", &hook("e/*", "/healthy")).await;
    system.create("old/a", "1").await;
    tokio::time::sleep(Duration::from_secs(120)).await;
    for round in 0..10 {
        system.receiver().answer(WebhookOutcome::Done);
        system.create(&format!("e/{round}"), "1").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        let calls = system.receiver().calls();
        let healthy = calls.iter().filter(|call| call["subscription_id"] == "healthy");
        assert_eq!(healthy.count(), round + 1);
        tokio::time::sleep(Duration::from_secs(7)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_subscription_of_a_failing_host_waits_only_for_its_own_backoff() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    let config = format!(
        r#"{{"type":"webhook","pattern":"e/*","webhook":{{"url":"https://host{REFUSING_ROUTE}"}}}}"#
    );
    for number in 0..20 {
        system.subscribe_as(&format!("s{number}"), &config).await;
    }
    system.create("e/a", "1").await;
    tokio::time::sleep(Duration::from_secs(300)).await;
    let before = system.receiver().calls().len();
    // The longest backoff, with its jitter.
    tokio::time::sleep(Duration::from_secs(73)).await;
    let calls = system.receiver().calls();
    for number in 0..20 {
        let id = format!("s{number}");
        let count = calls[before..].iter().filter(|call| call["subscription_id"] == *id).count();
        assert!((1..=2).contains(&count), "{id}: {count}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_offset_of_a_callback_identifies_the_incarnation_of_a_recreated_stream() {
    let system = SubscriptionSystem::with_webhooks(SystemConfig::default()).await;
    system.hook("s").await;
    system.receiver().answer(WebhookOutcome::Failed("503".into()));
    system.create("e/a", "1").await;
    system.create("e/b", "1").await;
    let first = system.receiver().call(0).await;
    tokio::time::sleep(Duration::from_millis(10)).await;
    system.delete("e/a").await;
    system.create("e/a", "1").await;
    let second = system.receiver().call(1).await;
    assert_eq!(first["wake_id"], second["wake_id"]);
    call_back(&system, "s", &first, false).await.unwrap();
    assert_eq!(system.cursors("s").await[0], ("e/a".to_owned(), 0));
    assert!(!call_back(&system, "s", &second, true).await.unwrap().next_wake);
}
