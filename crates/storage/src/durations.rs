//! [`Durations`], a lock-free histogram of durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Serialize, Serializer};

/// Four buckets for each doubling, from 1 µs to 134 s. Longer durations count in the last bucket.
const BUCKETS: usize = 104;

/// Histogram of durations. Recording is one atomic addition.
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_storage::Durations;
///
/// let durations = Durations::default();
/// for millis in 1..=100 {
///     durations.record(Duration::from_millis(millis));
/// }
/// let median = durations.counts().quantile(0.5).expect("something was recorded");
/// assert!((50..63).contains(&median.as_millis()));
/// ```
#[derive(Debug)]
pub struct Durations([AtomicU64; BUCKETS]);

/// A snapshot of [`Durations`]. Serialized as pairs of an upper bound in microseconds and a count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurationCounts([u64; BUCKETS]);

impl Default for Durations {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; BUCKETS])
    }
}

impl Default for DurationCounts {
    fn default() -> Self {
        Self([0; BUCKETS])
    }
}

impl Durations {
    /// Records one duration.
    pub fn record(&self, duration: Duration) {
        self.0[bucket(duration)].fetch_add(1, Ordering::Relaxed);
    }

    /// Takes a snapshot of the counts.
    pub fn counts(&self) -> DurationCounts {
        DurationCounts(self.0.each_ref().map(|count| count.load(Ordering::Relaxed)))
    }
}

impl DurationCounts {
    /// The number of recorded durations.
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    pub(crate) fn plus(&self, other: &Self) -> Self {
        Self(std::array::from_fn(|bucket| self.0[bucket] + other.0[bucket]))
    }

    /// The counts since an earlier snapshot.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let mut counts = self.clone();
        for (count, before) in counts.0.iter_mut().zip(earlier.0) {
            *count = count.saturating_sub(before);
        }
        counts
    }

    /// The upper bound of the bucket that contains the quantile `share`: up to a quarter too long.
    /// `None` if nothing was recorded.
    #[expect(clippy::cast_precision_loss, reason = "a share of a count is none")]
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        let total = self.total() as f64;
        let mut passed = 0;
        self.buckets().find_map(|(bound, count)| {
            passed += count;
            (passed as f64 >= share * total).then_some(bound)
        })
    }

    /// The non-empty buckets in ascending order: upper bound and count.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        let counted = self.0.iter().enumerate().filter(|(_, count)| **count > 0);
        counted.map(|(bucket, count)| (bound(bucket), *count))
    }
}

impl Serialize for DurationCounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.buckets().map(|(bound, count)| (bound.as_micros(), count)))
    }
}

/// The bucket of a duration: the highest bit of its microseconds, and the two bits below.
fn bucket(duration: Duration) -> usize {
    let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
    if micros < 4 {
        return micros as usize;
    }
    let high = micros.ilog2();
    let below = (micros >> (high - 2)) & 3;
    ((high as usize - 1) * 4 + below as usize).min(BUCKETS - 1)
}

/// The upper bound of a bucket, where the next one begins.
fn bound(bucket: usize) -> Duration {
    let next = bucket as u64 + 1;
    Duration::from_micros(match next {
        0..4 => next,
        _ => (4 + next % 4) << (next / 4 - 1),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_holds_what_is_below_its_bound_and_not_below_the_one_before() {
        for micros in (0..5000).chain([1 << 20, (1 << 26) + 1, 100_000_000]) {
            let time = Duration::from_micros(micros);
            let at = bucket(time);
            assert!(time < bound(at), "{time:?}");
            assert!(at == 0 || time >= bound(at - 1), "{time:?}");
        }
        assert_eq!(bucket(Duration::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_are_of_what_came_since() {
        let durations = Durations::default();
        assert_eq!(durations.counts().quantile(0.5), None);
        durations.record(Duration::from_secs(1));
        let before = durations.counts();
        for _ in 0..9 {
            durations.record(Duration::from_micros(2));
        }
        durations.record(Duration::from_micros(8));
        let since = durations.counts().since(&before);
        assert_eq!(since.total(), 10);
        assert_eq!(since.quantile(0.5), Some(Duration::from_micros(3)));
        assert_eq!(since.quantile(0.99), Some(Duration::from_micros(10)));
    }
}
