//! Sends compacted segments, and manifests that name them.
//!
//! Steps are sent in the meantime. A manifest follows when the archive has the journal up to the
//! end that the log had after the compacted segments were chosen, because their states can know it.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use streamkeeper_storage_log::{FiledFile, JournalFollower, read_keys};
use tokio::time::Instant;

use super::error::ArchiverError;
use super::settled::{self, Candidate};
use super::status::set_time;
use super::writer::{Progress, Wait, Writer, blocking, cover};
use crate::bucket::Creation;
use crate::format::{FiledName, FiledObject, Identity, Keys, Manifest, Name, Step};

/// Number of steps after which a manifest is due, because a restore has to read each of them.
const MAX_STEPS: u64 = 1000;

impl Writer {
    /// Sends the compacted segments that the archive lacks and a manifest, if one is due.
    pub(super) async fn manifest(&self) -> Result<(), ArchiverError> {
        let before = self.progress.borrow().clone();
        if before.machine.needs_claim() {
            return Ok(());
        }
        let keys = self.keys().await?;
        let at = Instant::now();
        let erasures = self.log.finished_erasures();
        let mut files = self.log.filed();
        let end = self.log.end();
        let hash = keys.as_ref().map(|(hash, _)| *hash);
        let Some(number) = self.choose(&before, &files, hash) else { return Ok(()) };
        let whole = (number == files.len()).then_some((at, erasures));
        files.truncate(number);
        let files = self.named(files).await?;
        let next_segment = files.last().map_or(0, |(name, _)| name.last + 1);

        let known: HashMap<_, _> =
            before.compacted.iter().map(|segment| (segment.name, *segment)).collect();
        let mut compacted = Vec::new();
        for (name, file) in files {
            compacted.push(match known.get(&name) {
                Some(known) => *known,
                None => self.send_compacted(name, file).await?,
            });
        }
        let keys = self.bucket.upload_keys(keys).await?;
        let has_ended = |now: &Progress| now.machine.needs_claim() || now.term != before.term;
        let mut progress = self.progress.subscribe();
        // The sender lives as long as the writer.
        let _ = progress.wait_for(|now| has_ended(now) || now.journal.end >= end).await;

        if has_ended(&self.progress.borrow()) {
            return Ok(());
        }
        if self.write_manifest(next_segment, compacted, keys).await? && !self.is_deposed().await? {
            self.note_copy(before.term, whole);
        }
        Ok(())
    }

    /// Whether another writer has claimed the archive. It may not know the last manifest then.
    async fn is_deposed(&self) -> Result<bool, ArchiverError> {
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

    /// Writes a manifest with compacted segments, and the journal from a segment on. Returns
    /// `false` if another manifest has the name.
    pub(super) async fn write_manifest(
        &self,
        next_segment: u64,
        compacted: Vec<FiledObject>,
        keys: Option<u128>,
    ) -> Result<bool, ArchiverError> {
        let now = self.progress.borrow().clone();
        let (first_step, journal) = now.journal.since(next_segment, now.next_step);
        let log_format = JournalFollower::FORMAT;
        let nonce = self.nonce;
        let time = (self.clock)();
        let term = now.term;
        let next_step = now.next_step;
        let identity = Some(Identity::from(&self.storage.history()));
        let manifest = Manifest {
            term,
            nonce,
            time,
            log_format,
            first_step,
            next_step,
            journal,
            filed: compacted,
            keys,
            identity,
        };
        let is_stored =
            match self.bucket.create(Name::Cut(now.next_manifest), manifest.encode()).await? {
                Creation::Stored => true,
                // An earlier attempt was stored after all, or the previous writer was faster.
                // Another manifest follows.
                Creation::Taken(found) => match Manifest::decode(&found) {
                    Ok(found) if found.term <= term => false,
                    // The loop of the steps notices the new writer.
                    _ => return Ok(false),
                },
            };
        self.progress.send_modify(|progress| {
            progress.next_manifest = now.next_manifest + 1;
            if is_stored && progress.term == term {
                progress.journal.manifest(next_segment);
                progress.compacted.clone_from(&manifest.filed);
                (progress.manifest, progress.is_inherited) = (Arc::new(manifest), false);
            }
        });
        if is_stored {
            set_time("streamkeeper_archive_last_cut_timestamp_seconds", time);
        }
        Ok(is_stored)
    }

    /// The number of compacted segments in the next manifest, if one is due.
    fn choose(
        &self,
        progress: &Progress,
        files: &[FiledFile],
        keys: Option<u128>,
    ) -> Option<usize> {
        let Progress { journal, manifest, machine, .. } = progress;
        let in_manifest = progress.in_manifest();
        let candidate = |file: &FiledFile| {
            let is_in_manifest = in_manifest.contains_key(&cover(file));
            Candidate { last: file.last, size: file.size, is_in_manifest }
        };
        let candidates: Vec<Candidate> = files.iter().map(candidate).collect();
        let is_long = journal.steps >= MAX_STEPS || journal.bytes >= self.options.max_replay;
        // The last manifest keeps replaced files in the archive, and the journal that is compacted
        // by now.
        let is_old = progress.is_inherited
            || Wait { since: manifest.time, length: self.period() }.has_ended((self.clock)());
        let is_stale = is_old && candidates.iter().any(|candidate| !candidate.is_in_manifest);
        let frees_disk =
            self.excess(files).is_some_and(|file| !in_manifest.contains_key(&cover(file)));
        let lacks_data =
            !machine.has_copy() || self.lacks_erasure(progress) || keys != manifest.keys;
        let needs_manifest = lacks_data || is_long || is_stale || frees_disk;
        let settled_bytes = self.options.settled_bytes.min(self.log.max_filed_bytes() / 3);
        settled::choose(&candidates, journal.complete_from(), settled_bytes, needs_manifest)
    }

    /// Sends a compacted segment, unless the archive has it.
    async fn send_compacted(
        &self,
        name: FiledName,
        file: FiledFile,
    ) -> Result<FiledObject, ArchiverError> {
        let object = match file.file.offloaded() {
            Some(stub) => FiledObject { name, size: file.size, checksum: stub.checksum },
            None => self.bucket.upload_compacted(name, Arc::new(file), |_, _| {}).await?,
        };
        // So that nothing is sent twice if another request fails.
        self.progress.send_modify(|progress| progress.compacted.push(object));
        Ok(object)
    }

    /// Reads the private keys of webhooks, if the archive gets any. Returns their name and their
    /// object.
    pub(super) async fn keys(&self) -> Result<Option<(u128, Bytes)>, ArchiverError> {
        if !self.options.keys {
            return Ok(None);
        }
        let dir = self.dir.0.clone();
        let keys = blocking(dir.join("keys"), move || read_keys(&dir).map(Keys::object)).await?;
        Ok(keys.map(|(hash, object)| (self.name_of_keys(hash), object)))
    }
}
