//! Reads messages of one subject from JetStream, several with each request.
//!
//! Any server that has the stream may answer, and a follower may lag behind the leader. A caller
//! knows the sequence number up to which messages exist, so it repeats the request if an answer
//! ends too early.

use std::sync::Arc;
use std::time::Duration;

use async_nats::Message;
use async_nats::jetstream::Context;
use async_nats::jetstream::context::ContextBuilder;
use bytes::{Bytes, BytesMut};
use serde_json::{Value, json};
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::StorageError;
use tokio::time::{Instant, sleep};

use crate::format::group::{self, Group};
use crate::format::label::{Kind, Label};
use crate::format::limits::SMALL_BYTES;
use crate::format::names::ClusterNames;
use crate::nats::answer::{self, Page, number, sequence};
use crate::nats::direct;
use crate::nats::limit::Lane;
use crate::nats::link::NatsLink;
use crate::streams::index::{Incarnation, IncarnationState};
use crate::streams::spool::Spool;

/// Maximum time to retry a read.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a request is repeated when the first got no answer.
const PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of messages in the answer to one request, and the number of bytes after which the
/// answer ends.
const BATCH: u32 = 1024;
const BATCH_BYTES: u64 = 4 << 20;

/// A cluster's streams in JetStream, and the connection to them.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) link: Arc<NatsLink>,
    pub(crate) names: ClusterNames,
    /// The streams that a snapshot has fetched in advance.
    pub(crate) spool: Option<Arc<Spool>>,
}

/// A message of a stream.
struct Stored {
    /// Its place in the stream. For a replacement, that of the original.
    sequence: u64,
    /// Its own sequence number.
    stored_at: u64,
    label: Label,
    payload: Bytes,
}

/// A group and its location.
pub(crate) struct Located {
    /// The sequence number of its last message.
    pub(crate) sequence: u64,
    /// The same, unless it is a replacement: then the sequence number of that message's copy.
    pub(crate) stored_at: u64,
    pub(crate) label: Label,
    pub(crate) group: Group,
}

impl Source {
    /// The JetStream API with a timeout. Requests get lost while the servers elect a leader.
    pub(crate) fn jetstream(&self, timeout: Duration) -> Context {
        ContextBuilder::new().timeout(timeout).build(self.link.client.clone())
    }

    /// Reads complete groups of a stream, from one sequence number up to another one that is known
    /// to exist. Stops after `max_bytes`.
    ///
    /// Fails with [`StorageError::NotFound`] if the stream ends during the read.
    pub(crate) async fn groups(
        &self,
        incarnation: &Incarnation,
        from: u64,
        until: u64,
        max_bytes: u64,
    ) -> Result<Vec<Located>, StorageError> {
        let mut deadline = Instant::now() + TIMEOUT;
        let mut groups = Vec::new();
        let mut bytes = 0;
        let mut next = from;
        let mut parts = Vec::<Bytes>::new();
        let mut previous = 0;
        while next <= until && (bytes < max_bytes || !parts.is_empty()) {
            let count = if next == until { 1 } else { BATCH };
            // Most reads end with their first answer, and need not reserve room for a large one.
            let most =
                if next == from && !is_large(incarnation) { SMALL_BYTES } else { BATCH_BYTES };
            let answer = self.messages(incarnation, next, count, max_bytes.clamp(1, most)).await;
            if incarnation.held().ended {
                return Err(StorageError::NotFound);
            }
            match answer {
                Ok(messages) if !messages.is_empty() => {
                    // Many readers share a connection, so the timeout counts from the last answer.
                    deadline = Instant::now() + TIMEOUT;
                    for Stored { sequence, stored_at, label, payload } in messages {
                        next = sequence + 1;
                        bytes += payload.len() as u64;
                        if label.part == 0 {
                            // The previous group was never completed: its writer had no space for
                            // the rest.
                            parts.clear();
                        }
                        if label.part != parts.len() as u64 {
                            return Err(damaged(
                                incarnation,
                                sequence,
                                "the part before it is missing",
                            ));
                        }
                        if label.part > 0 && stored_at != previous + 1 {
                            // The group was replaced between two of its parts.
                            next = sequence - label.part;
                            break;
                        }
                        previous = stored_at;
                        parts.push(payload);
                        if label.kind != Kind::Part {
                            let group = group::decode(&join(&mut parts));
                            let group =
                                group.map_err(|error| damaged(incarnation, sequence, error))?;
                            groups.push(Located { sequence, stored_at, label, group });
                        }
                    }
                }
                Err(error @ StorageError::Corrupt(_)) => return Err(error),
                Err(error) if Instant::now() > deadline => return Err(error),
                Ok(_) if Instant::now() > deadline => return Err(lags(next)),
                _ => sleep(PAUSE).await,
            }
        }
        Ok(groups)
    }

