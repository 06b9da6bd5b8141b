//! Generated histories of a machine. The test knows the true time, and checks the age of each
//! stream from both sides after every start.
//!
//! `STREAMKEEPER_CLOCK_HISTORIES` sets the number of histories.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId, StreamState};
use streamkeeper_protocol::{Batch, Timestamp};
use streamkeeper_testkit::rig;

use super::super::timeline::Timeline;
use super::{DAY, MAX_LEAD, MIN_STEP, Process, Steps};

const MINUTE: i64 = 60_000;
const YEAR: i64 = 365 * DAY;

/// Interval at which a server records its time.
const SEEN_INTERVAL: i64 = 10 * MINUTE;

/// The way in which one process follows another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Restart {
    /// The time since boot shows how long the server was down.
    Measured,
    /// After a reboot, the server knows only the last time that its predecessor has recorded.
    Reboot,
    /// A program without the server's file, or a restored copy.
    Blind,
}

#[derive(Debug, Clone, Copy)]
enum Change {
    None,
    By(i64),
    ToTrueTime,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    /// The process runs, or is suspended.
    Pass(i64),
    Create,
    Read(usize),
    Step(Change),
    Restart {
        how: Restart,
        downtime: i64,
        change: Change,
    },
}

/// The truth about one stored time.
#[derive(Debug, Clone, Copy)]
struct Moment {
    real: i64,
    stored: i64,
    /// The length of all steps since its process began.
    steps: i64,
    /// The steps forward that the manual admits to count as downtime.
    excused: i64,
    /// The real time of the next start.
    first_start: Option<i64>,
    /// The total time that no server has measured, around each later reboot that revealed a
    /// backward step of the clock. `None` after a restart at which the server knew nothing about
    /// the previous clock.
    unmeasured: Option<i64>,
    /// Whether each restart after the first one was measured.
    is_measured_later: bool,
    /// Whether a later clock has come close to the time, and whether that clock was wrong.
    is_reached: bool,
    is_ambiguous: bool,
}

struct Stream {
    state: StreamState,
    appended: Moment,
    used: Moment,
}

struct Machine {
    real: i64,
    /// The leads of the machine's clock and of the process's clock over the real time.
    machine_error: i64,
    own_error: i64,
    /// The length of all steps since the process began.
    stepped: i64,
    /// The length of all steps between processes that were too small to be noted.
    ignored: i64,
    process: Process,
    steps: Steps,
    streams: Vec<Stream>,
}

impl Machine {
    fn new(error: i64, is_shared: bool) -> Self {
        let real = 50 * YEAR;
        Self {
            real,
            machine_error: error,
            own_error: error,
            stepped: 0,
            ignored: 0,
            process: Process { began: real + error, is_shared },
            steps: Steps::default(),
            streams: Vec::new(),
        }
    }

    fn now(&self) -> i64 {
        self.real + self.own_error
    }

    fn moments(&mut self) -> impl Iterator<Item = &mut Moment> {
        self.streams.iter_mut().flat_map(|stream| [&mut stream.appended, &mut stream.used])
    }

    fn moment(&self) -> Moment {
        Moment {
            real: self.real,
            stored: self.now(),
            steps: self.stepped,
            excused: 0,
            first_start: None,
            unmeasured: Some(0),
            is_measured_later: true,
            is_reached: false,
            is_ambiguous: false,
        }
    }

    fn apply(&mut self, event: Event) {
        let at = Timestamp::from_millis(self.now());
        match event {
            Event::Pass(time) => self.real += time,
            Event::Create => {
                let id = StreamId::new(uuid::Uuid::nil());
                let config = StreamConfig::default();
                let batch = Batch::one("x".into());
                let record = Record::Created { id, config, origin: None, batch, closed: false, at };
                let mut state = None;
                StreamState::fold(&mut state, &record);
                let moment = self.moment();
                self.streams.push(Stream { state: state.unwrap(), appended: moment, used: moment });
            }
            Event::Read(choice) => {
                let moment = self.moment();
                let index = choice % self.streams.len().max(1);
                // In a cluster, a read is recorded only if its time is after the last stored use.
                let is_shared = self.process.is_shared;
                let is_recorded = |stream: &&mut Stream| !is_shared || stream.state.touched_at < at;
                if let Some(stream) = self.streams.get_mut(index).filter(is_recorded) {
                    stream.state.apply(&Record::Touched { at });
                    stream.used = moment;
                }
            }
            Event::Step(change) => _ = self.step(change),
            Event::Restart { how, downtime, change } => self.restart(how, downtime, change),
        }
        self.real += 3_001;
        self.steps.note(self.process, self.now(), self.machine_error - self.own_error);
        self.mark_reached();
    }

