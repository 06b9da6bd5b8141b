//! Calls of webhooks, and the backoff after failures (PROTOCOL.md section 7.1).

use std::time::Duration;

use serde_json::json;

use super::ack::next;
use super::{
    Delivery, Phase, RandomBits, Release, StreamInfo, SubscriptionEvent, SubscriptionId, Tracker,
    WakeId,
};
use crate::Timestamp;

/// Delay after the first failure.
const FIRST_RETRY_MILLIS: u64 = 1_000;
/// Maximum delay, before jitter.
const LAST_RETRY_MILLIS: u64 = 60_000;

/// The delay after `failures` consecutive failures: 1 s, doubled up to 60 s, plus or minus a random
/// amount of up to 20 %.
pub fn backoff(failures: u32, RandomBits(bits): RandomBits) -> Duration {
    let doublings = failures.saturating_sub(1).min(6);
    let millis = (FIRST_RETRY_MILLIS << doublings).min(LAST_RETRY_MILLIS);
    let fifth = millis / 5;
    let jitter = (bits % u128::from(2 * fifth + 1)) as u64;
    Duration::from_millis(millis - fifth + jitter)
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

impl Tracker {
    /// Starts a call of the webhook, and with it the lease. `None` if there is no wake to deliver.
    pub fn attempt(&mut self, now: Timestamp) -> Option<Attempt> {
        let (Phase::Waking { wake, .. }, Delivery::Webhook { url }) =
            (&self.state.phase, &self.state.config.delivery)
        else {
            return None;
        };
        let url = url.clone();
        let wake_id = wake.id.clone();
        self.emit(SubscriptionEvent::Attempted { expires_at: self.lease_end(now) });
        let callback_url = self.state.callback_url.clone();
        let generation = self.state.generation;
        Some(Attempt { url, callback_url, wake_id, generation, streams: self.work() })
    }

    /// Processes the result of a call. Ignores it if the wake has ended.
    pub fn delivered(
        &mut self,
        attempt: &Attempt,
        outcome: DeliveryOutcome,
        now: Timestamp,
        random: RandomBits,
    ) {
        self.settle(now, random);
        let current = self.state.wake().is_some_and(|wake| wake.id == attempt.wake_id);
        let calling = matches!(self.state.phase, Phase::Waking { lease: Some(_), .. });
        match outcome {
            _ if !current => {}
            DeliveryOutcome::Done => {
                for reported in &attempt.streams {
                    let life = self.state.links.get(&reported.path).and_then(|link| link.life);
                    let tail = self.offset(&reported.path, reported.tail);
                    if life.is_some() && life == reported.life && reported.tail_offset.names(tail) {
                        self.advance(&reported.path, reported.tail, now);
                    }
                }
                self.emit(SubscriptionEvent::Released { reason: Release::Done });
                self.settle(now, next(random));
            }
            DeliveryOutcome::Accepted if calling => self.emit(SubscriptionEvent::Delivered),
            DeliveryOutcome::Failed if calling => self.fail(now, random),
            // The webhook has already called back.
            DeliveryOutcome::Accepted | DeliveryOutcome::Failed => {}
        }
    }

    /// Processes whether the event of a wake was written to the wake stream.
    pub fn notified(&mut self, generation: u64, written: bool, now: Timestamp, random: RandomBits) {
        let waking = matches!(self.state.phase, Phase::Waking { .. });
        match written {
            _ if !waking || self.state.generation != generation => {}
            true if self.state.failures == 0 => {}
            true => self.emit(SubscriptionEvent::Notified),
            false => self.fail(now, random),
        }
    }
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
