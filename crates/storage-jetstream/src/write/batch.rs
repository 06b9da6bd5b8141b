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
    pub(crate) id: StreamId,
    /// Set for the messages of a replacement, which have their own subject.
    pub(crate) replaced: Option<Replaced>,
    pub(crate) label: Label,
    pub(crate) payload: Bytes,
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
    id: StreamId,
    replaced: Option<Replaced>,
    last: Label,
    body: Bytes,
    size: usize,
) -> impl Iterator<Item = Outgoing> {
    (0..=last.part).map(move |part| {
        let kind = if part == last.part { last.kind } else { Kind::Part };
        let [begin, end] = [part, part + 1].map(|part| body.len().min(part as usize * size));
        let label = Label { kind, part, ..last.clone() };
        Outgoing { id, replaced, label, payload: body.slice(begin..end) }
    })
}

/// A message without content, which takes a sequence number. It is labelled as a message of a
/// stream that has ended, so the next owner drops it.
pub(crate) fn proof(term: u64, sequence: u64) -> Outgoing {
    let name = StreamName::stored("proof").unwrap_or_else(|_| unreachable!("it is a name"));
    let label = Label { kind: Kind::Ended, term, position: 0, base: sequence, part: 0, name };
    Outgoing { id: StreamId::new(Uuid::nil()), replaced: None, label, payload: Bytes::new() }
}
