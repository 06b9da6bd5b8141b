//! Tracking of the tails of a subscription's streams. Streams report changes; a lookup finds
//! changes that may have been missed.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::{
    LinkType, MAX_LINKED_STREAMS, MAX_NAMED_STREAMS, Seen, SubscriptionConfig, SubscriptionEvent,
    SubscriptionId, SubscriptionState, Tracker,
};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::StorageError;

use super::context::ActorContext;
use super::interest::Interest;
use super::message::{Message, TooManyStreams};
use super::pattern_index::Interested;
use super::tail_lookup::{TailLookup, look_up_tails};
use super::tail_updates::TailUpdates;
use super::work::TailsKnown;
use crate::trace_parent::TraceContext;

/// Minimum time between two warnings that a subscription is full.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps a tracker informed of the tails of its streams.
///
/// It subscribes to a stream first and looks up its tail afterwards, so that no append in between
/// is missed. The result of each lookup arrives as [`Message::TailsFound`].
pub(super) struct TailFollower {
    interest: Interest,
    /// The actor's follower number for streams of other systems.
    number: u64,
    /// Whether to look up the tails of all streams again as soon as the actor is idle.
    is_outdated: bool,
    /// The time of the last warning that the subscription is full.
    warned_at: Option<Timestamp>,
}

impl TailFollower {
    pub(super) fn new(context: &ActorContext) -> Self {
        let system = context.system();
        let number = system.followers.fetch_add(1, Ordering::Relaxed);
        let who = Interested::Subscription(context.id().clone());
        let interest = Interest::new(who, TailUpdates::new(context.myself().clone()));
        let interest = interest.remote(system.remote_streams.clone(), number);
        Self { interest, number, is_outdated: false, warned_at: None }
    }

    /// Follows and looks up the streams of a subscription that was loaded.
    pub(super) fn follow_stored(&mut self, context: &ActorContext, state: &SubscriptionState) {
        let patterns = &context.system().patterns;
        self.interest.pattern(patterns, state.config.pattern.as_ref());
        let named = state.links.iter().filter(|(_, link)| link.explicit);
        self.interest.streams(patterns, named.map(|(stream, _)| stream));
        self.look_up_all(context, state);
    }

    /// Follows and looks up the streams of a subscription that is about to be created.
    pub(super) fn follow_new(&mut self, context: &ActorContext, config: &SubscriptionConfig) {
        let patterns = &context.system().patterns;
        self.interest.pattern(patterns, config.pattern.as_ref());
        self.interest.streams(patterns, &config.streams);
        self.look_up(context, Some(config.clone()), config.streams.clone());
    }

    /// Follows and looks up streams that are about to be linked by name.
    pub(super) fn follow_added(
        &mut self,
        context: &ActorContext,
        streams: &BTreeSet<StreamName>,
    ) -> Result<(), TooManyStreams> {
        if self.interest.count_with(streams) > MAX_NAMED_STREAMS {
            return Err(TooManyStreams);
        }
        self.interest.streams(&context.system().patterns, streams);
        self.look_up(context, None, streams.clone());
        Ok(())
    }

