//! A stream that loses data while its subscription loses none, as in a cluster.

use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::{Record, Run, StreamConfig, StreamId, StreamState};
use streamkeeper_protocol::subscription::{DeliveryOutcome, RandomBits, Seen, Tail, Tracker};
use uuid::Uuid;

use crate::subscription::model::{SubscriptionModel, name};

const WEBHOOK: &str =
    r#"{"type":"webhook","pattern":"e/*","webhook":{"url":"https://a.example/"}}"#;
const AT: Timestamp = Timestamp::from_millis(0);

/// A stream that a run has found with `found` bytes, and that has `position` bytes now.
fn seen(found: Option<u64>, position: u64) -> Seen {
    let life = StreamId::new(Uuid::from_u128(0x0190_0000_0000_7000 << 64));
    let config = StreamConfig::default();
    let created =
        Record::Created { id: life, config, origin: None, batch: None, closed: false, at: AT };
    let mut state = None;
    StreamState::fold(&mut state, &created);
    let mut state = state.unwrap();
    if let Some(found) = found {
        state.tail = found;
        state.enter(Run::new(1));
    }
    Seen::At(Tail { life, position, epochs: Some(state.epochs), appended_at: AT, is_json: true })
}

/// Processes the pending work, and returns its range.
fn work(tracker: &mut Tracker) -> (u64, u64) {
    tracker.settle(AT, RandomBits(1));
    let attempt = tracker.attempt(AT).unwrap();
    tracker.delivered(&attempt, DeliveryOutcome::Done, AT, RandomBits(2));
    (attempt.streams[0].acked, attempt.streams[0].tail)
}

#[test]
fn a_cursor_returns_to_the_end_of_what_is_left() {
    let stream = name("e/1");
    let mut before = SubscriptionModel::new(WEBHOOK, &[]).tracker;
    before.see(&stream, seen(None, 20));
    assert_eq!(work(&mut before), (0, 20));
    for (mut tracker, found, position, expected) in [
        (before.clone(), 10, 30, (10, 30)),
        (before.clone(), 20, 30, (20, 30)),
        (Tracker::load(before.state().clone()), 10, 15, (10, 15)),
        (Tracker::load(before.state().clone()), 20, 30, (20, 30)),
    ] {
        tracker.see(&stream, seen(Some(found), position));
        assert_eq!(work(&mut tracker), expected);
    }
}
