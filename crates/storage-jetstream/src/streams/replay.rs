//! Reads the journal of a shard, and gives each stream the records that are in none of its groups.
//!
//! The last journal message names the first one that is needed, and each names its predecessor. So
//! a missing message is noticed, and another replica is asked for it. A new owner finds all of
//! them. A snapshot may be overtaken by a purge, and then starts again.

use std::collections::HashMap;
use std::sync::Arc;

use async_nats::Message;
use streamkeeper_protocol::stream::StreamId;
use tokio::time::sleep;

use crate::format::journal::{JournalEntry, JournalKey};
use crate::format::label::Label;
use crate::format::limits::reading_cost;
use crate::nats::answer::sequence;
use crate::streams::fetch::{MAX_MISSES, MISS_PAUSE, Source};
use crate::streams::index::Incarnation;
use crate::streams::listing::Listing;
use crate::streams::takeover::Failure;

/// The sequence numbers that delimit a journal. Each is 0 if there is no such message.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct JournalBounds {
    /// The first message that may have records which are in no group.
    pub(crate) floor: u64,
    pub(crate) last: u64,
}

/// A journal that was read.
#[derive(Debug, Default)]
pub(crate) struct Replayed {
    pub(crate) bounds: JournalBounds,
    pub(crate) key: Option<JournalKey>,
    /// The cost of its messages from the floor on.
    pub(crate) bytes: u64,
    /// The streams that have received records.
    pub(crate) streams: Vec<Arc<Incarnation>>,
}

/// Replays the journal of a shard for the streams of its listing.
pub(crate) async fn replay(
    source: &Source,
    shard: u32,
    listing: &Listing,
) -> Result<Replayed, Failure> {
    let bounds = listing.journal;
    let mut replayed = Replayed { bounds, ..Replayed::default() };
    if let Some(key) = listing.summary.keys.last() {
        let found = source.message(shard, *key).await;
        let found = found.map_err(|error| format!("the journal's key: {error}"))?;
        replayed.key = Some(JournalKey::read(&found.payload)?);
    }
    let subject = source.names.journal(shard);
    let mut previous = None;
    let mut misses = 0;
    while previous.unwrap_or(0) < bounds.last {
        let from = previous.map_or(bounds.floor, |previous| previous + 1);
        if misses > MAX_MISSES {
            return Err(format!("no replica has the message of the journal from {from} on").into());
        }
        if misses > 0 {
            sleep(MISS_PAUSE * misses).await;
        }
        misses += 1;
        for message in source.in_order(shard, &subject, from).await? {
            let at = sequence_of(&message);
            let is_next = match previous {
                Some(previous) => predecessor(&message) == Some(previous),
                None => at == bounds.floor,
            };
            if !is_next || at > bounds.last {
                break;
            }
            let added = replayed.add(&message.payload, &listing.streams);
            added.map_err(|error| format!("message {at} of the journal: {error}"))?;
            previous = Some(at);
            misses = 0;
        }
    }
    Ok(replayed)
}

impl Replayed {
    fn add(
        &mut self,
        body: &[u8],
        incarnations: &HashMap<StreamId, Arc<Incarnation>>,
    ) -> Result<(), Failure> {
        // An empty message only raises the floor.
        if body.is_empty() {
            return Ok(());
        }
        self.bytes += reading_cost(body.len() as u64);
        let key = self.key.as_ref().ok_or("the journal has no key")?;
        for JournalEntry { id, follows, position, record } in key.open(body)? {
            let incarnation =
                incarnations.get(&id).filter(|it| it.last() == follows && !it.has_ended());
            if let Some(incarnation) = incarnation
                && incarnation.add_journaled(position, &[record], None)
            {
                self.streams.push(incarnation.clone());
            }
        }
        Ok(())
    }
}

fn sequence_of(message: &Message) -> u64 {
    message.headers.as_ref().map_or(0, sequence)
}

fn predecessor(message: &Message) -> Option<u64> {
    Some(Label::of(message.headers.as_ref()?)?.position)
}
