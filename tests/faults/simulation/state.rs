//! Everything that outlives a process of the server: the disk, the time, the model of each stream,
//! and the transcript.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_storage_log::SimEnv;
use streamkeeper_testkit_embedded::TestClock;
use tokio::time::{advance, sleep};

use super::hooks::Receivers;
use super::model::{Change, Doubt, StreamModel};
use super::plan::Plan;
use super::rules::{Operator, Rules};
use super::server::Server;
use crate::storm::kit::Book;

/// A point in time or a duration, in milliseconds.
pub(super) type Millis = i64;

pub(super) const SECOND: Millis = 1_000;
pub(super) const HOUR: Millis = 3_600 * SECOND;
pub(super) const DAY: Millis = 24 * HOUR;

/// 2030-01-01T00:00:00Z, the start of every run.
pub(super) const BEGINNING: Millis = 1_893_456_000_000;

/// The time after the end of a fault within which everything works again. The longest delays of
/// the log's retries and of webhooks are 60 s.
pub(super) const RECOVERY: Duration = Duration::from_secs(75);

/// The period in which the storm's restarts count.
const STORM_PERIOD: Duration = Duration::from_secs(1);

/// The number of operations that a failure prints.
const LAST_OPERATIONS: usize = 25;

/// A fault that clients may notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    FullDisk,
    BrokenDisk,
    /// Actors are killed while the disk is broken, so their successors may be unable to load.
    StalledRestarts,
    Shutdown,
    /// The owner of the log closes it after the shutdown, while reads may still be running.
    ClosingLog,
    /// A stream crashes more often than its policy allows.
    Crashes,
}

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

impl Trouble {
    /// The codes with which the manual lets a request fail meanwhile.
    fn codes(self, access: Access, is_quarantined: bool) -> &'static [&'static str] {
        match (self, access) {
            (Self::FullDisk, Access::Write) => &["storage_full"],
            (Self::Crashes, Access::Write) if is_quarantined => &["quarantined"],
            (Self::FullDisk | Self::Crashes, _) => &[],
            (Self::BrokenDisk, _) => &["storage_unavailable", "storage_not_ready"],
            (Self::StalledRestarts, _) => &["restarting"],
            (Self::Shutdown, _) => &["shutting_down"],
            (Self::ClosingLog, _) => &["storage_not_ready"],
        }
    }
}

/// The state of a run.
pub(super) struct Simulation {
    pub(super) plan: Plan,
    pub(super) disk: SimEnv,
    pub(super) receivers: Arc<Receivers>,
    /// The incidents of the storm.
    pub(super) book: Book,
    ticks: Cell<u64>,
    rng: RefCell<SmallRng>,
    pub(super) operator: RefCell<Operator>,
    /// The stream of [`Trouble::Crashes`].
    pub(super) quarantined: RefCell<Option<String>>,
    /// The real time.
    clock: RefCell<TestClock>,
    /// The machine's clock, and its lead over the real time.
    machine: RefCell<TestClock>,
    clock_error: Cell<Millis>,
    /// The length of each step of that clock, and the time at which the next process has started.
    steps: RefCell<Vec<(Millis, Millis)>>,
    server: RefCell<Option<Rc<Server>>>,
    streams: RefCell<BTreeMap<String, StreamModel>>,
    /// The rules that have been in effect during this shift. The last ones still are.
    rules: RefCell<Vec<Rules>>,
    troubles: RefCell<Vec<Trouble>>,
    /// The last time at which the server started, a trouble ended or the rules changed.
    calm_since: Cell<Millis>,
    transcript: RefCell<Vec<String>>,
}

