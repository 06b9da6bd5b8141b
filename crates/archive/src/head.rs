//! The newest state of an archive.

use crate::ArchiveError;
use crate::bucket::Bucket;
use crate::format::{ArchiveId, LogObject, Manifest, Name, Step};
use crate::survey::Survey;

/// The newest manifest and the newest step of an archive.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Head {
    /// The id of the archive.
    pub id: ArchiveId,
    /// The newest manifest with its number. `None` if no backup was ever completed.
    pub cut: Option<(u64, Manifest)>,
    /// The newest step with its number.
    pub step: Option<(u64, Step)>,
}

impl Head {
    /// Reads the newest state. `None` if there is no archive.
    ///
    /// # Errors
    ///
    /// Also if a newer version of the program has written the archive.
    pub async fn read(bucket: &Bucket) -> Result<Option<Self>, ArchiveError> {
        let Survey { id, manifest, step, mut damage, .. } = Survey::take(bucket).await?;
        damage.pop().map_or(Ok(id.map(|id| Self { id, cut: manifest, step })), Err)
    }

    /// The number of the next step.
    pub fn next_step(&self) -> u64 {
        self.step.as_ref().map_or(0, |(number, _)| number + 1)
    }

    /// The number of the next manifest.
    pub fn next_cut(&self) -> u64 {
        self.cut.as_ref().map_or(0, |(number, _)| number + 1)
    }

    /// The term of the next claim.
    pub fn next_term(&self) -> u64 {
        let step = self.step.as_ref().map_or(0, |(_, step)| step.term);
        self.cut.as_ref().map_or(0, |(_, manifest)| manifest.term).max(step) + 1
    }
}

/// Reads the id of an archive that exists.
pub(crate) async fn read_id(bucket: &Bucket) -> Result<ArchiveId, ArchiveError> {
    let log = LogObject::decode(&bucket.expect(Name::Log).await?);
    Ok(log.map_err(ArchiveError::object(bucket, Name::Log))?.id)
}

/// Reads a manifest that exists.
pub(crate) async fn read_manifest(bucket: &Bucket, number: u64) -> Result<Manifest, ArchiveError> {
    let name = Name::Cut(number);
    Manifest::decode(&bucket.expect(name).await?).map_err(ArchiveError::object(bucket, name))
}

/// Reads a step that exists.
pub(crate) async fn read_step(bucket: &Bucket, number: u64) -> Result<Step, ArchiveError> {
    let name = Name::Step(number);
    Step::decode(&bucket.expect(name).await?).map_err(ArchiveError::object(bucket, name))
}
