//! Restoring a log from an archive: the newest cut, and the steps that continue it.
//!
//! Files are written to a directory that becomes the data directory only when it is complete. What
//! an interrupted attempt has left there is kept if its checksum matches.

mod files;
mod journal;

use std::path::Path;

use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_protocol::Timestamp;

use self::files::{Files, PARALLEL};
use self::journal::Journal;
use crate::ArchiveError;
use crate::bucket::{Bucket, PART_BYTES};
use crate::format::{FiledObject, Keys, LogCut, LogObject, Name};
use crate::head::{read_cut, read_step};
use crate::tier::transfer::write_stub;

/// Number of steps that are read at a time. Each has at most 8 MiB, and most are small.
const STEPS: usize = 16;

/// A state of a log that can be restored.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Restore {
    /// The objects of the state.
    pub cut: LogCut,
    /// The steps to read, with their sizes.
    steps: Vec<(u64, u64)>,
    /// The time of the newest data.
    pub time: Timestamp,
    /// Number of the oldest filed segments that get only a stub.
    stubs: usize,
}

/// The result of restoring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The time of the newest restored data.
    pub time: Timestamp,
    /// Bytes that were read from the archive.
    pub read_bytes: u64,
    /// Bytes that an interrupted attempt had already written.
    pub kept_bytes: u64,
}

impl Restore {
    /// Finds the newest state, or the newest one at a time.
    ///
    /// # Errors
    ///
    /// There is no archive, or none that old, or a newer version of the program has written it.
    pub async fn find(bucket: &Bucket, at: Option<Timestamp>) -> Result<Self, ArchiveError> {
        let none = || ArchiveError::None(bucket.url().to_owned());
        let log = bucket.get(Name::Log).await?.ok_or_else(none)?;
        LogObject::decode(&log).map_err(ArchiveError::object(bucket, Name::Log))?;
        let (cut, later) = newest_cut(bucket, at).await?;
        // The step that was on its way while the later cut was written can be older than that cut.
        let end = later.map(|later| Name::Step(later.next_step + 1));
        let steps = bucket.list_until(Name::Step(cut.first_step), end).await?;
        let steps = steps.into_iter().filter_map(|(name, size)| Some((name.number()?, size)));
        let mut found = Self { time: cut.time, cut, steps: steps.collect(), stubs: 0 };
        found.drop_other_steps(bucket, at).await?;
        // A missing end of a journal segment would not be noticed otherwise.
        let mut expected = (found.cut.first_step..).zip(&found.steps);
        if let Some((missing, _)) = expected.find(|(number, step)| *number != step.0) {
            return Err(bucket.missing(Name::Step(missing)).into());
        }
        Ok(found)
    }

    /// Removes the steps after a time from the list, and those of later writers, such as an
    /// interrupted backup. Terms and times ascend, so this is a binary search.
    async fn drop_other_steps(
        &mut self,
        bucket: &Bucket,
        at: Option<Timestamp>,
    ) -> Result<(), ArchiveError> {
        let mut used = self.steps.partition_point(|(number, _)| *number < self.cut.next_step);
        while used < self.steps.len() {
            let middle = used.midpoint(self.steps.len());
            let step = read_step(bucket, self.steps[middle].0).await?;
            if step.term == self.cut.term && at.is_none_or(|at| step.time <= at) {
                (used, self.time) = (middle + 1, self.time.max(step.time));
            } else {
                self.steps.truncate(middle);
            }
        }
        Ok(())
    }

    /// Restores only the newest filed segments that fit into a limit, and stubs of the others. Such
    /// a log is opened in a [`Tier`](crate::tier::Tier).
    #[must_use]
    pub fn with_local_bytes(self, limit: Option<u64>) -> Self {
        let mut bytes = 0;
        let exceeds = |filed: &FiledObject| {
            bytes += filed.size;
            limit.is_some_and(|limit| bytes > limit)
        };
        let stubs = self.cut.filed.iter().rposition(exceeds).map_or(0, |last| last + 1);
        Self { stubs, ..self }
    }

    /// The filed segments that are restored completely.
    fn whole(&self) -> &[FiledObject] {
        &self.cut.filed[self.stubs..]
    }

