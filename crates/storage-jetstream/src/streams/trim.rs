//! Removes what the journals no longer need: purges the messages below their floors, and overwrites
//! their former keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_storage::StorageError;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::format::label::Label;
use crate::streams::Streams;
use crate::streams::deletion::Deletion;
use crate::streams::overwrite::last_message;
use crate::streams::stalls::Job;
use crate::streams::takeover::Failure;

/// Timeout for the last message of a journal.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);

/// The journals that have something to remove.
#[derive(Debug, Default)]
pub(crate) struct Trimmer {
    /// The shards whose journals may have messages below their floors.
    due: Mutex<BTreeSet<u32>>,
    added: Notify,
    /// The sequence numbers of the keys of each shard, the current one last.
    keys: Mutex<BTreeMap<u32, Vec<u64>>>,
}

impl Trimmer {
    /// Continues the work of a shard's previous owner.
    pub(crate) fn take_over(&self, shard: u32, keys: Vec<u64>) {
        if !keys.is_empty() {
            self.add(shard);
        }
        self.keys.lock().insert(shard, keys);
    }

    /// Has the journal of a shard purged below its floor.
    pub(crate) fn add(&self, shard: u32) {
        self.due.lock().insert(shard);
        self.added.notify_one();
    }

    /// Records the sequence number of a journal's new key.
    pub(crate) fn add_key(&self, shard: u32, key: u64) {
        self.keys.lock().entry(shard).or_default().push(key);
    }

    /// The keys of a journal that are not overwritten yet, the current one last.
    pub(crate) fn keys(&self, shard: u32) -> Vec<u64> {
        self.keys.lock().get(&shard).cloned().unwrap_or_default()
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
                streams.stalls.failed(shard, Job::Trim, &error, Instant::now());
                streams.trimmer.add(shard);
                has_failed = true;
            } else {
                streams.stalls.succeeded(shard, Job::Trim);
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
    if let Some(label) = Label::of(&last.headers) {
        source.advance(shard, &subject, label.base).await?;
    }
    Ok(())
}

impl Streams {
    /// Overwrites the keys of a journal before its current one. No file of NATS then has a readable
    /// copy of the records that were written with them.
    pub(crate) async fn overwrite_former_keys(&self, shard: u32) -> Result<(), StorageError> {
        let mut former = self.trimmer.keys(shard);
        former.pop();
        self.source.delete(shard, former.clone(), Deletion::Overwrite).await?;
        let mut keys = self.trimmer.keys.lock();
        keys.entry(shard).or_default().retain(|key| !former.contains(key));
        Ok(())
    }
}