impl Simulation {
    pub(super) fn new(plan: Plan) -> Rc<Self> {
        let disk = SimEnv::new(plan.seed);
        disk.set_size(plan.disk_bytes);
        Rc::new(Self {
            disk,
            receivers: Arc::default(),
            book: Book::new(STORM_PERIOD),
            ticks: Cell::new(1),
            rng: RefCell::new(SmallRng::seed_from_u64(plan.seed.rotate_left(32))),
            clock: RefCell::new(TestClock::at(BEGINNING)),
            machine: RefCell::default(),
            clock_error: Cell::new(0),
            steps: RefCell::default(),
            operator: RefCell::default(),
            quarantined: RefCell::default(),
            server: RefCell::default(),
            streams: RefCell::default(),
            rules: RefCell::new(vec![Rules::default()]),
            troubles: RefCell::default(),
            calm_since: Cell::new(BEGINNING),
            transcript: RefCell::default(),
            plan,
        })
    }

    /// Returns a generator for one client or fault.
    pub(super) fn rng(&self) -> SmallRng {
        SmallRng::seed_from_u64(self.rng.borrow_mut().random())
    }

    /// Returns the next value of a counter, which orders events and makes names unique.
    pub(super) fn tick(&self) -> u64 {
        self.ticks.replace(self.ticks.get() + 1)
    }

    pub(super) fn now(&self) -> Millis {
        self.clock.borrow().millis()
    }

    /// Lets the time follow that of the current runtime, and returns the machine's clock.
    pub(super) fn start_clock(&self) -> TestClock {
        self.clock.replace(TestClock::following_tokio(self.now()));
        for (_, restart) in self.steps.borrow_mut().iter_mut() {
            *restart = self.now().min(*restart);
        }
        let machine = TestClock::following_tokio(self.now() + self.clock_error.get());
        self.machine.replace(machine.clone());
        machine
    }

    pub(super) fn step_clock(&self, step: Millis) {
        self.note(format!("the clock steps by {step} ms"));
        self.machine.borrow().step(step);
        self.clock_error.set(self.clock_error.get() + step);
        self.steps.borrow_mut().push((step.abs(), Millis::MAX));
    }

    /// The time by which steps of the clock may delay any removal.
    pub(super) fn allowed_delay(&self) -> Millis {
        self.allowed_delay_since(BEGINNING)
    }

    /// The time by which steps may delay the removal of data that was written at `time`: once while
    /// the server's clock adjusts, and once more after a restart. Steps before the start of its
    /// process do not count.
    pub(super) fn allowed_delay_since(&self, time: Millis) -> Millis {
        let steps = self.steps.borrow();
        steps.iter().filter(|(_, restart)| *restart >= time).map(|(length, _)| 2 * length).sum()
    }

    /// Stops the time before a runtime ends. The next one starts after `downtime`.
    pub(super) fn stop_clock(&self, downtime: Millis) {
        self.clock.replace(TestClock::at(self.now() + downtime));
    }

    /// Skips idle time. Each timer that was due in between fires once.
    pub(super) async fn skip_to(&self, time: Millis) {
        if self.rules.borrow().len() > 1 {
            self.retire_rules();
        }
        advance(duration(time - self.now())).await;
        sleep(Duration::from_secs(2)).await;
    }

    /// Returns the running server.
    pub(super) fn server(&self) -> Rc<Server> {
        self.server.borrow().clone().expect("the server runs")
    }

    pub(super) fn set_server(&self, server: Option<Rc<Server>>) {
        self.server.replace(server);
        self.calm_since.set(self.now());
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.streams.borrow().keys().cloned().collect()
    }

    /// Returns a copy of a stream's model; `None` once the stream is known to be gone.
    pub(super) fn stream(&self, name: &str) -> Option<StreamModel> {
        Some(self.with_rules(self.streams.borrow().get(name)?))
    }

    fn with_rules(&self, stream: &StreamModel) -> StreamModel {
        let rules = self.rules.borrow().iter().map(|rules| rules.of(&stream.name)).collect();
        let may_drift = !self.steps.borrow().is_empty();
        StreamModel { rules, may_drift, ..stream.clone() }
    }

    pub(super) fn rules(&self) -> Rules {
        self.rules.borrow().last().cloned().unwrap_or_default()
    }