    fn step(&mut self, change: Change) -> i64 {
        let step = match change {
            Change::None => 0,
            Change::By(step) => step,
            Change::ToTrueTime => -self.machine_error,
        };
        self.machine_error += step;
        self.stepped += step.abs();
        self.moments().for_each(|moment| moment.steps += step.abs());
        step
    }

    fn mark_reached(&mut self) {
        let range = self.process.began..=self.now() + MAX_LEAD;
        let is_wrong = self.own_error != 0;
        for moment in self.moments().filter(|moment| moment.first_start.is_some()) {
            moment.is_reached |= moment.stored <= *range.end();
            moment.is_ambiguous |= is_wrong && range.contains(&moment.stored);
        }
    }

    fn restart(&mut self, how: Restart, downtime: i64, change: Change) {
        let how = if self.process.is_shared { Restart::Blind } else { how };
        let seen = self.now() - (self.now() - self.process.began) % SEEN_INTERVAL;
        let lag = self.machine_error - self.own_error;
        self.real += downtime;
        self.mark_reached();
        let step = self.step(change);
        // A process is identified by its start time. Avoid two equal start times, with which the
        // server keeps data longer.
        while self.steps.0.iter().any(|step| step.process == self.real + self.machine_error) {
            self.real += 1;
        }
        let now = self.real + self.machine_error;
        let previous = match how {
            Restart::Measured => Some(self.now()),
            Restart::Reboot => Some(seen).filter(|seen| seen - now >= MINUTE),
            Restart::Blind => None,
        };
        let unmeasured = previous.map(|time| self.now() - time);
        let previous = previous.map(|time| (self.process.began, time));
        let difference = (self.machine_error - self.own_error).abs();
        self.ignored += if difference < MIN_STEP { difference } else { 0 };
        self.own_error = self.machine_error;
        self.stepped = 0;
        self.process.began = now;
        let real = self.real;
        for moment in self.moments() {
            let is_measured = how == Restart::Measured;
            moment.excused += if previous.is_some() { 0 } else { (step + lag.min(0)).max(0) };
            moment.unmeasured = moment.unmeasured.zip(unmeasured).map(|(sum, more)| sum + more);
            moment.is_measured_later &= is_measured || moment.first_start.is_none();
            moment.first_start.get_or_insert(real);
        }
        self.steps = serde_json::from_value(serde_json::json!(self.steps)).unwrap();
        self.steps.start(self.process, previous);
        self.mark_reached();
        self.load_all();
    }

    /// Loads and checks every stream, as the scan at a start does.
    fn load_all(&mut self) {
        let now = self.now();
        let timeline = Timeline::new(&self.steps.before(self.process, now), self.process.is_shared);
        let mut found = None;
        for stream in &self.streams {
            let mut state = stream.state.clone();
            found = found.max(timeline.correct_state(&mut state, now));
            self.check(&stream.appended, state.appended_at.as_millis(), true);
            let touched = state.touched_at.as_millis();
            self.check_not_early(&stream.used, touched);
            // An append is a use too.
            if touched > state.appended_at.as_millis() {
                self.check(&stream.used, touched, false);
            }
        }
        if let Some(latest) = found.filter(|_| !self.process.is_shared) {
            self.steps.find(latest, now);
            let real = Some(self.real);
            self.moments().for_each(|it| it.is_measured_later &= it.first_start == real);
        }
    }

    fn check_not_early(&self, moment: &Moment, counted: i64) {
        let early = (self.now() - counted) - (self.real - moment.real);
        assert!(
            early <= moment.excused + MIN_STEP,
            "{early} ms too old: {moment:?} {:?}",
            self.steps
        );
    }

