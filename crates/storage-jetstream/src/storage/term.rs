//! The beginning of a term: indexes the streams of a shard, resumes the previous owner's work, and
//! starts the writer.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::watch;
use tokio::time::Instant;

use super::JetStreamStorage;
use super::shard::Owned;
use crate::format::checkpoint::Summary;
use crate::format::limits::generation_bytes;
use crate::nats::options::Term;
use crate::streams::listing::Listing;
use crate::streams::replay::Replayed;
use crate::streams::sweep::may_have_trimmed_groups;
use crate::task;
use crate::write::checkpoints::Checkpoints;
use crate::write::journal::Journal;
use crate::write::queue::Queue;
use crate::write::shard::Writer;

/// Number of the last messages in which a new owner looks for interrupted trims. It limits the
/// streams that are loaded for this.
const RECENT_MESSAGES: u64 = 8192;

impl JetStreamStorage {
    pub(super) fn begin(
        &self,
        shard: u32,
        term: u64,
        token: String,
        content: (Listing, Replayed),
    ) -> Term {
        let (mut listing, journal) = content;
        debug_assert_eq!(listing.last, term, "a new owner has listed all up to its announcement");
        let streams = &self.node.streams;
        let (ended, mut alive): (Vec<_>, Vec<_>) =
            listing.streams.values().cloned().partition(|incarnation| incarnation.has_ended());
        let Summary { begin, keys, garbage } = std::mem::take(&mut listing.summary);
        streams.stalls.take_over(shard);
        streams.sweeper.take_over(shard);
        streams.sweeper.discard(shard, garbage);
        // The previous owner stopped before it had dropped them.
        ended.into_iter().for_each(|incarnation| streams.sweeper.add(incarnation));
        tracing::debug!(shard, term, streams = alive.len(), "took over a shard");
        // The index is sorted by name. Inserting in this order is faster, because neighbours are
        // already in the processor's cache.
        alive.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        debug_assert!(alive.is_sorted_by(|one, next| one.name < next.name), "names are unique");
        streams.trimmer.take_over(shard, keys);
        streams.index.insert(alive.iter().cloned());
        // It may also have stopped in the middle of an erasure or a trim.
        let recent = begin.max(term.saturating_sub(RECENT_MESSAGES));
        alive.retain(|it| it.replacements.get().is_some() || may_have_trimmed_groups(it, recent));
        alive.into_iter().for_each(|incarnation| streams.sweeper.add(incarnation));
        let queue = Arc::new(Queue::default());
        let owned = Arc::new(Owned {
            term: Term(term),
            token: token.clone(),
            queue: queue.clone(),
            released: AtomicBool::new(false),
            ended: watch::Sender::new(()),
        });
        let slot = &self.node.shards[shard as usize];
        *slot.owned.lock() = Some(owned.clone());
        slot.yield_to_successor();
        let journal = Journal::new(journal, generation_bytes(self.shard_count()), Instant::now());
        let streams = streams.clone();
        let checkpoints = Checkpoints::new(listing, Instant::now());
        let writer =
            Writer { shard, streams, queue, term, token, last: term, journal, checkpoints };
        let node = self.node.clone();
        task::run(writer.run(), move |ended| {
            let why = match ended {
                Ok(Ok(())) => "another node has claimed it".to_owned(),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "its writer has panicked".to_owned(),
            };
            node.forget(shard, &owned, &why);
        });
        Term(term)
    }
}
