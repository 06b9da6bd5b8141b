//! The versions of the stored events.

use std::time::Duration;

use bytes::Bytes;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::subscription::{
    Outcome, Replay, SubscriptionConfig, SubscriptionEvent, Tracker,
};

use super::server::Server;

/// The event that the release 0.2.0 refuses.
const FORMAT: &str = r#"{"event":"format","version":2}"#;

fn has_format(server: &Server) -> bool {
    server.log.iter().any(|record| String::from_utf8_lossy(record).contains(FORMAT))
}

#[test]
fn the_first_hold_raises_the_version_and_each_snapshot_repeats_it() {
    let mut server = Server::new();
    server.take("idle", 1);
    server.append("e/removed", 1);
    server.delete("e/removed");
    assert!(!has_format(&server));
    server.compact();
    assert!(!has_format(&server));
    server.take("w", 1);
    assert!(has_format(&server));
    server.compact();
    assert!(has_format(&server));
}

#[test]
fn a_subscription_without_a_wake_stream_begins_with_the_second_version() {
    let config = SubscriptionConfig::from_json(br#"{"type":"pull-wake","pattern":"*"}"#).unwrap();
    let events = Tracker::create(config, None, [], Timestamp::default()).take_events();
    assert_eq!(events[1..], [SubscriptionEvent::Format { version: 2 }]);
}

#[test]
fn a_deferral_is_an_optional_member_of_an_event_that_older_releases_know() {
    let mut server = Server::new();
    server.append("e/a", 1);
    let hold = server.take("w", 1).remove(0);
    server.finish("w", &hold, Outcome::Deferred(Duration::from_secs(1)));
    let record = String::from_utf8_lossy(server.log.last().unwrap());
    assert_eq!(record, r#"{"event":"returned","stream":"e/a","until":1001},"#);
}

#[test]
fn a_later_version_is_refused() {
    let later = Bytes::from_static(br#"{"event":"format","version":3},"#);
    let error = Replay::default().apply(&[later]).unwrap_err();
    assert!(error.to_string().contains("newer streamkeeper"), "{error}");
}
