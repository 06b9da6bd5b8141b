//! Random steps of workers that follow the reference, with lost and late messages, kills, pauses,
//! restarts, restores, deferrals, and deleted and recreated streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::Index;
use streamkeeper_protocol::stream::{Epochs, StreamId};
use streamkeeper_protocol::subscription::{
    Erasure, GrantedHold, HoldResult, Outcome, Phase, RandomBits, SubscriptionConfig, WorkRequest,
    WorkResponse,
};
use streamkeeper_protocol::{Offset, StreamName};

use super::server::{LEASE, Server, request};
use crate::subscription::model::name;

const WORKERS: usize = 3;
const CAPACITY: usize = 2;

#[derive(Debug, Clone)]
enum Step {
    Append(&'static str),
    /// An append on another node, of which the subscription hears only later.
    AppendSilently(&'static str),
    Delete(&'static str),
    Erase(Erasure),
    Pass(i64),
    /// A worker sends a request, which may wait. If `delay` is set, it arrives later or never.
    Send {
        worker: usize,
        wait: bool,
        delay: bool,
    },
    Arrive(Index),
    Receive(usize),
    LoseResponse(usize),
    Handle {
        worker: usize,
        hold: Index,
        succeeds: bool,
    },
    Kill {
        worker: usize,
        next_is_exclusive: bool,
    },
    Claim,
    /// An operator skips so many messages of a stream.
    Seek(&'static str, u64),
    LookUp,
    Restart,
    Restore(Index),
    Compact,
}

fn step() -> impl Strategy<Value = Step> {
    let stream = || prop::sample::select(vec!["e/a/1", "e/a/2", "e/a/3", "e/b"]);
    let worker = || 0..WORKERS;
    let rarely = || prop::bool::weighted(0.2);
    prop_oneof![
        12 => stream().prop_map(Step::Append),
        3 => stream().prop_map(Step::AppendSilently),
        3 => stream().prop_map(Step::Delete),
        1 => stream().prop_map(|stream| Step::Erase(Erasure::Messages(name(stream)))),
        1 => Just(Step::Erase(Erasure::DeletedBelow("e/a/".to_owned()))),
        8 => prop::sample::select(vec![1, 300, 1_000, LEASE]).prop_map(Step::Pass),
        30 => (worker(), any::<bool>(), rarely())
            .prop_map(|(worker, wait, delay)| Step::Send { worker, wait, delay }),
        4 => any::<Index>().prop_map(Step::Arrive),
        30 => worker().prop_map(Step::Receive),
        3 => worker().prop_map(Step::LoseResponse),
        20 => (worker(), any::<Index>(), rarely())
            .prop_map(|(worker, hold, fails)| Step::Handle { worker, hold, succeeds: !fails }),
        2 => (worker(), rarely())
            .prop_map(|(worker, next_is_exclusive)| Step::Kill { worker, next_is_exclusive }),
        1 => Just(Step::Claim),
        3 => (stream(), 0..2u64).prop_map(|(stream, messages)| Step::Seek(stream, messages)),
        2 => Just(Step::LookUp),
        2 => Just(Step::Restart),
        1 => any::<Index>().prop_map(Step::Restore),
        1 => Just(Step::Compact),
    ]
}

#[derive(Default)]
struct Worker {
    id: String,
    is_exclusive: bool,
    seq: u64,
    after: u64,
    sent_at: i64,
    valid_until: i64,
    /// The steps, each with the number of restores before it was received.
    running: BTreeMap<u64, (GrantedHold, usize)>,
    results: BTreeMap<u64, Outcome>,
}

impl Worker {
    fn request(&mut self, wait: bool, now: i64) -> WorkRequest {
        self.seq += 1;
        self.sent_at = now;
        let results = self.results.clone().into_iter();
        let results = results.map(|(fence, outcome)| HoldResult { fence, outcome }).collect();
        let Self { seq, after, is_exclusive: exclusive, .. } = *self;
        WorkRequest { seq, after, results, wait, exclusive, ..request(&self.id, CAPACITY) }
    }

    fn receive(&mut self, response: WorkResponse, restores: usize) {
        self.valid_until = self.sent_at + LEASE * 9 / 10;
        self.results.retain(|fence, _| response.held.contains(fence));
        self.running.retain(|fence, _| response.held.contains(fence));
        for hold in response.granted {
            assert!(hold.fence > self.after, "a fence repeats");
            self.after = hold.fence;
            self.running.insert(hold.fence, (hold, restores));
        }
        for fence in response.held.into_iter().filter(|it| !self.running.contains_key(it)) {
            self.results.entry(fence).or_insert(Outcome::Returned);
        }
    }

    fn abort_if_late(&mut self, now: i64) {
        if now >= self.valid_until {
            let aborted = std::mem::take(&mut self.running).into_keys();
            self.results.extend(aborted.map(|fence| (fence, Outcome::Interrupted)));
        }
    }
}

struct Fleet {
    server: Server,
    workers: Vec<Worker>,
    started: usize,
    delayed: Vec<WorkRequest>,
    /// The number of each worker's request at the server.
    accepted: BTreeMap<String, u64>,
    restores: usize,
    /// The number of messages in each incarnation.
    written: BTreeMap<StreamId, u64>,
    /// The position up to which each incarnation is handled, or reported as removed.
    covered: BTreeMap<StreamId, u64>,
    /// The incarnations whose notice a restore may have lost.
    uncertain: BTreeSet<StreamId>,
    /// The workers and fences of the holds that an operator has ended, or an erasure may end.
    revoked: BTreeSet<(String, u64)>,
}

impl Fleet {
    fn new() -> Self {
        let worker = |number| Worker { id: format!("w{number}"), ..Worker::default() };
        let config =
            br#"{"type":"pull-wake","pattern":"e/**","wake_stream":"w","lease_ttl_ms":6000}"#;
        Self {
            server: Server::with_config(SubscriptionConfig::from_json(config).unwrap()),
            workers: (0..WORKERS).map(worker).collect(),
            started: WORKERS,
            delayed: Vec::new(),
            accepted: BTreeMap::new(),
            restores: 0,
            written: BTreeMap::new(),
            covered: BTreeMap::new(),
            uncertain: BTreeSet::new(),
            revoked: BTreeSet::new(),
        }
    }

    fn run(&mut self, step: Step) {
        let server = &mut self.server;
        match step {
            Step::Append(stream) => server.append(stream, 1),
            Step::AppendSilently(stream) => server.append_silently(stream, 1),
            Step::Delete(stream) => server.delete(stream),
            Step::Erase(erasure) => {
                let holds = server.tracker.state().holds.iter();
                let covered = holds.filter(|(stream, _)| erasure.covers(stream));
                self.revoked.extend(covered.map(|(_, hold)| (hold.worker.clone(), hold.fence)));
                server.erase(&erasure);
            }
            Step::Pass(millis) => server.pass(millis),
            Step::Send { worker, wait, delay } => {
                let request = self.workers[worker].request(wait, server.now);
                if delay { self.delayed.push(request) } else { self.arrive(request) }
            }
            Step::Arrive(_) if self.delayed.is_empty() => {}
            Step::Arrive(index) => self.arrive(index.get(&self.delayed).clone()),
            Step::Receive(worker) => {
                let worker = &mut self.workers[worker];
                let response = server.responses.remove(&worker.id);
                let is_current = self.accepted.get(&worker.id) == Some(&worker.seq);
                if let Some(response) = response.filter(|_| is_current) {
                    worker.receive(response, self.restores);
                    self.accepted.remove(&worker.id);
                    // Only the first copy of a request has a connection to its worker.
                    worker.seq += 1;
                }
            }
            Step::LoseResponse(worker) => drop(server.responses.remove(&self.workers[worker].id)),
            Step::Handle { worker, hold, succeeds } => {
                let fences = Vec::from_iter(self.workers[worker].running.keys().copied());
                if !fences.is_empty() {
                    self.handle(worker, *hold.get(&fences), succeeds);
                }
            }
            Step::Kill { worker, next_is_exclusive: is_exclusive } => {
                self.started += 1;
                let id = format!("w{}", self.started);
                self.workers[worker] = Worker { id, is_exclusive, ..Worker::default() };
            }
            Step::Claim => {
                drop(server.tracker.claim("old", server.at(), RandomBits(1)));
                server.settle();
            }
            Step::Seek(stream, messages) => self.seek(stream, messages),
            Step::LookUp => server.look_up(),
            Step::Restart => server.restart(),
            Step::Restore(index) => {
                server.restore(1 + index.index(server.log.len()));
                self.restores += 1;
                let is_gone =
                    |life: &&StreamId| server.streams.values().all(|it| it.life != **life);
                self.uncertain.extend(self.written.keys().filter(is_gone));
            }
            Step::Compact => server.compact(),
        }
        self.check();
    }

    fn arrive(&mut self, request: WorkRequest) {
        let WorkRequest { worker, seq, .. } = request.clone();
        if self.server.tracker.accept(request, self.server.at()).is_ok() {
            self.server.responses.remove(&worker);
            self.accepted.insert(worker, seq);
        }
        self.server.settle();
    }

    fn seek(&mut self, stream: &str, messages: u64) {
        let state = self.server.tracker.state();
        let Some(link) = state.links.get(&name(stream)) else { return };
        let Some(life) = link.life else { return };
        let from = Epochs::of(life).offset(link.acked);
        let to = Epochs::of(life).offset(link.acked + messages);
        let hold = state.holds.get(&name(stream)).map(|hold| (hold.worker.clone(), hold.fence));
        if self.server.seek(stream, from, to).is_ok() {
            self.cover(life, from.position(), to);
            self.revoked.extend(hold);
        }
    }

    /// Ends a step, whose batch has up to two messages.
    fn handle(&mut self, worker: usize, fence: u64, succeeds: bool) {
        let (hold, _) = self.workers[worker].running.remove(&fence).unwrap();
        let is_its = |life: &&StreamId| Epochs::of(**life).has(hold.offset);
        let life = *self.written.keys().find(is_its).unwrap();
        let start = hold.offset.position();
        let tail = self.server.streams.get(&hold.stream).filter(|tail| tail.life == life);
        let outcome = match (hold.removed, tail) {
            (Some(end), tail) => {
                assert!(tail.is_none(), "a notice for a living stream");
                self.cover(life, start, end)
            }
            (None, None) => Outcome::Done(hold.offset),
            (None, Some(tail)) if succeeds => {
                let end = Epochs::of(life).offset(tail.position.min(start + 2));
                self.cover(life, start, end)
            }
            (None, Some(_)) if self.workers[worker].seq.is_multiple_of(3) => {
                Outcome::Deferred(Duration::from_secs(2))
            }
            (None, Some(_)) => Outcome::Failed("no".to_owned()),
        };
        self.workers[worker].results.insert(fence, outcome);
    }

    fn cover(&mut self, life: StreamId, start: u64, end: Offset) -> Outcome {
        let covered = self.covered.entry(life).or_insert(0);
        assert!(start <= *covered, "messages were skipped");
        *covered = end.position().max(*covered);
        Outcome::Done(end)
    }

    fn check(&mut self) {
        let server = &self.server;
        self.written.extend(server.streams.values().map(|tail| (tail.life, tail.position)));
        self.workers.iter_mut().for_each(|worker| worker.abort_if_late(server.now));
        server.check_backlog();
        let state = server.tracker.state();
        for worker in &self.workers {
            for (fence, (hold, restores)) in &worker.running {
                let stored = state.holds.get(&hold.stream);
                let is_held = stored.is_some_and(|it| it.worker == worker.id && it.fence == *fence);
                let is_revoked = self.revoked.contains(&(worker.id.clone(), *fence));
                let is_void = is_revoked || *restores < self.restores;
                // A stream has one stored hold, so it has at most one valid step.
                assert!(is_held || is_void, "{} runs without a hold", worker.id);
            }
        }
        let mut held = BTreeMap::<&str, Vec<&StreamName>>::new();
        for (stream, hold) in &state.holds {
            held.entry(&hold.worker).or_default().push(stream);
        }
        let is_suspect = |it: &StreamName| state.failing.get(it).is_some_and(|it| it.expiries >= 2);
        for streams in held.values() {
            assert!(streams.len() <= CAPACITY);
            assert!(streams.iter().filter(|it| is_suspect(it)).count() <= 1, "two suspects");
        }
        assert!(held.len() <= 1 || state.holds.values().all(|hold| !hold.exclusive));
        assert!(held.is_empty() || !matches!(state.phase, Phase::Leased { .. }));
    }

    /// Lets the workers finish without faults, for longer than the longest pause.
    fn finish(&mut self) {
        self.run(Step::LookUp);
        for _ in 0..60 {
            for worker in 0..WORKERS {
                self.run(Step::Send { worker, wait: false, delay: false });
                self.run(Step::Receive(worker));
                while let Some(&fence) = self.workers[worker].running.keys().next() {
                    self.handle(worker, fence, true);
                }
            }
            self.run(Step::Pass(LEASE / 3));
        }
        let state = self.server.tracker.state();
        assert!(state.holds.is_empty() && state.failing.is_empty() && state.removed.is_empty());
        assert!(!self.server.tracker.has_work() && self.server.tracker.is_idle());
        for (life, written) in self.written.iter().filter(|it| !self.uncertain.contains(it.0)) {
            assert_eq!(self.covered.get(life), Some(written), "neither handled nor reported");
        }
    }
}

proptest! {
    #[test]
    fn each_stream_has_one_worker_and_each_message_is_handled_in_order_or_reported(
        steps in prop::collection::vec(step(), 0..200),
    ) {
        let mut fleet = Fleet::new();
        steps.into_iter().for_each(|step| fleet.run(step));
        fleet.finish();
    }
}
