//! The metrics of the last 15 minutes, in memory.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use streamkeeper::Timestamp;
use streamkeeper::storage::DurationCounts;

use super::Counters;

/// The time between two points of a chart.
pub(super) const STEP: Duration = Duration::from_secs(5);

/// The number of points in a chart: 15 minutes.
pub(super) const POINTS: usize = 180;

/// Past samples. They take 12 KiB, regardless of load.
#[derive(Debug, Default)]
pub(super) struct History(Mutex<Noted>);

#[derive(Debug, Default)]
struct Noted {
    last: Option<(Timestamp, Counters)>,
    points: VecDeque<Point>,
}

/// The metrics of one step.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Point {
    /// Requests per second, like the next three fields.
    pub(super) writes: f64,
    pub(super) reads: f64,
    pub(super) live_reads: f64,
    pub(super) failures: f64,
    pub(super) write_times: Times,
    pub(super) read_times: Times,
}

/// Durations of requests in milliseconds; zero if there were none.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Times {
    pub(super) median: f64,
    /// The 99th percentile.
    pub(super) p99: f64,
}

impl History {
    /// Records the counters, unless the last sample is younger than a step.
    pub(super) fn note(&self, now: Timestamp, counters: impl FnOnce() -> Counters) {
        let mut noted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A clock that was set back must not stop the charts.
        let is_early = |last: &(Timestamp, _)| last.0 <= now && now.since(last.0) < STEP;
        if noted.last.as_ref().is_some_and(is_early) {
            return;
        }
        let counters = counters();
        if let Some((from, before)) = noted.last.replace((now, counters.clone())) {
            let seconds = now.since(from).as_secs_f64().max(1.0);
            noted.points.push_back(Point::between(&before, &counters, seconds));
        }
        if noted.points.len() > POINTS {
            noted.points.pop_front();
        }
    }

    /// Returns the points, oldest first.
    pub(super) fn points(&self) -> Vec<Point> {
        let noted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        noted.points.iter().copied().collect()
    }
}

impl Point {
    fn between(before: &Counters, after: &Counters, seconds: f64) -> Self {
        let writes = after.writes.since(&before.writes);
        let reads = after.reads.since(&before.reads);
        let rate = |before: u64, after: u64| per(after.saturating_sub(before), seconds);
        Self {
            writes: per(writes.total(), seconds),
            reads: per(reads.total(), seconds),
            live_reads: rate(before.live_reads, after.live_reads),
            failures: rate(before.failures, after.failures),
            write_times: Times::of(&writes),
            read_times: Times::of(&reads),
        }
    }
}

impl Times {
    fn of(counts: &DurationCounts) -> Self {
        let millis = |share| counts.quantile(share).unwrap_or_default().as_secs_f64() * 1000.0;
        Self { median: millis(0.5), p99: millis(0.99) }
    }
}

#[expect(clippy::cast_precision_loss, reason = "three digits are shown")]
fn per(count: u64, seconds: f64) -> f64 {
    count as f64 / seconds
}

#[cfg(test)]
mod tests {
    use super::*;
    use streamkeeper::storage::Durations;

    #[test]
    fn rates_are_a_second_and_the_past_is_bounded() {
        let history = History::default();
        let writes = Durations::default();
        for second in 0..2000 {
            for _ in 0..3 {
                writes.record(Duration::from_millis(2));
            }
            history.note(Timestamp::from_millis(second * 1000), || Counters {
                writes: writes.counts(),
                ..Counters::default()
            });
        }
        let points = history.points();
        assert_eq!(points.len(), POINTS);
        for point in points {
            assert_eq!((point.writes, point.reads), (3.0, 0.0));
            assert!((2.0..2.5).contains(&point.write_times.p99), "{point:?}");
            assert_eq!(point.read_times.median, 0.0);
        }
    }

    #[test]
    fn a_clock_that_is_set_back_stops_nothing() {
        let history = History::default();
        for second in [100, 50, 55] {
            history.note(Timestamp::from_millis(second * 1000), Counters::default);
        }
        assert_eq!(history.points().len(), 2);
    }
}