    pub(super) fn add_rules(&self, rules: Rules) {
        self.rules.borrow_mut().push(rules);
        self.calm_since.set(self.now());
    }

    /// Notes what the earlier rules may have removed, and forgets those rules. No request may be
    /// on its way.
    fn retire_rules(&self) {
        for mut stream in self.names().iter().filter_map(|name| self.stream(name)) {
            // A fork whose response was lost may exist already, under the rules for its own name.
            if let Some(Doubt { change: Change::Fork(fork), .. }) = &mut stream.doubt {
                fork.released = self.with_rules(fork).droppable(self.now());
            }
            self.store(stream.with_released(self.now()));
        }
        self.rules.replace(vec![self.rules()]);
    }

    /// Replaces a stream's model, or forgets it if the stream is certainly gone.
    pub(super) fn store(&self, stream: StreamModel) {
        let mut streams = self.streams.borrow_mut();
        if stream.exists || stream.doubt.is_some() {
            streams.insert(stream.name.clone(), stream);
        } else {
            self.receivers.forget(&stream.name);
            let doubt = streams.remove(&stream.name).and_then(|before| before.doubt);
            if let Some(Change::Fork(fork)) = doubt.map(|doubt| doubt.change) {
                // The fork may have been created before its source ended.
                let released = fork.tail;
                let requested = self.now();
                let fork = StreamModel { is_released: true, released, requested, ..*fork };
                streams.insert(fork.name.clone(), fork);
            }
        }
    }

    pub(super) fn begin(&self, trouble: Trouble) {
        self.note(format!("{trouble:?} begins"));
        self.receivers.allow_repeats();
        self.troubles.borrow_mut().push(trouble);
    }

    pub(super) fn end(&self, trouble: Trouble) {
        self.note(format!("{trouble:?} is over"));
        self.troubles.borrow_mut().retain(|other| *other != trouble);
        self.calm_since.set(self.now());
    }

    /// Returns the time since which the server has worked without trouble, if it does now.
    pub(super) fn calm_since(&self) -> Option<Millis> {
        self.troubles.borrow().is_empty().then(|| self.calm_since.get())
    }

    /// The error codes that the current troubles explain for a request.
    pub(super) fn excuses(&self, name: &str, access: Access) -> Vec<&'static str> {
        let is_quarantined = self.quarantined.borrow().as_deref() == Some(name);
        let troubles = self.troubles.borrow();
        troubles.iter().flat_map(|it| it.codes(access, is_quarantined)).copied().collect()
    }

    /// Adds a line with the time to the transcript, whose memory is not the server's.
    pub(super) fn note(&self, line: impl Display) {
        allocation_counter::opt_out(|| {
            let line = format!("{} {line}", time(self.now()));
            self.transcript.borrow_mut().push(line);
        });
    }

    pub(super) fn take_transcript(&self) -> Vec<String> {
        self.transcript.take()
    }

    /// Returns the last lines of the transcript that contain a text.
    pub(super) fn last_operations(&self, containing: &str) -> String {
        let transcript = self.transcript.borrow();
        let matching = transcript.iter().rev().filter(|line| line.contains(containing));
        let mut lines: Vec<&str> = matching.take(LAST_OPERATIONS).map(String::as_str).collect();
        lines.reverse();
        lines.join("\n")
    }

    /// Ends the run, because the server has broken a rule for this stream.
    pub(super) fn fail(&self, name: &str, reason: impl Display) -> ! {
        let operations = self.last_operations(&format!(" {name} "));
        panic!("{} {name}: {reason}\nits last operations:\n{operations}", time(self.now()))
    }
}

/// Converts milliseconds. A negative number is zero.
pub(super) fn duration(millis: Millis) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

/// Formats a time as the day of the run and the seconds of that day.
pub(super) fn time(at: Millis) -> String {
    let since = at - BEGINNING;
    format!("day {} {}.{:03}", since / DAY, since % DAY / SECOND, since % SECOND)
}
