//! Sends filed segments, and cuts that name them.
//!
//! Steps are sent in the meantime. A cut follows when the archive has the journal up to the end
//! that the log had after the filed segments were chosen, because their states can know it.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use streamkeeper_storage_log::FiledFile;
use tokio::time::Instant;

use super::settled::{self, Candidate};
use super::status::{count, set_time};
use super::trouble::Trouble;
use super::upkeep::Wait;
use super::writer::{Progress, Writer, blocking, cover};
use crate::bucket::{Creation, UploadSource};
use crate::format::{FiledName, FiledObject, Identity, LogCut, Name, Step};

/// Number of steps after which a cut is due, because a restore has to read each of them.
const MAX_STEPS: u64 = 1000;
/// Number of bytes that are read at a time for a checksum.
const CHUNK: usize = 1 << 20;

impl UploadSource for FiledFile {
    fn length(&self) -> u64 {
        self.size
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        self.file.read(offset, length).map(Bytes::from)
    }
}

impl Writer {
    /// Sends the filed segments that the archive lacks and a cut, if one is due.
    pub(super) async fn cut(&self) -> Result<(), Trouble> {
        let before = self.progress.borrow().clone();
        if before.machine.needs_claim() {
            return Ok(());
        }
        let keys = self.keys().await?;
        let (at, erasures) = (Instant::now(), self.log.finished_erasures());
        let mut files = self.log.filed();
        let end = self.log.end();
        let hash = keys.as_ref().map(|(hash, _)| *hash);
        let Some(number) = self.choose(&before, &files, hash) else { return Ok(()) };
        let whole = (number == files.len()).then_some((at, erasures));
        files.truncate(number);
        let files = named(files).await?;
        let next_segment = files.last().map_or(0, |(name, _)| name.last + 1);

        let known: HashMap<_, _> = before.filed.iter().map(|filed| (filed.name, *filed)).collect();
        let mut filed = Vec::new();
        for (name, file) in files {
            filed.push(match known.get(&name) {
                Some(known) => *known,
                None => self.send_filed(name, file).await?,
            });
        }
        let keys = self.send_keys(keys).await?;
        let has_ended = |now: &Progress| now.machine.needs_claim() || now.term != before.term;
        let mut progress = self.progress.subscribe();
        // The sender lives as long as the writer.
        let _ = progress.wait_for(|now| has_ended(now) || now.journal.end >= end).await;

        if has_ended(&self.progress.borrow()) {
            return Ok(());
        }
        if self.write_cut(next_segment, filed, keys).await? && !self.is_deposed().await? {
            self.note_copy(before.term, whole);
        }
        Ok(())
    }

