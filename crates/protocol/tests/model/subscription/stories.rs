//! Examples for the rules in PROTOCOL.md.

use std::assert_matches;

use streamkeeper_protocol::Offset;
use streamkeeper_protocol::subscription::{
    Ack, AckRejection, ClaimRejection, DeliveryOutcome, InvalidAck, LinkPage, LinkType,
    MAX_WAKE_STREAMS, Phase, Signing, Status, SubscriptionEffect, SubscriptionId,
};

use crate::subscription::model::{LEASE, SubscriptionModel, name};

const PULL: &str = r#"{"type":"pull-wake","pattern":"events/*","wake_stream":"wake/pool",
    "lease_ttl_ms":1000}"#;
const WEBHOOK: &str = r#"{"type":"webhook","pattern":"events/*","lease_ttl_ms":1000,
    "webhook":{"url":"https://worker.example/"}}"#;

#[test]
fn the_past_is_not_replayed_and_what_comes_later_is_read_from_its_beginning() {
    let mut model = SubscriptionModel::new(PULL, &[("events/old", 50)]);
    assert_eq!(model.claim().unwrap_err(), ClaimRejection::NoPendingWork);
    model.append("events/new", 9);
    model.append("elsewhere", 9);
    let received = model.claim().unwrap();
    let streams: Vec<_> = received.tails.keys().map(ToString::to_string).collect();
    assert_eq!(streams, ["events/new"], "those with news");
    assert_eq!(model.tracker.state().links[&name("events/new")].acked, 0);
    assert_eq!(model.tracker.state().links[&name("events/old")].acked, 50);
}

#[test]
fn a_claim_is_held_until_its_lease_expires_and_then_fenced() {
    let mut model = SubscriptionModel::new(PULL, &[]);
    model.append("events/a", 9);
    assert_matches!(
        model.tracker.effect(model.at(), None),
        SubscriptionEffect::WriteWakeEvent { generation: 1, .. }
    );
    let received = model.claim().unwrap();
    let other = model.claim().unwrap_err();
    let current_holder = "worker".to_owned();
    assert_eq!(other, ClaimRejection::AlreadyClaimed { current_holder, generation: 1 });
    model.pass(LEASE - 1);
    assert_eq!(model.ack(&received, 0, false), Ok(false), "a heartbeat");
    model.pass(LEASE - 1);
    assert_eq!(model.ack(&received, 50, false), Ok(false));
    model.pass(LEASE);
    assert_eq!(model.tracker.state().generation, 2, "woken again");
    assert_eq!(model.ack(&received, 100, true), Err(AckRejection::Fenced));
    let again = model.claim().unwrap();
    assert_eq!(model.ack(&again, 100, true), Ok(false));
    assert_eq!(model.ack(&again, 100, true), Err(AckRejection::Fenced));
}

#[test]
fn work_that_came_meanwhile_wakes_again() {
    let mut model = SubscriptionModel::new(PULL, &[]);
    model.append("events/a", 9);
    let received = model.claim().unwrap();
    model.append("events/a", 9);
    assert_eq!(model.ack(&received, 100, true), Ok(true));
    assert_eq!(model.tracker.state().generation, 2);
    let received = model.claim().unwrap();
    model.release(&received).unwrap();
    assert_eq!(model.tracker.state().generation, 3);
}

#[test]
fn an_ack_moves_all_cursors_or_none() {
    let mut model = SubscriptionModel::new(PULL, &[]);
    model.append("events/a", 10);
    model.append("events/b", 10);
    let received = model.claim().unwrap();
    let ack = |stream: &str, position| Ack { stream: name(stream), offset: Offset::new(position) };
    for (stream, position, reason) in
        [("events/a", 11, InvalidAck::BeyondTail), ("elsewhere", 1, InvalidAck::NotLinked)]
    {
        let acks = vec![ack("events/b", 10), ack(stream, position)];
        let stream = name(stream);
        let rejection = AckRejection::InvalidOffset { stream, reason };
        assert_eq!(model.ack_these(&received, acks, true), Err(rejection));
    }
    model.ack_these(&received, vec![ack("events/a", 6)], false).unwrap();
    let back = model.ack_these(&received, vec![ack("events/a", 5)], false).unwrap_err();
    let reason = InvalidAck::BehindCursor;
    assert_eq!(back, AckRejection::InvalidOffset { stream: name("events/a"), reason });
}

