//! Backup of a log to an archive: uploads what the archive lacks, and lists all of it in a cut.
//!
//! The order matters, because states in filed segments can include later records of the journal:
//! the files are held at one moment, the journal is uploaded up to its end, and the cut is written
//! last. An interrupted backup leaves objects that the next one uses.

mod journal;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use streamkeeper_protocol::Timestamp;
use streamkeeper_storage_log::{HeldFile, HeldFiled, HeldLog, History};

use crate::bucket::{Bucket, Creation, PART_BYTES, UploadSource};
use crate::format::{
    FiledName, FiledObject, Identity, Keys, LogCut, Name, Step, StoredKey, WriterKind,
};
use crate::survey::{End, Survey};
use crate::{ArchiveError, Restore};

/// The size of a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Uploaded {
    /// Bytes that were sent.
    pub sent_bytes: u64,
    /// Bytes that the archive had already.
    pub kept_bytes: u64,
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
    let survey = Survey::take(bucket).await?;
    if survey.step.as_ref().is_some_and(|(_, step)| step.writer == WriterKind::Server) {
        return Err(ArchiveError::Followed(bucket.url().to_owned()));
    }
    let previous = survey.cut();
    if previous.is_some_and(|cut| !continues(&log, cut)) {
        return Err(ArchiveError::OtherLog(bucket.url().to_owned()));
    }
    survey.open(bucket, None).await?.ok_or_else(|| ArchiveError::Busy(bucket.url().to_owned()))?;
    // The journal is sent again if the steps that have it are not all there.
    let is_intact =
        previous.is_some() && ArchiveError::or_damage(Restore::find(bucket, None).await)?.is_ok();
    let filed = log.filed.iter().map(|filed| filed.file.length());
    let total = filed.chain(log.journal.iter().map(|segment| segment.file.length())).sum();
    let mut uploaded = Uploaded::default();
    let mut note = |sent: u64, kept: u64| {
        uploaded.sent_bytes += sent;
        uploaded.kept_bytes += kept;
        progress(uploaded.sent_bytes + uploaded.kept_bytes, total);
    };

    let journal =
        journal::upload(bucket, log.journal, previous.filter(|_| is_intact), &mut note).await?;
    let (number, nonce) =
        (survey.next_step, log.history.as_ref().map_or_else(rand::random, History::run));
    let mut step = Step::new(survey.term() + 1, nonce, WriterKind::Backup, time);
    step.parts = journal.parts;
    create_own(bucket, Name::Step(number), step.encode()).await?;

    let filed = upload_filed(bucket, log.filed, previous, &mut note).await?;
    let keys = upload_keys(bucket, log.keys).await?;
    let cut = LogCut {
        term: step.term,
        nonce,
        time,
        log_format: log.format,
        first_step: journal.first_step.unwrap_or(number),
        next_step: number + 1,
        journal: journal.ends,
        filed,
        keys,
        identity: log.history.as_ref().map(Identity::from),
    };
    create_own(bucket, Name::Cut(survey.next_cut), cut.encode()).await?;
    Ok(uploaded)
}

/// Creates an object. Fails if another writer was faster.
async fn create_own(bucket: &Bucket, name: Name, object: Bytes) -> Result<(), ArchiveError> {
    match bucket.create(name, object).await? {
        Creation::Stored => Ok(()),
        Creation::Taken(_) => Err(ArchiveError::Busy(bucket.url().to_owned())),
    }
}

/// Whether a log is a later state of the one in a cut.
fn continues(log: &HeldLog, cut: &LogCut) -> bool {
    let end = End::of(cut);
    let segment = log.journal.iter().find(|segment| segment.number == end.position.segment);
    let segment = segment.map(|segment| (segment.salt, segment.file.length()));
    let last_filed = log.filed.iter().map(|filed| filed.last).max();
    let last = log.journal.last().map(|segment| segment.number).max(last_filed);
    let without = History::new(0, None, History::EARLIER_RUNS, None);
    last >= Some(end.position.segment)
        && end.is_in(segment, log.history.as_ref().unwrap_or(&without), cut.identity.is_none())
}

/// Uploads the filed segments that the archive lacks.
async fn upload_filed(
    bucket: &Bucket,
    segments: Vec<HeldFiled>,
    previous: Option<&LogCut>,
    note: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<Vec<FiledObject>, ArchiveError> {
    let known = previous.into_iter().flat_map(|cut| &cut.filed);
    let known: HashMap<FiledName, FiledObject> = known.map(|filed| (filed.name, *filed)).collect();
    // Interrupted backups have left objects that no cut names.
    let stored = bucket.list(Name::Filed(FiledName::FIRST)).await?;
    let stored: HashMap<Name, u64> = stored.into_iter().collect();
    let mut all = Vec::new();
    for HeldFiled { first, last, generation, salt, file, .. } in segments {
        let (filed, size) = (FiledName { first, last, generation, salt }, file.length());
        let name = Name::Filed(filed);
        let is_stored = stored.get(&name) == Some(&size);
        let checksum = match known.get(&filed) {
            Some(known) if is_stored && known.size == size => {
                note(0, size);
                known.checksum
            }
            _ if is_stored => {
                let checksum = journal::checksum_of(&file, size).await;
                note(0, size);
                checksum.map_err(ArchiveError::disk(filed.file().as_ref()))?
            }
            _ => bucket.upload(name, Arc::new(file), |sent| note(sent, 0)).await?,
        };
        all.push(FiledObject { name: filed, size, checksum });
    }
    Ok(all)
}

/// Uploads the webhook keys.
async fn upload_keys(
    bucket: &Bucket,
    files: Vec<(String, Vec<u8>)>,
) -> Result<Option<u128>, ArchiveError> {
    if files.is_empty() {
        return Ok(None);
    }
    let files = files.into_iter().map(|(name, content)| StoredKey { name, content });
    let (hash, object) = Keys::new(files.collect()).encode();
    bucket.put(Name::Keys(hash), object).await?;
    Ok(Some(hash))
}

impl UploadSource for HeldFile {
    fn length(&self) -> u64 {
        self.length()
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        self.read(offset, length).map(Bytes::from)
    }
}
