//! A subscription after very many streams: its limit, its memory and its stored form.

use bytes::Bytes;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    DeliveryOutcome, LinkPage, MAX_LINKED_STREAMS, MAX_WAKE_STREAMS, RandomBits, Replay, Seen,
    Status, SubscriptionId, Tail, Tracker,
};
use uuid::Uuid;

use crate::subscription::model::{SubscriptionModel, name};

const WEBHOOK: &str = r#"{"type":"webhook","pattern":"e/*","lease_ttl_ms":1000,
    "webhook":{"url":"https://worker.example/"}}"#;

fn see(tracker: &mut Tracker, number: usize) {
    let tail = Tail {
        life: StreamId::new(Uuid::from_u128(1)),
        position: 9,
        epochs: None,
        appended_at: Timestamp::default(),
        is_json: true,
    };
    tracker.see(&name(&format!("e/{number:06}")), Seen::At(tail));
}

#[test]
fn only_pending_streams_fill_a_subscription_and_it_catches_up() {
    let mut tracker = SubscriptionModel::new(WEBHOOK, &[]).tracker;
    let id = SubscriptionId::new("s").unwrap();
    for number in 0..=MAX_LINKED_STREAMS {
        see(&mut tracker, number);
    }
    assert_eq!(tracker.take_unlinked(), 1);
    let now = Timestamp::from_millis(0);
    assert!(tracker.backlog(now).is_full && !tracker.can_catch_up());
    let description = tracker.describe(&id, &LinkPage::default());
    assert_eq!(description.status, Status::Failed);
    let body = description.to_json(None, Some(tracker.backlog(now)));
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&body).unwrap()["full"], true);

    tracker.settle(now, RandomBits(1));
    let attempt = tracker.attempt(now).unwrap();
    tracker.delivered(&attempt, DeliveryOutcome::Done, now, RandomBits(2));
    assert!(tracker.can_catch_up());
    see(&mut tracker, 0);
    see(&mut tracker, MAX_LINKED_STREAMS);
    assert_eq!(tracker.state().links.len(), MAX_LINKED_STREAMS + 1);
    assert_eq!(tracker.backlog(now).streams, MAX_LINKED_STREAMS + 1 - MAX_WAKE_STREAMS);
}

#[test]
fn a_failing_webhook_does_not_remember_every_deleted_stream() {
    let mut model = SubscriptionModel::new(WEBHOOK, &[]);
    model.append("e/pending", 1);
    model.append("e/told", 1);
    let (attempt, received) = model.attempt().unwrap();
    model.delivered(&attempt, DeliveryOutcome::Failed);
    for number in 0..2 * MAX_WAKE_STREAMS {
        model.append(&format!("e/{number}"), 1);
        model.delete(&format!("e/{number}"));
    }
    model.delete("e/told");
    model.append("e/told", 5);
    assert_eq!(model.tracker.state().ended.len(), MAX_WAKE_STREAMS);
    assert_eq!(model.ack(&received, 100, true), Ok(true));
    assert_eq!(model.tracker.state().links[&name("e/told")].acked, 0, "another incarnation");
}

/// The stored form of a snapshot in parts, after one that a crash has interrupted.
const STORED: [&str; 5] = [
    r#"{"event":"snapshot_links","links":{"e/gone":{"explicit":false,"glob":true,"life":null,"acked":0,"untold":null}}}"#,
    r#"{"event":"ended","stream":"e/gone"}"#,
    r#"{"event":"snapshot_links","links":{"e/a":{"explicit":false,"glob":true,"life":"00000000-0000-0000-0000-000000000001","acked":3,"untold":null}}}"#,
    r#"{"event":"snapshot_links","links":{"e/b":{"explicit":false,"glob":true,"life":"00000000-0000-0000-0000-000000000002","acked":4,"untold":null}}}"#,
    r#"{"event":"snapshot","state":{"config":{"type":"pull-wake","pattern":"e/*","wake_stream":"w"},"callback_url":null,"created_at":0,"links":{},"ended":[],"generation":7,"phase":{"phase":"idle"},"failures":0,"retry_at":null}}"#,
];

#[test]
fn a_snapshot_counts_only_when_its_last_part_is_stored() {
    let mut replay = Replay::default();
    for message in STORED {
        assert_eq!(replay.state, None);
        let batch = streamkeeper_protocol::json::frame(message.as_bytes()).unwrap().unwrap();
        let stored: [Bytes; 1] = [batch.payload().clone()];
        replay.apply(&stored).unwrap();
    }
    let state = replay.state.unwrap();
    let cursors: Vec<_> =
        state.links.iter().map(|(name, link)| (name.as_str(), link.acked)).collect();
    assert_eq!((cursors, state.generation), (vec![("e/a", 3), ("e/b", 4)], 7));
}

#[test]
fn a_large_state_is_written_in_parts_and_read_again() {
    let mut state = SubscriptionModel::new(WEBHOOK, &[("e/a", 1)]).tracker.state().clone();
    let link = state.links[&name("e/a")].clone();
    state.links.extend((0..110_000).map(|number| (name(&format!("e/{number}")), link.clone())));
    let tracker = Tracker::load(state);
    let mut replay = Replay::default();
    let mut after = None;
    while replay.state.is_none() {
        let part = tracker.snapshot_part(after.as_ref());
        let batch = part.batch.unwrap();
        assert!(batch.size() < 2 << 20, "{}", batch.size());
        replay.apply(&[batch.payload().clone()]).unwrap();
        after = part.next;
    }
    assert_eq!(after, None);
    assert!(replay.state.as_ref() == Some(tracker.state()));
}
