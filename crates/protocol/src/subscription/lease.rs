//! Wakes and leases: their start, claims, expiry and fencing (PROTOCOL.md sections 7.2 and 7.3).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::delivery::fail;
use super::ledger::Ledger;
use super::wake_streams::WakeStreams;
use super::{
    AckRejection, Phase, RandomBits, Release, StreamInfo, SubscriptionEvent, SubscriptionState,
};
use crate::Timestamp;

/// The id of a wake: `w_` and 128 random bits in hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WakeId(pub(super) String);

impl WakeId {
    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for WakeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Reason why a claim is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClaimRejection {
    /// The subscription uses a webhook, so its work cannot be claimed.
    #[error("the subscription is delivered by webhook; it cannot be claimed")]
    NotPullWake,
    /// Another worker has the lease, or a hold.
    #[error("the subscription is claimed by {current_holder}")]
    AlreadyClaimed {
        /// The name of that worker.
        current_holder: String,
        /// The generation of the current wake.
        generation: u64,
    },
    /// There is no pending work.
    #[error("the subscription has no pending work")]
    NoPendingWork,
}

/// The work that a worker has claimed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The id of the wake.
    pub wake_id: WakeId,
    /// The generation of the wake.
    pub generation: u64,
    /// The linked streams with pending work.
    pub streams: Vec<StreamInfo>,
}

/// Starts a wake, if there is none and one is due.
pub(super) fn wake(ledger: &mut Ledger, now: Timestamp, random: RandomBits) {
    let state = ledger.state();
    if state.phase == Phase::Idle
        && state.may_retry(now)
        && let Some(stream) = ledger.pending().first().cloned()
    {
        let generation = state.generation + 1;
        ledger.emit(SubscriptionEvent::Woken { wake_id: WakeId::of(random.0), generation, stream });
    }
}

/// Gives the lease of the current wake to a worker.
pub(super) fn claim(
    ledger: &mut Ledger,
    wake_streams: &mut WakeStreams,
    worker: &str,
    now: Timestamp,
) -> Result<Grant, ClaimRejection> {
    let state = ledger.state();
    let generation = state.generation;
    if let Some(hold) = state.holds.values().next() {
        let current_holder = hold.worker.clone();
        return Err(ClaimRejection::AlreadyClaimed { current_holder, generation });
    }
    match &state.phase {
        Phase::Idle => Err(ClaimRejection::NoPendingWork),
        Phase::Leased { holder, .. } => Err(ClaimRejection::AlreadyClaimed {
            current_holder: holder.clone().unwrap_or_default(),
            generation,
        }),
        Phase::Waking { wake, .. } => {
            let wake_id = wake.id.clone();
            let expires_at = state.lease_end(now);
            ledger.emit(SubscriptionEvent::Claimed { worker: worker.to_owned(), expires_at });
            Ok(Grant { wake_id, generation, streams: wake_streams.select(ledger) })
        }
    }
}

/// Ends the lease if its time has come.
pub(super) fn expire(ledger: &mut Ledger, now: Timestamp, random: RandomBits) {
    match ledger.state().phase {
        Phase::Leased { expires_at, .. } if expires_at <= now => {
            ledger.emit(SubscriptionEvent::Released { reason: Release::Expired });
            // Increase the backoff for webhooks that accept work and never call back.
            if ledger.state().config.is_webhook() {
                fail(ledger, now, random);
            }
        }
        Phase::Waking { lease: Some(lease), .. } if lease <= now => {
            ledger.emit(SubscriptionEvent::Released { reason: Release::Expired });
            fail(ledger, now, random);
        }
        _ => {}
    }
}

/// The next time at which the lease or the delay after a failure ends.
pub(super) fn deadline(ledger: &Ledger, now: Timestamp) -> Option<Timestamp> {
    let state = ledger.state();
    let deadline = match &state.phase {
        Phase::Idle => state.retry_at.filter(|_| !ledger.pending().is_empty()),
        Phase::Waking { lease, .. } => state.retry_at.or(*lease),
        Phase::Leased { expires_at, .. } => Some(*expires_at),
    };
    // An overdue deadline that is still set waits for an event, not for time.
    deadline.filter(|deadline| *deadline > now)
}

/// Rejects requests for any wake except the current one.
pub(super) fn fence(
    state: &SubscriptionState,
    token: u64,
    generation: u64,
    wake_id: &str,
) -> Result<(), AckRejection> {
    let same_wake = state.wake().is_some_and(|wake| wake.id.0 == wake_id);
    if token == state.generation && generation == state.generation && same_wake {
        Ok(())
    } else {
        Err(AckRejection::Fenced)
    }
}
