//! The retry policy: exponential delays with full jitter, and a time limit.

use std::time::Duration;

use crate::InvalidOption;
use crate::random::Random;

/// A policy for retries of failed requests.
///
/// The delay before retry `n` is random between zero and `initial_delay * multiplier^n`, at most
/// `max_delay`. If the server sends `Retry-After`, the delay is at least that long. Only network
/// errors, 5xx and 429 are retried, and only if repeating the request is safe. No delay extends
/// beyond [`max_elapsed`](Self::max_elapsed): the last retry starts at that limit. A request
/// fails at once if `Retry-After` alone exceeds the limit.
///
/// A stop does not wait for the next retry. A writer's `close` and `detach` retry once without a
/// delay, unless the server has sent `Retry-After`. The shutdown of a supervised writer, and the
/// last save of a stopped consumer, retry every 250 ms. If such a request has no response after a
/// second, they send it again beside the first, provided that this is safe.
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_client::RetryPolicy;
///
/// let policy = RetryPolicy::default()
///     .initial_delay(Duration::from_millis(50))
///     .max_delay(Duration::from_secs(5))
///     .max_retries(Some(10));
/// assert!(policy.validate().is_ok());
/// assert!(policy.multiplier(0.5).validate().is_err());
/// ```
#[derive(Debug, Clone, PartialEq)]
pub struct RetryPolicy {
    initial_delay: Duration,
    multiplier: f64,
    max_delay: Duration,
    max_retries: Option<u32>,
    max_elapsed: Option<Duration>,
    max_rate_limited: Option<Duration>,
    max_retry_after: Duration,
    /// The server's error codes that end the attempts, although a later one might succeed.
    pub(crate) final_codes: &'static [&'static str],
}

impl Default for RetryPolicy {
    /// 100 ms, multiplied by 1.3, at most 60 s. Gives up after 2 minutes. Honours `Retry-After` up
    /// to 60 s.
    fn default() -> Self {
        Self {
            initial_delay: Duration::from_millis(100),
            multiplier: 1.3,
            max_delay: Duration::from_secs(60),
            max_retries: None,
            max_elapsed: Some(Duration::from_secs(120)),
            max_rate_limited: None,
            max_retry_after: Duration::from_secs(60),
            final_codes: &[],
        }
    }
}

impl RetryPolicy {
    /// Disables retries.
    pub fn never() -> Self {
        Self { max_retries: Some(0), ..Self::default() }
    }

    /// Maximum delay before the first retry. Default: 100 ms.
    #[must_use]
    pub fn initial_delay(mut self, delay: Duration) -> Self {
        self.initial_delay = delay;
        self
    }

    /// Factor by which the maximum delay grows with each retry. Default: 1.3.
    #[must_use]
    pub fn multiplier(mut self, multiplier: f64) -> Self {
        self.multiplier = multiplier;
        self
    }

    /// Upper limit for all delays. Default: 60 s.
    #[must_use]
    pub fn max_delay(mut self, delay: Duration) -> Self {
        self.max_delay = delay;
        self
    }

    /// Maximum number of retries. With `None`, only [`max_elapsed`](Self::max_elapsed) limits them.
    /// Default: `None`.
    #[must_use]
    pub fn max_retries(mut self, retries: Option<u32>) -> Self {
        self.max_retries = retries;
        self
    }

    /// Time after the first failure within which retries may start. `None` sets no limit. Default:
    /// 2 minutes.
    #[must_use]
    pub fn max_elapsed(mut self, elapsed: Option<Duration>) -> Self {
        self.max_elapsed = elapsed;
        self
    }

    /// Extends [`max_elapsed`](Self::max_elapsed) to this time while the server responds with 429.
    /// Concurrent requests need that, because they take turns under a rate limit. Default: no
    /// extension.
    #[must_use]
    pub fn max_rate_limited(mut self, elapsed: Duration) -> Self {
        self.max_rate_limited = Some(elapsed);
        self
    }

    /// The policy after a 429.
    pub(crate) fn while_rate_limited(&self) -> Self {
        let extension = self.max_rate_limited.unwrap_or_default();
        self.clone().max_elapsed(self.max_elapsed.map(|elapsed| elapsed.max(extension)))
    }

    /// Upper limit for `Retry-After`; longer values are reduced to it. Default: 60 s.
    #[must_use]
    pub fn max_retry_after(mut self, delay: Duration) -> Self {
        self.max_retry_after = delay;
        self
    }

