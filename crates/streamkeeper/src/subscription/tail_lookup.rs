//! Looks up the tails of streams in storage: once when a subscription is created, and once at each
//! start of its actor, to find appends that happened while it was not running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{Pattern, SubscriptionConfig, Tail};
use streamkeeper_storage::{NamePages, Storage, StorageError};
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use super::SubscriptionSystem;
use super::remote_streams::{SubscribedStreams, TailPage, WantedStreams};

/// Page size when listing stream names.
const NAMES_AT_ONCE: usize = 1000;

/// Maximum number of streams that one lookup loads concurrently.
const LOADS_AT_ONCE: usize = 16;

/// Streams with their tails; `None` for a stream that does not exist. Streams with corrupt data are
/// left out.
pub(crate) type TailLookup = Vec<(StreamName, Option<Tail>)>;

/// Looks up the tails of the streams that match the pattern of `config`, and of those that are
/// `named`.
pub(crate) async fn look_up_tails(
    system: &Arc<SubscriptionSystem>,
    follower: u64,
    config: Option<&SubscriptionConfig>,
    named: BTreeSet<StreamName>,
) -> Result<TailLookup, StorageError> {
    // The semaphore is never closed.
    let _turn = system.lookups.acquire().await;
    if let Some(streams) = &system.remote_streams {
        return tails_of_all_systems(&**streams, follower, config, named).await;
    }
    let mut names = named;
    if let Some(config) = config
        && let Some(pattern) = &config.pattern
    {
        names.extend(matching(&*system.runtime.storage, config, pattern).await?);
    }
    tails(&*system.runtime.storage, names).await
}

/// Looks up the tails if other systems serve some of the streams.
async fn tails_of_all_systems(
    streams: &dyn SubscribedStreams,
    follower: u64,
    config: Option<&SubscriptionConfig>,
    named: BTreeSet<StreamName>,
) -> Result<TailLookup, StorageError> {
    let matches = |name: &StreamName| config.is_some_and(|config| config.matches(name));
    // The pattern covers the other names.
    let by_name = named.iter().filter(|name| !matches(name)).cloned().collect();
    let pattern = config.and_then(|config| config.pattern.clone());
    let found = streams.tails(follower, &WantedStreams { pattern, streams: by_name }).await?;
    let mut tails: BTreeMap<StreamName, Option<Tail>> =
        named.into_iter().map(|name| (name, None)).collect();
    for (name, tail) in found {
        if matches(&name) || tails.contains_key(&name) {
            tails.insert(name, Some(tail));
        }
    }
    Ok(tails.into_iter().collect())
}

/// Looks up the tails of streams in storage.
async fn tails(
    storage: &dyn Storage,
    names: impl IntoIterator<Item = StreamName>,
) -> Result<TailLookup, StorageError> {
    let load = |name: StreamName| async move {
        let state = match storage.load_without_producers(&name).await {
            // Continue with the other streams. The acknowledged position of this one is unchanged.
            Err(error @ StorageError::Corrupt(_)) => {
                tracing::warn!(stream = %name, %error, "subscription: stream skipped");
                return Ok(None);
            }
            state => state?,
        };
        let live = state.filter(|state| !state.soft_deleted);
        let tail = live.map(|mut state| {
            storage.run(&name).inspect(|run| state.enter(*run));
            Tail {
                life: state.id,
                position: state.tail,
                epochs: Some(state.epochs),
                appended_at: state.appended_at,
                is_json: state.config.content_type.is_json(),
            }
        });
        Ok(Some((name, tail)))
    };
    // Collect first: a lazy iterator borrows the storage in a way that is not `Send` enough for a
    // task.
    let loads: Vec<_> = names.into_iter().map(load).collect();
    let found = stream::iter(loads).buffered(LOADS_AT_ONCE);
    let found = found.try_filter_map(async |found| {
        // Storage may answer everything from memory without yielding.
        consume_budget().await;
        Ok(found)
    });
    found.try_collect().await
}

async fn matching(
    storage: &dyn Storage,
    config: &SubscriptionConfig,
    pattern: &Pattern,
) -> Result<Vec<StreamName>, StorageError> {
    let prefix = pattern.literal_prefix();
    let mut found = Vec::new();
    let mut pages = NamePages::below(storage, &prefix, None);
    while let Some(page) = pages.next(NAMES_AT_ONCE).await? {
        found.extend(page.into_iter().filter(|name| config.matches(name)));
        yield_now().await;
    }
    Ok(found)
}

/// Looks up streams of this system for a subscription of another one. The first page contains the
/// named streams; every page contains streams that match the pattern.
pub(crate) async fn tail_page(
    storage: &dyn Storage,
    wanted: &WantedStreams,
    after: Option<&StreamName>,
) -> Result<TailPage, StorageError> {
    let mut names = match after {
        None => wanted.streams.clone(),
        Some(_) => BTreeSet::new(),
    };
    let mut next = None;
    if let Some(pattern) = &wanted.pattern {
        let prefix = pattern.literal_prefix();
        let mut pages = NamePages::below(storage, &prefix, after);
        let mut found = 0;
        while let Some(page) = pages.next(NAMES_AT_ONCE).await? {
            // A short page is usually the last one, so the other system need not ask again.
            let last = page.last().filter(|_| page.len() == NAMES_AT_ONCE).cloned();
            let matches = |name: &StreamName| !name.is_reserved() && pattern.matches(name.as_str());
            let matching: Vec<StreamName> = page.into_iter().filter(matches).collect();
            found += matching.len();
            names.extend(matching);
            // Reserved names are not shown to other systems.
            next = last.filter(|last| found >= NAMES_AT_ONCE && !last.is_reserved());
            if next.is_some() {
                break;
            }
            yield_now().await;
        }
    }
    let tails = tails(storage, names).await?;
    let live = tails.into_iter().filter_map(|(name, tail)| Some((name, tail?)));
    Ok(TailPage { tails: live.collect(), next })
}
