//! The times at which a certificate is renewed and a failed order is retried.

use std::time::Duration;

use streamkeeper::supervisor::Backoff;

/// The delay after a first failure.
const MIN_DELAY: Duration = Duration::from_secs(60);

/// The longest delay. Let's Encrypt asks for at most one order a day, and pauses accounts after
/// about a thousand consecutive failures.
const MAX_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Certificates with a shorter lifetime, in seconds, are renewed after half of it; others after two
/// thirds.
const SHORT_LIFETIME: i64 = 10 * 24 * 60 * 60;

/// The delays after consecutive failures.
pub(super) const RETRIES: Backoff = Backoff::doubling(MIN_DELAY, MAX_DELAY);

/// The time at which a certificate is renewed, in seconds since 1970.
pub(super) fn renewal(begins: i64, ends: i64) -> i64 {
    let lifetime = ends - begins;
    let left = if lifetime < SHORT_LIFETIME { lifetime / 2 } else { lifetime / 3 };
    ends - left
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 60 * 60;

    #[test]
    fn an_authority_is_soon_asked_once_a_day() {
        assert_eq!(RETRIES.full(0), Duration::from_secs(60));
        let mut times = vec![0];
        while times.last().is_some_and(|last| *last < 365 * DAY) {
            times.push(times.last().unwrap_or(&0) + RETRIES.full(times.len() as u32).as_secs());
        }
        let on = |day: u64| times.iter().filter(|time| *time / DAY == day).count();
        assert!(on(0) <= 12 && (2..365).all(|day| on(day) <= 1), "{times:?}");
        assert!(times.len() < 400, "the account is not suspended");
    }

    #[test]
    fn certificates_with_a_short_lifetime_are_renewed_earlier() {
        let day = 24 * 60 * 60;
        assert_eq!(renewal(0, 90 * day), 60 * day);
        assert_eq!(renewal(day, 7 * day), 4 * day);
    }
}
