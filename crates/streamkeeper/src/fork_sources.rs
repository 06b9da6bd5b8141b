//! [`ForkSources`]: access to the source of a fork, on whichever system serves it.

use std::ops::Range;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use streamkeeper_protocol::stream::{Fork, Origin, StreamConfig, StreamId, StreamState};
use streamkeeper_protocol::{ContentType, StreamName};
use streamkeeper_storage::StorageError;

use crate::error::{CreateError, Unavailable};
use crate::request::ForkFrom;

/// A fork point, as determined by the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkPoint {
    /// The incarnation of the source.
    pub source_id: StreamId,
    /// The source's content type, which determines how the fork's first messages are parsed.
    pub content_type: ContentType,
    /// The number of bytes from the fork offset to the fork point.
    pub sub_bytes: u64,
}

/// A reference that a source holds for a fork, so that the inherited data is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkReference {
    /// The origin with which the fork is created.
    pub origin: Origin,
    /// The configuration that the fork inherits.
    pub config: StreamConfig,
}

/// A source or a fork of a stream, as an erasure needs to know it.
#[derive(Debug, Clone)]
pub struct Relative {
    /// The name of the stream.
    pub name: StreamName,
    /// It may lack the producers.
    pub state: StreamState,
    /// Whether it is neither deleted nor expired.
    pub is_readable: bool,
}

/// Access to the sources of forks.
///
/// A [`Streamkeeper`](crate::Streamkeeper) implements this for its own streams. If several systems
/// share the streams of one storage, each is started with
/// [`Builder::fork_sources`](crate::Builder::fork_sources), which calls the system that serves the
/// source. All operations are idempotent.
#[async_trait]
pub trait ForkSources: Send + Sync + 'static {
    /// Resolves the fork point.
    async fn point(&self, from: &ForkFrom) -> Result<ForkPoint, CreateError>;

    /// Takes a reference on the source, before the fork is created. If this fails with
    /// [`CreateError::Unavailable`], the reference may have been taken.
    async fn refer(&self, fork: Fork) -> Result<ForkReference, CreateError>;

    /// Releases the source of a fork that has ended or was not created.
    async fn release(&self, source: &StreamName, fork: StreamId) -> Result<(), Unavailable>;

    /// Returns those of these forks that neither exist nor are being created. If in doubt, return
    /// an error: a source that releases an existing fork destroys its data.
    async fn lost(&self, forks: Vec<StreamId>) -> Result<Vec<StreamId>, Unavailable>;

    /// Finds a stream by its id, for an erasure.
    async fn find(&self, _: StreamId) -> Result<Option<Relative>, StorageError> {
        Ok(None)
    }

    /// Erases messages of a source, as [`Eraser::erase`] does.
    ///
    /// [`Eraser::erase`]: streamkeeper_storage::Eraser::erase
    async fn erase_in(&self, _: StreamId, _: &[Range<u64>], _: &[u64]) -> Result<(), StorageError> {
        Err(StorageError::Fenced)
    }
}
