//! The end of an archive, as a writer must know it, also if objects are missing or damaged.

use streamkeeper_protocol::Timestamp;
use streamkeeper_storage_log::{History, JournalPosition};

use crate::ArchiveError;
use crate::bucket::{Bucket, Creation};
use crate::format::{ArchiveId, LogObject, Manifest, Name, Part, Step};
use crate::head::{read_id, read_manifest, read_step};

/// The newest intact objects of an archive, and its next free names.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// `None` without an intact object `log`.
    pub(crate) id: Option<ArchiveId>,
    pub(crate) manifest: Option<(u64, Manifest)>,
    pub(crate) step: Option<(u64, Step)>,
    /// The steps from the last one of the manifest on, with their sizes.
    pub(crate) steps: Vec<(u64, u64)>,
    pub(crate) next_manifest: u64,
    pub(crate) next_step: u64,
    /// Whether a log was ever written to the archive.
    pub(crate) has_data: bool,
    /// The failures of `log`, and of the manifests and steps after the intact ones.
    pub(crate) damage: Vec<ArchiveError>,
}

impl Survey {
    pub(crate) async fn take(bucket: &Bucket) -> Result<Self, ArchiveError> {
        let id = ArchiveError::or_damage(read_id(bucket).await)?;
        let mut found = Self::default();
        let manifests = bucket.numbers(Name::Cut(0)).await?;
        for (number, _) in manifests.iter().rev() {
            if let Some(manifest) = found.intact(read_manifest(bucket, *number).await)? {
                found.manifest = Some((*number, manifest));
                break;
            }
        }
        // The last step that belongs to the manifest is kept with it.
        let after_manifest = found.manifest.as_ref().map_or(0, |(_, manifest)| manifest.next_step);
        let steps = bucket.numbers(Name::Step(after_manifest.saturating_sub(1))).await?;
        for (number, _) in steps.iter().rev() {
            if let Some(step) = found.intact(read_step(bucket, *number).await)? {
                found.step = Some((*number, step));
                break;
            }
        }
        let next = |listed: &[(u64, u64)]| listed.last().map_or(0, |(number, _)| number + 1);
        (found.next_manifest, found.next_step) =
            (next(&manifests), next(&steps).max(after_manifest));
        found.has_data = !manifests.is_empty()
            || steps.iter().any(|(_, size)| *size > Step::MAX_CLAIM_BYTES)
            || !bucket.compacted().await?.is_empty();
        found.steps = steps;
        match id {
            Ok(id) => found.id = Some(id),
            Err(damage) if found.has_data => found.damage.push(damage),
            Err(_) => {}
        }
        Ok(found)
    }

    fn intact<T>(&mut self, read: Result<T, ArchiveError>) -> Result<Option<T>, ArchiveError> {
        Ok(ArchiveError::or_damage(read)?.map_err(|damage| self.damage.push(damage)).ok())
    }

    /// The highest term of the intact objects; 0 if there is none.
    pub(crate) fn term(&self) -> u64 {
        let step = self.step.as_ref().map_or(0, |(_, step)| step.term);
        self.manifest.as_ref().map_or(0, |(_, manifest)| manifest.term).max(step)
    }

    /// The newest intact manifest.
    pub(crate) fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref().map(|(_, manifest)| manifest)
    }

    /// Creates `log` if it is missing, with a known id or a new one, and tests the store with it.
    /// Returns the id; `None` if another writer was faster.
    pub(crate) async fn open(
        &self,
        bucket: &Bucket,
        known: Option<ArchiveId>,
    ) -> Result<Option<ArchiveId>, ArchiveError> {
        bucket.make_private().await;
        let id = self.id.or(known).unwrap_or_else(|| ArchiveId(rand::random()));
        let log = LogObject::new(id).encode();
        if self.id.is_none()
            && let Creation::Taken(found) = bucket.create(Name::Log, log.clone()).await?
        {
            if LogObject::decode(&found).is_ok() {
                return Ok(None);
            }
            bucket.put(Name::Log, log.clone()).await?;
        }
        // A store that ignores the condition would let two servers write.
        if bucket.overwrites(Name::Log, log).await? {
            Err(ArchiveError::Unconditional(bucket.url().to_owned()))
        } else {
            Ok(Some(id))
        }
    }
}

/// The newest data of an archive. A log that lacks it must not replace the archive's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    /// The run of the log that has sent it.
    pub(crate) run: u64,
    pub(crate) position: JournalPosition,
    /// The salt of the segment; `None` before its first byte.
    pub(crate) salt: Option<u64>,
    pub(crate) time: Timestamp,
}

impl End {
    /// Finds the end of the last intact step with data after a manifest, or else that of the
    /// manifest.
    pub(crate) async fn find(
        bucket: &Bucket,
        manifest: Option<&Manifest>,
        steps: &[(u64, u64)],
    ) -> Result<Option<Self>, ArchiveError> {
        let after_manifest = manifest.map_or(0, |manifest| manifest.next_step);
        for (number, size) in steps.iter().rev() {
            if *number >= after_manifest
                && *size > Step::MAX_CLAIM_BYTES
                && let Ok(step) = ArchiveError::or_damage(read_step(bucket, *number).await)?
                && let Some(last) = step.parts.last()
            {
                return Ok(Some(Self::of_part(&step, last)));
            }
        }
        Ok(manifest.map(Self::of))
    }

    /// Finds the end of the last record. Each start of a server adds a segment without any. `None`
    /// unless the steps have all later segments.
    pub(crate) async fn of_records(bucket: &Bucket) -> Result<Option<Self>, ArchiveError> {
        let steps = bucket.numbers(Name::Step(0)).await?;
        let mut later = None;
        for (number, _) in steps.iter().rev().filter(|(_, size)| *size > Step::MAX_CLAIM_BYTES) {
            let Ok(step) = ArchiveError::or_damage(read_step(bucket, *number).await)? else {
                break;
            };
            for end in step.parts.iter().rev().map(|part| Self::of_part(&step, part)) {
                let segment = end.position.segment;
                if later.replace(segment).is_some_and(|later| later > segment + 1) {
                    return Ok(None);
                } else if end.position.follows_records() {
                    return Ok(Some(end));
                }
            }
        }
        Ok(None)
    }

    fn of_part(step: &Step, part: &Part) -> Self {
        let position = JournalPosition::new(part.segment, part.end());
        Self { run: step.nonce, position, salt: Some(part.salt), time: step.time }
    }

    /// The end of a manifest.
    pub(crate) fn of(manifest: &Manifest) -> Self {
        let last = manifest.journal.last();
        let (segment, offset) =
            last.map_or((manifest.first_segment(), 0), |last| (last.segment, last.end));
        let position = JournalPosition::new(segment, offset);
        Self {
            run: manifest.nonce,
            position,
            salt: last.map(|last| last.salt),
            time: manifest.time,
        }
    }

    /// Whether a log has everything up to here. `segment` is the salt and the length of its journal
    /// segment of this number, unless that is compacted. `may_be_earlier` means that the log may
    /// have sent the data before it had a history.
    pub(crate) fn is_in(
        &self,
        segment: Option<(u64, u64)>,
        history: &History,
        may_be_earlier: bool,
    ) -> bool {
        history.contains(self.run, self.position)
            || match self.salt.zip(segment) {
                Some((archived, (salt, length))) => {
                    salt == archived && length >= self.position.offset
                }
                None => may_be_earlier && history.contains(History::EARLIER_RUNS, self.position),
            }
    }
}
