//! Backup of a log to an archive: uploads what the archive lacks, and lists all of it in a
//! manifest.
//!
//! The order matters, because states in compacted segments can include later records of the
//! journal: the files are held at one moment, the journal is uploaded up to its end, and the
//! manifest is written last. An interrupted backup leaves objects that the next one uses.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_protocol::Timestamp;
use streamkeeper_storage_log::{HeldFiled, HeldJournal, HeldLog, History};
use tokio::time::Instant;

use crate::bucket::{Bucket, Creation, PART_BYTES, SENDING, UploadSource, checksum_of, read_part};
use crate::format::{
    FiledName, FiledObject, Identity, JournalEnd, Keys, Manifest, Name, Part, Step, WriterKind,
};
use crate::survey::{End, Survey};
use crate::{ArchiveError, Restore};

/// Maximum number of bytes in a step itself. More are sent as objects of their own, several at a
/// time.
const INLINE_BYTES: u64 = 8 << 20;

/// The size of a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Uploaded {
    /// Bytes that were sent.
    pub sent_bytes: u64,
    /// Bytes that the archive had already.
    pub kept_bytes: u64,
}

/// The relation between the backups in one archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lineage {
    /// Each backup continues the journal of the previous one.
    Log,
    /// Each backup is a new snapshot of the same cluster. They share only its identity.
    Snapshots,
}

