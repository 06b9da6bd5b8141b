//! Tracking of the tails of a subscription's streams. Streams report changes; a lookup finds
//! changes that may have been missed.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use ractor::ActorProcessingErr;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    LinkType, MAX_LINKED_STREAMS, Seen, SubscriptionConfig, SubscriptionEvent, Tracker,
};
use streamkeeper_storage::StorageError;

use super::actor::{Busy, State};
use super::message::Message;
use super::operations::AwaitingTails;
use super::tail_lookup::{TailLookup, look_up_tails};

/// Time for which an actor that was started to create a subscription waits for the creation
/// request.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum time between two warnings that a subscription is full.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl State {
    /// Subscribes to the streams first and looks up their tails afterwards, so that no append in
    /// between is missed.
    pub(super) fn begin(&mut self, may_be_absent: bool) {
        match &self.tracker {
            Some(tracker) => {
                let state = tracker.state();
                let patterns = &self.system.patterns;
                self.interest.pattern(patterns, state.config.pattern.as_ref());
                let named = state.links.iter().filter(|(_, link)| link.explicit);
                self.interest.streams(patterns, named.map(|(stream, _)| stream));
                let linked = state.links.keys().cloned().collect();
                let config = state.config.clone();
                self.look_up_tails(Some(config), linked, AwaitingTails::Load);
            }
            None if may_be_absent => {
                drop(self.myself.send_after(CREATION_TIMEOUT, || Message::CreationTimeout));
            }
            // Send a message, because an actor cannot end before it has started.
            None => drop(self.myself.cast(Message::CreationTimeout)),
        }
    }

    /// Looks up the tails of all streams again, because updates from other systems may be lost, or
    /// streams wait to be linked. Returns `false` if the subscription does not exist.
    pub(super) fn refresh_tails(&mut self, then: AwaitingTails) -> bool {
        let Some(tracker) = &mut self.tracker else { return false };
        let state = tracker.state();
        let linked = state.links.keys().cloned().collect();
        let config = state.config.clone();
        // Updates that arrive from now on are newer than the lookup.
        tracker.forget_tails();
        self.look_up_tails(Some(config), linked, then);
        true
    }

    /// Looks up the waiting streams for which there is room. Returns whether there are any.
    pub(super) fn look_up_waiting(&mut self) -> bool {
        // Other systems would go on reporting each stream that is looked up by name.
        let tracker = self.tracker.as_mut().filter(|_| self.system.remote_streams.is_none());
        let waiting = tracker.map_or_default(Tracker::take_waiting);
        if waiting.is_empty() {
            return false;
        }
        self.look_up_tails(None, waiting, AwaitingTails::Load);
        true
    }

    /// Applies the queued updates, and returns the incarnations whose end they report.
    pub(super) fn apply_tail_updates(&mut self) -> HashSet<StreamId> {
        let mut ended = HashSet::new();
        let Some(tracker) = &mut self.tracker else { return ended };
        let (updates, trace) = self.interest.updates.take();
        if !updates.is_empty() {
            self.effects.set_latest_trace(trace);
        }
        for (stream, seen) in updates {
            if let Seen::Gone(incarnation) = seen {
                ended.insert(incarnation);
            }
            if tracker.is_doubtful(&stream, &seen) {
                self.tails_outdated = true;
            } else {
                tracker.see(&stream, seen);
            }
        }
        ended
    }

    /// Applies a lookup of all streams, except where updates are newer. The `ended` incarnations
    /// were deleted during the lookup.
    pub(super) fn apply_lookup(&mut self, mut tails: TailLookup, ended: &HashSet<StreamId>) {
        let Some(tracker) = &mut self.tracker else { return };
        // Linked streams come first, because their pending work decides how many others fit.
        tails.sort_by_cached_key(|(stream, tail)| {
            let is_linked = tracker.state().links.contains_key(stream);
            (!is_linked, tail.as_ref().map(|tail| tail.appended_at))
        });
        for (stream, tail) in tails {
            if !tracker.has_seen(&stream) {
                let tail = tail.filter(|tail| !ended.contains(&tail.life));
                tracker.see(&stream, tail.map_or(Seen::Absent, Seen::At));
            }
        }
    }

    /// Counts the streams that were not linked because the subscription is full.
    pub(super) fn report_unlinked(&mut self) {
        let unlinked = self.tracker.as_mut().map_or(0, Tracker::take_unlinked);
        if unlinked == 0 {
            return;
        }
        metrics::counter!("streamkeeper_subscription_streams_unlinked_total").increment(unlinked);
        let now = self.system.runtime.clock.now();
        if self.warned_at.is_none_or(|at| now.since(at) >= WARNING_INTERVAL) {
            self.warned_at = Some(now);
            tracing::warn!(
                subscription = %self.id,
                limit = MAX_LINKED_STREAMS,
                "subscription is full: new streams wait until its workers acknowledge others"
            );
        }
    }

    /// Logs the streams that have ended with pending data.
    pub(super) fn report_removals(&self, events: &[SubscriptionEvent]) {
        let mut ended = events.iter().filter_map(|event| match event {
            SubscriptionEvent::Ended { stream, removed } => removed.as_ref()?.end.map(|_| stream),
            _ => None,
        });
        if let Some(stream) = ended.next() {
            tracing::info!(
                subscription = %self.id,
                %stream,
                others = ended.count(),
                "stream expired or was deleted before its data was acknowledged"
            );
        }
    }

    /// Subscribes to explicitly linked streams, and unsubscribes from unlinked ones.
    pub(super) fn follow(&mut self, events: &[SubscriptionEvent]) {
        let patterns = &self.system.patterns;
        for event in events {
            match event {
                SubscriptionEvent::Linked { stream, link_type: LinkType::Explicit, .. } => {
                    self.interest.streams(patterns, [stream]);
                }
                SubscriptionEvent::Unlinked { stream, link_type: LinkType::Explicit } => {
                    self.interest.forget(patterns, stream);
                }
                _ => {}
            }
        }
    }

    pub(super) fn look_up_tails(
        &mut self,
        config: Option<SubscriptionConfig>,
        named: BTreeSet<StreamName>,
        then: AwaitingTails,
    ) {
        self.busy = Busy::AwaitingTails(then);
        let system = self.system.clone();
        let myself = self.myself.clone();
        let follower = self.follower;
        let look_up = async move { look_up_tails(&system, follower, config.as_ref(), named).await };
        self.system.runtime.tasks.spawn_then("tail_lookup", look_up, move |found| {
            let tails = found.unwrap_or_else(|reason| {
                Err(StorageError::Unavailable(format!("looking up streams: {reason}")))
            });
            // The actor may have ended.
            let _ = myself.cast(Message::TailsFound(tails));
        });
    }

    pub(super) fn tails_found(
        &mut self,
        tails: Result<TailLookup, StorageError>,
    ) -> Result<(), ActorProcessingErr> {
        let Busy::AwaitingTails(then) = std::mem::replace(&mut self.busy, Busy::No) else {
            return Ok(());
        };
        match tails {
            Ok(tails) => self.continue_after_lookup(then, tails),
            Err(error) => {
                then.fail(&error.clone().into());
                self.failed(error)
            }
        }
    }
}
