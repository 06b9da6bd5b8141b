//! The runs of shards. JetStream keeps acknowledged data across starts and takeovers, so only an
//! import begins a new run, or an operator who purges a journal.

use streamkeeper_protocol::stream::Run;

use super::JetStreamStorage;
use crate::connect::number;
use crate::streams::replay::Replayed;
use crate::streams::takeover::Failure;

impl JetStreamStorage {
    /// The run of a shard that this node owns; `None` if it has never lost data.
    pub(super) fn run_of(&self, shard: u32) -> Option<Run> {
        let purged = *self.node.shards[shard as usize].purged.lock();
        [self.restore, purged].into_iter().flatten().reduce(u64::wrapping_add).map(Run::new)
    }

    /// Finds the run in which a new owner serves a shard.
    pub(super) async fn find_run(
        &self,
        shard: u32,
        term: u64,
        journal: &Replayed,
    ) -> Result<(), Failure> {
        let source = &self.node.streams.source;
        let key = format!("purged.{shard}");
        // A journal gets its key for its first message, and owners never purge its last one.
        let is_purged = journal.key.is_some()
            && journal.bounds.last == 0
            && source
                .latest(source.names.stream(shard), &source.names.journal(shard))
                .await?
                .is_none();
        let purged = if is_purged {
            self.bucket.put(&key, term.to_string().into()).await?;
            Some(term)
        } else {
            number(&source.link, &self.bucket, &key).await?
        };
        *self.node.shards[shard as usize].purged.lock() = purged;
        Ok(())
    }
}
