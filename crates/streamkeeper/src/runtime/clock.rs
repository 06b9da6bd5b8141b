//! The clock interface. Only this module reads the system clock.

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use streamkeeper_protocol::Timestamp;

use crate::platform::since_boot;

/// A source of the current time. Tests and simulations provide their own.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time.
    fn now(&self) -> Timestamp;

    /// The lead of the machine's clock over this one, in milliseconds. Negative if it is behind.
    fn lag_millis(&self) -> i64 {
        0
    }

    /// The earliest time that this clock can have shown when the true time was `time`, provided
    /// that the machine's clock is right now. Use it to compare a client's time with stored ones.
    fn earliest_reading(&self, time: Timestamp) -> Timestamp {
        time
    }

    /// The time for which the machine was suspended since this clock was created, in milliseconds.
    /// This clock includes that time, but timers do not.
    fn suspended_millis(&self) -> i64 {
        0
    }
}

/// The system clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "the only access to the system clock")]
    fn now(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp::from_millis(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }
}

/// Whether tokio's time is that of the machine: no test has paused or advanced it.
#[expect(clippy::disallowed_methods, reason = "it compares the two monotonic clocks")]
pub(super) fn is_time_real() -> bool {
    let before = Instant::now();
    let measured = tokio::time::Instant::now().into_std();
    (before..=Instant::now()).contains(&measured)
}

/// The lead of the time since boot over the monotonic clock, in milliseconds. It grows while the
/// machine is suspended. `None` if it is unknown, or the thread was interrupted at each attempt.
#[expect(clippy::disallowed_methods, reason = "it compares the machine's own clocks")]
pub(super) fn boot_lead() -> Option<i64> {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    (0..3).find_map(|_| {
        let measured = ORIGIN.elapsed();
        let since_boot = since_boot()?;
        let is_exact = ORIGIN.elapsed().saturating_sub(measured) < Duration::from_millis(10);
        is_exact.then(|| millis(since_boot) - millis(measured))
    })
}

pub(super) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
