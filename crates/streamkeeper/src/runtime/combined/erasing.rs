//! Erasing in several storages.

use std::ops::Range;

use async_trait::async_trait;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{EraseProgress, Eraser, Revision, Storage, StorageError};

use super::{CombinedStorage, Outcome};

/// An odd number with well-mixed bits, by which the revisions of the storages are hashed.
const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;

impl CombinedStorage {
    fn erasers(&self) -> impl Iterator<Item = &dyn Eraser> {
        self.all().filter_map(Storage::eraser)
    }
}

/// Ended streams are erased in every storage, because a name may have belonged to another one when
/// its stream was deleted.
#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Eraser for CombinedStorage {
    async fn erase(
        &self,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Outcome<()> {
        let ranges = &ranges;
        let placeholders = &placeholders;
        self.ask_holder(None, id, |storage| async move {
            let eraser = storage.eraser().ok_or(StorageError::NotFound)?;
            eraser.erase(id, ranges.clone(), placeholders.clone()).await
        })
        .await
    }

    async fn erase_ended(&self, name: &StreamName) -> Outcome<bool> {
        let own = self.placement.of(name);
        let Some(eraser) = self.storages[own].eraser() else { return Ok(false) };
        if !eraser.erase_ended(name).await? {
            return Ok(false);
        }
        for number in (0..self.storages.len()).filter(|number| *number != own) {
            if let Some(eraser) = self.storages[number].eraser() {
                eraser.erase_ended(name).await?;
            }
        }
        Ok(true)
    }

    fn supports_prefixes(&self) -> bool {
        self.all().all(|storage| storage.eraser().is_some_and(Eraser::supports_prefixes))
    }

    async fn erase_ended_below(
        &self,
        prefix: &str,
        on_progress: &(dyn Fn(EraseProgress) + Send + Sync),
    ) -> Outcome<()> {
        let erasers: Vec<_> = self.erasers().collect();
        for eraser in erasers {
            eraser.erase_ended_below(prefix, on_progress).await?;
        }
        Ok(())
    }

    fn revision(&self) -> Revision {
        let revision_of = |storage: &dyn Storage| storage.eraser().map(Eraser::revision);
        let revisions: Vec<_> = self.all().map(|it| revision_of(it).unwrap_or_default()).collect();
        combine(&revisions)
    }
}

/// Combines revisions, of which the first is that of the default storage.
///
/// A sum would not do. The revision of a storage in memory begins at zero again after a restart, so
/// an erasure on disk could restore an earlier sum, and with it the entity tags of erased data.
pub(super) fn combine(revisions: &[Revision]) -> Revision {
    if let [default, others @ ..] = revisions
        && others.iter().all(|revision| revision.get() == 0)
    {
        return *default;
    }
    let mix = |hash: u64, revision: &Revision| (hash ^ revision.get()).wrapping_mul(MIXER);
    let is_erasing = !revisions.iter().all(|revision| revision.is_stable());
    Revision::new(revisions.iter().fold(0, mix) >> 2, is_erasing)
}
