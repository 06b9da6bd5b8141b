//! Writes commits: a batch is validated in order, written at once, and then applied to the streams.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Entry, StorageError, is_memo};
use tokio::time::Instant;

use super::batch::{Batch, Submission};
use crate::engine::index::slot::{JournalRef, Slot};
use crate::engine::index::stream::Stream;
use crate::engine::{CurrentSegment, Engine};
use crate::files::compacted::entry_bytes;
use crate::files::frame::RecordFrame;
use crate::files::journal::{Journal, Spare, WriteError};

/// If space is short, a segment of this size in bytes is sealed after a deletion, so that it can be
/// compacted.
const SEALED_EARLY_BYTES: u64 = 64 << 10;
/// Disk space in bytes that a new segment needs.
const BEGIN_BYTES: u64 = 4 << 10;
/// Stands for the encoded state of a new stream, of which only the typical size matters.
const NEW_STATE: &[u8] = &[0; 80];

impl Engine {
    /// Writes a batch of commits durably, applies them, and reports their outcomes.
    ///
    /// Returns whether there is something to compact: a segment was sealed, or space was freed
    /// while it is short. Calls `on_synced` before the first outcome, unless nothing is written.
    pub(crate) fn commit(
        &self,
        submissions: &mut Vec<Submission>,
        on_synced: impl FnOnce(),
    ) -> bool {
        // Taken out of the lock, so that a panic drops the completers, which makes the commits
        // fail.
        let mut batch = std::mem::take(&mut *self.batch.lock());
        match self.health() {
            Ok(()) => {
                let is_whole = self.reserve.fill() || (self.free_unneeded() && self.reserve.fill());
                let takes_data =
                    if is_whole { self.check_limits() } else { Err(StorageError::Full) };
                for commit in submissions.drain(..) {
                    match &takes_data {
                        Err(error) if !self.may_use_reserve(&commit.entry) => {
                            batch.refused.push((commit.completer, error.clone()));
                        }
                        _ => self.stage(&mut batch, commit),
                    }
                }
            }
            Err(error) => {
                let refuse = |commit: Submission| (commit.completer, error.clone());
                batch.refused.extend(submissions.drain(..).map(refuse));
            }
        }
        let calls = !batch.staged.is_empty() && self.write(&mut batch, on_synced);
        // Refusals are reported last, because the commits that caused them had to become durable
        // first.
        for (completer, error) in batch.refused.drain(..) {
            completer.complete(Err(error));
        }
        batch.clear();
        *self.batch.lock() = batch;
        calls
    }

    /// Whether a commit is accepted while data is refused. Without its memos, the next server could
    /// remove data that must be kept.
    fn may_use_reserve(&self, entry: &Entry) -> bool {
        let bytes = || entry.record.batch().map_or(0, |batch| batch.size());
        entry.frees_space() || (is_memo(entry.name.as_str()) && self.reserve.fits_memo(bytes()))
    }

    /// Fails if the log refuses new data because of its backlog or its number of files. Counts the
    /// refusals.
    fn check_limits(&self) -> Result<(), StorageError> {
        self.check_backlog().inspect_err(|_| {
            metrics::counter!("streamkeeper_journal_limit_refusals_total").increment(1);
        })?;
        self.check_files().inspect_err(|_| {
            metrics::counter!("streamkeeper_file_limit_refusals_total").increment(1);
        })
    }

    fn write(&self, batch: &mut Batch, on_synced: impl FnOnce()) -> bool {
        debug_assert_eq!(batch.completers.len(), batch.staged.len(), "each commit is answered");
        let mut writing = self.journal.lock();
        let mut written = self.write_to(&mut writing, batch);
        if written == Err(StorageError::Full) && self.free_unneeded() {
            written = self.write_to(&mut writing, batch);
        }
        if let Err(StorageError::Full) = written {
            self.condition.set_full(true);
            if self.reserve.exists() && self.stage_for_reserve(batch) {
                written = self.write_with_reserve(&mut writing, batch);
            }
        } else if written.is_ok() && batch.holds_data() && self.reserve.is_whole() {
            self.condition.set_full(false);
        }
        let outcome = written.map(|(segment, offset)| {
            self.condition.wrote();
            self.traffic.commits.note(batch.frames.bytes());
            self.apply_all(batch, segment, offset);
            on_synced();
        });
        for completer in batch.completers.drain(..) {
            completer.complete(outcome.clone());
        }
        outcome.is_ok() && self.seal_if_due(&mut writing, batch)
    }

