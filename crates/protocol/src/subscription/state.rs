//! The durable state of a subscription, and the effect of events on it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    Failures, Hold, MAX_WAKE_STREAMS, Release, Removals, SubscriptionConfig, SubscriptionEvent,
    WakeId,
};
use crate::stream::StreamId;
use crate::{StreamName, Timestamp};

/// The durable state of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionState {
    /// The configuration from the creation.
    pub config: SubscriptionConfig,
    /// The URL for callbacks of workers that a webhook has woken.
    pub callback_url: Option<String>,
    /// The creation time.
    pub created_at: Timestamp,
    /// The linked streams and their cursors.
    pub links: BTreeMap<StreamName, Link>,
    /// Streams that were linked when the current wake was delivered, and were deleted since.
    /// Contains at most [`MAX_WAKE_STREAMS`]; any stream may then be among the omitted ones.
    pub ended: BTreeSet<StreamName>,
    /// The generation of the last wake; 0 before the first.
    pub generation: u64,
    /// The current phase.
    pub phase: Phase,
    /// Number of consecutive failures: no worker could be woken, or the woken one did not call
    /// back.
    pub failures: u32,
    /// The time of the next attempt.
    pub retry_at: Option<Timestamp>,
    /// The version of the stored events.
    #[serde(default = "first_version")]
    pub version: u32,
    /// The streams that workers hold.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub holds: BTreeMap<StreamName, Hold>,
    /// The streams whose next batch has failed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<StreamName, Failures>,
    /// The pending data that has ended with its streams.
    #[serde(default, skip_serializing_if = "Removals::is_empty")]
    pub removed: Removals,
}

fn first_version() -> u32 {
    1
}

/// The link to a stream, with its cursor (section 6.1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Whether the stream was linked by name.
    pub explicit: bool,
    /// Whether the stream was linked by the pattern.
    pub glob: bool,
    /// The incarnation to which the cursor belongs; `None` if the stream does not exist.
    pub life: Option<StreamId>,
    /// The position up to which the stream is processed.
    pub acked: u64,
    /// The time of the last acknowledgement, if it has left pending data. That data waits since
    /// then, also after a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acked_at: Option<Timestamp>,
    /// The end of the last deferral at this cursor. It remains when it has passed, because the data
    /// waits only since then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferred_until: Option<Timestamp>,
    /// The generation of a wake that may have named an earlier incarnation. Its acks change the
    /// cursor only if their offset identifies this one.
    pub untold: Option<u64>,
}

/// The way in which a stream was linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkType {
    /// By the pattern.
    Glob,
    /// By name.
    Explicit,
}

/// The phase of a subscription (section 7).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "phase", rename_all = "snake_case")]
pub enum Phase {
    /// There is no current wake.
    Idle,
    /// A worker must be woken.
    Waking {
        /// The current wake.
        wake: Wake,
        /// The end of the lease, if a webhook is being called.
        lease: Option<Timestamp>,
    },
    /// A worker holds the lease.
    Leased {
        /// The current wake.
        wake: Wake,
        /// The name of the worker; `None` for a webhook.
        holder: Option<String>,
        /// The end of the lease.
        expires_at: Timestamp,
    },
}

/// A wake. Its generation is in [`SubscriptionState::generation`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wake {
    /// The id, which cannot be guessed.
    pub id: WakeId,
    /// A stream that had pending work.
    pub stream: StreamName,
}

impl SubscriptionState {
    /// Applies an event to a state; `None` is a subscription that does not exist.
    ///
    /// Invalid events change nothing. Decisions never return them.
    pub fn fold(state: &mut Option<Self>, event: &SubscriptionEvent) {
        match (state.as_mut(), event) {
            (_, SubscriptionEvent::Snapshot { state: snapshot }) => {
                *state = Some((**snapshot).clone())
            }
            (None, SubscriptionEvent::Created { config, callback_url, at }) => {
                *state = Some(Self::new(config.clone(), callback_url.clone(), *at));
            }
            (Some(live), event) => live.apply(event),
            (None, _) => {}
        }
    }