    /// The sequence number at which the group with a position begins, or that of the first existing
    /// group.
    ///
    /// This is a search by interpolation, because JetStream finds the next message of a subject
    /// from any sequence number. Every other step halves the range, so that it also ends soon if
    /// the stream was written irregularly.
    pub(crate) async fn locate(
        &self,
        incarnation: &Incarnation,
        position: u64,
    ) -> Result<u64, StorageError> {
        Ok(self.locate_with_base(incarnation, position).await?.0)
    }

    /// Like [`locate`](Self::locate), but also returns the [base](Label::base) of the group.
    pub(crate) async fn locate_with_base(
        &self,
        incarnation: &Incarnation,
        position: u64,
    ) -> Result<(u64, u64), StorageError> {
        let last = incarnation.held().last;
        let first = self.next(incarnation, 1).await?;
        let begin = |stored: &Stored| (stored.sequence - stored.label.part, stored.label.base);
        if position <= first.label.position {
            return Ok(begin(&first));
        }
        let end = self.next(incarnation, last).await?;
        if position >= end.label.position {
            return Ok(begin(&end));
        }
        let mut low = (first.sequence, first.label.position);
        let mut high = end.sequence;
        let mut found = begin(&first);
        let mut high_position = end.label.position;
        let mut halves = false;
        while high - low.0 > 1 {
            let range = u128::from(high - low.0);
            let part = if halves {
                range / 2
            } else {
                let bytes = u128::from((high_position - low.1).max(1));
                range * u128::from(position - low.1) / bytes
            };
            halves = !halves;
            // The part is smaller than the range, which is a `u64`.
            let guess = low.0 + (part as u64).clamp(1, high - low.0 - 1);
            let stored = self.next(incarnation, guess).await?;
            if stored.sequence < high && stored.label.position <= position {
                low = (stored.sequence, stored.label.position);
                found = begin(&stored);
            } else {
                high = guess;
                high_position = high_position.min(stored.label.position);
            }
        }
        Ok(found)
    }

