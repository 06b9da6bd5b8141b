//! The rule with simulated arrivals, compared with a commit thread that never pauses.

mod commit_thread;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const FAST: Duration = Duration::from_micros(200);
const SLOW: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(8)];
/// Time from an outcome to the next commit of a writer on the same machine.
const NEAR: Duration = Duration::from_micros(200);
const FAR: Duration = Duration::from_millis(20);
/// Processor time for one outcome and the next request.
const COST: Duration = Duration::from_micros(30);
const SECONDS: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Writer {
    /// Sends its next commit this long after an outcome.
    Waiting(Duration),
    /// Sends a commit regardless of outcomes.
    Paced,
}

/// A commit thread and its writers, in simulated time.
#[derive(Default)]
struct Simulation {
    /// `None` never pauses.
    spacing: Option<Spacing>,
    /// Bytes of each commit. The disk takes [`NANOS_PER_BYTE`] for each.
    size: u64,
    now: Duration,
    /// The time until which the processor is busy with outcomes and requests.
    busy_until: Duration,
    /// The commits that are waiting or will arrive, with their times.
    arrivals: BinaryHeap<Reverse<(Duration, Writer)>>,
    /// The end of the last sync, and the arrival of its last writer.
    returning: (Duration, Duration),
    /// The time from each commit to its outcome.
    delays: Vec<(Duration, Writer)>,
    pauses: Vec<Duration>,
}

impl Simulation {
    fn new(writers: usize) -> Self {
        let mut simulation = Self { spacing: Some(Spacing::default()), ..Self::default() };
        simulation.add_waiting(writers, NEAR);
        simulation
    }

    fn add_waiting(&mut self, writers: usize, distance: Duration) {
        for index in 0..writers as u32 {
            let start = self.now + distance * index / writers as u32;
            self.arrivals.push(Reverse((start, Writer::Waiting(distance))));
        }
    }

    /// Adds commits at even or at random intervals.
    fn add_paced(&mut self, rate: u32, is_random: bool) {
        let mut random = StdRng::seed_from_u64(rate.into());
        let mut time = Duration::ZERO;
        while time < SECONDS {
            let factor = if is_random { -random.random::<f64>().ln() } else { 1.0 };
            time += Duration::from_secs_f64(factor / f64::from(rate));
            self.arrivals.push(Reverse((self.now + time, Writer::Paced)));
        }
    }

    /// Runs for [`SECONDS`]. Returns the number of commits.
    fn run(&mut self, sync: Duration) -> f64 {
        let end = self.now + SECONDS;
        self.delays.clear();
        self.pauses.clear();
        while self.now < end && !self.arrivals.is_empty() {
            self.write_batch(sync);
        }
        self.delays.len() as f64
    }

    fn write_batch(&mut self, sync: Duration) {
        self.now = self.now.max(self.arrivals.peek().unwrap().0.0);
        let batch = self.take_until(self.now);
        let commits = batch.len();
        let bytes = self.size * commits as u64;
        let spent = sync + Duration::from_nanos(bytes * NANOS_PER_BYTE);
        self.now += spent;
        let waiting = self.count_until(self.now);
        let (synced_at, returned_at) = self.returning;
        let returned_in = (returned_at <= self.now).then(|| returned_at - synced_at);
        for (time, writer) in batch {
            self.delays.push((self.now - time, writer));
            if let Writer::Waiting(distance) = writer {
                self.busy_until = self.busy_until.max(self.now) + COST;
                self.arrivals.push(Reverse((self.busy_until + distance, writer)));
            }
        }
        self.returning = (self.now, self.arrival_of(waiting + commits));
        self.pause(Synced { commits, bytes, spent, waiting, returned_in });
    }

    fn pause(&mut self, synced: Synced) {
        let Some(mut spacing) = self.spacing.take() else { return };
        let pause = spacing.pause(synced).map(|pause| match pause {
            Pause::ForWriters(time) => time.min(self.returning.1 - self.now),
            Pause::Fixed(time) => {
                let early = self.count_until(self.now + time / 2);
                spacing.paused(self.count_until(self.now + time) > early);
                time
            }
        });
        self.now += pause.unwrap_or_default();
        self.pauses.extend(pause);
        self.spacing = Some(spacing);
    }

    fn take_until(&mut self, time: Duration) -> Vec<(Duration, Writer)> {
        let mut taken = Vec::new();
        while self.arrivals.peek().is_some_and(|first| first.0.0 <= time) {
            taken.push(self.arrivals.pop().unwrap().0);
        }
        taken
    }

    fn count_until(&mut self, time: Duration) -> usize {
        let taken = self.take_until(time);
        self.arrivals.extend(taken.iter().copied().map(Reverse));
        taken.len()
    }

    /// The time at which this number of commits will have arrived.
    fn arrival_of(&mut self, count: usize) -> Duration {
        let taken: Vec<_> = (0..count).map_while(|_| self.arrivals.pop()).collect();
        let time = taken.get(count - 1).map_or(Duration::MAX, |last| last.0.0);
        self.arrivals.extend(taken);
        time
    }

    /// A percentile of the delays of the paced writers, or else of all writers.
    fn delay(&self, percentile: usize) -> Duration {
        let kind = self.delays.iter().map(|(_, writer)| writer).max();
        let of_kind = self.delays.iter().filter(|(_, writer)| Some(writer) == kind);
        let mut delays: Vec<Duration> = of_kind.map(|(delay, _)| *delay).collect();
        delays.sort_unstable();
        delays[delays.len() * percentile / 100]
    }
}