    pub(super) fn new(
        config: SubscriptionConfig,
        callback_url: Option<String>,
        at: Timestamp,
    ) -> Self {
        Self {
            config,
            callback_url,
            created_at: at,
            links: BTreeMap::new(),
            ended: BTreeSet::new(),
            generation: 0,
            phase: Phase::Idle,
            failures: 0,
            retry_at: None,
            version: first_version(),
            holds: BTreeMap::new(),
            failing: BTreeMap::new(),
            removed: Removals::default(),
        }
    }

    /// The current wake.
    pub fn wake(&self) -> Option<&Wake> {
        match &self.phase {
            Phase::Idle => None,
            Phase::Waking { wake, .. } | Phase::Leased { wake, .. } => Some(wake),
        }
    }

    /// Whether a worker of the protocol has the lease, or a webhook is being called.
    pub(super) fn has_lease(&self) -> bool {
        matches!(self.phase, Phase::Leased { .. } | Phase::Waking { lease: Some(_), .. })
    }

    /// The end of a lease that starts now.
    pub(super) fn lease_end(&self, now: Timestamp) -> Timestamp {
        now.plus(self.config.lease_ttl)
    }

    /// Whether the delay after the last failure, if any, has passed.
    pub(super) fn may_retry(&self, now: Timestamp) -> bool {
        self.retry_at.is_none_or(|retry_at| retry_at <= now)
    }

    /// The complete state as a single event.
    pub(super) fn snapshot(&self) -> SubscriptionEvent {
        SubscriptionEvent::Snapshot { state: Box::new(self.clone()) }
    }

    /// The generation of the current wake if a worker may already know its streams.
    fn reported_generation(&self) -> Option<u64> {
        let is_reported = match &self.phase {
            Phase::Idle => false,
            Phase::Waking { lease, .. } => {
                lease.is_some() || (self.retry_at.is_some() && self.config.is_webhook())
            }
            Phase::Leased { .. } => true,
        };
        is_reported.then_some(self.generation)
    }

    /// Whether a link of this name may have ended since the current wake was delivered.
    pub(super) fn may_have_ended(&self, stream: &StreamName) -> bool {
        self.ended.contains(stream) || self.ended.len() >= MAX_WAKE_STREAMS
    }

    /// The value of [`Link::untold`] for an incarnation that is linked now.
    fn untold(&self, stream: &StreamName) -> Option<u64> {
        let is_replaced = self.links.get(stream).is_some_and(|link| link.life.is_some());
        self.reported_generation().filter(|_| is_replaced || self.may_have_ended(stream))
    }

    /// Applies an event to the state.
    pub fn apply(&mut self, event: &SubscriptionEvent) {
        match event {
            SubscriptionEvent::Created { .. } => {}
            SubscriptionEvent::Snapshot { state } => *self = (**state).clone(),
            SubscriptionEvent::CallbackMoved { callback_url } => {
                self.callback_url.clone_from(callback_url)
            }
            SubscriptionEvent::Linked { stream, link_type, life: incarnation, acked } => {
                self.link(stream, *link_type, *incarnation, *acked);
            }
            SubscriptionEvent::Unlinked { stream, link_type } => self.unlink(stream, *link_type),
            SubscriptionEvent::Began { stream, life: incarnation } => {
                let untold = self.untold(stream);
                self.drop_cursor(stream, None);
                if let Some(link) = self.links.get_mut(stream) {
                    (link.life, link.acked, link.untold) = (Some(*incarnation), 0, untold);
                    link.acked_at = None;
                }
            }
            SubscriptionEvent::Ended { stream, removed } => {
                self.drop_cursor(stream, *removed);
                self.end(stream);
            }
            SubscriptionEvent::Woken { .. }
            | SubscriptionEvent::Attempted { .. }
            | SubscriptionEvent::Failed { .. } => {
                self.apply_delivery(event);
            }
            SubscriptionEvent::Notified => self.recovered(),
            SubscriptionEvent::Delivered
            | SubscriptionEvent::Claimed { .. }
            | SubscriptionEvent::Extended { .. } => {
                self.apply_lease(event);
            }
            SubscriptionEvent::Acked { stream, position, at } => {
                if let Some(link) = self.links.get_mut(stream) {
                    link.acked = link.acked.max(*position);
                    link.acked_at = *at;
                }
                self.finish_batch(stream);
            }
            SubscriptionEvent::Format { version } => self.version = *version,
            SubscriptionEvent::Granted { stream, hold } => self.begin_hold(stream, hold),
            SubscriptionEvent::Returned { stream, until } => self.return_hold(stream, *until),
            SubscriptionEvent::StreamFailed { stream, expired, retry_at } => {
                self.fail_batch(stream, *expired, *retry_at);
            }
            SubscriptionEvent::Reported { stream, offset } => self.finish_notice(stream, *offset),
            SubscriptionEvent::Released { reason } => {
                self.phase = Phase::Idle;
                self.ended.clear();
                if *reason != Release::Expired {
                    self.recovered();
                }
            }
        }
    }

