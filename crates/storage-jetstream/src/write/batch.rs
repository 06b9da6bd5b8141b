//! A batch: the messages of one atomic write to a shard.

use bytes::Bytes;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use uuid::Uuid;

use crate::format::label::{Kind, Label};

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
    pub(crate) label: Label,
    pub(crate) payload: Bytes,
}

/// A message without content, which takes a sequence number. It is labelled as a message of a
/// stream that has ended, so the next owner drops it.
pub(crate) fn proof(term: u64, sequence: u64) -> Outgoing {
    let name = StreamName::stored("proof").unwrap_or_else(|_| unreachable!("it is a name"));
    let label = Label { kind: Kind::Ended, term, position: 0, base: sequence, part: 0, name };
    Outgoing { id: StreamId::new(Uuid::nil()), label, payload: Bytes::new() }
}
