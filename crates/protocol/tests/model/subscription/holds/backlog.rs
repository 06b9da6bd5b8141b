//! The backlog and the request `seek`, for each kind of worker.

use std::time::Duration;

use streamkeeper_protocol::Offset;
use streamkeeper_protocol::subscription::Outcome::{Done, Failed};
use streamkeeper_protocol::subscription::{
    Backlog, BacklogQuery, DeliveryOutcome, InvalidAck, PendingStream, Phase, RandomBits,
    SeekRejection, SeekRequest, SubscriptionConfig, Tracker,
};

use super::server::{LEASE, Server};
use crate::subscription::model::name;

impl Server {
    pub(super) fn backlog(&self) -> Backlog {
        self.tracker.backlog(self.at())
    }

    pub(super) fn pending(&self) -> Vec<PendingStream> {
        self.tracker.backlog_page(&BacklogQuery::default(), self.at()).streams
    }

    /// The pending streams with their waits in milliseconds.
    fn waits(&self) -> Vec<String> {
        let wait = |it: PendingStream| format!("{} {}", it.path, it.waited.as_millis());
        self.pending().into_iter().map(wait).collect()
    }

    pub(super) fn seek(
        &mut self,
        stream: &str,
        from: Offset,
        to: Offset,
    ) -> Result<(), SeekRejection> {
        let request = SeekRequest { stream: name(stream), from, to, force: true, dry_run: false };
        let sought = self.tracker.seek(&request, self.at());
        self.settle();
        sought
    }

    pub(super) fn move_cursor(
        &mut self,
        stream: &str,
        from: u64,
        to: u64,
    ) -> Result<(), SeekRejection> {
        self.seek(stream, self.offset(stream, from), self.offset(stream, to))
    }

    /// Compares the summary and the list with a count over all links.
    pub(super) fn check_backlog(&self) {
        let state = self.tracker.state();
        let backlog = self.backlog();
        let pending = self.pending();
        assert_eq!(
            (backlog.streams, backlog.is_empty()),
            (pending.len(), !self.tracker.has_work())
        );
        assert_eq!(backlog.bytes, pending.iter().map(|it| it.bytes).sum::<u64>());
        let has_failed = |it: &&PendingStream| {
            let retry_at = state.failing.get(&it.path).map(|failures| failures.retry_at);
            retry_at > state.links[&it.path].deferred_until
        };
        assert_eq!(backlog.failing, pending.iter().filter(has_failed).count());
        let is_ready =
            |it: &&PendingStream| !state.holds.contains_key(&it.path) && it.retry_in.is_none();
        // A stream that rests is listed without a pause.
        let held = pending.iter().filter(|it| state.holds.contains_key(&it.path)).count();
        let most = held + pending.iter().filter(is_ready).count();
        assert!((held..=most).contains(&backlog.runnable));
        let listed = pending.iter().filter(|it| it.is_running).count();
        assert_eq!(backlog.running, listed + state.holds.len() - held);
        assert!(pending.iter().all(|it| !it.is_deferred || it.waited.is_zero()));
        assert_eq!(backlog.oldest, pending.first().map_or(Duration::ZERO, |it| it.waited));
        assert!(pending.is_sorted_by(|older, newer| older.waited >= newer.waited));
        for (stream, link) in &state.links {
            let heard = self.heard.get(stream).filter(|tail| Some(tail.life) == link.life);
            let behind = heard.map_or(0, |tail| tail.position.saturating_sub(link.acked));
            let listed = pending.iter().find(|it| it.path == *stream);
            assert_eq!(listed.map_or(0, |it| it.bytes), behind, "{stream}");
        }
    }
}

/// Streams with three messages each, one second apart.
fn fill(mut server: Server, streams: &[&str]) -> Server {
    for stream in streams {
        server.append(stream, 3);
        server.pass(1_000);
    }
    server
}

fn with(streams: &[&str]) -> Server {
    fill(Server::new(), streams)
}

fn webhook_with(streams: &[&str]) -> Server {
    let config = br#"{"type":"webhook","pattern":"e/*","webhook":{"url":"https://w.example/"}}"#;
    fill(Server::with_config(SubscriptionConfig::from_json(config).unwrap()), streams)
}