#[test]
fn a_new_incarnation_starts_at_zero_and_is_not_acked_by_an_older_wake() {
    let mut model = SubscriptionModel::new(PULL, &[]);
    model.append("events/a", 100);
    let received = model.claim().unwrap();
    model.delete("events/a");
    assert!(!model.tracker.has_work());
    model.append("events/a", 300);
    assert_eq!(model.ack(&received, 100, true), Ok(true), "the worker did nothing wrong");
    assert_eq!(model.tracker.state().links[&name("events/a")].acked, 0);
    let received = model.claim().unwrap();
    assert_eq!(model.ack(&received, 100, true), Ok(false));
}

#[test]
fn an_explicit_link_takes_precedence_and_leaves_the_glob_link_behind() {
    let mut model = SubscriptionModel::new(PULL, &[("events/a", 10)]);
    model.add("events/a");
    model.add("later");
    let link_type = |model: &SubscriptionModel, stream: &str| {
        model.tracker.state().links.get(&name(stream)).map(|link| link.link_type())
    };
    assert_eq!(link_type(&model, "events/a"), Some(LinkType::Explicit));
    model.remove("events/a");
    model.remove("events/a");
    assert_eq!(link_type(&model, "events/a"), Some(LinkType::Glob));
    assert_eq!(model.tracker.state().links[&name("events/a")].acked, 10);
    model.append("later", 4);
    assert!(model.has_work(), "a stream that did not exist is read from its beginning");
    model.remove("later");
    assert_eq!(link_type(&model, "later"), None);
    assert_eq!(model.tracker.state().phase, Phase::Idle, "its work is gone");
}

#[test]
fn a_webhook_that_is_done_acks_the_reported_tails() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[]);
    model.append("events/a", 10);
    let (attempt, _) = model.attempt().unwrap();
    model.append("events/a", 5);
    model.delivered(&attempt, DeliveryOutcome::Done);
    assert_eq!(model.tracker.state().links[&name("events/a")].acked, 10);
    assert_eq!(model.tracker.state().generation, 2, "what came since wakes again");
}

#[test]
fn a_webhook_that_fails_is_called_again_with_the_same_wake() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[]);
    model.append("events/a", 10);
    let (attempt, received) = model.attempt().unwrap();
    model.delivered(&attempt, DeliveryOutcome::Failed);
    assert_eq!(model.tracker.effect(model.at(), None), SubscriptionEffect::None);
    let id = SubscriptionId::new("s").unwrap();
    assert_eq!(model.tracker.describe(&id, &LinkPage::default()).status, Status::Failed);
    model.append("events/a", 10);
    model.restart();
    let retry = model.tracker.deadline(model.at()).unwrap().as_millis() - model.now;
    assert!((800..=1200).contains(&retry), "{retry} ms");
    model.pass(retry - 1);
    assert_eq!(
        model.tracker.effect(model.at(), None),
        SubscriptionEffect::None,
        "the schedule is durable"
    );
    model.pass(1);
    let (again, _) = model.attempt().unwrap();
    assert_eq!((&again.wake_id, again.generation), (&attempt.wake_id, attempt.generation));
    // The first call had reached the worker after all.
    assert_eq!(model.ack(&received, 100, true), Ok(true));
    assert_eq!(model.tracker.describe(&id, &LinkPage::default()).status, Status::Active);
}

#[test]
fn a_webhook_that_exceeds_its_lease_is_fenced_and_retried_after_a_delay() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[]);
    model.append("events/a", 10);
    let (attempt, received) = model.attempt().unwrap();
    model.pass(LEASE);
    assert_eq!(model.tracker.state().phase, Phase::Idle);
    model.delivered(&attempt, DeliveryOutcome::Done);
    assert_eq!(model.ack(&received, 100, true), Err(AckRejection::Fenced));
    model.pass(1200);
    let (again, _) = model.attempt().unwrap();
    assert_eq!(again.generation, 2);
}

#[test]
fn responses_have_the_shapes_of_the_text() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[("events/a", 10)]);
    let id = SubscriptionId::new("sub-1").unwrap();
    let signing = Signing { kid: "ds_1".into(), jwks_url: "https://x/jwks.json".into() };
    let body = model.tracker.describe(&id, &LinkPage::default()).to_json(Some(&signing), None);
    let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
    let expected = serde_json::json!({
        "id": "sub-1", "subscription_id": "sub-1", "type": "webhook", "pattern": "events/*",
        "streams": [{ "path": "events/a", "link_type": "glob",
            "acked_offset": "0000000000000000_0000000000000010" }],
        "webhook": { "url": "https://worker.example/",
            "signing": { "alg": "ed25519", "kid": "ds_1", "jwks_url": "https://x/jwks.json" } },
        "wake_stream": null, "lease_ttl_ms": 1000, "created_at": "1970-01-01T00:00:00.000Z",
        "status": "active", "description": null,
    });
    assert_eq!(body, expected);
    model.append("events/a", 2);
    let (attempt, _) = model.attempt().unwrap();
    let body: serde_json::Value = serde_json::from_slice(&attempt.body(&id, "token")).unwrap();
    let expected = serde_json::json!({
        "subscription_id": "sub-1", "wake_id": attempt.wake_id.as_str(), "generation": 1,
        "streams": [{ "path": "events/a", "link_type": "glob", "has_pending": true,
            "acked_offset": "0000000000000000_0000000000000010",
            "tail_offset": "0000000000000000_0000000000000012" }],
        "callback_url": null, "callback_token": "token",
    });
    assert_eq!(body, expected);
}

