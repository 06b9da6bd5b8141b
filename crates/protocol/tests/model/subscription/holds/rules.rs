//! The rules of holds, one in each test.

use std::assert_matches;
use std::time::Duration;

use streamkeeper_protocol::subscription::Outcome::{Done, Failed, Interrupted, Returned};
use streamkeeper_protocol::subscription::{
    ClaimRejection, GrantedHold, HoldResult, MAX_LINKED_STREAMS, Phase, RandomBits, Seen,
    WorkRejection, WorkRequest,
};

use super::server::{LEASE, Server, request};
use crate::subscription::model::name;

fn streams(holds: &[GrantedHold]) -> Vec<&str> {
    holds.iter().map(|hold| hold.stream.as_str()).collect()
}

fn with(streams: &[&str]) -> Server {
    let mut server = Server::new();
    for stream in streams {
        server.append(stream, 2);
        server.pass(1);
    }
    server
}

#[test]
fn streams_take_turns_by_the_time_that_they_have_waited_also_after_a_restart() {
    for restarts in [false, true] {
        let mut server = with(&["e/c", "e/a", "e/b"]);
        if restarts {
            server.restart();
        }
        let mut order = Vec::new();
        while let [hold] = &server.take("w", 1)[..] {
            let next = server.offset(hold.stream.as_str(), hold.offset.position() + 1);
            server.finish("w", hold, Done(next));
            order.push(hold.stream.to_string());
        }
        assert_eq!(order, ["e/c", "e/a", "e/b", "e/c", "e/a", "e/b"]);
    }
}

#[test]
fn a_returned_stream_keeps_its_place_and_counts_no_attempt() {
    let mut server = with(&["e/b", "e/a"]);
    let first = server.take("w", 1).remove(0);
    server.finish("w", &first, Returned);
    let again = server.take("v", 1).remove(0);
    assert_eq!((again.stream, again.attempt), (first.stream, 1));
}

#[test]
fn a_batch_that_stops_each_worker_lets_the_other_streams_take_their_turns() {
    let mut server = with(&["e/b", "e/a"]);
    let mut order = Vec::new();
    for worker in ["first", "second", "third"] {
        let hold = server.take(worker, 1).remove(0);
        server.finish(worker, &hold, Interrupted);
        order.push(format!("{} {}", hold.stream, hold.attempt));
    }
    assert_eq!(order, ["e/b 1", "e/a 1", "e/b 1"]);
}

#[test]
fn the_least_busy_worker_with_an_open_request_receives_a_stream() {
    let mut server = with(&["e/a"]);
    let after = server.take("busy", 5)[0].fence;
    for worker in ["gone", "idle"] {
        server.take(worker, 5);
    }
    for (worker, after) in [("busy", after), ("gone", 0), ("idle", 0)] {
        assert_eq!(server.send(WorkRequest { wait: true, after, ..request(worker, 5) }), None);
    }
    server.tracker.close_request("gone");
    server.append("e/b", 1);
    assert_eq!(Vec::from_iter(server.responses.keys()), ["idle"]);
}

#[test]
fn heartbeats_extend_the_lease_without_an_event() {
    let mut server = with(&["e/a"]);
    let after = server.take("w", 1)[0].fence;
    let events = server.events.len();
    for _ in 0..20 {
        assert_eq!(server.send(WorkRequest { wait: true, after, ..request("w", 1) }), None);
        server.pass(LEASE / 6);
        assert_eq!(server.responses["w"].held, [after]);
    }
    assert_eq!(server.events.len(), events);
}

#[test]
fn a_result_ends_only_a_hold_of_its_worker_and_a_late_request_nothing() {
    let mut server = with(&["e/a"]);
    let hold = server.take("w", 1).remove(0);
    server.finish("other", &hold, Done(server.offset("e/a", 2)));
    let late = WorkRequest { seq: 0, ..request("w", 0) };
    assert_eq!(server.tracker.accept(late, server.at()), Err(WorkRejection::Stale));
    assert_eq!(server.take("w", 1), [hold]);
}

#[test]
fn pauses_double_from_the_pause_of_the_worker_and_survive_restarts() {
    let mut server = with(&["e/a"]);
    for (attempt, seconds) in (1..).zip([10, 20, 40, 60, 60]) {
        let hold = server.take("w", 1).remove(0);
        assert_eq!(hold.attempt, attempt);
        let results = vec![HoldResult { fence: hold.fence, outcome: Failed("no".into()) }];
        let retry_pause = Some(Duration::from_secs(10));
        server.send(WorkRequest { results, retry_pause, ..request("w", 1) });
        server.restart();
        server.append("e/a", 1);
        server.pass(seconds * 1000 - 1);
        assert_eq!(server.take("w", 1), []);
        server.pass(1);
    }
    let hold = server.take("w", 1).remove(0);
    server.finish("w", &hold, Done(server.offset("e/a", 1)));
    assert_eq!(server.take("w", 1)[0].attempt, 1);
}

