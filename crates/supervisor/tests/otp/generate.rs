//! Generates scenarios. The comments name what they avoid, because it has no imitation.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use streamkeeper_supervisor::Restart::{Permanent, Temporary, Transient};
use streamkeeper_supervisor::Strategy::{OneForAll, OneForOne, RestForOne};

use crate::scenario::{Action, Cause, Exit, Kind, Node, Outcome, Scenario, Step, Stop, parent};

struct Generator<'a> {
    rng: &'a mut StdRng,
    scenario: Scenario,
    /// OTP runs in real time, so a period passes only once, and all other steps must be quick.
    passes_period: bool,
    /// The one worker whose restarts wait. With two, OTP's side would need a clock.
    delayed: Option<String>,
    terminated: Vec<String>,
}

pub(crate) fn scenario(rng: &mut StdRng) -> Scenario {
    let passes_period = rng.random_bool(0.1);
    let scenario = Scenario::default();
    let mut generator =
        Generator { rng, scenario, passes_period, delayed: None, terminated: Vec::new() };
    generator.add_supervisor("r");
    if !passes_period && generator.rng.random_bool(0.25) {
        generator.delay_a_worker();
    }
    generator.add_steps();
    generator.scenario
}

impl Generator<'_> {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(self.rng).expect("there is a choice").clone()
    }

    fn child_paths(&mut self, path: &str, most: usize) -> Vec<String> {
        let count = self.rng.random_range(1..=most).max(self.rng.random_range(1..=most));
        ('a'..).take(count).map(|letter| format!("{path}{letter}")).collect()
    }

    fn add_supervisor(&mut self, path: &str) {
        let restart = self.pick(&[Permanent, Permanent, Transient]);
        let strategy = self.pick(&[OneForOne, OneForAll, RestForOne, RestForOne]);
        let limit = self.pick(&[0, 1, 2, 2, 3, 3, 5, 10, 10]);
        let kind = Kind::Supervisor { strategy, limit };
        self.scenario.nodes.push(Node { path: path.to_owned(), restart, kind });
        for child in self.child_paths(path, 6 - path.len()) {
            match self.rng.random_range(0..100) {
                0..12 if path.len() < 3 => self.add_supervisor(&child),
                12..20 if path.len() < 3 => self.add_pool(&child),
                _ => {
                    let worker = self.worker(child);
                    self.scenario.nodes.push(worker);
                }
            }
        }
    }

    /// As in OTP, all members have the same spec.
    fn add_pool(&mut self, path: &str) {
        let members = self.child_paths(path, 3);
        // Limits per child and per pool agree for one child, for no restart, and if none is reached.
        let limit = self.pick(if members.len() == 1 { &[0, 1, 2, 3] } else { &[0, 100, 100, 100] });
        let restart = self.pick(&[Permanent, Permanent, Transient]);
        let model = self.worker(String::new());
        let nodes = &mut self.scenario.nodes;
        nodes.push(Node { path: path.to_owned(), restart, kind: Kind::Pool { limit } });
        nodes.extend(members.into_iter().map(|path| Node { path, ..model.clone() }));
    }

    fn worker(&mut self, path: String) -> Node {
        let restart = self.pick(&[Permanent, Permanent, Transient, Transient, Temporary]);
        let stop = match self.rng.random_range(0..10) {
            0 => Stop::Brutal,
            1 | 2 => Stop::Slow,
            3 if !self.passes_period => Stop::Late,
            4 if !self.passes_period => Stop::Stuck,
            _ => Stop::Quick,
        };
        Node { path, restart, kind: Kind::Worker { stop, is_delayed: false } }
    }

    fn delay_a_worker(&mut self) {
        let path = self.any_worker();
        if self.scenario.is_pool(parent(&path)) {
            return;
        }
        for node in self.scenario.nodes.iter_mut().filter(|node| node.path == path) {
            if let Kind::Worker { is_delayed, .. } = &mut node.kind {
                *is_delayed = true;
            }
        }
        self.delayed = Some(path);
    }

    fn workers(&self) -> Vec<String> {
        let nodes = self.scenario.nodes.iter();
        let workers = nodes.filter(|node| matches!(node.kind, Kind::Worker { .. }));
        workers.map(|node| node.path.clone()).collect()
    }

    fn any_worker(&mut self) -> String {
        self.pick(&self.workers())
    }

    /// The worker itself and the workers beside it.
    fn siblings(&self, path: &str) -> Vec<String> {
        self.workers().into_iter().filter(|other| parent(other) == parent(path)).collect()
    }

    fn add(&mut self, action: Action, starts: Vec<(String, Outcome)>) {
        self.scenario.steps.push(Step { action, starts });
    }

    fn add_steps(&mut self) {
        let starts = self.bad_starts(&self.workers(), 0.1);
        self.add(Action::Start, starts);
        for member in self.workers() {
            if self.scenario.is_pool(parent(&member)) && self.rng.random_bool(0.7) {
                self.add(Action::Add(member), Vec::new());
            }
        }
        let count = self.rng.random_range(1..=7);
        for index in 0..count {
            if self.passes_period && index == count / 2 {
                self.add(Action::PassPeriod, Vec::new());
            }
            self.add_step();
        }
        if self.delayed.is_some() && self.rng.random() {
            self.add(Action::PassDelay, Vec::new());
        }
        self.add_shutdown();
    }

    fn add_step(&mut self) {
        let path = match self.delayed.clone() {
            Some(delayed) if self.rng.random_bool(0.3) => delayed,
            _ => self.any_worker(),
        };
        match self.rng.random_range(0..100) {
            0..25 => self.add_simultaneous_exits(&path),
            25..45 => self.add_exits_during_start(&path),
            45..65 => self.add_request(path),
            65..72 if self.delayed.is_some() => self.add(Action::PassDelay, Vec::new()),
            _ => {
                let starts = self.bad_starts(&self.workers(), 0.4);
                let exit = self.exit(path);
                self.add(Action::Exits(vec![exit]), starts);
            }
        }
    }

    fn add_simultaneous_exits(&mut self, path: &str) {
        let exits = self.exits_beside(path);
        let starts = self.bad_starts_during_overlap(path);
        self.add(Action::Exits(exits), starts);
    }

    fn add_exits_during_start(&mut self, held: &str) {
        if self.scenario.is_pool(parent(held)) {
            return self.add_simultaneous_exits(held);
        }
        let first = self.cause_of_restart(held);
        let others = self.exits_beside(held);
        let mut starts = vec![(held.to_owned(), Outcome::Hold)];
        starts.extend(self.bad_starts_during_overlap(held));
        self.add(Action::ExitsDuringStart(first, others), starts);
    }

    fn add_request(&mut self, path: String) {
        if self.scenario.is_pool(parent(&path)) {
            let action = if self.rng.random() { Action::Add(path) } else { Action::Remove(path) };
            return self.add(action, Vec::new());
        }
        let is_for_parent = path.len() > 2 && self.rng.random_bool(0.3);
        let path = if is_for_parent { parent(&path).to_owned() } else { path };
        if self.rng.random_bool(if self.terminated.is_empty() { 0.8 } else { 0.3 }) {
            self.terminated.push(path.clone());
            return self.add(Action::Terminate(path), Vec::new());
        }
        let path = self.terminated.pop().unwrap_or(path);
        let mut below = self.workers();
        below.retain(|worker| worker.starts_with(&path));
        let starts = self.bad_starts(&below, 0.3);
        self.add(Action::Restart(path), starts);
    }

    fn add_shutdown(&mut self) {
        let held = self.any_worker();
        // Further down, the kills would race with the stops of other children.
        if held.len() > 3 || self.scenario.is_pool(parent(&held)) || self.rng.random_bool(0.8) {
            return self.add(Action::Shutdown, Vec::new());
        }
        let exit = self.cause_of_restart(&held);
        self.add(Action::ShutdownDuringStart(exit), vec![(held, Outcome::Hold)]);
    }

    fn exit(&mut self, path: String) -> Exit {
        use Cause::{Crash, Kill, Normal, Shutdown};
        Exit { path, cause: self.pick(&[Crash, Crash, Crash, Kill, Normal, Shutdown]) }
    }

    /// A crash that is likely to restart this worker.
    fn cause_of_restart(&mut self, path: &str) -> Exit {
        let sibling = self.pick(&self.siblings(path));
        Exit { path: self.pick(&[path.to_owned(), sibling]), cause: Cause::Crash }
    }

    fn exits_beside(&mut self, path: &str) -> Vec<Exit> {
        let mut paths = self.siblings(path);
        paths.shuffle(self.rng);
        paths.truncate(self.rng.random_range(2..=5));
        // A restart that begins with a delay may need no job, so the next exit would not overlap.
        paths.sort_by_key(|path| Some(path) == self.delayed.as_ref());
        paths.into_iter().map(|path| self.exit(path)).collect()
    }

    /// Independent children restart concurrently, so their failed starts would have no fixed order.
    fn bad_starts_during_overlap(&mut self, path: &str) -> Vec<(String, Outcome)> {
        match self.scenario.node(parent(path)).kind {
            Kind::Supervisor { strategy: OneForAll | RestForOne, .. } => {
                self.bad_starts(&self.siblings(path), 0.3)
            }
            _ => Vec::new(),
        }
    }

    fn bad_starts(&mut self, workers: &[String], chance: f64) -> Vec<(String, Outcome)> {
        // The imitation of a delay ends with `restart_child`, which OTP does not repeat.
        if self.delayed.is_some() || !self.rng.random_bool(chance) {
            return Vec::new();
        }
        let path = self.pick(workers);
        let mut outcomes = vec![Outcome::Fail, Outcome::Fail, Outcome::Fail, Outcome::Ok];
        // After an ignored restart, a pool of OTP 25 no longer waits for its children to stop.
        if !self.scenario.is_pool(parent(&path)) {
            outcomes.push(Outcome::Ignore);
        }
        (0..self.rng.random_range(1..=3)).map(|_| (path.clone(), self.pick(&outcomes))).collect()
    }
}
