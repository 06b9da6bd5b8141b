//! The delivery of wakes, and the backoff after failures (PROTOCOL.md sections 7.1 and 7.2).

use std::time::Duration;

use serde_json::json;

use super::ledger::Ledger;
use super::wake_streams::WakeStreams;
use super::{
    Delivery, Phase, StreamInfo, SubscriptionEvent, SubscriptionId, SubscriptionState, WakeId,
};
use crate::{StreamName, Timestamp};

/// Delay after the first failure.
const FIRST_RETRY_MILLIS: u64 = 1_000;
/// Maximum delay, before jitter.
const LAST_RETRY_MILLIS: u64 = 60_000;

/// Random bits for one decision.
#[derive(Debug, Clone, Copy)]
pub struct RandomBits(pub u128);

impl RandomBits {
    /// Derives other random bits, for a second wake within the same decision.
    pub(super) fn derive(self) -> Self {
        Self(self.0.rotate_left(64) ^ 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c834)
    }
}

/// The delay after `failures` consecutive failures: 1 s, doubled up to 60 s, plus or minus a random
/// amount of up to 20 %.
pub fn backoff(failures: u32, RandomBits(bits): RandomBits) -> Duration {
    let doublings = failures.saturating_sub(1).min(6);
    let millis = (FIRST_RETRY_MILLIS << doublings).min(LAST_RETRY_MILLIS);
    let fifth = millis / 5;
    let jitter = (bits % u128::from(2 * fifth + 1)) as u64;
    Duration::from_millis(millis - fifth + jitter)
}

/// The side effect that the current state requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriptionEffect {
    /// Nothing to do until the next event or the [deadline](super::Tracker::deadline).
    None,
    /// Call the webhook.
    CallWebhook,
    /// Write an event to the wake stream (section 7.2).
    WriteWakeEvent {
        /// The wake stream.
        wake_stream: StreamName,
        /// A stream with pending work.
        stream: StreamName,
        /// The generation of the wake.
        generation: u64,
    },
}

/// A call of a webhook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    /// The URL of the webhook.
    pub url: String,
    /// The URL for the worker's callback.
    pub callback_url: Option<String>,
    /// The id of the wake.
    pub wake_id: WakeId,
    /// The generation of the wake.
    pub generation: u64,
    /// The linked streams with pending work, and their tails. They are acknowledged if the webhook
    /// reports that it is done.
    pub streams: Vec<StreamInfo>,
}

/// The result of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// The webhook has processed all streams of the call.
    Done,
    /// The webhook has accepted the work and will call back.
    Accepted,
    /// The webhook was not reachable, or rejected the call.
    Failed,
}

impl Attempt {
    /// The body of the request.
    pub fn body(&self, id: &SubscriptionId, token: &str) -> Vec<u8> {
        let streams: Vec<_> = self.streams.iter().map(StreamInfo::to_value).collect();
        let body = json!({
            "subscription_id": id.as_str(),
            "wake_id": self.wake_id.as_str(),
            "generation": self.generation,
            "streams": streams,
            "callback_url": self.callback_url,
            "callback_token": token,
        });
        body.to_string().into_bytes()
    }
}

/// The side effect that is due now, unless it is `undertaken` for the current generation.
pub(super) fn effect(
    state: &SubscriptionState,
    now: Timestamp,
    undertaken: Option<u64>,
) -> SubscriptionEffect {
    let generation = state.generation;
    let Phase::Waking { wake, .. } = &state.phase else { return SubscriptionEffect::None };
    if !state.may_retry(now) || undertaken == Some(generation) {
        return SubscriptionEffect::None;
    }
    match &state.config.delivery {
        Delivery::Webhook { .. } => SubscriptionEffect::CallWebhook,
        Delivery::PullWake { wake_stream: None } => SubscriptionEffect::None,
        Delivery::PullWake { wake_stream: Some(wake_stream) } => {
            SubscriptionEffect::WriteWakeEvent {
                wake_stream: wake_stream.clone(),
                stream: wake.stream.clone(),
                generation,
            }
        }
    }
}

/// Starts a call of the webhook, and with it the lease.
pub(super) fn attempt(
    ledger: &mut Ledger,
    wake_streams: &mut WakeStreams,
    now: Timestamp,
) -> Option<Attempt> {
    let state = ledger.state();
    let Phase::Waking { wake, .. } = &state.phase else { return None };
    let Delivery::Webhook { url } = &state.config.delivery else { return None };
    let attempt = Attempt {
        url: url.clone(),
        callback_url: state.callback_url.clone(),
        wake_id: wake.id.clone(),
        generation: state.generation,
        streams: wake_streams.select(ledger),
    };
    let expires_at = state.lease_end(now);
    ledger.emit(SubscriptionEvent::Attempted { expires_at });
    Some(attempt)
}

/// Whether a linked stream still contains the data that a call has reported.
pub(super) fn still_has(ledger: &Ledger, reported: &StreamInfo) -> bool {
    let life = ledger.linked_life(&reported.path);
    let tail = ledger.offset(&reported.path, reported.tail);
    life.is_some() && life == reported.life && reported.tail_offset.names(tail)
}

/// Records whether the event of a wake was written. Ignores a wake that was claimed or has ended.
pub(super) fn notified(
    ledger: &mut Ledger,
    generation: u64,
    written: bool,
    now: Timestamp,
    random: RandomBits,
) {
    let state = ledger.state();
    if !matches!(state.phase, Phase::Waking { .. }) || state.generation != generation {
        return;
    }
    if !written {
        fail(ledger, now, random);
    } else if state.failures > 0 {
        ledger.emit(SubscriptionEvent::Notified);
    }
}

/// Records that no worker could be woken.
pub(super) fn fail(ledger: &mut Ledger, now: Timestamp, random: RandomBits) {
    let delay = backoff(ledger.state().failures + 1, random);
    ledger.emit(SubscriptionEvent::Failed { retry_at: now.plus(delay) });
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_wait_doubles_from_one_second_to_sixty() {
        let waits: Vec<u64> = (1..=9)
            .map(|failures| {
                let fifth = FIRST_RETRY_MILLIS << (failures - 1u32).min(6);
                backoff(failures, RandomBits(u128::from(fifth.min(LAST_RETRY_MILLIS) / 5)))
                    .as_secs()
            })
            .collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
    }

    proptest! {
        #[test]
        fn jitter_is_a_fifth(failures in any::<u32>(), bits in any::<u128>()) {
            let wait = backoff(failures, RandomBits(bits));
            prop_assert!(wait >= Duration::from_millis(800) && wait <= Duration::from_secs(72));
        }
    }
}
