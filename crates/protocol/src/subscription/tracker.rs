//! The live state of a subscription: its durable state, the tails of its streams, and all
//! decisions.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

use super::backlog::Waits;
use super::holds::{Sharing, WITH_HOLDS};
use super::membership::Waiting;
use super::{
    LinkType, NewSubscription, Phase, Release, Seen, SubscriptionConfig, SubscriptionEvent,
    SubscriptionState, WakeId, backoff,
};
use crate::stream::{Epochs, StreamId};
use crate::{Offset, StreamName, Timestamp};

/// The live state of a subscription.
///
/// Every deciding method applies its events immediately and keeps them until
/// [`take_events`](Self::take_events). The caller must make them durable before it sends any
/// response that depends on them.
#[derive(Debug, Clone)]
pub struct Tracker {
    pub(super) state: SubscriptionState,
    /// The known tails of streams.
    pub(super) tails: HashMap<StreamName, Tail>,
    /// The tails from before [`forget_tails`](Self::forget_tails), until they are observed again.
    pub(super) former_tails: HashMap<StreamName, Tail>,
    /// The linked streams with pending work: their tail is past the cursor.
    pub(super) ahead: BTreeSet<StreamName>,
    /// The backlog. Unlike `ahead`, it remains while the tails are looked up again.
    pub(super) waits: Waits,
    /// The streams that the last claim or webhook call has received, with their tails.
    pub(super) wake_tails: HashMap<StreamName, u64>,
    /// The last stream in the previous wake. If one wake cannot contain all streams, the next one
    /// starts after it.
    pub(super) last_reported: Option<StreamName>,
    /// Number of matching streams that were not linked because of the limit.
    pub(super) unlinked: u64,
    /// The streams that were not linked since all streams were last looked up.
    pub(super) waiting: Waiting,
    pub(super) sharing: Sharing,
    pub(super) events: Vec<SubscriptionEvent>,
}

/// The tail of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The incarnation of the stream.
    pub life: StreamId,
    /// The position after its last message.
    pub position: u64,
    /// The epochs of its offsets. `None` if its node does not report them, during an upgrade.
    #[serde(default)]
    pub epochs: Option<Epochs>,
    /// The time of a recent append. A stream that had no pending work waits since then.
    #[serde(default)]
    pub appended_at: Timestamp,
}

/// Random bits for one decision.
#[derive(Debug, Clone, Copy)]
pub struct RandomBits(pub u128);

/// The side effect that the current state requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriptionEffect {
    /// Nothing to do until the next event or the [deadline](Tracker::deadline).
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

impl Tracker {
    /// Creates a subscription. `seen` contains the existing streams that match the pattern or are
    /// listed. They are linked at their tails, so that old messages are not delivered (section
    /// 6.2). To deliver them, pass no streams, and [observe](Self::see) them afterwards.
    pub fn create(
        config: SubscriptionConfig,
        callback_url: Option<String>,
        seen: impl IntoIterator<Item = (StreamName, Tail)>,
        now: Timestamp,
    ) -> Self {
        let state = SubscriptionState::new(config.clone(), callback_url.clone(), now);
        let mut tracker = Self::load(state);
        tracker.events.push(SubscriptionEvent::Created {
            config: config.clone(),
            callback_url,
            at: now,
        });
        if config.lacks_wake_stream() {
            tracker.raise_format();
        }
        let seen: BTreeMap<StreamName, Tail> = seen.into_iter().collect();
        for stream in &config.streams {
            tracker.link(stream, LinkType::Explicit, seen.get(stream).cloned());
        }
        for (stream, tail) in seen.into_iter().filter(|(stream, _)| config.matches(stream)) {
            tracker.link(&stream, LinkType::Glob, Some(tail));
        }
        tracker
    }

