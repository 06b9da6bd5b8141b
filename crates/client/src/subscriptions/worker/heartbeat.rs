//! Extends a lease, and ends its work before another worker can claim it.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::subscriptions::Lease;
use crate::transport::BoxError;

/// Extends the lease three times per period. Returns when the lease has ended, or is about to end
/// because the server does not confirm it. `claimed_at` is the time at which the claim was sent.
pub(super) async fn until_lease_ends(lease: &Lease, claimed_at: Instant) -> BoxError {
    let ttl = lease.ttl();
    let mut extended_at = claimed_at;
    loop {
        // The server counts from a later time. The margin leaves time to cancel the work.
        let deadline = extended_at + (ttl - ttl / 10);
        tokio::select! {
            biased;
            () = sleep_until(deadline) => {
                return format!("the lease of {ttl:?} has ended: the server did not extend it").into();
            }
            extended = extend(lease, extended_at + ttl / 3) => match extended {
                Ok(sent_at) => extended_at = sent_at,
                Err(error) => return error,
            },
        }
    }
}

/// Sends heartbeats from `start` until one is confirmed, and returns the time at which it was sent.
async fn extend(lease: &Lease, start: Instant) -> Result<Instant, BoxError> {
    sleep_until(start).await;
    loop {
        let sent_at = Instant::now();
        // The timeout leaves time for another attempt if a request hangs.
        match timeout(lease.ttl() / 3, lease.heartbeat()).await {
            Ok(Ok(())) => return Ok(sent_at),
            Ok(Err(error)) if !error.is_retryable() => return Err(error.into()),
            Ok(Err(_)) => sleep(retry_interval(lease)).await,
            Err(_) => lease.note_silence(sent_at),
        }
    }
}

/// The pause between attempts of a request that must succeed before the lease ends.
pub(super) fn retry_interval(lease: &Lease) -> Duration {
    (lease.ttl() / 20).clamp(Duration::from_millis(10), Duration::from_millis(500))
}
