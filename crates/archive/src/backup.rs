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
use streamkeeper_storage_log::{HeldFile, HeldFiled, HeldLog};

use crate::bucket::{Bucket, Creation, PART_BYTES, UploadSource};
use crate::format::{
    ArchiveId, FiledName, FiledObject, Keys, LogCut, LogObject, Name, Step, StoredKey, WriterKind,
};
use crate::{ArchiveError, Head};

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
    let head = match Head::read(bucket).await? {
        Some(head) => head,
        None => create(bucket).await?,
    };
    if head.step.as_ref().is_some_and(|(_, step)| step.writer == WriterKind::Server) {
        return Err(ArchiveError::Followed(bucket.url().to_owned()));
    }
    let previous = head.cut.as_ref().map(|(_, cut)| cut);
    if previous.is_some_and(|cut| !continues(&log, cut)) {
        return Err(ArchiveError::OtherLog(bucket.url().to_owned()));
    }
    let filed = log.filed.iter().map(|filed| filed.file.length());
    let total = filed.chain(log.journal.iter().map(|segment| segment.file.length())).sum();
    let mut uploaded = Uploaded::default();
    let mut note = |sent: u64, kept: u64| {
        uploaded.sent_bytes += sent;
        uploaded.kept_bytes += kept;
        progress(uploaded.sent_bytes + uploaded.kept_bytes, total);
    };

    let journal = journal::upload(bucket, log.journal, previous, &mut note).await?;
    let (number, nonce) = (head.next_step(), rand::random());
    let mut step = Step::new(head.next_term(), nonce, WriterKind::Backup, time);
    step.parts = journal.parts;
    create_own(bucket, Name::Step(number), step.encode()).await?;

    let filed = upload_filed(bucket, log.filed, previous, &mut note).await?;
    let keys = upload_keys(bucket, log.keys, previous).await?;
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
    };
    create_own(bucket, Name::Cut(head.next_cut()), cut.encode()).await?;
    Ok(uploaded)
}

/// Creates an empty archive.
async fn create(bucket: &Bucket) -> Result<Head, ArchiveError> {
    let id = ArchiveId(rand::random());
    let log = LogObject::new(id).encode();
    create_own(bucket, Name::Log, log).await?;
    // A store that ignores the condition would accept other content, too.
    let other = LogObject::new(ArchiveId(rand::random())).encode();
    match bucket.create(Name::Log, other).await? {
        Creation::Taken(_) => Ok(Head { id, cut: None, step: None }),
        Creation::Stored => Err(ArchiveError::Unconditional(bucket.url().to_owned())),
    }
}

/// Creates an object. Fails if another writer was faster.
async fn create_own(bucket: &Bucket, name: Name, object: Bytes) -> Result<(), ArchiveError> {
    match bucket.create(name, object).await? {
        Creation::Stored => Ok(()),
        Creation::Taken(_) => Err(ArchiveError::Busy(bucket.url().to_owned())),
    }
}

/// Whether a log can be a later state of the one in a cut.
fn continues(log: &HeldLog, cut: &LogCut) -> bool {
    let archived = cut.journal.last().map(|end| end.segment);
    let archived = archived.max(cut.filed.iter().map(|filed| filed.name.last).max());
    let current = log.journal.last().map(|segment| segment.number);
    let current = current.max(log.filed.iter().map(|filed| filed.last).max());
    let mut segments = log.journal.iter();
    current >= archived
        && segments.all(|segment| {
            let mut others = cut.journal.iter().filter(|end| end.segment == segment.number);
            others.all(|end| end.salt == segment.salt)
        })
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

/// Uploads the webhook keys, if they have changed.
async fn upload_keys(
    bucket: &Bucket,
    files: Vec<(String, Vec<u8>)>,
    previous: Option<&LogCut>,
) -> Result<Option<u128>, ArchiveError> {
    if files.is_empty() {
        return Ok(None);
    }
    let files = files.into_iter().map(|(name, content)| StoredKey { name, content });
    let (hash, object) = Keys::new(files.collect()).encode();
    if previous.and_then(|cut| cut.keys) != Some(hash) {
        bucket.put(Name::Keys(hash), object).await?;
    }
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
