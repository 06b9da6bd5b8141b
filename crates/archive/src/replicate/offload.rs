//! Frees the disk: replaces the oldest filed segments by stubs, until the others fit the limit.
//!
//! A segment is replaced only if the last manifest names it, and its object was read and compared.

use std::sync::Arc;

use streamkeeper_storage_log::FiledFile;
use tokio::time::Instant;

use super::error::ArchiverError;
use super::start::ArchiveRefusal;
use super::writer::{Writer, blocking, cover};
use crate::ArchiveError;
use crate::bucket::{UploadSource, checksum_of};
use crate::format::{FiledObject, Name, Unreadable};
use crate::tier::transfer::{is_intact, write_stub};

/// A stub while it is written. Opening the log removes it.
const TEMPORARY: &str = "filed/stub.tmp";
/// Number of intervals after which manifests and garbage collection get their turn.
const TURN: u32 = 10;

/// The space that filed segments and stubs take on the disk, in bytes.
pub(super) fn local_bytes(files: &[FiledFile]) -> u64 {
    files.iter().map(|file| file.file.offloaded().map_or(file.size, |stub| stub.local_bytes)).sum()
}

impl Writer {
    /// The segment that has to leave the disk next, if any.
    pub(super) fn excess<'a>(&self, files: &'a [FiledFile]) -> Option<&'a FiledFile> {
        self.options.local_bytes.filter(|limit| local_bytes(files) > *limit)?;
        files.iter().find(|file| file.file.offloaded().is_none())
    }

    /// Replaces segments by stubs, as far as the last manifest names them.
    pub(super) async fn offload(&self) -> Result<(), ArchiverError> {
        let begun = Instant::now();
        while begun.elapsed() < self.options.interval * TURN {
            let Some(file) = self.excess(&self.log.filed()).cloned() else { break };
            let object = {
                let progress = self.progress.borrow();
                // Otherwise the manifest may be of another log.
                let in_manifest = progress.machine.has_copy().then(|| progress.in_manifest());
                in_manifest.and_then(|in_manifest| in_manifest.get(&cover(&file)).copied())
            };
            let Some(object) = object else { break };
            self.replace(file, object).await?;
        }
        Ok(())
    }

    async fn replace(&self, file: FiledFile, object: FiledObject) -> Result<(), ArchiverError> {
        let name = Name::Filed(object.name);
        let damaged = |what| ArchiveError::object(&self.bucket, name)(Unreadable::Damaged(what));
        if self.named(vec![file.clone()]).await?.iter().any(|(name, _)| *name != object.name) {
            return Err(damaged("the disk has another file of this name").into());
        }
        if !is_intact(&self.bucket, name, object.size, object.checksum).await? {
            return Err(if self.upload_again(file, object).await? {
                damaged("it differed from its file, which was uploaded again").into()
            } else {
                damaged("the object and the local file both fail their checksum").into()
            });
        }
        let (log, stub) = (self.log.clone(), self.dir.0.join(TEMPORARY));
        write_stub(&self.bucket, object, &stub).await?;
        blocking(stub.clone(), move || log.replace_by_stub(&file, &stub)).await
    }

    /// Replaces a damaged object by its file. Returns `false` if the disk has no intact one.
    pub(super) async fn upload_again(
        &self,
        file: FiledFile,
        object: FiledObject,
    ) -> Result<bool, ArchiverError> {
        let local: Arc<dyn UploadSource> = Arc::new(file.clone());
        let is_intact = file.file.offloaded().is_none()
            && checksum_of(&local, file.size).await.map_err(ArchiverError::disk(&file.name))?
                == object.checksum;
        if is_intact {
            self.bucket.upload(Name::Filed(object.name), local, drop).await?;
        }
        Ok(is_intact)
    }

    /// Fails if the archive lacks a segment of which the log has only a stub.
    pub(super) async fn expect_offloaded(&self) -> Result<(), ArchiverError> {
        let mut files = self.log.filed();
        files.retain(|file| file.file.offloaded().is_some());
        if files.is_empty() {
            return Ok(());
        }
        let stored = self.bucket.filed().await?;
        let files = self.named(files).await?;
        if files.iter().all(|(name, file)| stored.get(&Name::Filed(*name)) == Some(&file.size)) {
            return Ok(());
        }
        Err(ArchiverError::refused(&self.bucket)(ArchiveRefusal::Elsewhere))
    }
}
