//! The streams that share messages with a stream: its sources and its forks.

use std::ops::Range;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamId, StreamState};
use streamkeeper_storage::StorageError;

use crate::fork_sources::Relative;
use crate::{ReadError, Streamkeeper};

type Found = Result<Option<Relative>, StorageError>;

/// A stream, or one of the sources that it descends from.
pub(super) struct Source {
    pub(super) name: StreamName,
    pub(super) state: StreamState,
    /// Whether it is neither deleted nor expired.
    pub(super) is_readable: bool,
    /// The position up to which the stream has the messages of this source.
    pub(super) until: u64,
}

/// A fork that can read messages of a stream.
pub(super) struct Heir {
    /// `None` while the fork is being created.
    pub(super) name: Option<StreamName>,
    /// `None` while the fork is being created.
    pub(super) state: Option<StreamState>,
    pub(super) positions: Range<u64>,
}

/// The position of a stream's first own message.
pub(super) fn first_own(state: &StreamState) -> u64 {
    state.origin.as_ref().map_or(0, |origin| origin.point())
}

impl Streamkeeper {
    /// Returns a stream, followed by its sources as far as they have positions from `from` on.
    pub(super) async fn sources(
        &self,
        name: &StreamName,
        id: StreamId,
        from: u64,
        mut until: u64,
    ) -> Result<Vec<Source>, ReadError> {
        let mut sources = Vec::new();
        let mut next = Some((name.clone(), id));
        while let Some((name, id)) = next {
            let found = self.relative(Some(name), id).await?;
            let Relative { name, state, is_readable } = found.ok_or(ReadError::NotFound)?;
            let inherited = until.min(first_own(&state));
            let origin = state.origin.as_ref().filter(|_| from < inherited);
            next = origin.map(|origin| (origin.source.clone(), origin.source_id));
            sources.push(Source { name, state, is_readable, until });
            until = inherited;
        }
        Ok(sources)
    }

    /// Finds the forks of a stream, and their forks, that still read any of its messages.
    pub(super) async fn heirs(&self, source: &StreamState) -> Result<Vec<Heir>, ReadError> {
        let runtime = &self.system.runtime;
        let registry = &self.system.registry;
        let forks_of = |state: &StreamState, until| -> Vec<(StreamId, Range<u64>)> {
            state.forks.iter().map(|(id, keeps)| (*id, *keeps..until)).collect()
        };
        let mut heirs = Vec::new();
        let mut left = forks_of(source, source.tail);
        while let Some((id, positions)) = left.pop() {
            if let Some(Relative { name, state: fork, .. }) = self.relative(None, id).await? {
                let until = positions.end.min(first_own(&fork));
                left.extend(forks_of(&fork, until));
                let positions = fork.earliest..until;
                if !fork.soft_deleted {
                    heirs.push(Heir { name: Some(name), state: Some(fork), positions });
                }
            } else if runtime.fork_sources.is_some()
                || registry.unknown_forks(vec![id]).await.is_empty()
            {
                // Its creation may be under way, so it may read all that is kept for it.
                heirs.push(Heir { name: runtime.storage.name_of(id), state: None, positions });
            }
        }
        heirs.retain(|heir| heir.positions.start.max(first_own(source)) < heir.positions.end);
        Ok(heirs)
    }

    /// Loads an incarnation, on whichever system serves it.
    async fn relative(&self, name: Option<StreamName>, id: StreamId) -> Found {
        match (self.relative_here(name, id).await, &self.system.runtime.fork_sources) {
            (Ok(None) | Err(StorageError::Fenced), Some(others)) => others.find(id).await,
            (here, _) => here,
        }
    }

    /// See [`ServerExt::relative_here`](crate::server::ServerExt::relative_here).
    pub(crate) async fn relative_here(&self, name: Option<StreamName>, id: StreamId) -> Found {
        let storage = &self.system.runtime.storage;
        let Some(name) = name.or_else(|| storage.name_of(id)) else { return Ok(None) };
        let state = storage.load_without_producers(&name).await?;
        let Some(state) = state.filter(|state| state.id == id) else { return Ok(None) };
        let is_readable = self.system.registry.is_readable(&name).await?;
        Ok(Some(Relative { name, state, is_readable }))
    }
}
