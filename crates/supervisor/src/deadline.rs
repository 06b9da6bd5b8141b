//! Deadlines that cannot overflow.

use std::time::Duration;

use tokio::time::Instant;

/// Returns the end of a wait. Capped at 366 days, because adding `Duration::MAX` overflows.
pub(crate) fn deadline_after(wait: Duration) -> Instant {
    Instant::now() + wait.min(Duration::from_secs(366 * 24 * 60 * 60))
}
