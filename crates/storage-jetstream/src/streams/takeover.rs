//! Lists the streams of a shard for its new owner: reads the header of the last message of each
//! stream, and then the journal.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::Message;
use async_nats::jetstream::consumer::{DeliverPolicy, pull};
use futures::StreamExt;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::format::label::{Kind, Label};
use crate::format::names::{Replaced, parse_replacement, parse_subject};
use crate::nats::hedging::hedged_request;
use crate::nats::limit::Lane;
use crate::streams::fetch::Source;
use crate::streams::index::{Incarnation, IncarnationState};
use crate::streams::replay::{JournalBounds, Replayed, replay};

/// The reason why the streams of a shard cannot be listed.
pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Maximum time without a message from JetStream.
const SILENCE: Duration = Duration::from_secs(5);
/// Time after which an unanswered request is repeated.
const PAUSE: Duration = Duration::from_secs(1);
/// Limits the shards whose requests are repeated concurrently. JetStream goes through all streams
/// of the shard for each request.
static REPEATED: Semaphore = Semaphore::const_new(1);
const ENDED: &str = "the answer ended early";

/// The streams of a shard, with their journaled records.
pub(crate) struct Listing {
    pub(crate) incarnations: Vec<Arc<Incarnation>>,
    pub(crate) journal: Replayed,
}

/// Lists the streams on some subjects of a shard, ended ones included, as of the sequence number
/// `term` or later. Only the owner that has announced itself there `repairs` incomplete groups.
pub(crate) async fn scan(
    source: &Source,
    shard: u32,
    subjects: &[String],
    term: u64,
    repairs: bool,
) -> Result<Listing, Failure> {
    let owned = source.clone();
    let subjects = subjects.to_vec();
    let listed = async move { list(&owned, shard, &subjects, term, repairs).await };
    source.link.scans.run(Lane::Small, 1, listed).await?
}

async fn list(
    source: &Source,
    shard: u32,
    subjects: &[String],
    term: u64,
    repairs: bool,
) -> Result<Listing, Failure> {
    // JetStream may have no leader to answer, or may choose a dead server for it. It reports
    // neither.
    let (mut next, mut messages) =
        hedged_request(PAUSE, &REPEATED, || begin(source, shard, subjects)).await?;
    let mut incarnations: HashMap<StreamId, Arc<Incarnation>> = HashMap::new();
    let mut parts: HashMap<StreamId, IncompleteGroup> = HashMap::new();
    let mut replacements = Vec::new();
    let mut bounds = JournalBounds::default();
    let mut seen = 0;
    loop {
        let info = next.info()?;
        seen = seen.max(info.stream_sequence);
        match read(shard, &next, info.stream_sequence) {
            Some(Last::Group(incarnation)) => {
                parts.remove(&incarnation.id);
                incarnations.insert(incarnation.id, incarnation);
            }
            Some(Last::Part(incomplete)) => drop(parts.insert(incomplete.id, incomplete)),
            Some(Last::Replacement(id, of, at, kind)) => replacements.push((id, of, at, kind)),
            Some(Last::Journal { floor }) => {
                bounds.floor = floor.max(bounds.floor);
                bounds.last = info.stream_sequence.max(bounds.last);
            }
            Some(Last::JournalKey) => bounds.key = info.stream_sequence.max(bounds.key),
            None => {}
        }
        if info.pending == 0 {
            break;
        }
        next = timeout(SILENCE, messages.next()).await?.ok_or(ENDED)??;
    }
    // Each server answers from its own data. One that lags behind does not have the announcement
    // yet.
    if seen < term {
        return Err("the server that answered lags behind".into());
    }
    for incomplete in parts.into_values() {
        let incarnation = incomplete.skip(source, shard, repairs.then_some(term)).await?;
        incarnations.insert(incarnation.id, incarnation);
    }
    for (id, replaced, stored, kind) in replacements {
        let Some(incarnation) = incarnations.get(&id) else { continue };
        // A server without a cluster may have had no space for the rest of the batch.
        if kind != Kind::Part && *stored.end() < incarnation.held().last {
            incarnation.replace(|all| all.add(replaced, stored));
        } else {
            incarnation.replace(|all| all.obsolete.extend(stored));
        }
    }
    let journal = replay(source, shard, bounds, &incarnations).await?;
    Ok(Listing { incarnations: incarnations.into_values().collect(), journal })
}

