//! Frees space in a shard that denies deletions by sequence number, as releases before 0.1.6 did.
//!
//! A purge removes the beginning of a subject. Index pages share their subject with checkpoints, so
//! one page would keep all later checkpoints. Such a shard therefore has no index pages.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_storage::StorageError;

use crate::format::label::{Kind, Label};
use crate::format::places::Place;
use crate::streams::Streams;
use crate::streams::index::Incarnation;

/// Number of messages that are looked up and purged concurrently.
const AT_ONCE: usize = 8;
/// A sequence number after all messages.
const ALL: u64 = i64::MAX as u64;

/// Purges the groups of a stream that are no longer needed.
pub(super) async fn purge_groups(
    streams: &Streams,
    incarnation: &Arc<Incarnation>,
) -> Result<(), StorageError> {
    let source = &streams.source;
    let Incarnation { shard, id, .. } = **incarnation;
    let has_ended = incarnation.has_ended();
    let before = if has_ended {
        // The last group stays until a checkpoint includes it.
        incarnation.layout().places.iter().last().map_or(0, |last| last.sequence)
    } else {
        unfold(streams, incarnation).await?;
        streams.first_needed(incarnation).await?
    };
    let is_unneeded = |place: &Place| place.sequence < before && (has_ended || place.is_group());
    let places: Vec<Place> = incarnation.layout().places.iter().take_while(is_unneeded).collect();
    if places.is_empty() {
        return Ok(());
    }
    streams.wait_for_removal(shard).await?;
    if let Some(replacements) = incarnation.replacements.get() {
        let originals = replacements.lock().originals_before(before);
        for original in originals {
            source.purge(shard, &source.names.replacements_of(shard, id, original), ALL).await?;
            replacements.lock().forget_until(original);
        }
    }
    source.purge(shard, &source.names.subject(shard, id), before).await?;
    if !incarnation.layout().remove(&places) {
        streams.sweeper.add(incarnation.clone());
    }
    Ok(())
}

/// Replaces all index pages of a stream by their groups.
async fn unfold(streams: &Streams, incarnation: &Incarnation) -> Result<(), StorageError> {
    let is_page = |place: &Place| !place.is_group();
    let mut pages: Vec<Place> = incarnation.layout().places.iter().filter(is_page).collect();
    while let Some(page) = pages.pop() {
        let content = streams.source.index_page(incarnation, &page).await?;
        incarnation.layout().unfold(&page, &content);
        pages.extend(content.iter().filter(is_page));
    }
    Ok(())
}

/// Purges messages that belong to no stream any more.
pub(super) async fn purge_garbage(
    streams: &Streams,
    shard: u32,
    messages: &[u64],
) -> Result<(), StorageError> {
    let source = &streams.source;
    streams.wait_for_removal(shard).await?;
    let purges: Vec<_> = messages.iter().map(|it| purge_message(streams, shard, *it)).collect();
    stream::iter(purges).buffered(AT_ONCE).try_collect::<()>().await?;
    let floor = streams.sweeper.checkpoint_floor(shard);
    source.advance(shard, &source.names.checkpoint(shard), floor).await
}

/// Purges a message, if it makes all earlier messages of its subject unnecessary too. Other
/// messages remain until their stream or the checkpoints are purged.
async fn purge_message(streams: &Streams, shard: u32, sequence: u64) -> Result<(), StorageError> {
    let Some(message) = streams.source.at_leader(shard, sequence).await? else { return Ok(()) };
    match Label::of(&message.headers).map(|label| label.kind) {
        Some(Kind::Ended | Kind::ForForks) => {
            streams.source.purge(shard, &message.subject, sequence + 1).await
        }
        _ => Ok(()),
    }
}