/// Writes the state of a log to an archive, which is created if there is none. `time` is that of
/// the state. Reports progress as the bytes that are in the archive, and the total.
///
/// # Errors
///
/// See [`ArchiveError`]. Earlier backups stay complete after every error.
pub async fn back_up(
    log: HeldLog,
    bucket: &Bucket,
    time: Timestamp,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Uploaded, ArchiveError> {
    back_up_as(Lineage::Log, log, bucket, time, progress).await
}

/// Runs [`back_up`] for any lineage.
///
/// # Errors
///
/// See [`back_up`].
pub async fn back_up_as(
    lineage: Lineage,
    log: HeldLog,
    bucket: &Bucket,
    time: Timestamp,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Uploaded, ArchiveError> {
    let started = Instant::now();
    let survey = Survey::take(bucket).await?;
    if survey.step.as_ref().is_some_and(|(_, step)| step.writer == WriterKind::Server) {
        return Err(ArchiveError::Followed(bucket.url().to_owned()));
    }
    let previous = survey.manifest();
    if previous.is_some_and(|manifest| !continues(lineage, &log, manifest)) {
        return Err(ArchiveError::OtherLog(bucket.url().to_owned()));
    }
    survey.open(bucket, None).await?.ok_or_else(|| ArchiveError::Busy(bucket.url().to_owned()))?;
    // The journal is sent again if the steps that have it are not all there.
    let is_intact =
        previous.is_some() && ArchiveError::or_damage(Restore::find(bucket, None).await)?.is_ok();
    let compacted = log.filed.iter().map(|segment| segment.file.length());
    let total = compacted.chain(log.journal.iter().map(|segment| segment.file.length())).sum();
    let mut uploaded = Uploaded::default();
    let mut note = |sent: u64, kept: u64| {
        uploaded.sent_bytes += sent;
        uploaded.kept_bytes += kept;
        progress(uploaded.sent_bytes + uploaded.kept_bytes, total);
    };

    let journal =
        upload_journal(bucket, log.journal, previous.filter(|_| is_intact), &mut note).await?;
    let number = survey.next_step;
    let nonce = log.history.as_ref().map_or_else(rand::random, History::run);
    let mut step = Step::new(survey.term() + 1, nonce, WriterKind::Backup, time);
    step.parts = journal.parts;
    create_own(bucket, Name::Step(number), step.encode()).await?;

    let compacted = upload_compacted(bucket, log.filed, previous, &mut note).await?;
    let keys = bucket.upload_keys(Keys::object(log.keys)).await?;
    let manifest = Manifest {
        term: step.term,
        nonce,
        time,
        log_format: log.format,
        first_step: journal.first_step.unwrap_or(number),
        next_step: number + 1,
        journal: journal.ends,
        filed: compacted,
        keys,
        identity: log.history.as_ref().map(Identity::from),
    };
    create_own(bucket, Name::Cut(survey.next_manifest), manifest.encode()).await?;
    // An earlier backup that is still running can no longer write its manifest.
    bucket.remove_unfinished(started.elapsed()).await;
    Ok(uploaded)
}

/// Creates an object. Fails if another writer was faster.
async fn create_own(bucket: &Bucket, name: Name, object: Bytes) -> Result<(), ArchiveError> {
    match bucket.create(name, object).await? {
        Creation::Stored => Ok(()),
        Creation::Taken(_) => Err(ArchiveError::Busy(bucket.url().to_owned())),
    }
}

/// Whether a log is a later state of the one in a manifest.
fn continues(lineage: Lineage, log: &HeldLog, manifest: &Manifest) -> bool {
    if lineage == Lineage::Snapshots {
        return manifest.identity.zip(log.history.as_ref()).is_some_and(|(a, b)| a.log == b.log);
    }
    let end = End::of(manifest);
    let segment = log.journal.iter().find(|segment| segment.number == end.position.segment);
    let segment = segment.map(|segment| (segment.salt, segment.file.length()));
    let last_compacted = log.filed.iter().map(|segment| segment.last).max();
    let last = log.journal.last().map(|segment| segment.number).max(last_compacted);
    let without = History::new(0, None, History::EARLIER_RUNS, None);
    last >= Some(end.position.segment)
        && end.is_in(segment, log.history.as_ref().unwrap_or(&without), manifest.identity.is_none())
}

/// Uploads the compacted segments that the archive lacks.
async fn upload_compacted(
    bucket: &Bucket,
    segments: Vec<HeldFiled>,
    previous: Option<&Manifest>,
    note: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Vec<FiledObject>, ArchiveError> {
    let stored = bucket.compacted().await?;
    let known = previous.into_iter().flat_map(|manifest| &manifest.filed);
    let known =
        known.filter(|segment| stored.get(&Name::Filed(segment.name)) == Some(&segment.size));
    let known: HashMap<FiledName, FiledObject> =
        known.map(|segment| (segment.name, *segment)).collect();
    let mut all = Vec::new();
    for HeldFiled { first, last, generation, salt, file, .. } in segments {
        let name = FiledName { first, last, generation, salt };
        let known = known.get(&name).filter(|known| known.size == file.length());
        all.push(match known.inspect(|known| note(0, known.size)) {
            Some(known) => *known,
            None => bucket.upload_compacted(name, Arc::new(file), &mut *note).await?,
        });
    }
    Ok(all)
}

/// The journal in the archive, after the next step.
struct Journal {
    /// The new bytes, for the next step.
    parts: Vec<Part>,
    /// The ends of all segments.
    ends: Vec<JournalEnd>,
    /// The first earlier step with needed bytes.
    first_step: Option<u64>,
}

/// Finds the bytes of the journal that the archive lacks, and uploads them unless they fit into a
/// step.
async fn upload_journal(
    bucket: &Bucket,
    segments: Vec<HeldJournal>,
    previous: Option<&Manifest>,
    note: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Journal, ArchiveError> {
    let mut journal = Journal { parts: Vec::new(), ends: Vec::new(), first_step: None };
    // Descriptions of the new parts; the bytes are read when they are sent.
    let mut new = Vec::new();
    let mut new_bytes = 0;
    for HeldJournal { number, salt, file, .. } in segments {
        let file: Arc<dyn UploadSource> = Arc::new(file);
        let path = format!("journal/{number:016x}.journal");
        let failed = ArchiveError::disk(Path::new(&path));
        let archived = previous.into_iter().flat_map(|manifest| &manifest.journal);
        let archived = archived.filter(|end| end.segment == number && end.end <= file.length());
        let mut from = 0;
        for known in archived {
            // After a full disk, the log can have written other bytes there.
            if checksum_of(&file, known.end).await.map_err(&failed)? == known.checksum {
                from = known.end;
                journal.first_step = previous.map(|manifest| manifest.first_step);
                note(0, from);
            }
        }
        let end = file.length();
        let checksum = checksum_of(&file, end).await.map_err(&failed)?;
        journal.ends.push(JournalEnd { segment: number, salt, end, checksum });
        new_bytes += end - from;
        let starts = (from..end).step_by(PART_BYTES as usize);
        new.extend(starts.map(|from| (number, salt, from, file.clone())));
    }
    let send = |(segment, salt, from, file): (u64, u64, u64, Arc<dyn UploadSource>)| async move {
        let bytes = read_part(&file, from, file.length()).await;
        let bytes = bytes.map_err(ArchiveError::disk(Path::new("journal")))?;
        if new_bytes <= INLINE_BYTES {
            return Ok(Part::inline(segment, salt, from, bytes));
        }
        let part = Part::object(segment, salt, from, &bytes);
        bucket.put(part.name(), bytes).await?;
        Ok::<_, ArchiveError>(part)
    };
    // Without the box, the compiler cannot prove that this future is `Send`.
    let mut sending = stream::iter(new).map(send).buffered(SENDING).boxed();
    while let Some(part) = sending.try_next().await? {
        note(part.length, 0);
        journal.parts.push(part);
    }
    Ok(journal)
}
