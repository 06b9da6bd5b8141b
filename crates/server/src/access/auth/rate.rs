//! Rate limits per principal or address, for requests and appended bytes.

use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU32;
use std::time::Duration;

use governor::clock::Clock;
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::HashMapStateStore;
use governor::{Quota, RateLimiter};
use http::HeaderValue;
use streamkeeper_http::Denied;
use tokio::time::Instant;

/// Bytes are counted in units of this size, because the limiter's intervals are whole nanoseconds.
const BYTE_STEP: u64 = 64;

/// A rate limit.
pub(super) struct RateLimit {
    limiter: RateLimiter<RateKey, HashMapStateStore<RateKey>, Uptime, NoOpMiddleware<Duration>>,
    policy: HeaderValue,
    refusals: metrics::Counter,
}

/// The time since a start by tokio's clock, which tests can advance.
struct Uptime(Instant);

impl Clock for Uptime {
    type Instant = Duration;

    fn now(&self) -> Duration {
        self.0.elapsed()
    }
}

/// The key under which requests are counted.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum RateKey {
    Principal(String),
    Address(IpAddr),
    /// The address is unknown, because a program embeds the service without our listeners.
    Unknown,
}

impl RateLimit {
    /// Limits the number of requests per second, with a burst of the same size. `None` for zero.
    pub(super) fn requests(a_second: usize) -> Option<Self> {
        let quota = NonZeroU32::new(u32::try_from(a_second).unwrap_or(u32::MAX))?;
        let policy = format!("\"requests\";q={quota};w=1");
        let refusals = metrics::counter!("streamkeeper_requests_limited_total");
        Self::new(Quota::per_second(quota), &policy, refusals)
    }

    /// Limits the bytes per second. The burst has the same size, but at least that of the largest
    /// body.
    pub(super) fn bytes(a_second: u64, largest: usize) -> Option<Self> {
        let steps = NonZeroU32::new(steps(a_second))?;
        let burst = steps.max(NonZeroU32::new(steps_of(largest))?);
        let policy = format!("\"bytes\";q={a_second};w=1");
        let refusals = metrics::counter!("streamkeeper_appends_limited_total");
        Self::new(Quota::per_second(steps).allow_burst(burst), &policy, refusals)
    }

    fn new(quota: Quota, policy: &str, refusals: metrics::Counter) -> Option<Self> {
        Some(Self {
            limiter: RateLimiter::hashmap_with_clock(quota, Uptime(Instant::now())),
            policy: HeaderValue::from_str(policy).ok()?,
            refusals,
        })
    }

    /// Counts a request.
    pub(super) fn check(
        &self,
        principal: Option<&str>,
        address: Option<IpAddr>,
    ) -> Result<(), Denied> {
        self.spend(principal, address, NonZeroU32::MIN)
    }

    /// Counts the bytes of an append.
    pub(super) fn check_bytes(
        &self,
        principal: Option<&str>,
        address: Option<IpAddr>,
        bytes: usize,
    ) -> Result<(), Denied> {
        match NonZeroU32::new(steps_of(bytes)) {
            Some(steps) => self.spend(principal, address, steps),
            None => Ok(()),
        }
    }

    fn spend(
        &self,
        principal: Option<&str>,
        address: Option<IpAddr>,
        cells: NonZeroU32,
    ) -> Result<(), Denied> {
        let payer = match (principal, address) {
            (Some(principal), _) => RateKey::Principal(principal.to_owned()),
            (None, Some(address)) => RateKey::Address(network(address)),
            (None, None) => RateKey::Unknown,
        };
        let checked = self.limiter.check_key_n(&payer, cells);
        // An error means that the request is larger than the burst, which only decompressed bodies
        // can be. Allow it.
        let Ok(Err(denied)) = checked else { return Ok(()) };
        self.refusals.increment(1);
        let retry_after: Duration = denied.wait_time_from(self.limiter.clock().now());
        Err(Denied::TooMany { retry_after, policy: self.policy.clone() })
    }

    /// Removes entries with a full quota. Call it regularly.
    pub(super) fn forget_idle(&self) {
        self.limiter.retain_recent();
        self.limiter.shrink_to_fit();
    }
}

fn steps(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(BYTE_STEP)).unwrap_or(u32::MAX)
}

fn steps_of(bytes: usize) -> u32 {
    steps(bytes as u64)
}

/// The part of an address that identifies a client. An IPv6 client usually has a whole /64 network.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn each_sender_has_a_quota_of_its_own() {
        let limit = RateLimit::requests(3).expect("a limit");
        let address = |text: &str| Some(text.parse().expect("an address"));
        let senders = [
            (Some("a"), address("10.0.0.1")),
            (Some("b"), address("10.0.0.1")),
            (None, address("10.0.0.1")),
            (None, address("2001:db8::1")),
            (None, None),
        ];
        for (principal, address) in senders {
            let allowed = (0..10).filter(|_| limit.check(principal, address).is_ok()).count();
            // On a slow machine, some of the quota may be restored during the test.
            assert!((3..10).contains(&allowed), "{principal:?} {address:?}: {allowed}");
        }
        let neighbour =
            (0..10).filter(|_| limit.check(None, address("2001:db8::2")).is_ok()).count();
        assert!(neighbour < 3, "one network has one quota");
    }

    #[tokio::test(start_paused = true)]
    async fn the_rate_is_the_same_after_50_days_and_10_years() {
        let limit = RateLimit::requests(3).expect("a limit");
        for seconds in [0, 50 * 86_400, 2, 3653 * 86_400, 2] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            assert_eq!((0..10).filter(|_| limit.check(None, None).is_ok()).count(), 3);
        }
    }

    #[test]
    fn bytes_are_limited_beyond_one_large_body() {
        let limit = RateLimit::bytes(1000, 5000).expect("a limit");
        assert!(limit.check_bytes(Some("a"), None, 5000).is_ok());
        assert!(limit.check_bytes(Some("a"), None, 0).is_ok());
        let denied = limit.check_bytes(Some("a"), None, 5000);
        assert_matches!(denied, Err(Denied::TooMany { retry_after, .. }) if retry_after.as_secs() < 6);
        assert!(limit.check_bytes(Some("b"), None, 5000).is_ok());
    }

    #[test]
    fn a_mapped_address_is_that_of_ipv4() {
        let mapped: IpAddr = "::ffff:10.0.0.1".parse().expect("an address");
        assert_eq!(network(mapped), IpAddr::from([10, 0, 0, 1]));
    }
}
