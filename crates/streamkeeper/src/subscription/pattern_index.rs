//! The index from streams to the subscriptions that follow them. All streams share it, and each
//! caches its own matches.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{Pattern, PatternTrie, Seen, SubscriptionId};

use super::tail_updates::{Incarnation, Published, TailUpdate, TailUpdates};
use super::watch::WatchCounts;
use crate::stream::{Hooks, View};
use crate::trace_parent::TraceContext;

/// The patterns and explicit streams of all subscriptions.
#[derive(Default)]
pub(crate) struct PatternIndex {
    /// Number of changes. A stream compares it to find out whether its cached matches are still
    /// valid.
    version: AtomicU64,
    /// Number of times that the index was cleared.
    clears: AtomicU64,
    /// Number of readers so far.
    readers: AtomicU64,
    /// The interests of subscriptions, which end with their supervisor.
    index: RwLock<Interests>,
    /// The interests of readers, which do not depend on that supervisor.
    of_readers: RwLock<Interests>,
    /// The exact numbers of those readers. Their patterns may cover more streams than they follow.
    pub(super) watches: WatchCounts,
}

type Interests = PatternTrie<Interested, Arc<TailUpdates>>;

/// A follower of streams.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Interested {
    Subscription(SubscriptionId),
    /// A subscription of another system, identified by its follower number there.
    Remote {
        feed: u64,
        follower: u64,
    },
    /// A reader of this system that follows many streams.
    Reader(u64),
}

impl PatternIndex {
    /// Adds the interests of a follower. Replaces its earlier `updates`.
    pub(crate) fn add<'a>(
        &self,
        who: &Interested,
        updates: &Arc<TailUpdates>,
        pattern: Option<&Pattern>,
        streams: impl IntoIterator<Item = &'a StreamName>,
    ) {
        self.change(self.index_of(who), |index| {
            if let Some(pattern) = pattern {
                index.insert_pattern(pattern, who.clone(), updates.clone());
            }
            for stream in streams {
                index.insert_name(stream.as_str(), who.clone(), updates.clone());
            }
        });
    }

    /// Removes interests of a follower.
    pub(crate) fn remove<'a>(
        &self,
        who: &Interested,
        pattern: Option<&Pattern>,
        streams: impl IntoIterator<Item = &'a StreamName>,
    ) {
        self.change(self.index_of(who), |index| {
            if let Some(pattern) = pattern {
                index.remove_pattern(pattern, who);
            }
            for stream in streams {
                index.remove_name(stream.as_str(), who);
            }
        });
    }

    /// The subscriptions of this system that match a stream, in order.
    pub(crate) fn matching(&self, stream: &StreamName) -> BTreeSet<SubscriptionId> {
        let matching = self.index.read().matching_keys(stream.as_str());
        let here = matching.into_iter().filter_map(|who| match who {
            Interested::Subscription(id) => Some(id),
            Interested::Remote { .. } | Interested::Reader(_) => None,
        });
        here.collect()
    }

    /// Reports a change of another system's stream to the subscriptions of this system.
    pub(crate) fn notify_remote(
        &self,
        stream: &StreamName,
        seen: Seen,
        trace: Option<&Arc<TraceContext>>,
    ) {
        for updates in self.index.read().matches(stream.as_str()) {
            updates.notify_remote(stream, seen.clone(), trace);
        }
    }

    /// Number of times that the index was cleared.
    pub(crate) fn clears(&self) -> u64 {
        self.clears.load(Ordering::SeqCst)
    }

    /// Removes all followers except the readers.
    pub(crate) fn clear(&self) {
        self.change(&self.index, |index| {
            // Within the lock, so that no interest is lost that is added after the new number is
            // read.
            self.clears.fetch_add(1, Ordering::SeqCst);
            *index = PatternTrie::default();
        });
    }

    /// Returns a new key for a reader.
    pub(crate) fn new_reader(&self) -> Interested {
        Interested::Reader(self.readers.fetch_add(1, Ordering::Relaxed))
    }

    fn index_of(&self, who: &Interested) -> &RwLock<Interests> {
        if matches!(who, Interested::Reader(_)) { &self.of_readers } else { &self.index }
    }

    fn change(&self, index: &RwLock<Interests>, change: impl FnOnce(&mut Interests)) {
        change(&mut index.write());
        // Increment the version after the change, so that a reader of the new version sees the
        // change.
        self.version.fetch_add(1, Ordering::SeqCst);
    }

    fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }
}

impl fmt::Debug for PatternIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PatternIndex").field("version", &self.version()).finish_non_exhaustive()
    }
}

/// The subscriptions that match one stream, cached by its actor.
#[derive(Debug)]
pub(crate) struct MatchedSubscriptions {
    patterns: Arc<PatternIndex>,
    stream: StreamName,
    /// The version of the index at the last match.
    version: u64,
    incarnation: Option<Incarnation>,
    /// The last published tail, which an end reports again.
    position: u64,
    updates: Vec<(Arc<TailUpdates>, Arc<TailUpdate>)>,
}

impl MatchedSubscriptions {
    pub(crate) fn new(patterns: &Arc<PatternIndex>, stream: &StreamName) -> Self {
        Self {
            patterns: patterns.clone(),
            stream: stream.clone(),
            version: 0,
            incarnation: None,
            position: 0,
            updates: Vec::new(),
        }
    }

    fn notify_all(&self, state: Published, trace: Option<&Arc<TraceContext>>) {
        for (updates, update) in &self.updates {
            updates.notify(update, state, trace);
        }
    }

    /// Updates the matches if the index has changed.
    fn match_again(&mut self) {
        // Read the version before the lookup: a change in between is then found the next time.
        let version = self.patterns.version();
        if version == self.version {
            return;
        }
        let mut matches = self.patterns.index.read().matches(self.stream.as_str());
        matches.extend(self.patterns.of_readers.read().matches(self.stream.as_str()));
        // Notify another system once, even if several of its subscriptions match.
        matches.sort_unstable_by_key(|updates| updates.number());
        matches.dedup_by_key(|updates| updates.number());
        let update = |updates| (updates, TailUpdate::new(&self.stream, self.incarnation.clone()));
        self.updates = matches.into_iter().map(update).collect();
        self.version = version;
    }
}

impl Hooks for MatchedSubscriptions {
    /// Notifies the subscriptions before readers can see the view. So a worker never reads a
    /// message that its subscription does not know of.
    fn published(&mut self, view: &View, trace: Option<&Arc<TraceContext>>) {
        let live = view.live();
        if live.is_none() && self.incarnation.is_some() {
            // The updates belong to the incarnation that has ended.
            self.match_again();
            let end =
                Published { position: self.position, has_ended: true, ..Published::default() };
            self.notify_all(end, trace);
            (self.incarnation, self.version) = (None, 0);
            self.updates.clear();
            return;
        }
        // Within a run, the epochs of an incarnation do not change.
        if self.incarnation.as_ref().map(|known| known.life) != live.map(|live| live.id) {
            self.incarnation = live.map(|live| Incarnation {
                life: live.id,
                epochs: live.epochs.clone(),
                is_json: live.config.content_type.is_json(),
            });
            self.version = 0;
        }
        self.match_again();
        let state = live.map_or_default(|live| Published {
            position: live.tail,
            appended_at: live.appended_at,
            has_ended: false,
        });
        self.position = state.position;
        self.notify_all(state, trace);
    }
}