/// The number of commits, the median delay and the p99, each relative to a thread without pauses.
fn ratios(sync: Duration, prepare: impl Fn(&mut Simulation)) -> [f64; 3] {
    let [with, without] = [Some(Spacing::default()), None].map(|spacing| {
        let mut simulation = Simulation { spacing, ..Simulation::default() };
        prepare(&mut simulation);
        let commits = simulation.run(sync);
        [commits, simulation.delay(50).as_secs_f64(), simulation.delay(99).as_secs_f64()]
    });
    [0, 1, 2].map(|index| with[index] / without[index])
}

#[test]
fn on_a_slow_disk_waiting_writers_share_one_sync() {
    for (sync, most) in SLOW.into_iter().zip([16, 64]) {
        for writers in (2..=most).step_by(most / 8) {
            let [rate, ..] = ratios(sync, |simulation| simulation.add_waiting(writers, NEAR));
            assert!(rate > 1.4, "{writers} writers, {sync:?}: {rate}");
        }
    }
}

#[test]
fn waiting_writers_never_lose() {
    // On a fast disk, more writers form a steady flow. Its pauses pay by saving processor time,
    // which syncs do not take in this simulation.
    for (sync, most) in [(FAST, 16), (INTERVAL, 256), (SLOW[0], 256), (SLOW[1], 256)] {
        for writers in [1, 2, 4, 16, 32, 48, 64, 128, 192, 256].into_iter().filter(|n| *n <= most) {
            for size in [100, 64 << 10] {
                let [rate, ..] = ratios(sync, |simulation| {
                    simulation.size = size;
                    simulation.add_waiting(writers, NEAR);
                });
                assert!(rate > 0.95, "{writers} writers of {size} bytes, {sync:?}: {rate}");
            }
        }
    }
}

#[test]
fn on_a_slow_disk_paced_and_distant_writers_are_not_delayed() {
    for sync in SLOW {
        for rate in [30, 100, 250, 500, 1000, 4000] {
            for is_random in [false, true] {
                let [_, p50, p99] = ratios(sync, |paced| paced.add_paced(rate, is_random));
                assert!(p50.max(p99) < 1.02, "{rate} a second, {sync:?}: {p50}, {p99}");
            }
        }
        for writers in [1, 2, 4, 16, 64, 256] {
            let [_, p50, p99] = ratios(sync, |distant| distant.add_waiting(writers, FAR));
            assert!(p50.max(p99) < 1.1, "{writers} distant writers, {sync:?}: {p50}, {p99}");
        }
    }
}

#[test]
fn in_a_mix_waiting_writers_lose_nothing_and_paced_ones_little() {
    for sync in SLOW {
        for writers in [1, 4, 16] {
            for paced in [10, 50, 200, 1000] {
                let [rate, p50, p99] = ratios(sync, |simulation| {
                    simulation.add_waiting(writers, NEAR);
                    simulation.add_paced(paced, true);
                });
                let case = format!("{writers} writers, {paced} a second, {sync:?}");
                assert!(rate > 0.95, "{case}: {rate}");
                // A paced commit that just misses a sync also waits for the pause after it.
                assert!(p50.max(p99) < 1.3, "{case}: {p50}, {p99}");
            }
        }
    }
}

#[test]
fn a_writer_that_leaves_is_missed_once() {
    let mut simulation = Simulation::new(4);
    simulation.run(SLOW[1]);
    simulation.arrivals.pop();
    simulation.arrivals.push(Reverse((simulation.now, Writer::Paced)));
    simulation.run(SLOW[1]);
    let long = simulation.pauses.iter().filter(|pause| **pause > 2 * NEAR);
    assert_eq!(long.count(), 1);
}

#[test]
fn waits_that_bring_nothing_soon_stop_and_soon_begin_again() {
    let mut simulation = Simulation::new(4);
    let commits = simulation.run(SLOW[1]);
    simulation.arrivals.clear();
    simulation.add_paced(1000, false);
    simulation.run(SLOW[1]);
    assert!((1..=4).contains(&simulation.pauses.len()), "{:?}", simulation.pauses);
    simulation.add_waiting(4, NEAR);
    assert!(simulation.run(SLOW[1]) > 0.99 * commits);
}

#[test]
fn a_stalled_sync_causes_no_long_pause() {
    let mut simulation = Simulation::new(4);
    simulation.run(SLOW[0]);
    simulation.arrivals.push(Reverse((simulation.now, Writer::Paced)));
    simulation.write_batch(Duration::from_secs(5));
    assert!(simulation.pauses.last().is_some_and(|pause| *pause < SLOW[0] / 2));

    let mut stalling = Simulation::new(0);
    stalling.add_waiting(4, Duration::from_secs(1));
    (0..100).for_each(|_| stalling.write_batch(Duration::from_secs(5)));
    assert!(stalling.pauses.iter().all(|pause| *pause <= MAX_WAIT), "{:?}", stalling.pauses);
}

#[test]
fn only_a_steady_flow_of_small_batches_on_a_fast_disk_is_spaced_out() {
    let batches = |sync, rate| {
        let mut simulation = Simulation::new(0);
        simulation.add_paced(rate, false);
        simulation.run(sync);
        simulation.pauses.len() as u32
    };
    assert!(batches(FAST, 8000) > SECONDS.div_duration_f32(INTERVAL) as u32 - 10);
    assert_eq!(batches(FAST, 1000), 0, "each commit finds the disk idle");
    assert_eq!(batches(4 * FAST, 40_000), 0, "large batches");
    assert_eq!(batches(SLOW[0], 8000), 0, "a slow disk");
    let mut lone = Simulation::new(1);
    lone.run(FAST);
    assert_eq!(lone.pauses.len(), 0, "a lone writer");
}