#[test]
fn a_stream_that_kills_workers_loses_its_neighbours() {
    let mut server = with(&["e/killer", "e/a", "e/b"]);
    for worker in ["first", "second"] {
        assert_eq!(server.take(worker, 3).len(), 3);
        server.pass(LEASE + 2_000);
    }
    server.append("e/new", 1);
    let third = server.take("third", 9);
    assert_eq!((streams(&third), third[0].attempt), (vec!["e/killer", "e/new"], 3));
    server.restart();
    assert_eq!(server.take("third", 9).len(), 2);
    assert_eq!(streams(&server.take("fourth", 9)), ["e/a"]);
}

#[test]
fn a_holder_has_its_own_whole_lease_after_a_restart() {
    let mut server = with(&["e/a"]);
    server.send(WorkRequest { lease: Some(Duration::from_secs(20)), ..request("w", 1) });
    server.now += 100_000;
    server.restart();
    server.pass(19_999);
    assert_eq!(server.tracker.state().holds.len(), 1);
    server.pass(1_001);
    assert_eq!(server.take("next", 1)[0].attempt, 2);
}

#[test]
fn a_fence_exceeds_all_that_its_worker_has_seen_and_concerns_no_other() {
    let mut server = with(&["e/a", "e/b"]);
    let after = 1 << 52;
    assert!(
        server.send(WorkRequest { after, ..request("w", 1) }).unwrap().granted[0].fence > after
    );
    assert!(server.take("v", 1)[0].fence < after);
}

#[test]
fn an_exclusive_worker_and_the_others_wait_for_each_other() {
    let mut server = with(&["e/a", "e/b", "e/c"]);
    let exclusive = WorkRequest { exclusive: true, ..request("alone", 2) };
    let hold = server.take("w", 1).remove(0);
    assert_eq!(server.send(exclusive.clone()).unwrap().held, [0; 0]);
    server.finish("w", &hold, Returned);
    assert_eq!(server.send(exclusive).unwrap().held.len(), 2);
    server.restart();
    assert_eq!(server.take("w", 1), []);
}

#[test]
fn holds_and_the_lease_of_the_protocol_exclude_each_other() {
    let mut server = with(&["e/a", "e/b"]);
    let hold = server.take("w", 1).remove(0);
    assert_eq!(server.tracker.state().phase, Phase::Idle);
    let refused = server.tracker.claim("old", server.at(), RandomBits(1));
    assert_matches!(refused, Err(ClaimRejection::AlreadyClaimed { current_holder, .. }) if current_holder == "w");
    server.finish("w", &hold, Returned);
    assert_matches!(server.tracker.state().phase, Phase::Waking { .. });
    server.tracker.claim("old", server.at(), RandomBits(1)).unwrap();
    assert_eq!(server.take("w", 1), []);
    server.pass(LEASE);
    assert_eq!(server.take("w", 2).len(), 2);
}

#[test]
fn a_result_beyond_the_known_tail_waits_for_that_tail_at_most_for_a_lease() {
    let mut server = with(&["e/a"]);
    let hold = server.take("w", 1).remove(0);
    server.append_silently("e/a", 1);
    assert_eq!(server.finish("w", &hold, Done(server.offset("e/a", 3))), [hold.fence]);
    server.append("e/a", 1);
    let hold = server.take("w", 1).remove(0);
    assert_eq!((hold.offset.position(), hold.attempt), (3, 1));

    for _ in 0..2 {
        assert_eq!(server.finish("w", &hold, Done(server.offset("e/a", 99))), [hold.fence]);
        server.pass(LEASE / 2);
    }
    server.pass(1_000);
    let hold = server.take("w", 1).remove(0);
    assert_eq!((hold.offset.position(), hold.attempt), (3, 2));
}

#[test]
fn an_offset_of_another_stream_is_a_failure_and_no_progress_is_a_rest() {
    let mut server = with(&["e/a", "e/b"]);
    let holds = server.take("w", 2);
    server.finish("w", &holds[0], Done(server.offset("e/b", 1)));
    server.finish("w", &holds[1], Done(holds[1].offset));
    assert_eq!(server.take("w", 2), []);
    server.pass(1_000);
    let again = server.take("w", 2);
    assert_eq!(
        Vec::from_iter(again.iter().map(|it| (it.offset.position(), it.attempt))),
        [(0, 2), (0, 1)]
    );
}

#[test]
fn a_recreated_stream_waits_for_the_old_hold_and_for_the_notice_of_the_rest() {
    let mut server = with(&["e/a"]);
    let [first, end] = [1, 2].map(|position| server.offset("e/a", position));
    let hold = server.take("w", 1).remove(0);
    server.delete("e/a");
    server.append("e/a", 5);
    assert_eq!(server.take("v", 1), []);
    server.finish("w", &hold, Done(first));
    server.take("dies", 1);
    server.pass(LEASE);
    let notice = server.take("v", 1).remove(0);
    assert_eq!((notice.offset, notice.removed), (first, Some(end)));
    server.finish("v", &notice, Done(end));
    let new = server.take("v", 1).remove(0);
    assert_eq!((new.offset.position(), new.removed, new.attempt), (0, None, 1));
}

