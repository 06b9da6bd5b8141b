//! The usage of a quota: the last count, plus everything admitted since.

use std::collections::HashSet;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;

use streamkeeper::protocol::subscription::{LinkPage, SubscriptionConfig};
use streamkeeper::{SubscriptionError, Subscriptions, Timestamp};
use streamkeeper_storage::{NamePages, Storage, StorageError};

use super::bytes::ByteCount;
use crate::config::StreamQuota;

/// Number of names per storage request.
const PAGE: usize = 1000;

/// The names of the resources that quotas limit.
pub(super) const KINDS: [&str; 5] = ["streams", "forks", "bytes", "producers", "subscriptions"];

/// A number for each of the [`KINDS`].
pub(super) type Totals = [u64; KINDS.len()];

/// The limits of a quota; `u64::MAX` where it has none.
pub(super) fn limits(of: &StreamQuota) -> Totals {
    [of.streams, of.forks, of.bytes, of.producers, of.subscriptions]
        .map(|it| it.unwrap_or(u64::MAX))
}

/// The resources that quotas limit. Producers and subscriptions are sets, because they occur
/// repeatedly but count once.
#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) streams: u64,
    pub(super) forks: u64,
    pub(super) bytes: u64,
    pub(super) producers: HashSet<u64>,
    pub(super) subscriptions: HashSet<u64>,
    /// Resources admitted since a running count has started. The count may have missed them.
    pub(super) since: Option<Box<Self>>,
}

/// The hash that represents a producer or a subscription in [`Usage`]. Its keys are random, so
/// clients cannot cause collisions.
pub(super) fn key(of: &impl Hash) -> u64 {
    static KEYS: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEYS.hash_one(of)
}

impl Usage {
    pub(super) fn totals(&self) -> Totals {
        let producers = self.producers.len();
        let subscriptions = self.subscriptions.len();
        [self.streams, self.forks, self.bytes, producers as u64, subscriptions as u64]
    }

    /// Returns the name of the limit that `more` would exceed.
    pub(super) fn exceeded(&self, more: &Self, limits: Totals) -> Option<&'static str> {
        let producers = more.producers.difference(&self.producers).count() as u64;
        let subscriptions = more.subscriptions.difference(&self.subscriptions).count() as u64;
        let used = self.totals();
        let new = [more.streams, more.forks, more.bytes, producers, subscriptions];
        let exceeds = |at: &usize| new[*at] > 0 && used[*at].saturating_add(new[*at]) > limits[*at];
        (0..KINDS.len()).find(exceeds).map(|at| KINDS[at])
    }

    /// Adds admitted resources. Sets without a limit are not stored.
    pub(super) fn add(&mut self, more: &Self, limit: &StreamQuota) {
        self.streams = self.streams.saturating_add(more.streams);
        self.forks = self.forks.saturating_add(more.forks);
        self.bytes = self.bytes.saturating_add(more.bytes);
        if limit.producers.is_some() {
            self.producers.extend(&more.producers);
        }
        if limit.subscriptions.is_some() {
            self.subscriptions.extend(&more.subscriptions);
        }
        if let Some(since) = &mut self.since {
            since.add(more, limit);
        }
    }

    /// Starts to record resources that a running count may miss.
    pub(super) fn begin_count(&mut self) {
        self.since = Some(Box::default());
    }

    /// Replaces the usage by the result of a count, plus everything admitted since it started.
    pub(super) fn end_count(&mut self, found: Self, limit: &StreamQuota) {
        let since = self.since.take();
        *self = found;
        if let Some(since) = since {
            self.add(&since, limit);
        }
    }
}

/// Counts the streams with the prefix of a quota. Only reads their states if the quota limits their
/// content.
pub(super) async fn of_streams(
    storage: &dyn Storage,
    limit: &StreamQuota,
    now: Timestamp,
) -> Result<Usage, StorageError> {
    let is_inside_needed = limit.bytes.or(limit.forks).or(limit.producers).is_some();
    let mut found = Usage::default();
    let mut bytes = ByteCount::default();
    let mut pages = NamePages::below(storage, &limit.prefix, None);
    while let Some(names) = pages.next(PAGE).await? {
        found.streams += names.len() as u64;
        for name in names.iter().filter(|_| is_inside_needed) {
            let state = match limit.producers {
                Some(_) => storage.load(name).await,
                None => storage.load_without_producers(name).await,
            };
            let state = match state {
                // Skip streams whose state is corrupt.
                Err(StorageError::Corrupt(_)) => None,
                state => state?,
            };
            let Some(state) = state else { continue };
            bytes.add(&state, || storage.unread_ranges(state.id));
            found.forks += u64::from(state.origin.is_some());
            if limit.producers.is_some() {
                let producers = state.producers.in_use(now);
                found.producers.extend(producers.map(|id| key(&(name.as_str(), id))));
            }
        }
    }
    Ok(Usage { bytes: bytes.total(), ..found })
}

/// Returns the subscriptions that count towards a prefix.
pub(super) async fn subscriptions(
    subscriptions: &Subscriptions,
    prefix: &str,
) -> Result<HashSet<u64>, SubscriptionError> {
    let mut found = HashSet::new();
    let mut after = None;
    loop {
        let ids = subscriptions.list(after.as_ref(), PAGE).await?;
        for id in &ids {
            match subscriptions.get_page(id, LinkPage { after: None, limit: 1 }).await {
                Ok(description) if is_below(&description.config, prefix) => {
                    found.insert(key(id));
                }
                Ok(_) | Err(SubscriptionError::NotFound) => {}
                Err(error) => return Err(error),
            }
        }
        if ids.len() < PAGE {
            return Ok(found);
        }
        after = ids.into_iter().next_back();
    }
}

fn is_below(config: &SubscriptionConfig, prefix: &str) -> bool {
    let pattern = config.pattern.as_ref().map(|pattern| pattern.as_str());
    // The literal text before the first wildcard.
    let begins = pattern.and_then(|pattern| pattern.split('*').next());
    begins.is_some_and(|begins| begins.starts_with(prefix))
        || config.streams.iter().any(|name| name.as_str().starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_count_once_and_what_comes_during_a_count_is_kept() {
        let limit: StreamQuota = "streams=2,producers=2:a/".parse().expect("a quota");
        let producer = |id: u64| Usage { producers: [id].into(), ..Usage::default() };
        let stream = Usage { streams: 1, ..Usage::default() };
        let mut used = Usage::default();
        for id in [1, 1, 2, 2, 1] {
            assert_eq!(used.exceeded(&producer(id), limits(&limit)), None);
            used.add(&producer(id), &limit);
        }
        assert_eq!(used.exceeded(&producer(3), limits(&limit)), Some("producers"));
        assert_eq!(used.exceeded(&stream, limits(&limit)), None);
        used.begin_count();
        used.add(&stream, &limit);
        used.end_count(Usage { streams: 1, ..producer(1) }, &limit);
        assert_eq!(used.exceeded(&producer(3), limits(&limit)), None);
        assert_eq!(used.exceeded(&stream, limits(&limit)), Some("streams"));
    }
}