    /// Number of bytes to read, without the parts of the journal that later steps name.
    pub fn bytes(&self) -> u64 {
        let filed: u64 = self.whole().iter().map(|filed| filed.size).sum();
        let journal: u64 = self.cut.journal.iter().map(|segment| segment.end).sum();
        let later = self.steps.iter().filter(|(number, _)| *number >= self.cut.next_step);
        filed + journal + later.map(|(_, size)| size).sum::<u64>()
    }

    /// Approximate number of requests.
    pub fn requests(&self) -> u64 {
        let filed = self.whole().iter().map(|filed| filed.size.div_ceil(PART_BYTES));
        let journal = self.cut.journal.iter().map(|segment| segment.end / PART_BYTES);
        filed.sum::<u64>() + journal.sum::<u64>() + self.steps.len() as u64
    }

    /// Writes the log to a directory, which may contain what an interrupted attempt has left.
    /// Reports progress as the restored bytes and their total.
    ///
    /// # Errors
    ///
    /// See [`ArchiveError`]. After an error, another attempt continues in the same directory.
    pub async fn write(
        &self,
        bucket: &Bucket,
        dir: &Path,
        progress: &mut (dyn FnMut(u64, u64) + Send),
    ) -> Result<Restored, ArchiveError> {
        let total = self.bytes();
        let files = Files::create(dir, &self.cut)?;
        let mut restored = Restored { time: self.time, read_bytes: 0, kept_bytes: 0 };
        let mut note = |read: u64, kept: u64| {
            restored.read_bytes += read;
            restored.kept_bytes += kept;
            progress((restored.read_bytes + restored.kept_bytes).min(total), total);
        };
        for filed in &self.cut.filed[..self.stubs] {
            write_stub(bucket, *filed, &files.filed(filed)).await?;
        }
        for filed in self.whole() {
            files.restore_filed(bucket, filed, &mut note).await?;
        }
        self.write_journal(bucket, &files, &mut note).await?;
        if let Some(hash) = self.cut.keys {
            let object = bucket.expect(Name::Keys(hash)).await?;
            let keys = Keys::decode(&object);
            files.write_keys(&keys.map_err(ArchiveError::object(bucket, Name::Keys(hash)))?)?;
        }
        files.finish(self.cut.log_format)?;
        Ok(restored)
    }

    /// Writes the journal from the steps.
    async fn write_journal(
        &self,
        bucket: &Bucket,
        files: &Files,
        note: &mut (dyn FnMut(u64, u64) + Send),
    ) -> Result<(), ArchiveError> {
        let mut journal = Journal::new(&self.cut, files);
        let numbers = stream::iter(self.steps.iter().map(|(number, _)| *number));
        let steps = numbers
            .map(async |number| Ok::<_, ArchiveError>((number, read_step(bucket, number).await?)));
        // Without the boxes, the compiler cannot prove that this future is `Send`.
        let mut steps = steps.buffered(STEPS).boxed();
        let mut is_verified = false;
        while let Some((number, step)) = steps.try_next().await? {
            if number >= self.cut.next_step && !std::mem::replace(&mut is_verified, true) {
                journal.verify(bucket)?;
            }
            let parts = stream::iter(journal.select(number, step.parts));
            let parts = parts.map(async |part| {
                Ok::<_, ArchiveError>((journal::read(bucket, &part).await?, part))
            });
            let mut parts = parts.buffered(PARALLEL).boxed();
            while let Some((bytes, part)) = parts.try_next().await? {
                note(bytes.len() as u64, 0);
                journal.write(&part, &bytes)?;
            }
        }
        if !is_verified {
            journal.verify(bucket)?;
        }
        journal.finish()
    }
}

/// Finds the newest cut, or the newest one at a time. Also returns the cut after it.
async fn newest_cut(
    bucket: &Bucket,
    at: Option<Timestamp>,
) -> Result<(LogCut, Option<LogCut>), ArchiveError> {
    let cuts = bucket.list(Name::Cut(0)).await?;
    let mut later = None;
    for number in cuts.into_iter().rev().filter_map(|(name, _)| name.number()) {
        let cut = read_cut(bucket, number).await?;
        if at.is_none_or(|at| cut.time <= at) {
            return Ok((cut, later));
        }
        later = Some(cut);
    }
    let url = bucket.url().to_owned();
    Err(match later {
        Some(oldest) => ArchiveError::TooEarly { url, oldest: oldest.time },
        None => ArchiveError::Incomplete(url),
    })
}