#[test]
fn the_backlog_shows_failing_running_and_waiting_streams_oldest_first() {
    let mut server = with(&["e/c", "e/b", "e/a"]);
    let holds = server.take("w", 2);
    server.finish("w", &holds[0], Failed("no model".to_owned()));
    server.pass(400);

    let Backlog { streams, bytes, running, failing, workers, oldest, .. } = server.backlog();
    assert_eq!((streams, bytes, running, failing, workers), (3, 9, 1, 1, 1));
    assert_eq!(oldest, Duration::from_millis(3_400));
    assert_eq!(server.waits(), ["e/c 3400", "e/b 2400", "e/a 1400"]);
    let [fails, runs, waits] = &server.pending()[..] else { panic!() };
    assert_eq!((fails.failures, fails.error.as_deref()), (1, Some("no model")));
    assert_eq!((fails.retry_in, fails.is_running), (Some(Duration::from_millis(600)), false));
    assert_eq!((runs.is_running, runs.worker.as_deref()), (true, Some("w")));
    assert_eq!((waits.is_running, waits.failures, waits.retry_in), (false, 0, None));
    assert!(waits.tail_offset.names(server.offset("e/a", 3)));
}

#[test]
fn only_an_acknowledgement_begins_a_new_wait() {
    let mut server = with(&["e/a", "e/b"]);
    let holds = server.take("w", 2);
    server.finish("w", &holds[0], Done(server.offset("e/a", 1)));
    server.finish("w", &holds[1], Failed("no".to_owned()));
    server.pass(500);
    server.append("e/b", 1);
    server.move_cursor("e/b", 0, 0).unwrap();
    server.look_up();
    assert_eq!(server.waits(), ["e/b 1500", "e/a 500"]);
}

#[test]
fn a_restart_shortens_a_wait_only_to_the_last_append_and_never_extends_it() {
    for compacts in [false, true] {
        let mut server = with(&["e/acked", "e/stuck", "e/grown"]);
        let hold = server.take("w", 1).remove(0);
        server.finish("w", &hold, Done(server.offset("e/acked", 1)));
        server.pass(100);
        server.move_cursor("e/acked", 1, 1).unwrap();
        server.append("e/grown", 1);
        server.pass(100);
        if compacts {
            server.compact();
        }
        server.restart();
        assert_eq!(server.waits(), ["e/stuck 2200", "e/acked 200", "e/grown 100"]);
    }
}

#[test]
fn data_that_is_older_than_the_subscription_waits_since_its_creation() {
    let mut server = with(&["e/a"]);
    let config = server.tracker.state().config.clone();
    server.tracker = Tracker::create(config, None, [], server.at());
    server.look_up();
    server.pass(5);
    assert_eq!(server.waits(), ["e/a 5"]);
}

#[test]
fn workers_that_have_stopped_left_or_expired_do_not_count() {
    let mut server = with(&["e/a"]);
    for worker in ["holds", "stops", "leaves", "expires"] {
        server.take(worker, 1);
    }
    assert_eq!(server.backlog().workers, 4);
    server.take("holds", 0);
    server.take("stops", 0);
    server.tracker.close_request("leaves");
    assert_eq!(server.backlog().workers, 2);
    server.pass(LEASE);
    assert_eq!(server.backlog().workers, 0);
}

#[test]
fn idle_workers_are_unknown_for_a_while_after_a_restart_or_a_broken_connection() {
    let known_in = |server: &Server| server.tracker.workers_known_in(server.at()).as_millis();
    let mut server = Server::new();
    server.take("w", 1);
    assert_eq!(known_in(&server), 0);
    server.tracker.close_request("w");
    assert_eq!(known_in(&server), 2_000);
    server.restart();
    server.pass(10_000);
    assert_eq!(known_in(&server), 1_000);
    server.now -= 3_600_000;
    assert_eq!(known_in(&server), 11_000);
    server.now += 3_601_000;
    assert_eq!(known_in(&server), 0);
}

#[test]
fn pages_continue_after_a_stream_that_is_no_longer_pending() {
    let mut server = with(&["e/c", "e/b.1", "e/a"]);
    let mut query = BacklogQuery { limit: 2, ..BacklogQuery::default() };
    let next = server.tracker.backlog_page(&query, server.at()).next.unwrap();
    server.delete("e/b.1");
    query.after = Some(next.to_string().parse().unwrap());
    let last = server.tracker.backlog_page(&query, server.at());
    assert_eq!((last.streams.len(), last.streams[0].path.as_str(), last.next), (1, "e/a", None));
    for (stream, count) in [("e/a", 1), ("e/b.1", 0)] {
        let query = BacklogQuery { stream: Some(name(stream)), ..BacklogQuery::default() };
        let page = server.tracker.backlog_page(&query, server.at());
        assert_eq!((page.streams.len(), page.backlog.streams), (count, 2));
    }
}

