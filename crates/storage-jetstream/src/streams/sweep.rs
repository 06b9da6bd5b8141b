//! Frees space in JetStream: deletes the groups of ended streams, those before a stream's earliest
//! message, and what a checkpoint has made unnecessary.
//!
//! Messages are deleted by their sequence numbers. For a purge, NATS would read all files between
//! the first and the last message of the stream, and hold up the shard's writes meanwhile. So
//! [purges](super::purge) are only for shards that deny deletions.
//!
//! A durable record precedes each deletion, so a takeover finds the remains of a crash again. Those
//! of a trim that it overlooks are found when their stream is next used.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use streamkeeper_storage::StorageError;
use streamkeeper_storage::codec::decode_state;
use tokio::time::Instant;

use crate::format::limits::SMALL_BYTES;
use crate::format::places::Place;
use crate::streams::Streams;
use crate::streams::deletion::{Deletion, Undeleted};
use crate::streams::index::Incarnation;
use crate::streams::purge::{purge_garbage, purge_groups};
use crate::streams::sweeper::{STEP, Work};

/// Number of streams that are swept concurrently.
const AT_ONCE: usize = 8;
/// Number of groups from which on a stream is loaded to look for the remains of a trim.
const MANY_GROUPS: usize = 64;

/// Whether work is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Done,
    More,
}

/// Whether the previous owner may have left trimmed groups of a living stream. Without an outline,
/// only a load could show it, which is worth it for a long stream that has changed `since`.
pub(crate) fn may_have_trimmed_groups(incarnation: &Incarnation, since: u64) -> bool {
    let held = incarnation.held();
    let layout = incarnation.layout();
    let mut places = layout.places.iter();
    let Some((first, second)) = places.next().zip(places.next()) else { return false };
    let Some(outline) = held.outline else {
        let places = || layout.places.iter().take(MANY_GROUPS);
        return held.last >= since
            && (!first.is_group()
                || places().count() == MANY_GROUPS
                || places().map(|place| place.bytes()).sum::<u64>() > SMALL_BYTES);
    };
    let kept = decode_state(&outline).map_or(0, |state| state.kept());
    first.position < kept && (!first.is_group() || second.position <= kept)
}

/// Sweeps as long as it is polled.
pub(crate) async fn run(streams: &Streams) {
    let sweeper = &streams.sweeper;
    loop {
        let round = sweeper.next_round(Instant::now());
        if round.is_empty() {
            sweeper.wait().await;
            continue;
        }
        let steps: Vec<_> =
            round.into_iter().map(|(shard, work)| step(streams, shard, work)).collect();
        stream::iter(steps).buffer_unordered(AT_ONCE).count().await;
        sweeper.end_round(&streams.stalls, Instant::now());
    }
}

/// Does some work, and queues its rest.
fn step(streams: &Streams, shard: u32, work: Work) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let sweeper = &streams.sweeper;
        let purges = sweeper.purges(shard);
        let outcome = match &work {
            Work::Stream(incarnation) => sweep(streams, incarnation, purges).await,
            Work::Garbage(all) if purges => {
                purge_garbage(streams, shard, all).await.map(|()| Progress::Done)
            }
            Work::Garbage(all) => {
                delete(streams, shard, all.clone()).await.map(|()| Progress::Done)
            }
        };
        match outcome {
            Ok(Progress::Done) => sweeper.done(shard, &work),
            Ok(Progress::More) => sweeper.resume(shard, work),
            Err(_) if choose_method(streams, shard).await != purges => sweeper.resume(shard, work),
            Err(error) => sweeper.postpone(shard, work, error),
        }
    })
}

/// Finds out whether a shard needs purges instead of deletions, and returns that.
async fn choose_method(streams: &Streams, shard: u32) -> bool {
    if streams.sweeper.owns(shard)
        && let Ok(denies) = streams.source.denies_deletions(shard).await
        && streams.sweeper.set_purges(shard, denies)
        && denies
    {
        tracing::warn!(
            shard,
            "NATS does not permit this node to delete messages, so it purges them. Purges delay \
             the writes of a large shard, and erasures fail: see \"Permissions\" in \
             docs/reference/cluster.md"
        );
    }
    streams.sweeper.purges(shard)
}

/// Removes the first groups of a stream that are no longer needed.
async fn sweep(
    streams: &Streams,
    incarnation: &Arc<Incarnation>,
    purges: bool,
) -> Result<Progress, StorageError> {
    let _turn = streams.erasing.read().await;
    let has_ended = incarnation.has_ended();
    // If the shard was taken over, its new owner sweeps it.
    if !has_ended && !streams.index.contains(incarnation) {
        return Ok(Progress::Done);
    }
    streams.overwrite(incarnation).await?;
    let swept = if purges {
        purge_groups(streams, incarnation).await.map(|()| Progress::Done)
    } else {
        delete_groups(streams, incarnation).await
    };
    let Err(StorageError::Corrupt(loss)) = swept else { return swept };
    if incarnation.has_ended() {
        // A lost index page had the places, but a purge needs none.
        return purge_groups(streams, incarnation).await.map(|()| Progress::Done);
    }
    // A repetition would not help. The stream is swept again when it is used or deleted.
    tracing::warn!(stream = %incarnation.name, loss, "cannot free trimmed messages");
    Ok(Progress::Done)
}

async fn delete_groups(
    streams: &Streams,
    incarnation: &Arc<Incarnation>,
) -> Result<Progress, StorageError> {
    let held = incarnation.held();
    // The last group of an ended stream stays until a checkpoint includes it.
    let before = if held.ended { held.last } else { streams.first_needed(incarnation).await? };
    let first: Vec<Place> = incarnation.layout().places.iter().take(STEP).collect();
    if let Some(page) = first.first().filter(|it| !it.is_group() && it.sequence < before) {
        let content = streams.source.index_page(incarnation, page).await?;
        incarnation.layout().unfold(page, &content);
        return Ok(Progress::More);
    }
    let is_unneeded = |place: &Place| place.is_group() && *place.messages().end() < before;
    let groups: Vec<Place> = first.iter().copied().take_while(is_unneeded).collect();
    let Some(last) = groups.last() else { return Ok(Progress::Done) };
    let messages = groups.iter().flat_map(Place::messages);
    let messages = messages.map(|original| incarnation.copy_of(original).unwrap_or(original));
    delete(streams, incarnation.shard, messages.collect()).await?;
    if let Some(replacements) = incarnation.replacements.get() {
        replacements.lock().forget_until(*last.messages().end());
    }
    let is_removed = incarnation.layout().remove(&groups);
    let is_done = is_removed && first.get(groups.len()).is_some_and(Place::is_group);
    Ok(if is_done { Progress::Done } else { Progress::More })
}

/// Deletes messages. Those that only the leader keeps become garbage, which is tried again later.
async fn delete(streams: &Streams, shard: u32, messages: Vec<u64>) -> Result<(), StorageError> {
    streams.wait_for_removal(shard).await?;
    let undeleted = streams.source.try_delete(shard, messages, Deletion::Plain).await?;
    let Some(Undeleted { error, .. }) = undeleted.first() else { return Ok(()) };
    if streams.source.denies_deletions(shard).await? {
        return Err(error.clone());
    }
    let messages = undeleted.iter().map(|message| message.sequence).collect();
    streams.sweeper.postpone(shard, Work::Garbage(messages), error.clone());
    Ok(())
}
