//! Deferred streams, and the member `idle` of a response.

use std::time::Duration;

use streamkeeper_protocol::subscription::Outcome::{Deferred, Done, Failed, Interrupted};
use streamkeeper_protocol::subscription::{Backlog, RandomBits, WorkRequest};

use super::server::{Server, request};

const HOUR: i64 = 3_600_000;

fn defer(server: &mut Server) {
    let hold = server.take("w", 1).remove(0);
    assert_eq!(server.finish("w", &hold, Deferred(Duration::from_hours(1))), [0; 0]);
}

/// A subscription whose stream `e/a` has waited a second, and is now deferred for an hour.
fn deferred() -> Server {
    let mut server = Server::new();
    server.append("e/a", 2);
    server.pass(1_000);
    defer(&mut server);
    server
}

fn is_idle(server: &mut Server) -> bool {
    server.send(request("asks", 0)).unwrap().is_idle
}

#[test]
fn a_deferral_outlasts_appends_restarts_and_snapshots_and_counts_no_attempt() {
    let mut server = deferred();
    server.append("e/a", 1);
    server.restart();
    server.compact();
    server.restart();
    server.pass(HOUR - 1);
    assert_eq!(server.take("w", 1), []);
    server.pass(1);
    let hold = server.take("w", 1).remove(0);
    assert_eq!((hold.offset.position(), hold.attempt), (0, 1));
}

#[test]
fn a_deferred_stream_is_listed_last_and_waits_only_from_its_time() {
    for restarts in [false, true] {
        let mut server = deferred();
        server.pass(HOUR - 10);
        let Backlog { streams, runnable, failing, oldest, .. } = server.backlog();
        assert_eq!((streams, runnable, failing, oldest), (1, 0, 0, Duration::ZERO));
        server.append("e/b", 1);
        let listed = server.pending().remove(1);
        assert_eq!((listed.is_deferred, listed.retry_in), (true, Some(Duration::from_millis(10))));
        server.pass(15);
        if restarts {
            server.restart();
        }
        assert_eq!(server.backlog().runnable, 2);
        let holds = server.take("w", 2);
        server.finish("w", &holds[1], Failed("no".into()));
        let listed = server.pending().remove(1);
        assert_eq!((listed.is_deferred, listed.waited.as_millis()), (false, 5));
        assert_eq!(server.backlog().failing, 1);
    }
}

#[test]
fn a_deferral_keeps_earlier_attempts_but_is_not_failing() {
    let mut server = Server::new();
    server.append("e/a", 1);
    let hold = server.take("w", 1).remove(0);
    server.finish("w", &hold, Failed("no".into()));
    server.pass(1_000);
    defer(&mut server);
    assert_eq!((server.backlog().failing, &server.pending()[0].error), (0, &None));
    server.restart();
    assert_eq!(server.backlog().failing, 0);
    server.pass(HOUR);
    assert_eq!(server.take("w", 1)[0].attempt, 2);
}

#[test]
fn a_retry_ends_a_deferral_and_the_wait_begins_then() {
    let mut server = deferred();
    server.pass(HOUR / 2);
    server.move_cursor("e/a", 0, 0).unwrap();
    server.pass(7);
    assert_eq!(server.backlog().oldest.as_millis(), 7);
    server.restart();
    assert_eq!(server.backlog().oldest.as_millis(), 7);
    assert_eq!(server.take("w", 1).len(), 1);
}

#[test]
fn a_deferral_does_not_apply_to_a_recreated_stream() {
    for is_deleted_first in [false, true] {
        let mut server = Server::new();
        server.append("e/a", 1);
        let mut hold = Some(server.take("w", 1).remove(0));
        for deletes in [is_deleted_first, !is_deleted_first] {
            if deletes {
                server.delete("e/a");
                server.append("e/a", 1);
            } else {
                server.finish("w", &hold.take().unwrap(), Deferred(Duration::from_hours(1)));
            }
        }
        server.pass(1);
        server.append("e/later", 1);
        let notice = server.take("w", 1).remove(0);
        server.finish("w", &notice, Done(notice.removed.unwrap()));
        assert_eq!(server.take("w", 1)[0].stream, notice.stream);
    }
}

#[test]
fn a_pause_that_has_ended_gives_no_lasting_priority() {
    let mut server = deferred();
    server.pass(HOUR + 1);
    server.append("e/b", 1);
    let hold = server.take("w", 1).remove(0);
    server.finish("w", &hold, Interrupted);
    assert_eq!(server.take("w", 1)[0].stream.as_str(), "e/b");
}

#[test]
fn a_result_defers_for_at_most_a_day_and_has_one_outcome() {
    let parse = |members: &str| {
        let body =
            format!(r#"{{"worker":"w","seq":1,"capacity":0,"results":[{{"fence":1,{members}}}]}}"#);
        WorkRequest::from_json(body.as_bytes()).map(|mut it| it.results.remove(0).outcome).ok()
    };
    assert_eq!(parse(r#""pause_ms":0"#), Some(Deferred(Duration::ZERO)));
    assert_eq!(parse(r#""pause_ms":86400000"#), Some(Deferred(Duration::from_hours(24))));
    for invalid in [r#""pause_ms":86400001"#, r#""pause_ms":-1"#, r#""pause_ms":1,"error":"no""#] {
        assert_eq!(parse(invalid), None, "{invalid}");
    }
}

#[test]
fn a_subscription_is_idle_unless_something_is_ready_held_claimed_or_unreported() {
    let mut server = deferred();
    assert!(is_idle(&mut server));
    server.pass(HOUR);
    assert!(!is_idle(&mut server));
    let hold = server.take("w", 1).remove(0);
    server.delete("e/a");
    server.restart();
    assert!(!is_idle(&mut server));
    server.finish("w", &hold, Interrupted);
    assert!(!is_idle(&mut server));
    let notice = server.take("w", 1).remove(0);
    server.finish("w", &notice, Done(notice.removed.unwrap()));
    assert!(is_idle(&mut server));
    server.append("e/b", 1);
    server.tracker.claim("old", server.at(), RandomBits(1)).unwrap();
    server.delete("e/b");
    assert!(!is_idle(&mut server));
}