#[test]
fn a_retry_ends_a_pause_and_a_skip_also_moves_the_cursor() {
    for to in [0, 1] {
        let mut server = with(&["e/a"]);
        let hold = server.take("w", 1).remove(0);
        server.finish("w", &hold, Failed("no".to_owned()));
        assert_eq!(server.take("w", 1), []);
        server.move_cursor("e/a", 0, to).unwrap();
        assert_eq!((server.backlog().failing, &server.pending()[0].error), (0, &None));
        server.restart();
        let again = server.take("w", 1).remove(0);
        assert_eq!((again.offset.position(), again.attempt), (to, 1));
    }
}

#[test]
fn a_seek_ends_a_hanging_hold_whose_result_is_then_ignored() {
    for is_recreated in [false, true] {
        let mut server = with(&["e/a"]);
        let hanging = server.take("w", 1).remove(0);
        let end = server.offset("e/a", 3);
        if is_recreated {
            server.delete("e/a");
            server.append("e/a", 3);
        }
        server.move_cursor("e/a", 0, 0).unwrap();
        assert!(server.finish("w", &hanging, Done(end)).is_empty());
        assert_eq!(server.backlog().bytes, 3);
        assert_eq!(server.take("other", 1).len(), 1);
    }
}

#[test]
fn a_rejected_seek_changes_nothing() {
    use SeekRejection::{CursorMoved, InvalidOffset, NoPendingWork};
    let mut server = with(&["e/a", "e/done", "e/new"]);
    let old = server.offset("e/new", 0);
    server.delete("e/new");
    server.append("e/new", 3);
    server.move_cursor("e/a", 0, 1).unwrap();
    server.move_cursor("e/done", 0, 3).unwrap();
    server.take("w", 9);
    let events = server.events.len();

    assert_eq!(server.move_cursor("e/a", 0, 1), Err(CursorMoved));
    assert_eq!(server.move_cursor("e/a", 2, 3), Err(CursorMoved));
    assert_eq!(server.move_cursor("e/done", 0, 0), Err(CursorMoved));
    assert_eq!(server.seek("e/new", old, old), Err(CursorMoved));
    assert_eq!(server.move_cursor("e/done", 3, 3), Err(NoPendingWork));
    assert_eq!(server.seek("e/unknown", old, old), Err(NoPendingWork));
    assert_eq!(server.move_cursor("e/a", 1, 0), Err(InvalidOffset(InvalidAck::BehindCursor)));
    assert_eq!(server.move_cursor("e/a", 1, 4), Err(InvalidOffset(InvalidAck::BeyondTail)));
    let cursor = server.offset("e/new", 0);
    assert_eq!(server.seek("e/new", cursor, old), Err(InvalidOffset(InvalidAck::Stale)));
    assert_eq!(server.events.len(), events);
}

#[test]
fn a_claim_covers_only_its_streams_and_a_seek_ends_it() {
    let mut server = with(&["e/a"]);
    let claim = server.tracker.claim("old", server.at(), RandomBits(1)).unwrap();
    server.append("e/late", 1);
    assert_eq!((server.backlog().running, server.backlog().workers), (1, 1));
    let workers = Vec::from_iter(server.pending().into_iter().map(|it| it.worker));
    assert_eq!(workers, [Some("old".to_owned()), None]);

    server.move_cursor("e/a", 0, 1).unwrap();
    assert_eq!((server.backlog().running, server.backlog().workers), (0, 0));
    let next = server.tracker.claim("next", server.at(), RandomBits(2)).unwrap();
    assert!(next.generation > claim.generation && next.streams[0].acked == 1);
    assert_eq!(server.tracker.state().version, 1, "older releases can read it");
}

#[test]
fn a_failing_webhook_delays_all_streams_until_a_retry() {
    let mut server = webhook_with(&["e/a", "e/b"]);
    let attempt = server.tracker.attempt(server.at()).unwrap();
    assert_eq!((server.backlog().running, server.backlog().workers), (2, 1));
    server.tracker.delivered(&attempt, DeliveryOutcome::Failed, server.at(), RandomBits(200));
    let Backlog { running, failing, workers, .. } = server.backlog();
    assert_eq!((running, failing, workers), (0, 2, 0));
    let first = &server.pending()[0];
    assert_eq!((first.failures, first.retry_in), (1, Some(Duration::from_secs(1))));

    server.move_cursor("e/a", 0, 0).unwrap();
    let state = server.tracker.state();
    assert!(matches!(state.phase, Phase::Waking { .. }) && state.retry_at.is_none());
    server.tracker.delivered(&attempt, DeliveryOutcome::Done, server.at(), RandomBits(1));
    assert_eq!((server.backlog().bytes, server.backlog().failing), (6, 0));
}
