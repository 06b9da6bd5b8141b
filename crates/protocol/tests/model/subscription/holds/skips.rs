//! Skips without force.

use proptest::prelude::*;
use streamkeeper_protocol::subscription::Outcome::{Done, Failed};
use streamkeeper_protocol::subscription::UnsafeSkip::{AfterSkip, NotAlone, NotJson, Webhook};
use streamkeeper_protocol::subscription::{
    GrantedHold, HoldResult, Outcome, SeekRejection, SeekRequest, SubscriptionConfig, UnsafeSkip,
    WorkRequest,
};

use super::server::{LEASE, Server, request};
use crate::subscription::model::name;

const STREAM: &str = "e/a";

/// A time after which any pause has ended, in milliseconds.
const PAUSE: i64 = 60_000;

impl Server {
    fn cursor(&self) -> u64 {
        self.tracker.state().links[&name(STREAM)].acked
    }

    /// Skips the next message, and checks that a dry run has predicted the result.
    fn skip(&mut self) -> Result<(), UnsafeSkip> {
        let from = self.offset(STREAM, self.cursor());
        let to = self.offset(STREAM, self.cursor() + 1);
        let check = SeekRequest { stream: name(STREAM), from, to, force: false, dry_run: true };
        let checked = self.tracker.seek(&check, self.at());
        assert_eq!(self.tracker.take_events(), []);
        let skipped = self.tracker.seek(&SeekRequest { dry_run: false, ..check }, self.at());
        assert_eq!(skipped, checked);
        self.settle();
        skipped.map_err(|rejection| match rejection {
            SeekRejection::ForceRequired(why) => why,
            other => panic!("{other}"),
        })
    }

    fn retry(&mut self) {
        let cursor = self.offset(STREAM, self.cursor());
        self.seek(STREAM, cursor, cursor).unwrap();
    }

    fn begin(&mut self, page_size: u64) -> Option<GrantedHold> {
        let request = WorkRequest { page_size: Some(page_size), ..request("w", 1) };
        self.send(request).unwrap().granted.pop()
    }

    fn end(&mut self, hold: &GrantedHold, outcome: Outcome, page_size: u64) {
        let results = vec![HoldResult { fence: hold.fence, outcome }];
        self.send(WorkRequest { results, page_size: Some(page_size), ..request("w", 0) });
    }

    fn fail(&mut self, page_size: u64) {
        self.pass(PAUSE);
        let hold = self.begin(page_size).unwrap();
        self.end(&hold, Failed("no".to_owned()), page_size);
    }
}

fn with(messages: u64) -> Server {
    let mut server = Server::new();
    server.append(STREAM, messages);
    server
}

#[test]
fn a_message_is_skipped_once_it_has_failed_alone() {
    let mut server = with(3);
    assert_eq!(server.skip(), Err(NotAlone));
    server.fail(100);
    assert_eq!(server.skip(), Err(NotAlone));
    server.fail(1);
    server.fail(100);
    assert_eq!(server.skip(), Ok(()));
    assert_eq!(server.skip(), Err(NotAlone));
}

#[test]
fn the_only_pending_message_is_alone_in_any_batch() {
    let mut server = with(1);
    server.begin(100);
    assert_eq!(server.skip(), Ok(()));
    server.append(STREAM, 1);
    server.fail(100);
    server.restart();
    assert_eq!(server.skip(), Ok(()));
}

#[test]
fn a_message_that_kills_its_worker_has_failed() {
    let mut server = with(2);
    server.begin(1);
    server.pass(LEASE);
    assert_eq!(server.skip(), Ok(()));
}

#[test]
fn a_running_message_is_skipped_unless_a_skip_has_led_to_it() {
    let mut server = with(4);
    server.begin(1);
    assert_eq!(server.skip(), Ok(()));
    server.begin(1);
    assert_eq!(server.skip(), Err(AfterSkip));
    server.retry();
    server.begin(1);
    assert_eq!(server.skip(), Ok(()));
    let hold = server.begin(1).unwrap();
    server.end(&hold, Done(server.offset(STREAM, 3)), 1);
    server.begin(1);
    assert_eq!(server.skip(), Ok(()));
}

#[test]
fn after_a_restart_the_next_request_or_failure_allows_the_skip_again() {
    let mut server = with(3);
    server.begin(1);
    server.restart();
    assert_eq!(server.skip(), Err(NotAlone));
    server.begin(1);
    assert_eq!(server.skip(), Ok(()));
    server.fail(1);
    server.restart();
    assert_eq!(server.skip(), Err(NotAlone));
    server.fail(1);
    assert_eq!(server.skip(), Ok(()));
}

#[test]
fn text_and_the_messages_of_webhooks_need_force() {
    let mut server = with(1);
    server.streams.values_mut().for_each(|tail| tail.is_json = false);
    server.look_up();
    server.fail(1);
    assert_eq!(server.skip(), Err(NotJson));

    let config = br#"{"type":"webhook","pattern":"e/*","webhook":{"url":"https://w.example/"}}"#;
    let mut server = Server::with_config(SubscriptionConfig::from_json(config).unwrap());
    server.append(STREAM, 1);
    assert_eq!(server.skip(), Err(Webhook));
}

proptest! {
    /// A worker changes its page size at any time, and its batches include all that fits.
    #[test]
    fn no_message_is_skipped_that_was_never_alone_in_a_batch(
        steps in prop::collection::vec((0..8, prop::sample::select(vec![1, 3])), 0..60),
    ) {
        let mut server = with(2);
        // The hold, and the number of its messages.
        let mut running: Option<(GrantedHold, u64)> = None;
        let mut failed_alone = None;
        for (step, size) in steps {
            let cursor = server.cursor();
            let pending = server.streams[&name(STREAM)].position - cursor;
            let is_alone = running.as_ref().is_some_and(|(_, messages)| *messages == 1);
            match step {
                0 => server.append(STREAM, 1),
                1 | 2 => {
                    let hold = server.begin(size);
                    running = running.or(hold.map(|hold| (hold, size.min(pending))));
                }
                3 | 4 if let Some((hold, messages)) = running.take() => {
                    let outcome = if step == 3 {
                        Done(server.offset(STREAM, cursor + messages))
                    } else {
                        failed_alone = is_alone.then_some(cursor).or(failed_alone);
                        Failed("no".to_owned())
                    };
                    server.end(&hold, outcome, size);
                    server.pass(PAUSE);
                }
                5 if running.is_none() => server.restart(),
                6 | 7 if pending > 0 && server.skip().is_ok() => {
                    prop_assert!(is_alone || failed_alone == Some(cursor));
                    running = None;
                }
                _ => {}
            }
        }
    }
}
