//! A batch: the messages of one atomic write to a shard.

use bytes::Bytes;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use uuid::Uuid;

use crate::format::label::{Kind, Label};
use crate::format::names::Replaced;

/// Messages that are stored atomically, except by a single NATS server without a cluster.
pub(crate) struct Batch {
    pub(crate) messages: Vec<Outgoing>,
    /// Number of streams of the round that have messages in the batch.
    pub(crate) streams: usize,
}

/// A message to be written.
#[derive(Debug, Clone)]
pub(crate) struct Outgoing {
    pub(crate) subject: Subject,
    pub(crate) label: Label,
    pub(crate) payload: Bytes,
}

impl Outgoing {
    pub(crate) fn is_proof(&self) -> bool {
        matches!(self.subject, Subject::Stream(id) if id.as_uuid().is_nil())
    }
}

/// The subject of a message within its shard.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject {
    Stream(StreamId),
    Replacement(StreamId, Replaced),
    Journal,
    JournalKey,
    Checkpoint,
    ForForks(StreamId),
}

/// A copy of a group with blanks.
pub(crate) struct Replacement {
    pub(crate) id: StreamId,
    pub(crate) replaced: Replaced,
    /// The label of the group's last message.
    pub(crate) label: Label,
    pub(crate) body: Bytes,
}

/// Divides the body of a group into messages of `size` bytes. `last` is the label of the last one.
pub(crate) fn divide(
    subject: Subject,
    last: Label,
    body: Bytes,
    size: usize,
) -> impl Iterator<Item = Outgoing> {
    (0..=last.part).map(move |part| {
        let kind = if part == last.part { last.kind } else { Kind::Part };
        let [begin, end] = [part, part + 1].map(|part| body.len().min(part as usize * size));
        let label = Label { kind, part, ..last.clone() };
        Outgoing { subject, label, payload: body.slice(begin..end) }
    })
}

/// A message without content, which takes a sequence number. It is labelled as a message of a
/// stream that has ended, so older releases drop it too.
pub(crate) fn proof(term: u64, sequence: u64) -> Outgoing {
    let label = own_label(Kind::Ended, "proof", term, 0, sequence);
    let subject = Subject::Stream(StreamId::new(Uuid::nil()));
    Outgoing { subject, label, payload: Bytes::new() }
}

/// A message of the journal that follows its message `previous`.
pub(crate) fn journal_message(term: u64, previous: u64, floor: u64, payload: Bytes) -> Outgoing {
    let label = own_label(Kind::Journal, "journal", term, previous, floor);
    Outgoing { subject: Subject::Journal, label, payload }
}

/// A new key of the journal.
pub(crate) fn journal_key(term: u64, sequence: u64, payload: Bytes) -> Outgoing {
    let label = own_label(Kind::Key, "key", term, 0, sequence);
    Outgoing { subject: Subject::JournalKey, label, payload }
}

/// An index page, or a part of a checkpoint that follows its part `previous`. The last complete
/// checkpoint ends at the sequence number `complete`.
pub(crate) fn checkpoint_message(
    name: &str,
    term: u64,
    previous: u64,
    complete: u64,
    payload: Bytes,
) -> Outgoing {
    let label = own_label(Kind::Checkpoint, name, term, previous, complete);
    Outgoing { subject: Subject::Checkpoint, label, payload }
}

/// The label of a message that belongs to no stream.
fn own_label(kind: Kind, name: &str, term: u64, position: u64, base: u64) -> Label {
    let name = StreamName::stored(name).unwrap_or_else(|_| unreachable!("it is a name"));
    Label { kind, term, position, base, part: 0, name }
}