    /// Checks that the options are consistent.
    ///
    /// # Errors
    ///
    /// The initial delay is zero, a maximum is below the initial delay, or the multiplier is below
    /// 1.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        if self.initial_delay.is_zero() {
            return Err(InvalidOption::new("initial_delay", "must be longer than zero"));
        }
        if self.max_delay < self.initial_delay {
            return Err(InvalidOption::new("max_delay", "must not be below initial_delay"));
        }
        if !self.multiplier.is_finite() || self.multiplier < 1.0 {
            return Err(InvalidOption::new("multiplier", "must be a number of at least 1"));
        }
        Ok(())
    }

    /// Returns the delay before the next attempt, or `None` to give up.
    ///
    /// `retries` is the number of retries so far, `elapsed` the time since the first failure, and
    /// `fraction` is random in `0..1`.
    pub(crate) fn delay(
        &self,
        retries: u32,
        elapsed: Duration,
        retry_after: Option<Duration>,
        fraction: f64,
    ) -> Option<Duration> {
        if self.max_retries.is_some_and(|max| retries >= max) {
            return None;
        }
        let floor = retry_after.unwrap_or_default().min(self.max_retry_after);
        let delay = self.backoff(retries, fraction).max(floor);
        match self.max_elapsed {
            Some(max) if elapsed >= max || floor > max => None,
            Some(max) => Some(delay.min(max - elapsed)),
            None => Some(delay),
        }
    }

    /// The delay before a retry, whatever the limits are. `fraction` is random in `0..1`.
    pub(crate) fn backoff(&self, retries: u32, fraction: f64) -> Duration {
        let exponent = i32::try_from(retries).unwrap_or(i32::MAX);
        let seconds = self.initial_delay.as_secs_f64() * self.multiplier.powi(exponent);
        let ceiling = seconds.min(self.max_delay.as_secs_f64());
        Duration::try_from_secs_f64(ceiling * fraction).unwrap_or(self.max_delay)
    }

    /// Delays that double from `initial` up to `max`.
    pub(crate) fn doubling(initial: Duration, max: Duration) -> Self {
        Self::default().initial_delay(initial).max_delay(max).multiplier(2.0)
    }
}

/// The pauses of a loop that never gives up. They grow with its consecutive failures.
#[derive(Debug, Clone)]
pub(crate) struct Backoff {
    policy: RetryPolicy,
    failures: u32,
}

impl Backoff {
    /// Uses the delays of `policy`, and ignores its limits.
    pub(crate) fn new(policy: RetryPolicy) -> Self {
        Self { policy, failures: 0 }
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub(crate) fn next_pause(&mut self, random: &Random) -> Duration {
        let pause = self.policy.backoff(self.failures, random.fraction());
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Notes a success.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_grow_to_the_maximum() {
        let policy = RetryPolicy::default().max_elapsed(None);
        let at = |retries| policy.delay(retries, Duration::ZERO, None, 1.0).unwrap();
        assert_eq!(at(0), Duration::from_millis(100));
        assert_eq!(at(1), Duration::from_millis(130));
        assert_eq!(at(1000), Duration::from_secs(60));
        assert_eq!(at(u32::MAX), Duration::from_secs(60));
    }

    #[test]
    fn retry_after_is_the_least_delay_up_to_its_cap() {
        let policy = RetryPolicy::default().max_retry_after(5 * SECOND);
        let with = |after| policy.delay(0, Duration::ZERO, Some(after), 0.5).unwrap();
        assert_eq!(with(3 * SECOND), 3 * SECOND);
        assert_eq!(with(3600 * SECOND), 5 * SECOND);
        assert_eq!(with(Duration::ZERO), Duration::from_millis(50));
    }

    #[test]
    fn pauses_double_up_to_the_maximum() {
        let policy = RetryPolicy::doubling(SECOND, 30 * SECOND);
        let pauses: Vec<_> = (0..7).map(|retries| policy.backoff(retries, 1.0).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30]);
        let endless = RetryPolicy::doubling(SECOND, Duration::MAX);
        assert_eq!(endless.backoff(u32::MAX, 1.0), Duration::MAX);
    }

    #[test]
    fn retries_end() {
        let counted = RetryPolicy::default().max_retries(Some(2));
        assert!(counted.delay(1, Duration::ZERO, None, 0.0).is_some());
        assert_eq!(counted.delay(2, Duration::ZERO, None, 0.0), None);
        assert_eq!(RetryPolicy::never().delay(0, Duration::ZERO, None, 0.0), None);
        let timed = RetryPolicy::default().max_elapsed(Some(10 * SECOND));
        assert!(timed.delay(5, 9 * SECOND, None, 0.0).is_some());
        assert_eq!(timed.delay(5, 9 * SECOND, Some(2 * SECOND), 0.0), Some(SECOND));
        assert_eq!(timed.delay(50, 7 * SECOND, None, 0.9), Some(3 * SECOND));
        assert_eq!(timed.delay(5, 10 * SECOND, None, 0.0), None);
        assert_eq!(timed.delay(0, Duration::ZERO, Some(11 * SECOND), 0.0), None);
    }

    #[test]
    fn impossible_options_are_named() {
        let default = RetryPolicy::default;
        for (policy, option) in [
            (default().initial_delay(Duration::ZERO), "initial_delay"),
            (default().max_delay(Duration::from_millis(1)), "max_delay"),
            (default().multiplier(0.5), "multiplier"),
            (default().multiplier(f64::NAN), "multiplier"),
        ] {
            assert_eq!(policy.validate().unwrap_err().option(), option);
        }
        assert_eq!(default().validate(), Ok(()));
    }

    proptest! {
        #[test]
        fn a_delay_is_within_its_bounds(
            retries: u32, fraction in 0.0..1.0, after in proptest::option::of(0_u64..200),
        ) {
            let policy = RetryPolicy::default().max_elapsed(None);
            let after = after.map(Duration::from_secs);
            let delay = policy.delay(retries, Duration::ZERO, after, fraction).unwrap();
            prop_assert!(delay <= 60 * SECOND);
            prop_assert!(delay >= after.unwrap_or_default().min(60 * SECOND));
        }
    }
}
