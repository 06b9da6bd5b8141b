//! Frees space in JetStream: purges ended streams, and the data before a stream's earliest message.
//!
//! A durable record precedes each purge, so the remains of a crash are found again: ended streams
//! when their shard is taken over, truncated ones when they are next used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream;
use futures::StreamExt;
use futures::stream;
use parking_lot::Mutex;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::StorageError;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::streams::Streams;
use crate::streams::index::Incarnation;
use crate::streams::overwrite::failed;

/// Number of streams that are swept concurrently.
const AT_ONCE: usize = 8;
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);

/// The streams that may have data to drop in JetStream.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    /// Each stream once, however often it is truncated while purges wait or fail.
    due: Mutex<BTreeMap<StreamId, Arc<Incarnation>>>,
    added: Notify,
}

impl Sweeper {
    pub(crate) fn add(&self, incarnation: Arc<Incarnation>) {
        self.due.lock().insert(incarnation.id, incarnation);
        self.added.notify_one();
    }

    /// Queues a stream again after a failure. An entry from a later takeover of its shard stays.
    fn retry(&self, incarnation: Arc<Incarnation>) {
        self.due.lock().entry(incarnation.id).or_insert(incarnation);
    }
}

/// Sweeps as long as it is polled.
pub(crate) async fn run(streams: &Streams) {
    loop {
        let due = std::mem::take(&mut *streams.sweeper.due.lock());
        if due.is_empty() {
            streams.sweeper.added.notified().await;
            continue;
        }
        let swept = stream::iter(due.into_values())
            .map(async |incarnation| (sweep(streams, &incarnation).await, incarnation));
        let mut swept = swept.buffer_unordered(AT_ONCE);
        let mut has_failed = false;
        while let Some((outcome, incarnation)) = swept.next().await {
            if let Err(error) = outcome {
                tracing::debug!(stream = %incarnation.name, %error, "nothing was dropped yet");
                streams.sweeper.retry(incarnation);
                has_failed = true;
            }
        }
        if has_failed {
            sleep(PAUSE).await;
        }
    }
}

async fn sweep(streams: &Streams, incarnation: &Arc<Incarnation>) -> Result<(), StorageError> {
    let _turn = streams.erasing.read().await;
    let held = incarnation.held();
    let source = &streams.source;
    // If the shard was taken over, its new owner sweeps it.
    if !held.ended && !streams.index.contains(incarnation) {
        return Ok(());
    }
    streams.overwrite(incarnation).await?;
    let before = if held.ended {
        None
    } else {
        let kept = streams.state(incarnation).await?.map_or(0, |state| state.kept());
        if kept == 0 {
            return Ok(());
        }
        // The last state must stay, even if no message before it does.
        Some(source.locate(incarnation, kept).await?.min(held.base))
    };
    streams.snapshots.wait(source).await;
    let jetstream = jetstream::new(source.link.client.clone());
    let stream = jetstream.get_stream_no_info(source.names.stream(incarnation.shard)).await;
    let stream = stream.map_err(failed)?;
    let subject = source.names.subject(incarnation.shard, incarnation.id);
    if let Some(replacements) = incarnation.replacements.get() {
        let next = || replacements.lock().first_in(0..=before.map_or(u64::MAX, |at| at.max(1) - 1));
        while let Some((original, copy)) = next() {
            stream.purge().filter(format!("{subject}.{original}.*")).await.map_err(failed)?;
            replacements.lock().forget(original, copy);
        }
    }
    let purge = stream.purge().filter(subject);
    match before {
        Some(before) => purge.sequence(before).await,
        None => purge.await,
    }
    .map(drop)
    .map_err(failed)
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::StreamName;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn streams_that_are_truncated_in_turn_are_queued_once() {
        let incarnation = |number| {
            let id = StreamId::new(Uuid::from_u128(number));
            Incarnation::new(id, StreamName::new("a").unwrap(), 0, Default::default())
        };
        let sweeper = Sweeper::default();
        (0..100).for_each(|round| sweeper.add(incarnation(round % 2)));
        let after_takeover = incarnation(0);
        sweeper.add(after_takeover.clone());
        sweeper.retry(incarnation(0));
        let due = sweeper.due.lock();
        assert_eq!(due.len(), 2);
        assert!(Arc::ptr_eq(&due[&after_takeover.id], &after_takeover));
    }
}
