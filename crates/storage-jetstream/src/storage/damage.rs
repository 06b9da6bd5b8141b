//! Keeps a former owner from reporting damage: the next owner may have trimmed or erased the
//! messages that it misses.

use std::sync::Arc;

use streamkeeper_storage::StorageError;

use super::Node;
use crate::streams::index::Incarnation;

impl Node {
    /// Returns the result of reading a stream. Damage counts only if the stream is from the term of
    /// this node, and that term has not ended.
    pub(super) async fn confirmed<T>(
        &self,
        incarnation: &Arc<Incarnation>,
        result: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let error = match result {
            Err(error @ StorageError::Corrupt(_)) => error,
            result => return result,
        };
        let shard = incarnation.shard;
        let term = self.owned(shard).ok_or(StorageError::Fenced)?.term.0;
        if !self.streams.index.contains(incarnation) {
            return Err(StorageError::Fenced);
        }
        Err(self.streams.source.confirm_damage(shard, term, error).await)
    }
}
