//! A clock that does not jump: while the process runs, it follows measured time, not changes of the
//! system clock.
//!
//! Leases, TTLs and retention ages are differences of times, so changing the system clock must
//! neither end nor extend them. The steady clock starts at the system time and advances with the
//! monotonic clock. If the system time then differs, the steady clock approaches it slowly: the
//! error of a time span is never more than [`MAX_DRIFT`]. Jumps are logged. `steps.rs`
//! explains how the next process continues.
//!
//! System sleep does not count as a jump. The time has really passed, but the monotonic clock does
//! not include it. The steady clock adds it at once, so that deadlines fire on time.
//!
//! A test may pause tokio's time. The system time is then unrelated to the measured time, so the
//! default clock ignores it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use streamkeeper_protocol::Timestamp;
use tokio::time::Instant;

use super::clock::{Clock, SystemClock, boot_lead, is_time_real, millis};

/// Maximum relative error of a time span while the steady clock approaches the system time.
pub const MAX_DRIFT: f64 = 1.0 / DRIFT_DIVISOR as f64;

const DRIFT_DIVISOR: i64 = 20;

/// Interval between reads of the system clock, in milliseconds.
const LOOK_INTERVAL: i64 = 100;

/// Smallest change of the difference between the two clocks that counts as a jump, in milliseconds.
const JUMP: i64 = 1_000;

/// Returns a time in milliseconds that grows only while the machine is suspended.
type BootLead = fn() -> Option<i64>;

/// Smallest change of that time that counts. Shorter suspensions add up to it.
const MIN_SUSPENSION: i64 = 100;

/// A clock that follows another one without its jumps.
pub struct SteadyClock {
    boot_lead: BootLead,
    /// The part of that lead that is accounted for.
    counted_lead: AtomicI64,
    /// Length of all suspensions so far, in milliseconds.
    suspended: AtomicI64,
    wall: Arc<dyn Clock>,
    /// Whether `wall` is the system clock, which continues while tokio's time is paused.
    is_wall_real: bool,
    begin: Instant,
    /// Offset that is added to the milliseconds since the start.
    base: AtomicI64,
    /// Time of the last read of the system clock, in milliseconds since the start.
    looked_at: AtomicI64,
    /// Lead of the system clock over this clock at that time, in milliseconds.
    ahead: AtomicI64,
    /// Milliseconds by which this clock has caught up after jumps, and its time when it last did.
    caught_up: AtomicI64,
    caught_up_at: AtomicI64,
    /// The time of `wall` at the last read, and whether it has ever gone back.
    last_wall: AtomicI64,
    went_back: AtomicBool,
}

impl SteadyClock {
    /// Creates a clock that starts at the time of `wall`.
    pub fn new(wall: impl Clock) -> Self {
        Self::with(wall, boot_lead)
    }

    fn with(wall: impl Clock, boot_lead: BootLead) -> Self {
        let now = wall.now().as_millis();
        Self {
            boot_lead,
            counted_lead: AtomicI64::new(boot_lead().unwrap_or(i64::MAX)),
            suspended: AtomicI64::new(0),
            wall: Arc::new(wall),
            is_wall_real: false,
            begin: Instant::now(),
            base: AtomicI64::new(now),
            looked_at: AtomicI64::new(0),
            ahead: AtomicI64::new(0),
            caught_up: AtomicI64::new(0),
            caught_up_at: AtomicI64::new(now),
            last_wall: AtomicI64::new(now),
            went_back: AtomicBool::new(false),
        }
    }

    /// Adds the time for which the machine was suspended since the last call.
    fn add_suspension(&self) {
        let Some(lead) = (self.boot_lead)() else { return };
        let slept = lead.saturating_sub(self.counted_lead.load(Ordering::Relaxed));
        if slept.saturating_abs() < MIN_SUSPENSION {
            return;
        }
        self.counted_lead.store(lead, Ordering::Relaxed);
        if slept > 0 {
            self.base.fetch_add(slept, Ordering::Relaxed);
            self.suspended.fetch_add(slept, Ordering::Relaxed);
            tracing::info!(slept_millis = slept, "the machine was asleep");
        }
    }

    /// Moves this clock towards the system time.
    fn follow(&self, elapsed: i64) {
        let last = self.looked_at.load(Ordering::Relaxed);
        let since = elapsed - last;
        if since < LOOK_INTERVAL {
            return;
        }
        let mine =
            self.looked_at.compare_exchange(last, elapsed, Ordering::AcqRel, Ordering::Relaxed);
        if mine.is_err() || (self.is_wall_real && !is_time_real()) {
            return;
        }
        self.add_suspension();
        let most = since / DRIFT_DIVISOR;
        let time = elapsed.saturating_add(self.base.load(Ordering::Relaxed));
        let wall = self.wall.now().as_millis();
        if wall < self.last_wall.swap(wall, Ordering::Relaxed) {
            self.went_back.store(true, Ordering::Relaxed);
        }
        let ahead = wall.saturating_sub(time);
        let before = self.ahead.load(Ordering::Relaxed);
        if ahead.abs_diff(before) >= JUMP.unsigned_abs() + most.unsigned_abs() {
            let jump_millis = ahead.saturating_sub(before);
            tracing::warn!(
                jump_millis,
                ahead_millis = ahead,
                "system clock jumped; leases and ages are unaffected, timestamps adjust slowly"
            );
            metrics::counter!("streamkeeper_clock_jumps_total").increment(1);
        }
        let step = ahead.clamp(-most, most);
        if ahead >= JUMP {
            self.caught_up.fetch_add(step, Ordering::Relaxed);
            self.caught_up_at.store(time.saturating_add(step), Ordering::Relaxed);
        }
        self.base.fetch_add(step, Ordering::Relaxed);
        self.ahead.store(ahead - step, Ordering::Relaxed);
    }
}

