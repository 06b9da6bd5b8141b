//! Forks (section 4.2): streams that inherit the beginning of another stream.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Record, Stale, StreamConfig, StreamId, StreamState};
use crate::offset::MAX_POSITION;
use crate::{ContentType, Offset, StreamName, Timestamp};

/// Maximum number of streams from which a fork inherits data. A fork of a fork inherits from one
/// more stream if that one has messages of its own. The state of the fork contains the whole list.
pub const MAX_FORK_DEPTH: usize = 256;

/// A stream from which a fork inherits data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    /// The incarnation that stores the data.
    pub id: StreamId,
    /// The end of this ancestor's data, as a position. Its data starts where that of the previous
    /// ancestor ends.
    pub until: u64,
}

/// The origin of a fork.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The source of the fork. The fork holds a reference on it.
    pub source: StreamName,
    /// The incarnation of the source.
    pub source_id: StreamId,
    /// The fork offset: as requested, or the tail of the source at that time.
    pub anchor: Offset,
    /// The distance from the fork offset to the fork point: messages for JSON streams, otherwise
    /// bytes.
    pub sub_offset: u64,
    /// The earliest available position in the source when it was forked.
    pub earliest: u64,
    /// The streams that store the inherited data, in order. With this flat list, a read never walks
    /// the chain of forks.
    #[serde(serialize_with = "write_lineage", deserialize_with = "read_lineage")]
    pub lineage: Arc<[Ancestor]>,
}

fn write_lineage<S: Serializer>(lineage: &Arc<[Ancestor]>, to: S) -> Result<S::Ok, S::Error> {
    lineage.as_ref().serialize(to)
}

fn read_lineage<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<[Ancestor]>, D::Error> {
    Vec::deserialize(from).map(Into::into)
}

impl Origin {
    /// The fork point: the position at which the fork's own data starts.
    pub fn point(&self) -> u64 {
        self.lineage.last().map_or(0, |ancestor| ancestor.until)
    }
}

/// A request to fork a source stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The incarnation of the fork, which will hold the reference.
    pub id: StreamId,
    /// The name of the source.
    pub source: StreamName,
    /// The incarnation of the source for which the sub-offset was resolved.
    pub source_id: StreamId,
    /// The requested content type.
    pub content_type: Option<ContentType>,
    /// The fork offset. Default: the tail of the source.
    pub anchor: Option<Offset>,
    /// The sub-offset as requested.
    pub sub_offset: u64,
    /// The sub-offset in bytes (see [`resolve_sub_offset`]).
    pub sub_bytes: u64,
}

/// The permission of a source to fork it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkGrant {
    /// The reference on the source. It must be written before the fork is created.
    pub record: Record,
    /// The origin for the new fork.
    pub origin: Origin,
    /// The configuration that the fork inherits.
    pub config: StreamConfig,
}

/// Reason why a source cannot be forked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ForkRejection {
    /// The source does not exist.
    #[error("the source stream does not exist")]
    SourceNotFound,
    /// The source was deleted, and its data is kept for other forks.
    #[error("the source stream was deleted")]
    SourceDeleted,
    /// The fork offset lies past the source's tail.
    #[error("the fork offset lies past the source's tail {tail}")]
    BeyondTail {
        /// The source's tail.
        tail: Offset,
    },
    /// Retention has removed the data that the fork would inherit, or the source is a folded table,
    /// which can be forked only at its tail.
    #[error(
        "the source can be forked only from {earliest} on: its older messages were dropped, or it is a folded table"
    )]
    BeforeEarliest {
        /// The earliest available offset.
        earliest: Offset,
    },
    /// The fork offset belongs to an earlier incarnation of the source, or to another stream.
    #[error(transparent)]
    Stale(#[from] Stale),
    /// The fork would inherit data from more than [`MAX_FORK_DEPTH`] streams.
    #[error(
        "the fork would read through more than {MAX_FORK_DEPTH} streams; copy the data instead"
    )]
    TooDeep,
    /// The requested content type differs from that of the source.
    #[error("the source holds {expected}")]
    ContentTypeMismatch {
        /// The content type of the source.
        expected: ContentType,
    },
}

