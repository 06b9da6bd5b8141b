//! [`TailFeed`]: reports the tails of this system's streams to another system.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::Seen;

use super::interest::Interest;
use super::pattern_index::{Interested, PatternIndex};
use super::remote_streams::WantedStreams;
use super::tail_updates::TailUpdates;
use crate::trace_parent::TraceContext;

/// Reports the tails of this system's streams to another system, whose subscriptions follow them.
/// Keeps only the latest tail of each stream. Ends when it is dropped.
pub struct TailFeed {
    patterns: Arc<PatternIndex>,
    updates: Arc<TailUpdates>,
    feed: u64,
    /// The interests of each follower on the other system.
    interests: Mutex<HashMap<u64, Interest>>,
    /// The value of [`PatternIndex::clears`] when the feed was created.
    clears: u64,
}

impl TailFeed {
    pub(super) fn new(patterns: Arc<PatternIndex>, feed: u64) -> Self {
        let updates = TailUpdates::of_feed();
        let clears = patterns.clears();
        Self { patterns, updates, feed, interests: Mutex::default(), clears }
    }

    /// Adds streams to a follower's interests.
    pub fn follow(&self, follower: u64, wanted: &WantedStreams) {
        let who = Interested::Remote { feed: self.feed, follower };
        let mut interests = self.interests.lock();
        let interest = interests.entry(follower);
        let interest = interest.or_insert_with(|| Interest::new(who, self.updates.clone()));
        interest.pattern(&self.patterns, wanted.pattern.as_ref());
        interest.streams(&self.patterns, &wanted.streams);
    }

    /// Removes one named stream from a follower's interests, or all of them if `stream` is `None`.
    pub fn forget(&self, follower: u64, stream: Option<&StreamName>) {
        let mut interests = self.interests.lock();
        match stream {
            Some(stream) => {
                if let Some(interest) = interests.get_mut(&follower) {
                    interest.forget(&self.patterns, stream);
                }
            }
            None => {
                if let Some(mut interest) = interests.remove(&follower) {
                    interest.forget_all(&self.patterns);
                }
            }
        }
    }

    /// Waits for changed streams and returns at most `limit` of them, with the trace of the last
    /// request that changed one, if it is known. Cancel safe.
    pub async fn next(&self, limit: usize) -> (Vec<(StreamName, Seen)>, Option<Arc<TraceContext>>) {
        self.updates.next(limit).await
    }

    /// Whether the feed still reports all changes. After a crash of this system's subscriptions it
    /// does not: create a new feed then.
    pub fn is_whole(&self) -> bool {
        self.clears == self.patterns.clears()
    }
}

impl Drop for TailFeed {
    fn drop(&mut self) {
        for interest in self.interests.get_mut().values_mut() {
            interest.forget_all(&self.patterns);
        }
    }
}

impl fmt::Debug for TailFeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TailFeed").field("feed", &self.feed).finish_non_exhaustive()
    }
}
