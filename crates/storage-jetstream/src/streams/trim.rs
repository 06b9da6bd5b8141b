//! Removes what the journals no longer need: purges the messages below their floors, and overwrites
//! their former keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::stream::Stream;
use parking_lot::Mutex;
use streamkeeper_storage::StorageError;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::format::label::Label;
use crate::streams::Streams;
use crate::streams::overwrite::{failed, last_message};
use crate::streams::replay::JournalBounds;
use crate::streams::takeover::Failure;

/// Timeout of a purge.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);

/// The journals that have something to remove.
#[derive(Debug, Default)]
pub(crate) struct Trimmer {
    /// The shards whose journals may have messages below their floors.
    due: Mutex<BTreeSet<u32>>,
    added: Notify,
    /// The sequence number of the current key of each shard that has one.
    keys: Mutex<BTreeMap<u32, u64>>,
}

impl Trimmer {
    /// Continues the work of a shard's previous owner.
    pub(crate) fn take_over(&self, shard: u32, JournalBounds { last, key, .. }: JournalBounds) {
        if last > 0 {
            self.add(shard);
        }
        match key {
            0 => drop(self.keys.lock().remove(&shard)),
            _ => self.set_key(shard, key),
        }
    }

    /// Has the journal of a shard purged below its floor.
    pub(crate) fn add(&self, shard: u32) {
        self.due.lock().insert(shard);
        self.added.notify_one();
    }

    /// Records the sequence number of a journal's current key.
    pub(crate) fn set_key(&self, shard: u32, key: u64) {
        self.keys.lock().insert(shard, key);
    }
}

/// Trims as long as it is polled.
pub(crate) async fn run(streams: Arc<Streams>) {
    loop {
        let due = std::mem::take(&mut *streams.trimmer.due.lock());
        if due.is_empty() {
            streams.trimmer.added.notified().await;
            continue;
        }
        let mut has_failed = false;
        for shard in due {
            if let Err(error) = purge(&streams, shard).await {
                tracing::debug!(shard, %error, "its journal is not trimmed yet");
                streams.trimmer.add(shard);
                has_failed = true;
            }
        }
        if has_failed {
            sleep(PAUSE).await;
        }
    }
}

/// Purges a journal below the floor that its last message names. That is safe for any node, also
/// after it has lost the shard.
async fn purge(streams: &Streams, shard: u32) -> Result<(), Failure> {
    let source = &streams.source;
    streams.snapshots.wait(source).await;
    let stream = source.jetstream(TIMEOUT).get_stream_no_info(source.names.stream(shard)).await?;
    let subject = source.names.journal(shard);
    let Some(last) = last_message(&stream, &subject).await? else { return Ok(()) };
    // Without a sequence number, JetStream would purge all.
    if let Some(label) = Label::of(&last.headers).filter(|label| label.base > 1) {
        stream.purge().filter(subject).sequence(label.base).await?;
    }
    Ok(())
}

impl Streams {
    /// Overwrites the keys of a journal before its current one. No file of NATS then has a readable
    /// copy of the records that were written with them.
    pub(crate) async fn overwrite_former_keys(
        &self,
        shard: u32,
        stream: &Stream<()>,
    ) -> Result<(), StorageError> {
        let Some(current) = self.trimmer.keys.lock().get(&shard).copied() else { return Ok(()) };
        let subject = self.source.names.journal_key(shard);
        loop {
            let first = stream.get_first_raw_message_by_subject(&subject, 1).await;
            let first = first.map_err(failed)?.sequence;
            if first >= current {
                return Ok(());
            }
            stream.delete_message(first).await.map_err(failed)?;
        }
    }
}
