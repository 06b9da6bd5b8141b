//! The streams that a subscription follows.

use std::collections::BTreeSet;
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::Pattern;

use super::pattern_index::{Interested, PatternIndex};
use super::remote_streams::SubscribedStreams;
use super::tail_updates::TailUpdates;

/// The pattern and the named streams that a subscription follows.
pub(super) struct Interest {
    who: Interested,
    pub(super) updates: Arc<TailUpdates>,
    pattern: Option<Pattern>,
    streams: BTreeSet<StreamName>,
    /// The source of updates for streams of other systems.
    remote: Option<Remote>,
}

/// A follower of streams of other systems.
struct Remote {
    streams: Arc<dyn SubscribedStreams>,
    follower: u64,
}

impl Interest {
    /// Creates an empty interest.
    pub(super) fn new(who: Interested, updates: Arc<TailUpdates>) -> Self {
        Self { who, updates, pattern: None, streams: BTreeSet::new(), remote: None }
    }

    /// Adds the subscription as a follower of streams of other systems.
    pub(super) fn remote(
        mut self,
        streams: Option<Arc<dyn SubscribedStreams>>,
        follower: u64,
    ) -> Self {
        self.remote = streams.map(|streams| Remote { streams, follower });
        self
    }

    pub(super) fn pattern(&mut self, patterns: &PatternIndex, pattern: Option<&Pattern>) {
        if let Some(pattern) = pattern {
            patterns.add(&self.who, &self.updates, Some(pattern), []);
            self.pattern = Some(pattern.clone());
        }
    }

    pub(super) fn streams<'a>(
        &mut self,
        patterns: &PatternIndex,
        streams: impl IntoIterator<Item = &'a StreamName>,
    ) {
        let new = streams.into_iter().filter(|stream| !self.streams.contains(*stream));
        let new: Vec<StreamName> = new.cloned().collect();
        if !new.is_empty() {
            patterns.add(&self.who, &self.updates, None, &new);
            self.streams.extend(new);
        }
    }

    /// The streams that are followed by name.
    pub(super) fn named(&self) -> impl Iterator<Item = &StreamName> {
        self.streams.iter()
    }

    /// Number of streams that are followed by name if `streams` are added.
    pub(super) fn count_with(&self, streams: &BTreeSet<StreamName>) -> usize {
        let new = streams.iter().filter(|stream| !self.streams.contains(*stream)).count();
        self.streams.len() + new
    }

    pub(super) fn forget(&mut self, patterns: &PatternIndex, stream: &StreamName) {
        if self.streams.remove(stream) {
            patterns.remove(&self.who, None, [stream]);
            if let Some(Remote { streams, follower }) = &self.remote {
                streams.forget(*follower, Some(stream));
            }
        }
    }

    /// Stops all updates from streams of this system. Those of other systems stop when this value
    /// is dropped.
    pub(super) fn forget_all(&mut self, patterns: &PatternIndex) {
        let pattern = self.pattern.take();
        let streams = std::mem::take(&mut self.streams);
        if pattern.is_some() || !streams.is_empty() {
            patterns.remove(&self.who, pattern.as_ref(), &streams);
        }
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        if let Some(Remote { streams, follower }) = &self.remote {
            streams.forget(*follower, None);
        }
    }
}