#[test]
fn a_handler_that_deletes_its_finished_stream_causes_no_notice() {
    let mut server = with(&["e/a"]);
    let end = server.offset("e/a", 2);
    let hold = server.take("w", 1).remove(0);
    server.delete("e/a");
    server.finish("w", &hold, Done(end));
    assert_eq!(server.take("w", 1), []);
}

#[test]
fn a_lookup_reports_a_missing_stream_with_an_unknown_end() {
    for restarts in [false, true] {
        let mut server = with(&["e/done", "e/pending"]);
        let hold = server.take("w", 1).remove(0);
        server.finish("w", &hold, Done(server.offset("e/done", 2)));
        server.streams.clear();
        if restarts {
            server.restart()
        } else {
            server.look_up()
        }
        let notices = server.take("w", 2);
        let gaps = notices.iter().map(|it| (it.offset.position(), it.removed.unwrap().position()));
        assert_eq!(Vec::from_iter(gaps), [(2, 2), (0, 0)]);
    }
}

#[test]
fn a_notice_that_fails_pauses_and_never_counts_as_pending_data() {
    let mut server = with(&["e/a"]);
    server.delete("e/a");
    let notice = server.take("w", 1).remove(0);
    assert_eq!((server.backlog().running, server.backlog().runnable), (1, 0));
    server.finish("w", &notice, Failed("no".to_owned()));
    server.pass(999);
    assert_eq!(server.take("w", 1), []);
    server.pass(1);
    assert_eq!(server.backlog().runnable, 0);
    assert_eq!(server.take("w", 1)[0].removed, notice.removed);
}

#[test]
fn a_stream_that_ends_before_there_is_room_for_it_is_reported() {
    let mut server = with(&["e/first"]);
    let seen = Seen::At(server.streams[&name("e/first")].clone());
    for number in 1..MAX_LINKED_STREAMS {
        server.tracker.see(&name(&format!("e/{number}")), seen.clone());
    }
    server.tracker.take_events();
    server.append("e/late", 1);
    server.delete("e/late");
    assert!(!server.tracker.backlog(server.at()).is_full);
    let notice = server.take("w", 1).remove(0);
    assert_eq!((notice.stream.as_str(), notice.removed), ("e/late", Some(notice.offset)));
}

#[test]
fn removals_beyond_the_limit_are_counted() {
    let mut server = Server::new();
    for number in 0..10_003 {
        let stream = format!("e/{number}");
        server.append_silently(&stream, 1);
        server.delete(&stream);
    }
    let notice = server.take("w", 1).remove(0);
    server.finish("w", &notice, Returned);
    assert_eq!(Vec::from_iter(server.take("w", 2).iter().map(|it| it.others)), [3, 0]);
}

#[test]
fn an_error_is_never_stored_and_ends_with_a_success_an_erasure_or_its_stream() {
    let mut server = with(&["e/works", "e/deleted", "e/erased", "e/running"]);
    let holds = server.take("w", 4);
    let error = || Failed("sécret".repeat(100));
    for hold in &holds[..3] {
        server.finish("w", hold, error());
    }
    assert_eq!(server.tracker.error_of(&name("e/works")).map(str::len), Some(256));
    server.compact();
    assert!(!format!("{:?} {:?}", server.log, server.events).contains("cret"));
    server.delete("e/deleted");
    server.pass(1_000);
    let again = server.take("v", 3).into_iter().find(|it| it.stream.as_str() == "e/works");
    server.finish("v", &again.unwrap(), Done(server.offset("e/works", 1)));
    let kept = |server: &Server| {
        holds.iter().filter(|it| server.tracker.error_of(&it.stream).is_some()).count()
    };
    assert_eq!(kept(&server), 1);
    server.tracker.forget_errors();
    server.finish("w", &holds[3], error());
    assert_eq!(kept(&server), 0);
}

#[test]
fn a_response_has_a_thousand_grants_and_the_next_one_has_the_rest() {
    let mut server = Server::new();
    (0..1_001).for_each(|number| server.append(&format!("e/{number}"), 1));
    let first = server.send(request("w", 5_000)).unwrap();
    assert_eq!((first.held.len(), first.granted.len()), (1_001, 1_000));
    let rest = WorkRequest { after: first.granted[999].fence, wait: true, ..request("w", 5_000) };
    assert_eq!(streams(&server.send(rest).unwrap().granted), ["e/1000"]);
}

#[test]
fn workers_are_limited_until_their_leases_end() {
    let mut server = Server::new();
    let accept = |server: &mut Server, id: usize| {
        server.tracker.accept(request(&id.to_string(), 1), server.at())
    };
    (0..10_000).for_each(|id| accept(&mut server, id).unwrap());
    assert_eq!(accept(&mut server, 10_000), Err(WorkRejection::TooManyWorkers));
    accept(&mut server, 0).unwrap();
    server.settle();
    server.pass(LEASE);
    accept(&mut server, 10_000).unwrap();
}