    /// Whether another writer has claimed the archive. It may not know the last cut then.
    async fn is_deposed(&self) -> Result<bool, Trouble> {
        let (term, next_step) = {
            let progress = self.progress.borrow();
            (progress.term, progress.next_step)
        };
        for number in next_step.. {
            let Some(step) = self.bucket.get(Name::Step(number)).await? else { break };
            if !Step::decode(&step).is_ok_and(|step| (step.term, step.nonce) == (term, self.nonce))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes a cut with filed segments, and the journal from a segment on. Returns `false` if
    /// another cut has the name.
    pub(super) async fn write_cut(
        &self,
        next_segment: u64,
        filed: Vec<FiledObject>,
        keys: Option<u128>,
    ) -> Result<bool, Trouble> {
        let now = self.progress.borrow().clone();
        let (first_step, journal) = now.journal.since(next_segment, now.next_step);
        let (dir, nonce, time) = (self.dir.clone(), self.nonce, (self.clock)());
        let log_format = blocking("FORMAT", move || dir.format()).await?;
        let (term, next_step) = (now.term, now.next_step);
        let identity = Some(Identity::from(&self.storage.history()));
        let cut = LogCut {
            term,
            nonce,
            time,
            log_format,
            first_step,
            next_step,
            journal,
            filed,
            keys,
            identity,
        };
        let object = cut.encode();
        let created = self.bucket.create(Name::Cut(now.next_cut), object.clone()).await;
        count("cut", matches!(created, Ok(Creation::Stored)), object.len());
        let is_stored = match created? {
            Creation::Stored => true,
            // An earlier attempt was stored after all, or the previous writer was faster. Another
            // cut follows.
            Creation::Taken(found) => match LogCut::decode(&found) {
                Ok(found) if found.term <= term => false,
                // The loop of the steps notices the new writer.
                _ => return Ok(false),
            },
        };
        self.progress.send_modify(|progress| {
            progress.next_cut = now.next_cut + 1;
            if is_stored && progress.term == term {
                progress.journal.cut(next_segment);
                progress.filed.clone_from(&cut.filed);
                (progress.cut, progress.is_inherited) = (Arc::new(cut), false);
            }
        });
        if is_stored {
            set_time("streamkeeper_archive_last_cut_timestamp_seconds", time);
        }
        Ok(is_stored)
    }

    /// The number of filed segments in the next cut, if one is due.
    fn choose(
        &self,
        progress: &Progress,
        files: &[FiledFile],
        keys: Option<u128>,
    ) -> Option<usize> {
        let Progress { journal, cut, machine, .. } = progress;
        let in_cut = progress.in_cut();
        let candidate = |file: &FiledFile| {
            let is_in_cut = in_cut.contains_key(&cover(file));
            Candidate { last: file.last, size: file.size, is_in_cut }
        };
        let candidates: Vec<Candidate> = files.iter().map(candidate).collect();
        let is_long = journal.steps >= MAX_STEPS || journal.bytes >= self.options.max_replay;
        // The last cut keeps replaced files in the archive, and the journal that is filed by now.
        let is_old = progress.is_inherited
            || Wait { since: cut.time, length: self.period() }.has_ended((self.clock)());
        let is_stale = is_old && candidates.iter().any(|candidate| !candidate.is_in_cut);
        let frees_disk = self.excess(files).is_some_and(|file| !in_cut.contains_key(&cover(file)));
        let lacks_data = !machine.has_copy() || self.lacks_erasure(progress) || keys != cut.keys;
        let needs_cut = lacks_data || is_long || is_stale || frees_disk;
        let settled_bytes = self.options.settled_bytes.min(self.log.max_filed_bytes() / 3);
        settled::choose(&candidates, journal.complete_from(), settled_bytes, needs_cut)
    }

    /// Sends a filed segment, unless the archive has it.
    async fn send_filed(&self, name: FiledName, file: FiledFile) -> Result<FiledObject, Trouble> {
        let size = file.size;
        let checksum = if let Some(offloaded) = file.file.offloaded() {
            offloaded.checksum
        } else if self.bucket.size(Name::Filed(name)).await? == Some(size) {
            // A copy that was interrupted has left it.
            blocking("filed", move || checksum(&file)).await?
        } else {
            let sent = self.bucket.upload(Name::Filed(name), Arc::new(file), drop).await;
            count("filed", sent.is_ok(), size as usize);
            sent?
        };
        let object = FiledObject { name, size, checksum };
        // So that nothing is sent twice if another request fails.
        self.progress.send_modify(|progress| progress.filed.push(object));
        Ok(object)
    }

    /// Reads the private keys of webhooks, if the archive gets any. Returns their hash and their
    /// object.
    pub(super) async fn keys(&self) -> Result<Option<(u128, Bytes)>, Trouble> {
        if !self.options.keys {
            return Ok(None);
        }
        let dir = self.dir.clone();
        Ok(blocking("keys", move || dir.keys()).await?.map(|keys| keys.encode()))
    }

    /// Sends the object with the keys, if there is one. Returns their hash.
    pub(super) async fn send_keys(
        &self,
        keys: Option<(u128, Bytes)>,
    ) -> Result<Option<u128>, Trouble> {
        let Some((hash, object)) = keys else { return Ok(None) };
        let size = object.len();
        let put = self.bucket.put(Name::Keys(hash), object).await;
        count("keys", put.is_ok(), size);
        put?;
        Ok(Some(hash))
    }
}

/// Computes the checksum of a file.
pub(super) fn checksum(file: &FiledFile) -> Result<u64, Trouble> {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    for offset in (0..file.size).step_by(CHUNK) {
        let bytes = file.file.read(offset, CHUNK).map_err(Trouble::disk(&file.name))?;
        digest.update(&bytes);
    }
    Ok(digest.finalize())
}

/// Adds the names that files have in the archive.
pub(super) async fn named(files: Vec<FiledFile>) -> Result<Vec<(FiledName, FiledFile)>, Trouble> {
    let name = |file: FiledFile| {
        let salt = file.salt().map_err(Trouble::disk(&file.name))?;
        let (first, last, generation) = cover(&file);
        Ok((FiledName { first, last, generation, salt }, file))
    };
    blocking("filed", move || files.into_iter().map(name).collect()).await
}
