//! The order of grants among groups, compared with a reference that searches plain lists.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::Index;
use streamkeeper_protocol::subscription::{
    GrantedHold, HoldResult, Outcome, SubscriptionConfig, WorkRequest,
};

use super::server::{LEASE, Server, request};

const STREAMS: [&str; 8] =
    ["t/a/1", "t/a/2", "t/a/3", "t/b/1", "t/b/2", "t/c/1", "t/a/named", "other"];
const WORKERS: [&str; 2] = ["v", "w"];

/// The time between two steps, and that of a deferral. No deferral ends at the time of a step.
const STEP: i64 = 10;
const DEFERRAL: i64 = 35;

fn server(pattern: &str) -> Server {
    let config = format!(
        r#"{{"type":"pull-wake","pattern":"{pattern}","streams":["t/a/named","other"],"lease_ttl_ms":{LEASE}}}"#
    );
    Server::with_config(SubscriptionConfig::from_json(config.as_bytes()).unwrap())
}

fn group(stream: &str) -> &str {
    if stream.ends_with(char::is_numeric) { &stream[..3] } else { stream }
}

#[derive(Debug, Clone, Copy)]
enum End {
    Done,
    Failed,
    Deferred,
    Returned,
    Interrupted,
}

#[derive(Debug, Clone)]
enum Step {
    Append(&'static str),
    Take(&'static str),
    Finish(Index, End),
}

fn step() -> impl Strategy<Value = Step> {
    use End::{Deferred, Done, Failed, Interrupted, Returned};
    let end = prop::sample::select(vec![Done, Done, Failed, Deferred, Returned, Interrupted]);
    prop_oneof![
        prop::sample::select(&STREAMS[..]).prop_map(Step::Append),
        prop::sample::select(&WORKERS[..]).prop_map(Step::Take),
        (any::<Index>(), end).prop_map(|(hold, end)| Step::Finish(hold, end)),
    ]
}

#[derive(Default)]
struct Reference {
    tickets: u64,
    /// The ticket of each stream with work, and of each group that waits or has holds.
    streams: BTreeMap<&'static str, u64>,
    groups: BTreeMap<&'static str, u64>,
    waiting: Vec<&'static str>,
    held: Vec<(&'static str, &'static str, GrantedHold)>,
    deferred: Vec<(i64, &'static str)>,
    suspects: Vec<&'static str>,
}

impl Reference {
    fn ticket(&mut self) -> u64 {
        self.tickets += 1;
        self.tickets
    }

    fn wait_last(&mut self, stream: &'static str) {
        let ticket = self.ticket();
        self.streams.insert(stream, ticket);
        self.wait(stream);
    }

    fn wait(&mut self, stream: &'static str) {
        if self.waiting.iter().all(|other| group(other) != group(stream)) {
            let ticket = self.groups.entry(group(stream)).or_default();
            *ticket = self.streams[stream].max(*ticket);
        }
        self.waiting.push(stream);
    }

    fn holds_of(&self, name: &str) -> usize {
        self.held.iter().filter(|(stream, ..)| group(stream) == name).count()
    }

    fn next(&self, worker: &str) -> Option<&'static str> {
        let has_suspect =
            self.held.iter().any(|it| it.1 == worker && self.suspects.contains(&it.0));
        let admitted = self.waiting.iter().filter(|it| !has_suspect || !self.suspects.contains(it));
        let rank = |it: &&str| (self.holds_of(group(it)), self.groups[group(it)], self.streams[it]);
        admitted.copied().min_by_key(rank)
    }

    fn take(&mut self, server: &mut Server, worker: &'static str) {
        let count = self.held.iter().filter(|it| it.1 == worker).count();
        let hold = server.take(worker, count + 1).into_iter().nth(count);
        let expected = self.next(worker);
        assert_eq!(hold.as_ref().map(|hold| hold.stream.as_str()), expected);
        self.waiting.retain(|stream| Some(*stream) != expected);
        self.held.extend(expected.zip(hold).map(|(stream, hold)| (stream, worker, hold)));
    }

    fn finish(&mut self, server: &mut Server, index: usize, end: End) {
        let (stream, worker, hold) = self.held.remove(index);
        let next = hold.offset.position() + 1;
        if !matches!(end, End::Returned) {
            let ticket = self.ticket();
            self.groups.insert(group(stream), ticket);
        }
        match end {
            End::Done if next == server.streams[&hold.stream].position => {
                self.streams.remove(stream);
            }
            End::Done | End::Failed | End::Interrupted => self.wait_last(stream),
            End::Deferred => self.deferred.push((server.now + DEFERRAL, stream)),
            End::Returned => self.wait(stream),
        }
        let outcome = match end {
            End::Done => {
                self.suspects.retain(|suspect| *suspect != stream);
                Outcome::Done(server.offset(stream, next))
            }
            End::Failed => Outcome::Failed("no".into()),
            End::Deferred => Outcome::Deferred(Duration::from_millis(DEFERRAL.cast_unsigned())),
            End::Returned => Outcome::Returned,
            End::Interrupted => Outcome::Interrupted,
        };
        let results = vec![HoldResult { fence: hold.fence, outcome }];
        server.send(WorkRequest {
            results,
            retry_pause: Some(Duration::ZERO),
            ..request(worker, 0)
        });
    }

    fn run(&mut self, server: &mut Server, step: Step) {
        server.pass(STEP);
        while self.deferred.first().is_some_and(|(until, _)| *until <= server.now) {
            let (_, stream) = self.deferred.remove(0);
            self.wait_last(stream);
        }
        match step {
            Step::Append(stream) => {
                server.append(stream, 1);
                if !self.streams.contains_key(stream) {
                    self.wait_last(stream);
                }
            }
            Step::Take(worker) => self.take(server, worker),
            Step::Finish(..) if self.held.is_empty() => {}
            Step::Finish(index, end) => self.finish(server, index.index(self.held.len()), end),
        }
        assert_eq!(server.backlog().runnable, self.waiting.len() + self.held.len());
    }

    /// Lets two workers die with each of these streams.
    fn with_suspects(server: &mut Server, suspects: Vec<&'static str>) -> Self {
        suspects.iter().for_each(|stream| server.append(stream, 1));
        let mut holds = Vec::new();
        for worker in ["first", "second"] {
            holds = server.take(worker, suspects.len());
            server.pass(LEASE + 2_000);
        }
        let mut reference = Self { suspects, ..Self::default() };
        for hold in holds {
            reference
                .wait_last(STREAMS.into_iter().find(|it| *it == hold.stream.as_str()).unwrap());
        }
        reference
    }
}

proptest! {
    #[test]
    fn a_slot_goes_to_the_first_group_with_the_fewest_holds(
        pattern in prop::sample::select(vec!["t/*/*", "t/**"]),
        suspects in prop::sample::subsequence(&STREAMS[..], 0..4),
        steps in prop::collection::vec(step(), 0..120),
    ) {
        let mut server = server(pattern);
        let mut reference = Reference::with_suspects(&mut server, suspects);
        steps.into_iter().for_each(|step| reference.run(&mut server, step));
    }
}

#[test]
fn a_quiet_tenant_receives_the_next_slot_in_a_flood_also_after_a_restart() {
    for restarts in [false, true] {
        let mut server = server("t/*/customers/*");
        (0..400).for_each(|number| server.append(&format!("t/loud/customers/{number}"), 1));
        let holds = server.take("w", 20);
        server.pass(1);
        server.append("t/quiet/customers/1", 1);
        if restarts {
            server.restart();
        }
        server.finish("w", &holds[0], Outcome::Returned);
        assert_eq!(server.take("w", 20)[19].stream.as_str(), "t/quiet/customers/1");
    }
}

#[test]
fn a_stream_changes_its_group_when_it_is_linked_by_name() {
    let mut server = server("t/**");
    STREAMS[..3].iter().for_each(|stream| server.append(stream, 1));
    server.take("w", 1);
    let (last, tail) = server.streams.last_key_value().unwrap();
    server.tracker.add_stream(last, Some(tail.clone()));
    assert_eq!(server.take("v", 1)[0].stream.as_str(), "t/a/3");
}