/// Requests the last message of each stream. Returns the first one, and the subscription for the
/// others.
async fn begin(
    source: &Source,
    shard: u32,
    subjects: &[String],
) -> Result<(Message, pull::Ordered), Failure> {
    let jetstream = source.jetstream(SILENCE);
    let stream = jetstream.get_stream_no_info(source.names.stream(shard)).await?;
    // JetStream has a faster search for a single filter.
    let (filter_subject, filter_subjects) = match subjects {
        [one] => (one.clone(), Vec::new()),
        _ => (String::new(), subjects.to_vec()),
    };
    let config = pull::OrderedConfig {
        deliver_policy: DeliverPolicy::LastPerSubject,
        filter_subject,
        filter_subjects,
        headers_only: true,
        ..Default::default()
    };
    let mut messages = stream.create_consumer(config).await?.messages().await?;
    // There is at least one message: the announcement.
    let first = timeout(SILENCE, messages.next()).await?.ok_or(ENDED)??;
    Ok((first, messages))
}

/// The last message of a subject.
enum Last {
    /// The last message completes a group.
    Group(Arc<Incarnation>),
    Part(IncompleteGroup),
    /// A replacement with its sequence numbers, and the kind of its last message.
    Replacement(StreamId, Replaced, RangeInclusive<u64>, Kind),
    Journal {
        floor: u64,
    },
    JournalKey,
}

/// A stream whose last group is incomplete: it is being written, or a NATS server without a cluster
/// had no space for the rest.
struct IncompleteGroup {
    id: StreamId,
    name: StreamName,
    /// The sequence numbers of the parts that were stored.
    parts: RangeInclusive<u64>,
}

/// `None` for announcements, and for messages that are not ours.
fn read(shard: u32, message: &Message, sequence: u64) -> Option<Last> {
    let label = Label::of(message.headers.as_ref()?)?;
    match label.kind {
        Kind::Journal => return Some(Last::Journal { floor: label.base }),
        Kind::Key => return Some(Last::JournalKey),
        _ => {}
    }
    let stored = sequence.saturating_sub(label.part)..=sequence;
    if let Some((id, replaced)) = parse_replacement(&message.subject) {
        return Some(Last::Replacement(id, replaced, stored, label.kind));
    }
    let id = parse_subject(&message.subject)?.1?;
    Some(match label.kind {
        Kind::Part => Last::Part(IncompleteGroup { id, name: label.name, parts: stored }),
        _ => Last::Group(incarnation(shard, id, label, sequence)),
    })
}

/// A stream, built from the label of its last group.
fn incarnation(shard: u32, id: StreamId, label: Label, last: u64) -> Arc<Incarnation> {
    let Label { kind, base, name, .. } = label;
    let scheduled = kind == Kind::Scheduled;
    let ended = kind == Kind::Ended;
    Incarnation::new(
        id,
        name,
        shard,
        IncarnationState { last, base, scheduled, ended, ..IncarnationState::default() },
    )
}

impl IncompleteGroup {
    /// Returns the stream as it was before the incomplete group. A new owner passes its term, and
    /// drops the group: its announcement follows the group, so no writer can complete it any more.
    async fn skip(
        self,
        source: &Source,
        shard: u32,
        term: Option<u64>,
    ) -> Result<Arc<Incarnation>, Failure> {
        let Self { id, name, mut parts } = self;
        if let Some(term) = term
            && !source.is_last(shard, id, *parts.end(), term).await
        {
            return Err("the server that answered knows only a part of a group".into());
        }
        loop {
            if term.is_some() {
                tracing::warn!(shard, %name, "dropping an incomplete group of records");
                if !source.drop_messages(shard, parts.clone()).await {
                    return Err("the beginning of a group cannot be dropped".into());
                }
            }
            let Some((label, last)) = source.last_until(shard, id, *parts.start()).await? else {
                // The stream was never created. Ended streams are purged.
                let held = IncarnationState {
                    last: *parts.end(),
                    ended: true,
                    ..IncarnationState::default()
                };
                return Ok(Incarnation::new(id, name, shard, held));
            };
            if label.kind != Kind::Part {
                return Ok(incarnation(shard, id, label, last));
            }
            parts = last.saturating_sub(label.part)..=last;
        }
    }
}
