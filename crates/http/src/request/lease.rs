//! The time for which a credential lets an open request continue.

use std::future::pending;
use std::time::Duration;

use streamkeeper::server::ServerExt;
use tokio::time::{Instant, sleep_until};

use crate::Api;
use crate::config::MAX_WAIT;
use crate::request::authorization::Authorization;

/// Minimum time between two checks of an idle request.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// The right of an open request to continue. It ends when the credential expires or is revoked.
///
/// A request that outlasts its head checks [`Self::has_ended`] before each piece of data, and
/// waits no longer than [`Self::ended`].
#[derive(Default)]
pub(crate) struct Lease(Option<Box<Terms>>);

struct Terms {
    authorization: Authorization,
    expires_at: Option<Instant>,
    /// Time between two checks of an idle request.
    interval: Duration,
}

impl Lease {
    pub(crate) fn new(api: &Api, authorization: &Authorization) -> Self {
        Self(authorization.is_checked().then(|| {
            let left = authorization.expires_at().map(|end| end.since(api.keeper.machine_time()));
            Box::new(Terms {
                authorization: authorization.clone(),
                expires_at: left.map(|left| Instant::now() + left.min(MAX_WAIT)),
                interval: api.options.sse_lifetime.clamp(MIN_INTERVAL, MAX_WAIT),
            })
        }))
    }

    /// Time until the credential expires.
    pub(crate) fn left(&self) -> Option<Duration> {
        Some(self.0.as_ref()?.expires_at?.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.left() == Some(Duration::ZERO)
            || self.0.as_ref().is_some_and(|terms| terms.authorization.is_revoked())
    }

    /// The time at which an idle request checks its lease: at the expiry, or after `sse_lifetime`.
    pub(crate) fn next_check(&self, now: Instant) -> Option<Instant> {
        let Terms { expires_at, interval, .. } = self.0.as_deref()?;
        Some(expires_at.map_or(now + *interval, |end| end.min(now + *interval)))
    }

    /// Waits for the end.
    pub(crate) async fn ended(&self) {
        while !self.has_ended() {
            let Some(check) = self.next_check(Instant::now()) else { return pending().await };
            // Boxed, so that waiting requests without a credential have no room for a timer.
            Box::pin(sleep_until(check)).await;
        }
    }
}