    fn check(&self, moment: &Moment, counted: i64, is_append: bool) {
        self.check_not_early(moment, counted);
        let steps = &self.steps;
        let age = self.now() - counted;
        let late = self.real - moment.real - age;
        // A node's step applies for a lease, and its size may be up to date for less.
        let tolerance = if self.process.is_shared { 2 * MINUTE } else { MIN_STEP };
        assert!(late <= moment.steps + tolerance, "{late} ms too young: {moment:?} {steps:?}");
        if self.process.is_shared {
            return;
        }
        assert!(age >= -MIN_STEP, "in the future: {moment:?} {steps:?}");
        if is_append && moment.is_measured_later && !moment.is_reached {
            let least_age = self.real - moment.first_start.unwrap() - self.ignored;
            assert!(age >= least_age, "later than its first start: {moment:?} {steps:?}");
        }
        let are_clocks_right = moment.stored == moment.real && self.own_error == 0;
        if let Some(unmeasured) = moment.unmeasured
            && is_append
            && are_clocks_right
            && !moment.is_ambiguous
        {
            let moved = counted - moment.stored;
            assert!(
                (0..=unmeasured + self.ignored).contains(&moved),
                "a right time has moved by {moved} ms: {moment:?} {steps:?}"
            );
        }
    }
}

fn span(rng: &mut StdRng) -> i64 {
    let unit = [5_000, MINUTE, 60 * MINUTE, DAY, 40 * DAY][rng.random_range(0..5)];
    rng.random_range(unit..10 * unit)
}

fn change(rng: &mut StdRng) -> Change {
    match rng.random_range(0..3) {
        0 => Change::By(span(rng)),
        1 => Change::By(-span(rng)),
        _ => Change::ToTrueTime,
    }
}

fn event(rng: &mut StdRng) -> Event {
    match rng.random_range(0..9) {
        0 | 1 => Event::Pass(span(rng)),
        2 | 3 => Event::Create,
        4 => Event::Read(rng.random_range(0..100)),
        5 => Event::Step(change(rng)),
        _ => Event::Restart {
            how: match rng.random_range(0..6) {
                0 => Restart::Reboot,
                1 => Restart::Blind,
                _ => Restart::Measured,
            },
            downtime: if rng.random() { span(rng) } else { 0 },
            change: if rng.random_ratio(1, 3) { change(rng) } else { Change::None },
        },
    }
}

#[test]
fn data_seems_neither_older_nor_much_younger_than_it_is() {
    for seed in rig::seeds("STREAMKEEPER_CLOCK_HISTORIES", 5_000) {
        let mut rng = StdRng::seed_from_u64(seed);
        let error = [0, span(&mut rng), -span(&mut rng)][rng.random_range(0..3)];
        let is_shared = rng.random_ratio(1, 5);
        let events: Vec<Event> = (0..rng.random_range(3..40)).map(|_| event(&mut rng)).collect();
        let run = || {
            let mut machine = Machine::new(error, is_shared);
            events.iter().for_each(|event| machine.apply(*event));
        };
        let is_right = std::panic::catch_unwind(run).is_ok();
        assert!(is_right, "seed {seed}: error {error}, shared: {is_shared}, {events:?}");
    }
}

#[test]
fn an_old_step_stays_apart_from_later_data_however_many_steps_follow() {
    let restart = |change| Event::Restart { how: Restart::Measured, downtime: 0, change };
    let mut machine = Machine::new(-YEAR, false);
    for event in [Event::Create, restart(Change::ToTrueTime), Event::Create] {
        machine.apply(event);
    }
    for round in 0..500 {
        machine.apply(Event::Pass(DAY));
        machine.apply(restart(Change::By(if round % 3 == 0 { -4_000 } else { 3_000 })));
    }
    assert!(machine.steps.0.len() <= super::MAX_STEPS);
}

#[test]
fn a_write_just_before_a_reboot_with_a_wrong_clock_does_not_restart_all_ages() {
    let mut machine = Machine::new(0, false);
    for event in [
        Event::Create,
        Event::Pass(20 * DAY + 9 * MINUTE),
        Event::Create,
        Event::Restart { how: Restart::Reboot, downtime: MINUTE, change: Change::By(-YEAR) },
        Event::Step(Change::ToTrueTime),
        Event::Restart { how: Restart::Measured, downtime: 0, change: Change::None },
    ] {
        machine.apply(event);
    }
    assert!(!machine.streams[0].appended.is_ambiguous, "its age was not checked");
}
