//! Frees the disk: replaces the oldest compacted segments by stubs, until the others fit the limit.
//!
//! A segment is replaced only if the last manifest names it, and its object was read and compared.

use std::collections::HashSet;
use std::sync::Arc;

use streamkeeper_storage_log::FiledFile;
use tokio::time::Instant;

use super::error::ArchiverError;
use super::start::ArchiveRefusal;
use super::writer::{Writer, blocking, cover, local_bytes};
use crate::ArchiveError;
use crate::bucket::{UploadSource, checksum_of};
use crate::format::{FiledName, FiledObject, Manifest, Name, Unreadable};
use crate::head::read_manifest;
use crate::survey::Survey;
use crate::tier::transfer::{is_intact, write_stub};

/// A stub while it is written. Opening the log removes it.
const TEMPORARY: &str = "filed/stub.tmp";
/// Number of intervals after which manifests and garbage collection get their turn.
const TURN: u32 = 10;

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
        let log = self.log.clone();
        let stub = self.dir.0.join(TEMPORARY);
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
        let files = self.stubs().await?;
        if files.is_empty() {
            return Ok(());
        }
        let stored = self.bucket.compacted().await?;
        if files.iter().all(|(name, file)| stored.get(&Name::Filed(*name)) == Some(&file.size)) {
            return Ok(());
        }
        Err(ArchiverError::refused(&self.bucket)(ArchiveRefusal::Elsewhere))
    }

    /// Fails if no manifest names the object of a stub, because its deletion may be on its way.
    /// `is_current`: the log has all archived data, and its directory has the last claim.
    pub(super) async fn expect_kept(
        &self,
        survey: &Survey,
        is_current: bool,
    ) -> Result<(), ArchiverError> {
        // Nothing is deleted before the first manifest.
        let Some(newest) = survey.manifest() else { return Ok(()) };
        let mut stubs: HashSet<FiledName> = self.stubs().await?.iter().map(|it| it.0).collect();
        remove_named(&mut stubs, newest);
        // A current log may be ahead of the manifests, if the newest one is lost.
        stubs.retain(|stub| !is_current || newest.filed.iter().any(|it| replaces(it.name, *stub)));
        if stubs.is_empty() {
            return Ok(());
        }
        for (number, _) in self.bucket.numbers(Name::Cut(0)).await?.into_iter().rev() {
            if let Ok(found) = ArchiveError::or_damage(read_manifest(&self.bucket, number).await)? {
                remove_named(&mut stubs, &found);
            }
            if stubs.is_empty() {
                return Ok(());
            }
        }
        Err(ArchiverError::refused(&self.bucket)(ArchiveRefusal::Expired))
    }

    async fn stubs(&self) -> Result<Vec<(FiledName, FiledFile)>, ArchiverError> {
        let mut files = self.log.filed();
        files.retain(|file| file.file.offloaded().is_some());
        self.named(files).await
    }
}

fn remove_named(names: &mut HashSet<FiledName>, manifest: &Manifest) {
    for segment in &manifest.filed {
        names.remove(&segment.name);
    }
}

/// Whether a segment is a later form of another one, or the same under another name.
fn replaces(new: FiledName, old: FiledName) -> bool {
    let is_wider = (new.first, new.last) != (old.first, old.last);
    new.first <= old.first && new.last >= old.last && (is_wider || new.generation >= old.generation)
}
