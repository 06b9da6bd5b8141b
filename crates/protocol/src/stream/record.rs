//! Records: the changes of a stream. Each is written atomically.

use super::{Origin, StreamConfig, StreamId};
use crate::{Batch, Producer, ProducerNote, StreamSeq, Timestamp};

/// A change of a stream.
///
/// Everything that one request changes is in one record, so that storage can write it atomically:
/// the appended data, the producer state, `Stream-Seq`, the closure and the last access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The stream was created. The first record of every incarnation.
    Created {
        /// The id of the incarnation.
        id: StreamId,
        /// Its configuration.
        config: StreamConfig,
        /// The origin, if the stream is a fork.
        origin: Option<Box<Origin>>,
        /// The initial messages.
        batch: Option<Batch>,
        /// Whether the stream is closed from the start.
        closed: bool,
        /// The time of the creation.
        at: Timestamp,
    },
    /// Messages were appended, the stream was closed, a producer has advanced, or several of these.
    Appended {
        /// The messages, if there are any.
        batch: Option<Batch>,
        /// The idempotent producer that sent the append.
        producer: Option<Producer>,
        /// The note that the producer has from now on, even if it is unchanged. So a backend can
        /// apply the record to a state that lacks its producers.
        note: Option<ProducerNote>,
        /// The writer's sequence number.
        seq: Option<StreamSeq>,
        /// Whether the append closes the stream.
        closes: bool,
        /// The time of the append.
        at: Timestamp,
    },
    /// The stream was read, which restarts its TTL. If the clock has gone back by more than 2 s,
    /// this replaces the later time of the previous use.
    Touched {
        /// The time of the read.
        at: Timestamp,
    },
    /// Retention removed all messages before a position.
    Truncated {
        /// The earliest position that is still available.
        before: u64,
        /// Number of messages of this incarnation before that position, including those removed
        /// earlier.
        messages: u64,
    },
    /// A fork took a reference to this stream.
    ForkAdded {
        /// The incarnation of the fork.
        fork: StreamId,
        /// The position from which the fork may read this stream.
        keeps: u64,
    },
    /// A fork released its reference. The last release ends a soft-deleted stream.
    ForkReleased {
        /// The incarnation of the fork.
        fork: StreamId,
    },
    /// The next messages are the first ones of a [run](super::Run), so their offsets have a new
    /// epoch.
    RunStarted {
        /// The [run point](super::Epochs::points), which contains the position and the epoch.
        point: StreamId,
    },
    /// The stream was deleted or expired, and its data is kept for its forks.
    SoftDeleted,
    /// The stream was deleted or expired. The last record of an incarnation.
    Deleted,
}

impl Record {
    /// The messages that the record adds, if any.
    pub fn batch(&self) -> Option<&Batch> {
        match self {
            Self::Created { batch, .. } | Self::Appended { batch, .. } => batch.as_ref(),
            _ => None,
        }
    }

    /// Like [`batch`](Self::batch), but consumes the record.
    pub fn into_batch(self) -> Option<Batch> {
        match self {
            Self::Created { batch, .. } | Self::Appended { batch, .. } => batch,
            _ => None,
        }
    }
}