    /// The first message at or after a sequence number. The caller knows that it exists.
    async fn next(&self, incarnation: &Incarnation, from: u64) -> Result<Stored, StorageError> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let answer = self.messages(incarnation, from, 1, 1).await;
            if incarnation.held().ended {
                return Err(StorageError::NotFound);
            }
            match answer.map(|messages| messages.into_iter().next()) {
                Ok(Some(stored)) => return Ok(stored),
                Err(error) if Instant::now() > deadline => return Err(error),
                Ok(None) if Instant::now() > deadline => return Err(lags(from)),
                _ => sleep(PAUSE).await,
            }
        }
    }

    /// Reads the state of a stream from its last message, if the shard has the stream. Does not
    /// repeat the request.
    pub(crate) async fn last(&self, shard: u32, id: StreamId) -> Option<Arc<Incarnation>> {
        let question = json!({ "multi_last": [self.names.subject(shard, id)] });
        let found = self.ask(Lane::Small, shard, &question).await.ok()?;
        let headers = found.messages.into_iter().next()?.headers?;
        let Label { kind, base, name, .. } = Label::of(&headers)?;
        let held = IncarnationState {
            last: number(&headers, "Nats-Sequence")?,
            base,
            ..IncarnationState::default()
        };
        (kind != Kind::Ended).then(|| Incarnation::new(id, name, shard, held))
    }

    /// The label of the last message of a stream before a sequence number; `None` if there is none.
    pub(crate) async fn last_until(
        &self,
        shard: u32,
        id: StreamId,
        before: u64,
    ) -> Result<Option<(Label, u64)>, StorageError> {
        let question = json!({
            "multi_last": [self.names.subject(shard, id)], "up_to_seq": before.saturating_sub(1).max(1),
        });
        let page = self.ask(Lane::Small, shard, &question).await?;
        let found = page.messages.into_iter().next().and_then(|message| message.headers);
        let found = found.and_then(|headers| {
            let label = Label::of(&headers)?;
            Some((label, sequence(&headers)))
        });
        match found {
            None if !page.is_last => Err(lags(before)),
            found => Ok(found),
        }
    }

    /// Requests messages of a stream once, in order, with replacements instead of their originals.
    ///
    /// A request for a single message does not ask for a batch. For batches, a server counts the
    /// remaining messages of the subject by scanning the messages of all streams of the shard.
    async fn messages(
        &self,
        incarnation: &Incarnation,
        from: u64,
        count: u32,
        max_bytes: u64,
    ) -> Result<Vec<Stored>, StorageError> {
        if let Some(spooled) = self.spool.as_ref().and_then(|spool| spool.read(incarnation, from)) {
            // The connection and the answers to nodes need their turns.
            tokio::task::coop::consume_budget().await;
            let stored =
                |(at, label, payload)| Stored { sequence: at, stored_at: at, label, payload };
            return Ok(spooled.into_iter().map(stored).collect());
        }
        let subject = self.names.subject(incarnation.shard, incarnation.id);
        let question = match count {
            1 => json!({ "seq": from, "next_by_subj": subject }),
            _ => json!({
                "seq": from, "next_by_subj": subject, "batch": count, "max_bytes": max_bytes,
            }),
        };
        let lane =
            if is_large(incarnation) || max_bytes > SMALL_BYTES { Lane::Bulk } else { Lane::Small };
        let page = self.ask(lane, incarnation.shard, &question).await?;
        let originals = page.messages.into_iter().map(|message| stored(incarnation, message));
        let originals = originals.collect::<Result<Vec<_>, _>>()?;
        // Looked up after the answer, which may lack an original that was replaced just now.
        let Some(replacements) = incarnation.replacements.get() else { return Ok(originals) };
        let mut originals = originals.into_iter().peekable();
        let mut merged = Vec::new();
        let mut bytes = 0;
        let mut next = from;
        // An original follows every replaced message. It proves that the server has all before it.
        while let Some(until) = originals.peek().map(|original| original.sequence)
            && (merged.len() < count as usize && bytes < max_bytes)
        {
            let replaced = replacements.lock().first_in(next..=until);
            if let Some((sequence, copy)) = replaced {
                let question =
                    json!({ "seq": copy, "next_by_subj": self.names.all(incarnation.shard) });
                let mut page = self.ask(lane, incarnation.shard, &question).await?;
                let Some(found) = page.messages.pop() else { break };
                if found.headers.as_ref().map(answer::sequence) != Some(copy) {
                    replacements.lock().forget(sequence, copy);
                    continue;
                }
                originals.next_if(|original| original.sequence == sequence);
                merged.push(Stored { sequence, ..stored(incarnation, found)? });
            } else {
                merged.extend(originals.next());
            }
            if let Some(last) = merged.last() {
                (next, bytes) = (last.sequence + 1, bytes + last.payload.len() as u64);
            }
        }
        Ok(merged)
    }

    /// Requests the messages on some subjects of a shard once, from a sequence number on. Fails if
    /// there are none.
    pub(crate) async fn in_order(
        &self,
        shard: u32,
        subjects: &str,
        from: u64,
    ) -> Result<Vec<Message>, StorageError> {
        let question = json!({
            "seq": from, "next_by_subj": subjects, "batch": BATCH, "max_bytes": BATCH_BYTES,
        });
        let messages = self.ask(Lane::Bulk, shard, &question).await?.messages;
        if messages.is_empty() { Err(lags(from)) } else { Ok(messages) }
    }

    /// Sends one request for messages of a shard.
    async fn ask(&self, lane: Lane, shard: u32, question: &Value) -> Result<Page, StorageError> {
        direct::read(&self.link, lane, &self.names.stream(shard), question).await
    }
}

/// Whether a stream is known to have much data.
fn is_large(incarnation: &Incarnation) -> bool {
    incarnation.held().state.is_some_and(|state| state.stored_bytes() > SMALL_BYTES)
}

fn lags(sequence: u64) -> StorageError {
    let reason = format!("no server that answers has a message from {sequence} on yet");
    StorageError::Unavailable(reason)
}

fn stored(incarnation: &Incarnation, message: Message) -> Result<Stored, StorageError> {
    let headers = message.headers.unwrap_or_default();
    let sequence = sequence(&headers);
    let label = Label::of(&headers);
    let label = label.ok_or_else(|| damaged(incarnation, sequence, "it has no label"))?;
    Ok(Stored { sequence, stored_at: sequence, label, payload: message.payload })
}

fn join(parts: &mut Vec<Bytes>) -> Bytes {
    match parts.len() {
        1 => parts.remove(0),
        _ => {
            let mut whole = BytesMut::with_capacity(parts.iter().map(Bytes::len).sum());
            parts.drain(..).for_each(|part| whole.extend_from_slice(&part));
            whole.freeze()
        }
    }
}

fn damaged(
    incarnation: &Incarnation,
    sequence: u64,
    error: impl std::fmt::Display,
) -> StorageError {
    let shard = incarnation.shard;
    let name = &incarnation.name;
    StorageError::Corrupt(format!("message {sequence} of shard {shard} ({name}): {error}"))
}
