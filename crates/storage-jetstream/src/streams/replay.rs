//! Reads the journal of a shard, and gives each stream the records that are in none of its groups.
//!
//! The last journal message names the first one that is needed, and each names its predecessor. So
//! a missing message is noticed. A new owner finds all of them. A snapshot may be overtaken by a
//! purge, and then starts again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Message;
use streamkeeper_protocol::stream::StreamId;
use tokio::time::{Instant, sleep};

use crate::format::journal::{JournalEntry, JournalKey};
use crate::format::label::Label;
use crate::format::limits::journal_cost;
use crate::nats::answer::{ANSWER, sequence};
use crate::streams::fetch::Source;
use crate::streams::index::Incarnation;
use crate::streams::takeover::Failure;

/// Pause before a server is asked again that does not have a message yet.
const PAUSE: Duration = Duration::from_millis(20);

/// The sequence numbers that delimit a journal. Each is 0 if there is no such message.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct JournalBounds {
    /// The first message that may have records which are in no group.
    pub(crate) floor: u64,
    pub(crate) last: u64,
    /// The last key.
    pub(crate) key: u64,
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

/// Replays a journal for the streams that were listed together with its bounds.
pub(crate) async fn replay(
    source: &Source,
    shard: u32,
    bounds: JournalBounds,
    incarnations: &HashMap<StreamId, Arc<Incarnation>>,
) -> Result<Replayed, Failure> {
    let mut replayed = Replayed { bounds, ..Replayed::default() };
    if bounds.key > 0 {
        let found = messages(source, shard, &source.names.journal_key(shard), bounds.key).await?;
        let key = found.first().filter(|message| sequence_of(message) == bounds.key);
        replayed.key = Some(JournalKey::read(&key.ok_or("the journal's key is missing")?.payload)?);
    }
    let subject = source.names.journal(shard);
    let mut previous = None;
    while previous.unwrap_or(0) < bounds.last {
        let from = previous.map_or(bounds.floor, |previous| previous + 1);
        for message in messages(source, shard, &subject, from).await? {
            if previous == Some(bounds.last) {
                break;
            }
            let at = sequence_of(&message);
            let is_next = match previous {
                Some(previous) => predecessor(&message) == Some(previous),
                None => at == bounds.floor,
            };
            if !is_next {
                return Err(format!("a message of the journal before {at} is missing").into());
            }
            let added = replayed.add(&message.payload, incarnations);
            added.map_err(|error| format!("message {at} of the journal: {error}"))?;
            previous = Some(at);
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
        self.bytes += journal_cost(body.len());
        let key = self.key.as_ref().ok_or("the journal has no key")?;
        for JournalEntry { id, follows, position, record } in key.open(body)? {
            let incarnation = incarnations.get(&id).filter(|it| it.last() == follows);
            if let Some(incarnation) = incarnation
                && incarnation.add_journaled(position, &[record], None)
            {
                self.streams.push(incarnation.clone());
            }
        }
        Ok(())
    }
}

/// At least one message of a subject, from a sequence number on.
async fn messages(
    source: &Source,
    shard: u32,
    subject: &str,
    from: u64,
) -> Result<Vec<Message>, Failure> {
    let deadline = Instant::now() + ANSWER;
    loop {
        match source.in_order(shard, subject, from).await {
            Err(_) if Instant::now() < deadline => sleep(PAUSE).await,
            found => return Ok(found?),
        }
    }
}

fn sequence_of(message: &Message) -> u64 {
    message.headers.as_ref().map_or(0, sequence)
}

fn predecessor(message: &Message) -> Option<u64> {
    Some(Label::of(message.headers.as_ref()?)?.position)
}