impl Default for SteadyClock {
    /// Follows the system clock. If tokio's time is paused, follows only that, exactly.
    fn default() -> Self {
        Self { is_wall_real: true, ..Self::new(SystemClock) }
    }
}

impl Clock for SteadyClock {
    fn now(&self) -> Timestamp {
        let elapsed = millis(self.begin.elapsed());
        self.follow(elapsed);
        Timestamp::from_millis(elapsed.saturating_add(self.base.load(Ordering::Relaxed)))
    }

    fn lag_millis(&self) -> i64 {
        // A test's clock that stands still falls behind too, but it has made no step.
        let may_be_behind = self.is_wall_real || self.went_back.load(Ordering::Relaxed);
        self.ahead.load(Ordering::Relaxed).max(if may_be_behind { i64::MIN } else { 0 })
    }

    fn earliest_reading(&self, time: Timestamp) -> Timestamp {
        // The clock notices a jump only when it is read.
        self.now();
        let lag = self.lag_millis();
        let reading = time.as_millis().saturating_sub(if lag < JUMP { 0 } else { lag });
        // The lag was greater at that time, by as much as the clock has caught up since.
        let since = self.caught_up_at.load(Ordering::Relaxed).saturating_sub(reading);
        let caught_up = (since / DRIFT_DIVISOR).clamp(0, self.caught_up.load(Ordering::Relaxed));
        Timestamp::from_millis(reading.saturating_sub(caught_up))
    }

    fn suspended_millis(&self) -> i64 {
        self.suspended.load(Ordering::Relaxed)
    }
}

impl std::fmt::Debug for SteadyClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SteadyClock").field("ahead", &self.ahead).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use super::*;

    #[derive(Clone, Default)]
    struct Wall(Arc<AtomicI64>, Option<Instant>);

    impl Clock for Wall {
        fn now(&self) -> Timestamp {
            let passed = self.1.map_or(0, |since| millis(since.elapsed()));
            Timestamp::from_millis(self.0.load(Ordering::SeqCst) + passed)
        }
    }

    const HOUR: i64 = 60 * 60 * 1000;

    async fn after_a_jump(jump: i64, seconds: u64) -> i64 {
        let wall = Wall(Arc::new(AtomicI64::new(1_000_000_000)), Some(Instant::now()));
        let clock = SteadyClock::new(wall.clone());
        tokio::time::sleep(Duration::from_secs(10)).await;
        let before = clock.now().as_millis();
        assert_eq!(before, 1_000_010_000);
        wall.0.fetch_add(jump, Ordering::SeqCst);
        for _ in 0..seconds {
            tokio::time::sleep(Duration::from_secs(1)).await;
            clock.now();
        }
        clock.now().as_millis() - before
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_changes_a_span_by_no_more_than_a_twentieth() {
        for jump in [-24 * HOUR, -HOUR, HOUR, 365 * 24 * HOUR] {
            let passed = after_a_jump(jump, 60).await;
            assert!((57_000..=63_000).contains(&passed), "{jump}: {passed}");
        }
        assert_eq!(after_a_jump(0, 60).await, 60_000);
    }

    #[tokio::test(start_paused = true)]
    async fn every_suspension_counts_whatever_came_before_it() {
        thread_local!(static LEAD: Cell<i64> = const { Cell::new(500) });
        let wall = Wall(Arc::new(AtomicI64::new(1_000_000_000)), Some(Instant::now()));
        let clock = SteadyClock::with(wall.clone(), || Some(LEAD.get()));
        for slept in [3_000, 30_000, HOUR, 700, 9_000].into_iter().chain([30; 200]) {
            LEAD.set(LEAD.get() + slept);
            wall.0.fetch_add(slept, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(100)).await;
            let error = clock.now().as_millis() - wall.now().as_millis();
            assert!(error.abs() <= MIN_SUSPENSION, "{error} after {slept}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_machines_time_is_reached_in_the_end() {
        // Correcting one hour at a rate of a twentieth takes twenty hours.
        assert_eq!(after_a_jump(HOUR, 21 * 3600).await, 22 * HOUR);
        assert_eq!(after_a_jump(-HOUR, 21 * 3600).await, 20 * HOUR);
    }

    #[tokio::test(start_paused = true)]
    async fn time_never_goes_back() {
        let wall = Wall(Arc::new(AtomicI64::new(HOUR)), None);
        let clock = SteadyClock::new(wall.clone());
        let mut last = clock.now();
        for step in 0..1000 {
            wall.0.store(if step % 2 == 0 { 0 } else { 10 * HOUR }, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(step % 300)).await;
            let now = clock.now();
            assert!(now >= last);
            last = now;
        }
    }
}