    fn link(
        &mut self,
        stream: &StreamName,
        as_: LinkType,
        incarnation: Option<StreamId>,
        acked: u64,
    ) {
        let untold = self.untold(stream);
        let fresh = Link {
            explicit: false,
            glob: false,
            life: incarnation,
            acked,
            acked_at: None,
            deferred_until: None,
            untold,
        };
        let link = self.links.entry(stream.clone()).or_insert(fresh);
        match as_ {
            LinkType::Explicit => link.explicit = true,
            LinkType::Glob => link.glob = true,
        }
    }

    fn unlink(&mut self, stream: &StreamName, link_type: LinkType) {
        let Some(link) = self.links.get_mut(stream) else { return };
        match link_type {
            LinkType::Explicit => link.explicit = false,
            LinkType::Glob => link.glob = false,
        }
        if !link.explicit && !link.glob {
            self.drop_cursor(stream, None);
            self.forget(stream);
        }
    }

    fn end(&mut self, stream: &StreamName) {
        match self.links.get_mut(stream) {
            Some(link) if link.explicit => {
                (link.life, link.acked, link.glob) = (None, 0, false);
                self.note_end(stream);
            }
            _ => self.forget(stream),
        }
    }

    fn forget(&mut self, stream: &StreamName) {
        self.links.remove(stream);
        self.note_end(stream);
    }

    fn note_end(&mut self, stream: &StreamName) {
        // The wake of a failing webhook can last for months, while streams come and go.
        if self.reported_generation().is_some() && self.ended.len() < MAX_WAKE_STREAMS {
            self.ended.insert(stream.clone());
        }
    }

    fn apply_delivery(&mut self, event: &SubscriptionEvent) {
        match (event, &mut self.phase) {
            (SubscriptionEvent::Woken { wake_id, generation, stream }, phase) => {
                let wake = Wake { id: wake_id.clone(), stream: stream.clone() };
                *phase = Phase::Waking { wake, lease: None };
                self.generation = *generation;
                self.retry_at = None;
            }
            (SubscriptionEvent::Attempted { expires_at }, Phase::Waking { lease, .. }) => {
                *lease = Some(*expires_at);
                self.retry_at = None;
            }
            (SubscriptionEvent::Failed { retry_at }, phase) => {
                if let Phase::Waking { lease, .. } = phase {
                    *lease = None;
                }
                self.failures = self.failures.saturating_add(1);
                self.retry_at = Some(*retry_at);
            }
            _ => {}
        }
    }

    fn apply_lease(&mut self, event: &SubscriptionEvent) {
        let (holder, expires_at) = match (event, &self.phase) {
            (SubscriptionEvent::Claimed { worker, expires_at }, _) => {
                (Some(worker.clone()), *expires_at)
            }
            (SubscriptionEvent::Extended { expires_at }, Phase::Leased { holder, .. }) => {
                (holder.clone(), *expires_at)
            }
            (SubscriptionEvent::Extended { expires_at }, _) => (None, *expires_at),
            (_, Phase::Waking { lease: Some(lease), .. }) => (None, *lease),
            _ => return,
        };
        if let Some(wake) = self.wake().cloned() {
            self.phase = Phase::Leased { wake, holder, expires_at };
            match event {
                // The webhook has only promised to call back. The backoff is reset when it does.
                SubscriptionEvent::Delivered => self.retry_at = None,
                _ => self.recovered(),
            }
        }
    }

    fn recovered(&mut self) {
        (self.failures, self.retry_at) = (0, None);
    }
}

impl Link {
    /// The link type for responses: explicit takes precedence (section 6.1).
    pub fn link_type(&self) -> LinkType {
        if self.explicit { LinkType::Explicit } else { LinkType::Glob }
    }
}