    /// Writes a batch into space that the reserve releases. If there is none, or another process
    /// takes it, continues the journal in the file that is reserved for that.
    fn write_with_reserve(
        &self,
        writing: &mut CurrentSegment,
        batch: &mut Batch,
    ) -> Result<(u64, u64), StorageError> {
        if self.reserve.take(batch.frames.bytes() + BEGIN_BYTES) {
            let written = self.write_to(writing, batch);
            if written != Err(StorageError::Full) {
                return written;
            }
        }
        if self.reserve.has_journal() && self.begin_next(writing, Self::begin_in_reserve) {
            return self.write_to(writing, batch);
        }
        Err(StorageError::Full)
    }

    /// Deletes the files that the log does not need itself. Returns `false` if there are none.
    fn free_unneeded(&self) -> bool {
        let has_spare = self.free_spare();
        self.free_followed() || has_spare
    }

    /// Writes a batch. Returns its segment and offset.
    ///
    /// Fails with [`StorageError::Unavailable`] only if the batch may have been written
    /// nevertheless.
    fn write_to(
        &self,
        writing: &mut CurrentSegment,
        batch: &mut Batch,
    ) -> Result<(u64, u64), StorageError> {
        let what = "writing the journal";
        let not_begun = |error| match error {
            WriteError::Full => StorageError::Full,
            WriteError::Passing(error) => self.record_shortage(what, &error),
            WriteError::Poisoned(error) => StorageError::NotReady(self.poison(what, &error)),
        };
        // Fast path: this cheap check is nearly always enough. If it fails, the slower ones find
        // the reason.
        let is_in_place = self.lock.read().as_ref().is_some_and(|lock| lock.is_lasting())
            && matches!(writing, CurrentSegment::Open(journal) if journal.is_in_place());
        if !is_in_place {
            self.check_place()?;
        }
        let journal = self.writing_to(writing).map_err(not_begun)?;
        let is_intact =
            if is_in_place { Ok(true) } else { journal.segment.file.is_intact(journal.end()) };
        if !is_intact.map_err(|error| not_begun(WriteError::Passing(error)))? {
            return Err(not_begun(WriteError::Poisoned(ErrorKind::NotFound.into())));
        }
        let begun = Instant::now();
        let offset = journal.write(&mut batch.frames).map_err(|error| match error {
            WriteError::Poisoned(error) => StorageError::Unavailable(self.poison(what, &error)),
            undone => not_begun(undone),
        })?;
        self.commits.record(begun.elapsed());
        Ok((journal.segment.number, offset))
    }

    /// Reduces a batch that does not fit on the disk to the commits that may use the reserve and
    /// do not depend on a refused one. Returns whether any commit is left.
    fn stage_for_reserve(&self, batch: &mut Batch) -> bool {
        let names: Vec<_> = batch
            .streams
            .iter()
            .map(|pending| pending.stream.as_ref().map(|stream| stream.name.clone()))
            .collect();
        let staged = std::mem::take(&mut batch.staged);
        let completers = std::mem::take(&mut batch.completers);
        let mut refused = std::mem::take(&mut batch.refused);
        batch.clear();
        for (staged, completer) in staged.into_iter().zip(completers) {
            let RecordFrame { id, follows, name, record, .. } = staged.frame;
            // Only its frame names a new stream.
            let name = name.or_else(|| names[staged.stream].clone());
            let entry = name.map(|name| Entry { name, id, follows, record });
            match entry.filter(|entry| self.may_use_reserve(entry)) {
                Some(entry) => self.stage(batch, Submission { entry, completer, stream: None }),
                None => refused.push((completer, StorageError::Full)),
            }
        }
        batch.refused.append(&mut refused);
        !batch.staged.is_empty()
    }

