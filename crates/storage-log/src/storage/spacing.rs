//! Spaces out the syncs of a steady flow of commits.
//!
//! Many independent writers keep a fast disk busy with syncs of one or two commits each, and these
//! syncs take a fifth of the processor. A short pause between them lets more commits share one.
//! Writers that wait for each other's outcomes send nothing in such a pause, and would only lose
//! time. So pauses continue only while commits keep arriving until their end.

use std::time::Duration;

/// Time from the start of one batch to that of the next.
const INTERVAL: Duration = Duration::from_millis(1);

/// Number of commits for which a sync is cheap enough.
const ENOUGH_COMMITS: usize = 24;

/// Maximum number of batches between two pauses that bring nothing.
const MAX_SKIPPED: u32 = 512;

/// Decides whether the commit thread pauses before its next batch.
#[derive(Debug, Default)]
pub(super) struct Spacing {
    /// Whether commits still arrived in the second half of the last pause.
    is_steady: bool,
    /// Number of batches without a pause after the last one that brought nothing.
    skipped: u32,
    /// Number of those batches that are left.
    left: u32,
}

impl Spacing {
    /// Returns the pause after a batch that took the time `spent`, while others are `waiting`.
    pub(super) fn pause(
        &mut self,
        batch: usize,
        spent: Duration,
        waiting: usize,
    ) -> Option<Duration> {
        self.left = self.left.saturating_sub(1);
        let is_due = self.left == 0 && (self.is_steady || waiting > 0);
        INTERVAL.checked_sub(spent).filter(|_| is_due && batch.max(waiting) < ENOUGH_COMMITS)
    }

    /// Notes whether commits arrived in the second half of a pause.
    pub(super) fn paused(&mut self, is_steady: bool) {
        self.is_steady = is_steady;
        self.skipped =
            if is_steady { self.skipped / 2 } else { MAX_SKIPPED.min(4 * self.skipped + 1) };
        self.left = if is_steady { 0 } else { self.skipped };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_micros(200);

    /// The number of pauses in 10,000 batches.
    fn pauses(batch: usize, spent: Duration, waiting: usize, is_steady: bool) -> usize {
        let mut spacing = Spacing::default();
        let mut pauses = || spacing.pause(batch, spent, waiting).map(|_| spacing.paused(is_steady));
        (0..10_000).filter_map(|_| pauses()).count()
    }

    #[test]
    fn only_a_steady_flow_of_small_batches_on_a_fast_disk_is_spaced_out() {
        assert_eq!(Spacing::default().pause(2, SYNC, 1), Some(INTERVAL - SYNC));
        assert_eq!(pauses(2, SYNC, 1, true), 10_000);
        assert_eq!(pauses(1, SYNC, 0, false), 0, "a lone writer");
        assert_eq!(pauses(64, SYNC, 1, true), 0, "large batches");
        assert_eq!(pauses(2, 2 * INTERVAL, 1, true), 0, "a slow disk");
        assert!(pauses(2, SYNC, 2, false) < 30, "writers that wait for their outcomes");
    }
}