    /// Restores a subscription from its stored state. The tails of its streams must be
    /// [observed](Self::see) before it hands out work.
    pub fn load(state: SubscriptionState) -> Self {
        Self {
            sharing: Sharing::load(&state),
            state,
            tails: HashMap::new(),
            former_tails: HashMap::new(),
            ahead: BTreeSet::new(),
            waits: Waits::default(),
            wake_tails: HashMap::new(),
            last_reported: None,
            unlinked: 0,
            waiting: Waiting::default(),
            events: Vec::new(),
        }
    }

    /// Forgets all tails, which must be [observed](Self::see) again. Leases and turns remain.
    pub fn forget_tails(&mut self) {
        self.former_tails.extend(std::mem::take(&mut self.tails));
        self.ahead.clear();
        self.waiting = Waiting::default();
    }

    /// The known tail of the incarnation that is linked.
    pub(super) fn linked_tail(&self, stream: &StreamName) -> Option<&Tail> {
        let life = self.state.links.get(stream)?.life?;
        self.tails.get(stream).filter(|tail| tail.life == life)
    }

    /// Like [`linked_tail`](Self::linked_tail), but also one that must be observed again.
    pub(super) fn last_tail(&self, stream: &StreamName) -> Option<&Tail> {
        let life = self.state.links.get(stream)?.life?;
        let is_linked = |tail: &&Tail| tail.life == life;
        let former = || self.former_tails.get(stream).filter(is_linked);
        self.tails.get(stream).filter(is_linked).or_else(former)
    }

    /// The offset that reads return for a position in a linked stream.
    pub(super) fn offset(&self, stream: &StreamName, position: u64) -> Offset {
        let epochs = self.linked_tail(stream).and_then(|tail| tail.epochs.clone());
        let epochs = epochs.or_else(|| self.state.links.get(stream)?.life.map(Epochs::of));
        epochs.map_or(Offset::new(position), |epochs| epochs.offset(position))
    }

    /// The state of the subscription, valid once all events are durable.
    pub fn state(&self) -> &SubscriptionState {
        &self.state
    }

    /// Takes the events that are not durable yet.
    pub fn take_events(&mut self) -> Vec<SubscriptionEvent> {
        std::mem::take(&mut self.events)
    }

    /// Whether any stream has pending work.
    pub fn has_work(&self) -> bool {
        !self.ahead.is_empty()
    }

    /// Confirms that the subscription has this configuration; `false` if it differs.
    pub fn confirm(&mut self, creation: &NewSubscription, callback_url: Option<String>) -> bool {
        if !creation.is_met_by(&self.state.config) {
            return false;
        }
        if callback_url.is_some() && callback_url != self.state.callback_url {
            self.emit(SubscriptionEvent::CallbackMoved { callback_url });
        }
        true
    }

    /// Updates the subscription to the current time: ends expired leases, grants holds, and starts
    /// a wake if work is pending and no worker holds any. Must be called after every decision, and at
    /// the [deadline](Self::deadline).
    pub fn settle(&mut self, now: Timestamp, random: RandomBits) {
        match &self.state.phase {
            Phase::Leased { expires_at, .. } if *expires_at <= now => {
                self.emit(SubscriptionEvent::Released { reason: Release::Expired });
                // Increase the backoff for webhooks that accept work and never call back.
                if self.state.config.is_webhook() {
                    self.fail(now, random);
                }
            }
            Phase::Waking { lease: Some(lease), .. } if *lease <= now => {
                self.emit(SubscriptionEvent::Released { reason: Release::Expired });
                self.fail(now, random);
            }
            _ => {}
        }
        self.settle_holds(now);
        if matches!(self.state.phase, Phase::Waking { lease: None, .. }) && !self.is_claimable() {
            self.emit(SubscriptionEvent::Released { reason: Release::NoWork });
        }
        if !self.state.config.lacks_wake_stream() {
            self.wake(now, random);
        }
    }

    /// Starts a wake, if there is none and one is due.
    pub(super) fn wake(&mut self, now: Timestamp, random: RandomBits) {
        let may_wake = self.state.retry_at.is_none_or(|retry_at| retry_at <= now);
        if self.state.phase == Phase::Idle
            && may_wake
            && self.is_claimable()
            && let Some(stream) = self.ahead.first().cloned()
        {
            let generation = self.state.generation + 1;
            self.emit(SubscriptionEvent::Woken {
                wake_id: WakeId::of(random.0),
                generation,
                stream,
            });
        }
    }

