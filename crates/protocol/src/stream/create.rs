//! Create (section 5.1): creates a stream, or confirms that it exists with the same configuration.

use std::num::NonZeroU64;

use super::size_limit::check_size;
use super::{
    Expiry, Origin, Record, Retention, SizeLimitReached, StreamConfig, StreamId, StreamState,
};
use crate::{Batch, ContentType, Offset, StreamName, Timestamp};

/// A request to create a stream, or to confirm that it exists with this configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Create {
    /// The id of the new incarnation if the stream does not exist.
    pub id: StreamId,
    /// The content type. Default: that of the fork's source, or else `application/octet-stream`.
    pub content_type: Option<ContentType>,
    /// The expiry. Default: that of the fork's source, or else none.
    pub expiry: Option<Expiry>,
    /// The retention limits. Default: those of the fork's source, or else none.
    pub retention: Option<Retention>,
    /// Maximum size in bytes. Default: that of the fork's source, or else unlimited.
    pub size_limit: Option<NonZeroU64>,
    /// Whether the stream is a folded table. Only JSON can be folded, and a fork of a folded table
    /// always is.
    pub folded: bool,
    /// Whether the stream is closed from the start.
    pub closed: bool,
    /// The initial messages.
    pub batch: Option<Batch>,
    /// For a fork: the fork point, which the source must have granted.
    pub fork: Option<ForkRequest>,
}

/// The fork headers of a creation (section 4.2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkRequest {
    /// The source stream.
    pub source: StreamName,
    /// The fork offset. Default: the tail of the source.
    pub offset: Option<Offset>,
    /// The distance from the fork offset to the fork point: messages for JSON streams, otherwise
    /// bytes.
    pub sub_offset: u64,
    /// The grant of the source. `None` if the request only checks whether the stream exists.
    pub granted: Option<(Origin, StreamConfig)>,
}

/// The decision for a creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CreateDecision {
    /// The stream is created by writing this record.
    Write(Record),
    /// The stream exists with the same configuration. There is nothing to write.
    Exists,
}

/// A difference between an existing stream and a request to create it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Mismatch {
    /// The content types differ.
    #[error("its content type")]
    ContentType,
    /// The TTL or the expiry time differs.
    #[error("its expiry")]
    Expiry,
    /// The retention limits differ, or only one of the two is a folded table.
    #[error("its retention or Stream-Fold")]
    Retention,
    /// The size limits differ.
    #[error("its Stream-Max-Bytes")]
    SizeLimit,
    /// Only one of the two is closed.
    #[error("whether it is closed")]
    Closed,
    /// The source, the fork offset or the sub-offset differs.
    #[error("what it was forked from")]
    Origin,
}

/// Reason why a creation is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CreateRejection {
    /// The stream exists with another configuration.
    #[error("the stream exists with another configuration: {0} differs")]
    Conflict(Mismatch),
    /// The name belongs to a soft-deleted stream, whose data is kept for its forks.
    #[error("the name belongs to a deleted stream that still has forks")]
    SoftDeleted,
    /// The source has not granted the fork.
    #[error("the source has not granted the fork")]
    NotGranted,
    /// The fork's name belongs to another storage than its source.
    #[error(
        "a fork must be in the same storage as its source, and this name belongs to another one; nothing was created: choose another name, or copy the messages"
    )]
    OtherStorage,
    /// The fork would be a folded table with retention or a size limit.
    #[error(
        "a folded table cannot have or inherit Stream-Retention-*, which would drop rows, or Stream-Max-Bytes, which counts dropped changes"
    )]
    LimitedTable,
    /// The initial messages and the inherited data together exceed the size limit.
    #[error(transparent)]
    SizeLimit(#[from] SizeLimitReached),
}

/// Decides a creation. The caller must end an expired stream first (`decide_expire`).
pub fn decide_create(
    existing: Option<&StreamState>,
    create: Create,
    now: Timestamp,
) -> Result<CreateDecision, CreateRejection> {
    match existing {
        Some(state) if state.soft_deleted => Err(CreateRejection::SoftDeleted),
        Some(state) => match mismatch(state, &create) {
            Some(mismatch) => Err(CreateRejection::Conflict(mismatch)),
            None => Ok(CreateDecision::Exists),
        },
        None => begin(create, now).map(CreateDecision::Write),
    }
}

fn begin(create: Create, now: Timestamp) -> Result<Record, CreateRejection> {
    let granted = match create.fork {
        Some(fork) => Some(fork.granted.ok_or(CreateRejection::NotGranted)?),
        None => None,
    };
    let (origin, inherited) = granted.unzip();
    let inherited = inherited.unwrap_or_default();
    let size_limit = create.size_limit.or(inherited.size_limit);
    let held = origin.as_ref().map_or(0, |origin| origin.point().saturating_sub(origin.earliest));
    check_size(size_limit, held, create.batch.as_ref())?;
    let content_type = create.content_type.unwrap_or(inherited.content_type);
    let folded = inherited.folded || (create.folded && content_type.is_json());
    let retention = Retention::of_fork(create.retention, inherited.retention);
    // Only here are the settings of the request and those of the source both known.
    if folded && origin.is_some() && (!retention.is_unlimited() || size_limit.is_some()) {
        return Err(CreateRejection::LimitedTable);
    }
    Ok(Record::Created {
        id: create.id,
        config: StreamConfig {
            folded,
            content_type,
            expiry: Expiry::of_fork(create.expiry, inherited.expiry),
            retention,
            size_limit,
        },
        origin: origin.map(Box::new),
        batch: create.batch,
        closed: create.closed,
        at: now,
    })
}

fn mismatch(state: &StreamState, create: &Create) -> Option<Mismatch> {
    let inherits = create.fork.is_some();
    let same_type = match &create.content_type {
        Some(asked) => state.config.content_type.takes(asked),
        None => inherits || state.config.content_type.takes(&ContentType::default()),
    };
    let same_expiry = match create.expiry {
        Some(asked) => state.config.expiry == asked,
        None => inherits || state.config.expiry == Expiry::Never,
    };
    let same_retention = match create.retention {
        Some(asked) => state.config.retention == asked,
        None => inherits || state.config.retention.is_unlimited(),
    };
    let same_folding = if create.folded && state.config.content_type.is_json() {
        state.config.folded
    } else {
        inherits || !state.config.folded
    };
    let same_limit = match create.size_limit {
        None => inherits || state.config.size_limit.is_none(),
        asked => state.config.size_limit == asked,
    };
    if !same_type {
        Some(Mismatch::ContentType)
    } else if !same_expiry {
        Some(Mismatch::Expiry)
    } else if !same_retention || !same_folding {
        Some(Mismatch::Retention)
    } else if !same_limit {
        Some(Mismatch::SizeLimit)
    } else if state.closed != create.closed {
        Some(Mismatch::Closed)
    } else if !same_origin(state.origin.as_deref(), create.fork.as_ref()) {
        Some(Mismatch::Origin)
    } else {
        None
    }
}

/// Compares the origin of a fork with a request. A request without an offset means the tail at that
/// time, so it matches any offset.
fn same_origin(origin: Option<&Origin>, fork: Option<&ForkRequest>) -> bool {
    match (origin, fork) {
        (None, None) => true,
        (Some(origin), Some(fork)) => {
            origin.source == fork.source
                && origin.sub_offset == fork.sub_offset
                && fork.offset.is_none_or(|offset| offset == origin.anchor)
        }
        _ => false,
    }
}