    /// The segment to write to. Creates it if that was not possible before.
    fn writing_to<'a>(
        &self,
        writing: &'a mut CurrentSegment,
    ) -> Result<&'a mut Journal, WriteError> {
        if let CurrentSegment::NotCreated(number) = *writing {
            let next = self.begin_journal(number)?;
            self.segments.write().insert(number, next.segment.clone());
            *writing = CurrentSegment::Open(next);
        }
        match writing {
            CurrentSegment::Open(journal) => Ok(journal),
            CurrentSegment::NotCreated(_) => Err(WriteError::Full),
        }
    }

    fn begin_journal(&self, number: u64) -> Result<Journal, WriteError> {
        let spare = self.spare.lock().take();
        Journal::begin(&*self.env, &self.journal_dir, number, self.options.ahead(), spare)
    }

    /// Seals the current segment regardless of its size, and returns its number.
    #[cfg(test)]
    pub(crate) fn seal(&self) -> Option<u64> {
        let mut writing = self.journal.lock();
        self.writing_to(&mut writing).ok()?;
        self.begin_segment(&mut writing)
    }

    /// Puts a stream into the state in which it has ended but can still be found.
    #[cfg(test)]
    pub(crate) fn end_findable(&self, name: &streamkeeper_protocol::StreamName) {
        let stream = self.index.find(name).expect("there is such a stream");
        self.index.activate(&stream, |slot| self.ledger.end(stream.id, slot));
    }

    /// Truncates the space that is prepared for commits, and records the end of the journal. Call
    /// this only after the last commit.
    pub(crate) fn trim(&self) {
        {
            let mut writing = self.journal.lock();
            let (CurrentSegment::Open(journal), Ok(())) = (&mut *writing, self.health()) else {
                return;
            };
            if let Err(error) = journal.trim() {
                self.poison("trimming the journal", &error);
                return;
            }
        }
        self.list_files(true);
    }

    /// Truncates the current segment at its end, after which a reused file has older data. Seals it
    /// if it has the number `sealed`.
    pub(crate) fn end_journal(&self, sealed: Option<u64>) -> Result<(), StorageError> {
        let mut writing = self.journal.lock();
        self.health()?;
        let CurrentSegment::Open(journal) = &mut *writing else { return Ok(()) };
        if Some(journal.segment.number) != sealed {
            let failed =
                |error| StorageError::NotReady(self.poison("trimming the journal", &error));
            return journal.trim().map_err(failed);
        }
        let failed = || StorageError::NotReady("no journal segment can be created".into());
        self.begin_segment(&mut writing).map(drop).ok_or_else(failed)
    }

    /// Seals the current segment if it is large enough, or if it contains reclaimable space that is
    /// needed. Returns whether there is something to compact.
    fn seal_if_due(&self, writing: &mut CurrentSegment, batch: &Batch) -> bool {
        let CurrentSegment::Open(journal) = writing else { return false };
        let end = journal.end();
        let has_many_streams = self.new_entry_bytes.load(Relaxed) >= self.max_entry_bytes;
        if end >= self.options.segment_bytes || has_many_streams {
            return self.begin_segment(writing).is_some();
        }
        if !self.is_short_of_space() || !batch.frees_space() {
            return false;
        }
        if end >= SEALED_EARLY_BYTES.min(self.options.segment_bytes / 4) {
            self.begin_segment(writing);
        }
        true
    }

    /// Seals the current segment and starts the next one. Returns the number of the sealed one.
    ///
    /// If this is not possible now, the current segment keeps growing.
    fn begin_segment(&self, writing: &mut CurrentSegment) -> Option<u64> {
        let CurrentSegment::Open(journal) = writing else { return None };
        let sealed = journal.segment.number;
        self.begin_next(writing, Self::begin_with_reserve).then_some(sealed)
    }

    /// Starts a segment, if necessary with the reserve, because only sealed segments can be
    /// compacted.
    fn begin_with_reserve(&self, number: u64) -> Result<Journal, WriteError> {
        let mut begun = self.begin_journal(number);
        if matches!(begun, Err(WriteError::Full)) && self.reserve.take(BEGIN_BYTES) {
            begun = self.begin_journal(number);
        }
        // If the reserve can be filled again, the disk lacks an inode instead of space.
        if matches!(begun, Err(WriteError::Full)) && !self.reserve.fill() {
            return self.begin_in_reserve(number);
        }
        begun
    }

    /// Starts a segment in the file that is reserved for it, which needs no free space.
    fn begin_in_reserve(&self, number: u64) -> Result<Journal, WriteError> {
        if !self.reserve.has_journal() {
            return Err(WriteError::Full);
        }
        let dir = &self.journal_dir;
        let file = Spare::of_zeros(dir, number, |path| self.reserve.hand_over_journal(path));
        let file = file.map_err(WriteError::Passing)?;
        Journal::begin(&*self.env, dir, number, self.options.ahead(), Some(file))
    }

    /// Seals the current segment, if there is one, and starts the next one with `begin`. Returns
    /// whether that has succeeded.
    fn begin_next(
        &self,
        writing: &mut CurrentSegment,
        begin: fn(&Self, u64) -> Result<Journal, WriteError>,
    ) -> bool {
        let number = match writing {
            CurrentSegment::NotCreated(number) => *number,
            CurrentSegment::Open(journal) => {
                // This comes first: once a next segment exists, the whole length of this one is
                // valid data.
                if let Err(error) = journal.trim() {
                    self.poison("sealing a segment", &error);
                    return false;
                }
                journal.segment.number + 1
            }
        };
        let why = match begin(self, number) {
            Ok(next) => {
                self.condition.set_unsealed(None);
                self.new_entry_bytes.store(0, Relaxed);
                self.segments.write().insert(number, next.segment.clone());
                *writing = CurrentSegment::Open(next);
                return true;
            }
            Err(WriteError::Full) => "no space or no inode is left".to_owned(),
            Err(WriteError::Passing(error)) => error.to_string(),
            Err(WriteError::Poisoned(error)) => {
                self.poison("beginning a segment", &error);
                return false;
            }
        };
        let dir = self.journal_dir.path.display();
        let reason = format!("no file can be created in {dir}, so the last one grows: {why}");
        tracing::warn!(segment = number, "{reason}");
        self.condition.set_unsealed(Some(reason));
        false
    }

    /// Retries to seal the current segment if that failed when it was due. There may be no commit
    /// that does it.
    pub(crate) fn seal_overdue(&self) {
        if self.condition.is_unsealed() && self.health().is_ok() {
            self.begin_segment(&mut self.journal.lock());
        }
    }

    /// Applies the records of a durable batch, which starts at `offset` of `segment`.
    fn apply_all(&self, batch: &mut Batch, segment: u64, offset: u64) {
        for (index, staged) in batch.staged.iter().enumerate() {
            let (offset, length) = batch.frames.place(index, offset);
            let reference = reference(&staged.frame, segment, offset, length);
            self.apply(&staged.frame, reference, &mut batch.streams[staged.stream].stream);
        }
    }

    /// Applies a record to a stream, which is `None` before its creation.
    fn apply(
        &self,
        frame: &RecordFrame,
        reference: Option<JournalRef>,
        stream: &mut Option<Arc<Stream>>,
    ) {
        if let (Record::Created { .. }, Some(name)) = (&frame.record, &frame.name) {
            let Some(mut slot) = Slot::created(&frame.record) else { return };
            slot.push_journal_ref(reference);
            self.ledger.create(frame.id, &mut slot);
            self.new_entry_bytes.fetch_add(entry_bytes(name, NEW_STATE, &[]).into(), Relaxed);
            let created = Stream::new(frame.id, name.clone(), &slot);
            self.index.insert(created.clone());
            *stream = Some(created);
            return;
        }
        let Some(stream) = stream else { return };
        // The index tables are never locked while a stream's lock is held.
        let ended = self.index.activate(stream, |slot| {
            if let Ok(state) = slot.state() {
                debug_assert_eq!(frame.follows, state.version, "records are applied in order");
                debug_assert_eq!(frame.position, state.tail, "a record begins at the tail");
                if state.ends_with(&frame.record) {
                    self.ledger.end(frame.id, slot);
                    return true;
                }
            }
            debug_assert!(
                slot.journal.groups_from(frame.position).is_empty(),
                "the index has no record after the tail"
            );
            slot.push_journal_ref(reference);
            self.ledger.apply(frame.id, slot, &frame.record);
            false
        });
        if ended {
            self.index.remove(stream);
        }
    }
}

/// The location of a record's messages, if it has any.
pub(crate) fn reference(
    frame: &RecordFrame,
    segment: u64,
    offset: u64,
    length: u32,
) -> Option<JournalRef> {
    let size = frame.record.batch()?.size() as u32;
    Some(JournalRef { first: frame.position, size, segment, offset, length })
}
