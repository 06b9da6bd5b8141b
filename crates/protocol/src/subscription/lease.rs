//! Leases: claims, releases and fencing (PROTOCOL.md sections 7.2 and 7.3).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{
    AckRejection, Phase, RandomBits, Release, ReleaseRequest, StreamInfo, SubscriptionEvent,
    Tracker,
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

impl Tracker {
    /// Claims the work for `worker`, whether or not it has seen the wake event.
    pub fn claim(
        &mut self,
        worker: &str,
        now: Timestamp,
        random: RandomBits,
    ) -> Result<Grant, ClaimRejection> {
        if self.state.config.is_webhook() {
            return Err(ClaimRejection::NotPullWake);
        }
        self.settle(now, random);
        if let Some(hold) = self.state.holds.values().next() {
            return Err(ClaimRejection::AlreadyClaimed {
                current_holder: hold.worker.clone(),
                generation: self.state.generation,
            });
        }
        // Without a wake stream, only a claim needs a wake.
        self.wake(now, random);
        match &self.state.phase {
            Phase::Idle => Err(ClaimRejection::NoPendingWork),
            Phase::Leased { holder, .. } => Err(ClaimRejection::AlreadyClaimed {
                current_holder: holder.clone().unwrap_or_default(),
                generation: self.state.generation,
            }),
            Phase::Waking { wake, .. } => {
                let wake_id = wake.id.clone();
                let expires_at = self.lease_end(now);
                self.emit(SubscriptionEvent::Claimed { worker: worker.to_owned(), expires_at });
                let generation = self.state.generation;
                Ok(Grant { wake_id, generation, streams: self.work() })
            }
        }
    }

    /// Releases the work of a worker. `token` is the generation for which its token was issued.
    pub fn release(
        &mut self,
        token: u64,
        request: &ReleaseRequest,
        now: Timestamp,
        random: RandomBits,
    ) -> Result<(), AckRejection> {
        self.settle(now, random);
        self.fence(token, request.generation, &request.wake_id)?;
        self.emit(SubscriptionEvent::Released { reason: Release::Given });
        self.settle(now, random);
        Ok(())
    }

    /// Rejects requests for any wake except the current one.
    pub(super) fn fence(
        &self,
        token: u64,
        generation: u64,
        wake_id: &str,
    ) -> Result<(), AckRejection> {
        let current = self.state.generation;
        let same_wake = self.state.wake().is_some_and(|wake| wake.id.0 == wake_id);
        if token == current && generation == current && same_wake {
            Ok(())
        } else {
            Err(AckRejection::Fenced)
        }
    }
}