#[test]
fn successive_wakes_rotate_through_the_streams_with_pending_work() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[("events/quiet", 10)]);
    let count = MAX_WAKE_STREAMS + MAX_WAKE_STREAMS / 2;
    for number in 0..count {
        model.append(&format!("events/{number:05}"), 1);
    }
    let mut seen = std::collections::BTreeSet::new();
    for round in 0..2 {
        let (attempt, _) = model.attempt().unwrap();
        assert_eq!(attempt.streams.len(), MAX_WAKE_STREAMS, "{round}");
        assert!(attempt.streams.iter().all(|stream| stream.has_pending));
        seen.extend(attempt.streams.iter().map(|stream| stream.path.to_string()));
        // Processed streams immediately get new data, which must not delay the other streams.
        model.delivered(&attempt, DeliveryOutcome::Done);
        for stream in &attempt.streams {
            model.append(stream.path.as_str(), 1);
        }
    }
    assert_eq!(seen.len(), count, "every stream is reported");
    assert!(!seen.contains("events/quiet"));
}

#[test]
fn a_description_lists_links_in_pages() {
    let names: Vec<String> = (0..25).map(|number| format!("events/{number:02}")).collect();
    let existing: Vec<(&str, u64)> = names.iter().map(|name| (name.as_str(), 1)).collect();
    let model = SubscriptionModel::new(WEBHOOK, &existing);
    let id = SubscriptionId::new("s").unwrap();
    let mut page = LinkPage { after: None, limit: 10 };
    let mut received = Vec::new();
    loop {
        let description = model.tracker.describe(&id, &page);
        assert!(description.links.len() <= 10);
        received.extend(description.links.iter().map(|link| link.path.to_string()));
        match description.next {
            Some(next) => page.after = Some(next),
            None => break,
        }
    }
    assert_eq!(received, names);
}

#[test]
fn a_stream_that_is_first_named_in_a_repeated_call_can_be_acknowledged() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[]);
    model.append("events/a", 10);
    let (attempt, _) = model.attempt().unwrap();
    model.delivered(&attempt, DeliveryOutcome::Failed);
    model.append("events/b", 10);
    model.pass(1200);
    let (_, received) = model.attempt().unwrap();
    assert_eq!(model.ack(&received, 100, true), Ok(false));
}

#[test]
fn a_worker_may_acknowledge_a_named_stream_that_was_deleted_meanwhile() {
    let mut model = SubscriptionModel::new(PULL, &[]);
    model.add("named");
    model.append("named", 10);
    let received = model.claim().unwrap();
    model.delete("named");
    assert_eq!(model.ack(&received, 100, true), Ok(false));
}

#[test]
fn a_webhook_that_takes_work_and_is_never_heard_of_is_called_ever_more_rarely() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[]);
    model.append("events/a", 10);
    let id = SubscriptionId::new("s").unwrap();
    let mut waits = Vec::new();
    for _ in 0..9 {
        let (attempt, _) = model.attempt().unwrap();
        model.delivered(&attempt, DeliveryOutcome::Accepted);
        assert_eq!(model.tracker.describe(&id, &LinkPage::default()).status, Status::Active);
        model.restart();
        model.pass(LEASE);
        assert!(model.attempt().is_none(), "it waits");
        let wait = model.tracker.deadline(model.at()).unwrap().as_millis() - model.now;
        waits.push(wait);
        model.pass(wait);
    }
    for (wait, expected) in waits.iter().zip([1, 2, 4, 8, 16, 32, 60, 60, 60]) {
        let expected = expected * 1000;
        assert!((expected - expected / 5..=expected + expected / 5).contains(wait), "{waits:?}");
    }
    // A single response of the worker resets the backoff.
    let (attempt, received) = model.attempt().unwrap();
    model.delivered(&attempt, DeliveryOutcome::Accepted);
    model.ack(&received, 0, false).unwrap();
    model.pass(LEASE);
    let wait = model.tracker.deadline(model.at()).unwrap().as_millis() - model.now;
    assert!(wait <= 1200, "{wait}");
}