    /// Subscribes to explicitly linked streams, and unsubscribes from unlinked ones.
    pub(super) fn follow_links(&mut self, context: &ActorContext, events: &[SubscriptionEvent]) {
        let patterns = &context.system().patterns;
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

    /// Stops all updates from streams of this system.
    pub(super) fn unfollow_all(&mut self, context: &ActorContext) {
        self.interest.forget_all(&context.system().patterns);
    }

    /// The streams that are followed by name.
    pub(super) fn named(&self) -> impl Iterator<Item = &StreamName> {
        self.interest.named()
    }

    /// Asks for [`Message::TailsMoved`] at the next update, or now if updates are queued.
    pub(super) fn listen(&self, context: &ActorContext) {
        if !self.interest.updates.listen() {
            self.interest.updates.stop_listening();
            context.send(Message::TailsMoved);
        }
    }

    /// Like [`listen`](Self::listen), but only for new streams and for ends.
    pub(super) fn listen_for_urgent(&self, context: &ActorContext) {
        self.interest.updates.stop_listening();
        // The actor drops the message that arrives during a commit.
        if self.interest.updates.is_urgent() {
            context.send(Message::TailsMoved);
        }
    }

    /// Applies the queued updates, if there are any. Returns the incarnations whose end they
    /// report, and the trace of the latest update.
    pub(super) fn apply_updates(
        &mut self,
        tracker: &mut Tracker,
    ) -> Option<(HashSet<StreamId>, Option<Arc<TraceContext>>)> {
        let (updates, trace) = self.interest.updates.take();
        if updates.is_empty() {
            return None;
        }
        let mut ended = HashSet::new();
        for (stream, seen) in updates {
            if let Seen::Gone(incarnation) = seen {
                ended.insert(incarnation);
            }
            if tracker.is_doubtful(&stream, &seen) {
                self.outdate();
            } else {
                tracker.see(&stream, seen);
            }
        }
        Some((ended, trace))
    }

    /// Makes a lookup of all tails due, because updates may be lost or out of order.
    pub(super) fn outdate(&mut self) {
        self.is_outdated = true;
    }

    pub(super) fn known(&self, context: &ActorContext) -> TailsKnown {
        if self.is_outdated {
            TailsKnown::ForNone
        } else if context.system().is_alone() {
            TailsKnown::ForAll
        } else {
            TailsKnown::AfterLookup
        }
    }

    /// Starts a lookup if tails are outdated, or streams wait for room. Returns whether it did.
    pub(super) fn look_up_due(
        &mut self,
        context: &ActorContext,
        tracker: Option<&mut Tracker>,
    ) -> bool {
        let is_outdated = std::mem::take(&mut self.is_outdated);
        let Some(tracker) = tracker else { return false };
        if !is_outdated && self.look_up_waiting(context, tracker) {
            return true;
        }
        let is_due = is_outdated || tracker.can_catch_up();
        if is_due {
            self.refresh(context, tracker);
        }
        is_due
    }

    /// Looks up the tails of all streams again.
    pub(super) fn refresh(&self, context: &ActorContext, tracker: &mut Tracker) {
        // Updates that arrive from now on are newer than the lookup.
        tracker.forget_tails();
        self.look_up_all(context, tracker.state());
    }

    /// Looks up the waiting streams for which there is room. Returns whether there are any.
    fn look_up_waiting(&self, context: &ActorContext, tracker: &mut Tracker) -> bool {
        // Other systems would go on reporting each stream that is looked up by name.
        if !context.system().is_alone() {
            return false;
        }
        let waiting = tracker.take_waiting();
        if waiting.is_empty() {
            return false;
        }
        self.look_up(context, None, waiting);
        true
    }

    fn look_up_all(&self, context: &ActorContext, state: &SubscriptionState) {
        self.look_up(context, Some(state.config.clone()), state.links.keys().cloned().collect());
    }

    fn look_up(
        &self,
        context: &ActorContext,
        config: Option<SubscriptionConfig>,
        named: BTreeSet<StreamName>,
    ) {
        let system = context.system().clone();
        let follower = self.number;
        let look_up = async move { look_up_tails(&system, follower, config.as_ref(), named).await };
        context.spawn("tail_lookup", look_up, |found| {
            let tails = found.unwrap_or_else(|reason| {
                Err(StorageError::Unavailable(format!("looking up streams: {reason}")))
            });
            Some(Message::TailsFound(tails))
        });
    }

    /// Counts the streams that were not linked because the subscription is full.
    pub(super) fn report_unlinked(&mut self, context: &ActorContext, unlinked: u64) {
        if unlinked == 0 {
            return;
        }
        metrics::counter!("streamkeeper_subscription_streams_unlinked_total").increment(unlinked);
        let now = context.now();
        if self.warned_at.is_none_or(|at| now.since(at) >= WARNING_INTERVAL) {
            self.warned_at = Some(now);
            tracing::warn!(
                subscription = %context.id(),
                limit = MAX_LINKED_STREAMS,
                "subscription is full: new streams wait until its workers acknowledge others"
            );
        }
    }
}

/// Applies a lookup of all streams, except where updates are newer. The `ended` incarnations were
/// deleted during the lookup.
pub(super) fn apply_lookup(
    tracker: &mut Tracker,
    mut tails: TailLookup,
    ended: &HashSet<StreamId>,
) {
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

/// Logs the streams that have ended with pending data.
pub(super) fn report_removals(id: &SubscriptionId, events: &[SubscriptionEvent]) {
    let mut ended = events.iter().filter_map(|event| match event {
        SubscriptionEvent::Ended { stream, removed } => removed.as_ref()?.end.map(|_| stream),
        _ => None,
    });
    if let Some(stream) = ended.next() {
        tracing::info!(
            subscription = %id,
            %stream,
            others = ended.count(),
            "stream expired or was deleted before its data was acknowledged"
        );
    }
}