    /// Returns the side effect that is due now. `undertaken` is the generation of the wake for
    /// which it was already performed or started.
    pub fn effect(&self, now: Timestamp, undertaken: Option<u64>) -> SubscriptionEffect {
        let generation = self.state.generation;
        let due = self.state.retry_at.is_none_or(|retry_at| retry_at <= now);
        match &self.state.phase {
            Phase::Waking { wake, .. } if due && undertaken != Some(generation) => {
                match &self.state.config.delivery {
                    super::Delivery::Webhook { .. } => SubscriptionEffect::CallWebhook,
                    super::Delivery::PullWake { wake_stream: None } => SubscriptionEffect::None,
                    super::Delivery::PullWake { wake_stream: Some(wake_stream) } => {
                        SubscriptionEffect::WriteWakeEvent {
                            wake_stream: wake_stream.clone(),
                            stream: wake.stream.clone(),
                            generation,
                        }
                    }
                }
            }
            _ => SubscriptionEffect::None,
        }
    }

    /// The next time at which the state changes without an event.
    pub fn deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let deadline = match &self.state.phase {
            Phase::Idle => self.state.retry_at.filter(|_| self.has_work()),
            Phase::Waking { lease, .. } => self.state.retry_at.or(*lease),
            Phase::Leased { expires_at, .. } => Some(*expires_at),
        };
        // An overdue deadline that is still set waits for an event, not for time.
        let of_wake = deadline.filter(|deadline| *deadline > now);
        of_wake.into_iter().chain(self.deadline_of_holds()).min()
    }

    /// The complete state as a single event.
    pub fn snapshot(&self) -> SubscriptionEvent {
        SubscriptionEvent::Snapshot { state: Box::new(self.state.clone()) }
    }

    pub(super) fn emit(&mut self, event: SubscriptionEvent) {
        self.state.apply(&event);
        self.events.push(event);
    }

    /// Keeps out the releases that know no holds.
    pub(super) fn raise_format(&mut self) {
        if self.state.version < WITH_HOLDS {
            self.emit(SubscriptionEvent::Format { version: WITH_HOLDS });
        }
    }

    /// Records that no worker could be woken.
    pub(super) fn fail(&mut self, now: Timestamp, random: RandomBits) {
        let delay = backoff(self.state.failures + 1, random);
        self.emit(SubscriptionEvent::Failed { retry_at: now.plus(delay) });
    }

    /// The end of a lease that starts now.
    pub(super) fn lease_end(&self, now: Timestamp) -> Timestamp {
        now.plus(self.state.config.lease_ttl)
    }

    /// Updates `ahead`, the backlog and the queue for a stream whose cursor or tail has changed.
    pub(super) fn compare(&mut self, stream: &StreamName) {
        let link = self.state.links.get(stream).zip(self.linked_tail(stream));
        let ahead = link.is_some_and(|(link, tail)| tail.position > link.acked);
        if ahead {
            self.ahead.insert(stream.clone());
        } else {
            self.ahead.remove(stream);
        }
        self.update_wait(stream);
        self.requeue(stream);
    }

    pub(super) fn link(&mut self, stream: &StreamName, link_type: LinkType, tail: Option<Tail>) {
        let (incarnation, acked) = tail.as_ref().map(|tail| (tail.life, tail.position)).unzip();
        let acked = acked.unwrap_or(0);
        self.emit(SubscriptionEvent::Linked {
            stream: stream.clone(),
            link_type,
            life: incarnation,
            acked,
        });
        let is_newer = |known: &&Tail| Some(known.life) != incarnation || known.position > acked;
        if let Some(seen) = self.tails.get(stream).filter(is_newer).cloned().or(tail) {
            self.see(stream, Seen::At(seen));
        }
    }
}