/// Decides whether a source can be forked.
pub fn decide_fork(
    source: Option<&StreamState>,
    fork: &Fork,
    now: Timestamp,
) -> Result<ForkGrant, ForkRejection> {
    let source = source.filter(|s| s.id == fork.source_id);
    let source = source.filter(|s| s.soft_deleted || !s.is_expired(now));
    let source = source.ok_or(ForkRejection::SourceNotFound)?;
    if source.soft_deleted {
        return Err(ForkRejection::SourceDeleted);
    }
    if fork.content_type.as_ref().is_some_and(|t| !source.config.content_type.takes(t)) {
        let expected = source.config.content_type.clone();
        return Err(ForkRejection::ContentTypeMismatch { expected });
    }
    let anchor = fork.anchor.unwrap_or(source.next_offset());
    // The official suite expects that the largest token is beyond the tail, although it is of no
    // stream.
    if !source.epochs.has(anchor) && anchor.position() < MAX_POSITION {
        return Err(Stale.into());
    }
    let point = anchor.position().saturating_add(fork.sub_bytes);
    if point > source.tail {
        return Err(ForkRejection::BeyondTail { tail: source.next_offset() });
    }
    // A folded table may have dropped a change because of one after the fork point.
    let earliest = if source.config.folded { source.tail } else { source.earliest };
    if point < earliest {
        let earliest = source.epochs.offset(earliest);
        return Err(ForkRejection::BeforeEarliest { earliest });
    }
    let mut origin = Origin {
        source: fork.source.clone(),
        source_id: source.id,
        anchor,
        sub_offset: fork.sub_offset,
        earliest: source.earliest,
        lineage: lineage(source, point)?,
    };
    source.bequeath_points(fork.id, &mut origin);
    let record = Record::ForkAdded { fork: fork.id, keeps: source.earliest };
    Ok(ForkGrant { record, origin, config: source.config.clone() })
}

/// Decides the release of a fork's reference; `None` if there is no such reference.
pub fn decide_release(source: Option<&StreamState>, fork: StreamId) -> Option<Record> {
    source?.forks.contains_key(&fork).then_some(Record::ForkReleased { fork })
}

/// Returns the ancestors of the source up to the fork point, followed by the source itself if it
/// has data before that point. Shares the list with the source if it is the same.
fn lineage(source: &StreamState, point: u64) -> Result<Arc<[Ancestor]>, ForkRejection> {
    let inherited = source.origin.as_ref().map(|origin| &origin.lineage);
    if let Some(lineage) = inherited
        && lineage.last().is_some_and(|last| last.until == point)
    {
        return Ok(lineage.clone());
    }
    let inherited = inherited.map_or(&[][..], |lineage| lineage);
    let whole = inherited.partition_point(|ancestor| ancestor.until < point);
    let last = inherited.get(whole).map_or(source.id, |ancestor| ancestor.id);
    if whole == MAX_FORK_DEPTH {
        return Err(ForkRejection::TooDeep);
    }
    let last = Ancestor { id: last, until: point };
    Ok(inherited[..whole].iter().copied().chain([last]).collect())
}

/// Reason why a sub-offset is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SubOffsetRejection {
    /// The fork offset lies within a message.
    #[error("the fork offset is not one that the server returned")]
    Misaligned,
    /// There is not enough data after the fork offset.
    #[error("the sub-offset reaches past the data at the fork offset")]
    Overshoot,
}

/// Converts a sub-offset into bytes.
///
/// `messages` are the start and end positions of the messages from the anchor on. For JSON streams
/// a sub-offset counts messages. For other streams it counts bytes of the message at the anchor.
pub fn resolve_sub_offset(
    json: bool,
    anchor: Offset,
    sub_offset: u64,
    mut messages: impl Iterator<Item = (u64, u64)>,
) -> Result<u64, SubOffsetRejection> {
    let anchor = anchor.position();
    let first = messages.next();
    if first.is_some_and(|(begin, _)| begin != anchor) {
        return Err(SubOffsetRejection::Misaligned);
    }
    if sub_offset == 0 {
        return Ok(0);
    }
    let (begin, end) = first.ok_or(SubOffsetRejection::Overshoot)?;
    if !json {
        let fits = sub_offset <= end - begin;
        return fits.then_some(sub_offset).ok_or(SubOffsetRejection::Overshoot);
    }
    let further = usize::try_from(sub_offset - 1).map_err(|_| SubOffsetRejection::Overshoot)?;
    let last = match further {
        0 => Some((begin, end)),
        further => messages.nth(further - 1),
    };
    last.map(|(_, end)| end - anchor).ok_or(SubOffsetRejection::Overshoot)
}
