//! Restoring a log from an archive: the newest manifest, and the steps that continue it.
//!
//! Files are written to a directory that becomes the data directory only when it is complete. What
//! an interrupted attempt has left there is kept if its checksum matches.

mod files;
mod journal;

use std::future::ready;
use std::path::Path;

use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_protocol::Timestamp;
use streamkeeper_storage_log::History;
use streamkeeper_storage_log::env::RealEnv;

use self::files::{Files, PARALLEL};
use self::journal::Journal;
use crate::ArchiveError;
use crate::bucket::{Bucket, PART_BYTES};
use crate::format::{FiledObject, Identity, Keys, Manifest, Name};
use crate::head::{read_id, read_manifest, read_step};
use crate::survey::End;
use crate::tier::transfer::write_stub;

/// Number of steps that are read at a time. Each has at most 8 MiB, and most are small.
pub(crate) const STEPS: usize = 16;

/// A state of a log that can be restored.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Restore {
    /// The objects of the state.
    pub cut: Manifest,
    /// The steps to read, with their sizes.
    steps: Vec<(u64, u64)>,
    /// The time of the newest data.
    pub time: Timestamp,
    /// Number of the oldest compacted segments that get only a stub.
    stubs: usize,
}

/// The step after those of a state.
enum NextStep {
    /// There is none, or it is of another term.
    Unrelated,
    /// It was written after the requested time.
    Later,
    /// It is missing or damaged, so it may belong to the state.
    Unreadable(ArchiveError),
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
        // A server may delete a state while it is read. Only damage that is found twice is real.
        let mut last = None;
        loop {
            match Self::search(bucket, at).await {
                Err(error) if error.is_damage() && last != Some(error.to_string()) => {
                    last = Some(error.to_string());
                }
                found => return found,
            }
        }
    }

    async fn search(bucket: &Bucket, at: Option<Timestamp>) -> Result<Self, ArchiveError> {
        // No state needs the id, but the version of the format is beside it.
        let has_id = ArchiveError::or_damage(read_id(bucket).await)?.is_ok();
        let (manifest, damaged_manifest) = match newest_manifest(bucket, at).await {
            Err(ArchiveError::Incomplete(url)) if !has_id => return Err(ArchiveError::None(url)),
            found => found?,
        };
        let mut steps = bucket.numbers(Name::Step(manifest.first_step)).await?;
        let last = steps.last().copied();
        let consecutive =
            (manifest.first_step..).zip(&steps).take_while(|(next, step)| *next == step.0);
        let gap = manifest.first_step + consecutive.count() as u64;
        let missing = || bucket.missing(Name::Step(gap)).into();
        if gap < manifest.next_step {
            return Err(missing());
        }
        let next = if last.is_some_and(|(number, _)| number > gap) {
            NextStep::Unreadable(missing())
        } else {
            NextStep::Unrelated
        };
        steps.retain(|(number, _)| *number < gap);
        let mut found = Self { time: manifest.time, cut: manifest, steps, stubs: 0 };
        let damage = match found.drop_other_steps(bucket, at, next).await? {
            NextStep::Later => None,
            NextStep::Unreadable(damage) => Some(damage),
            NextStep::Unrelated => damaged_manifest,
        };
        if let Some(damage) = damage.filter(|_| at.is_none_or(|at| at > found.time)) {
            return Err(ArchiveError::Blocked { source: Box::new(damage), last: found.time });
        }
        Ok(found)
    }

    /// Removes the steps after a time from the list, and those of later writers, such as an
    /// interrupted backup. Terms and times ascend, so this is a binary search. `next` describes the
    /// step after the list, before and after.
    async fn drop_other_steps(
        &mut self,
        bucket: &Bucket,
        at: Option<Timestamp>,
        mut next: NextStep,
    ) -> Result<NextStep, ArchiveError> {
        let mut used = self.steps.partition_point(|(number, _)| *number < self.cut.next_step);
        while used < self.steps.len() {
            let middle = used.midpoint(self.steps.len());
            next = match ArchiveError::or_damage(read_step(bucket, self.steps[middle].0).await)? {
                Err(damage) => NextStep::Unreadable(damage),
                Ok(step) if at.is_some_and(|at| step.time > at) => NextStep::Later,
                Ok(step) if step.term != self.cut.term => NextStep::Unrelated,
                Ok(step) => {
                    (used, self.time) = (middle + 1, self.time.max(step.time));
                    continue;
                }
            };
            self.steps.truncate(middle);
        }
        Ok(next)
    }

    /// The newest data of the state.
    pub(crate) async fn end(&self, bucket: &Bucket) -> Result<End, ArchiveError> {
        let end = End::find(bucket, Some(&self.cut), &self.steps).await?;
        Ok(end.unwrap_or_else(|| End::of(&self.cut)))
    }

    /// The number after the last step of the state.
    pub(crate) fn next_step(&self) -> u64 {
        self.steps.last().map_or(self.cut.next_step, |(number, _)| number + 1)
    }

    /// The history of the restored log.
    async fn history(&self, bucket: &Bucket) -> Result<History, ArchiveError> {
        let End { run, position, .. } = self.end(bucket).await?;
        let first = || Identity { log: rand::random(), erased_in: None };
        let identity = self.cut.identity.unwrap_or_else(first);
        Ok(History::new(identity.log, identity.erased_in, run, Some(position)))
    }

    /// Restores only the newest compacted segments that fit into a limit, and stubs of the others.
    /// Such a log is opened in a [`Tier`](crate::tier::Tier).
    #[must_use]
    pub fn with_local_bytes(self, limit: Option<u64>) -> Self {
        let mut bytes = 0;
        let exceeds = |segment: &FiledObject| {
            bytes += segment.size;
            limit.is_some_and(|limit| bytes > limit)
        };
        let stubs = self.cut.filed.iter().rposition(exceeds).map_or(0, |last| last + 1);
        Self { stubs, ..self }
    }

    /// The compacted segments that are restored completely.
    fn whole(&self) -> &[FiledObject] {
        &self.cut.filed[self.stubs..]
    }

    /// Number of bytes to read, without the parts of the journal that later steps name.
    pub fn bytes(&self) -> u64 {
        let compacted: u64 = self.whole().iter().map(|segment| segment.size).sum();
        let journal: u64 = self.cut.journal.iter().map(|segment| segment.end).sum();
        let later = self.steps.iter().filter(|(number, _)| *number >= self.cut.next_step);
        compacted + journal + later.map(|(_, size)| size).sum::<u64>()
    }

    /// Approximate number of requests.
    pub fn requests(&self) -> u64 {
        let compacted = self.whole().iter().map(|segment| segment.size.div_ceil(PART_BYTES));
        let journal = self.cut.journal.iter().map(|segment| segment.end / PART_BYTES);
        compacted.sum::<u64>() + journal.sum::<u64>() + self.steps.len() as u64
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
        for segment in &self.cut.filed[..self.stubs] {
            write_stub(bucket, *segment, &files.compacted(segment)).await?;
        }
        for segment in self.whole() {
            files.restore_compacted(bucket, segment, &mut note).await?;
        }
        self.write_journal(bucket, &files, &mut note).await?;
        if let Some(hash) = self.cut.keys {
            let object = bucket.expect(Name::Keys(hash)).await?;
            let keys = Keys::decode(&object);
            files.write_keys(&keys.map_err(ArchiveError::object(bucket, Name::Keys(hash)))?)?;
        }
        let history = self.history(bucket).await?;
        history.write(&RealEnv, dir).map_err(ArchiveError::disk(dir))?;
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
            let parts = stream::iter(step.parts).filter(|part| ready(self.cut.uses(number, part)));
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

/// Finds the newest intact manifest, or the newest one at a time. Also returns the failure of the
/// manifest after it, if that is damaged.
async fn newest_manifest(
    bucket: &Bucket,
    at: Option<Timestamp>,
) -> Result<(Manifest, Option<ArchiveError>), ArchiveError> {
    let mut oldest = None;
    let mut damage = None;
    for (number, _) in bucket.numbers(Name::Cut(0)).await?.into_iter().rev() {
        match ArchiveError::or_damage(read_manifest(bucket, number).await)? {
            Ok(manifest) if at.is_none_or(|at| manifest.time <= at) => {
                return Ok((manifest, damage));
            }
            Ok(later) => (oldest, damage) = (Some(later.time), None),
            Err(error) => damage = Some(error),
        }
    }
    let url = bucket.url().to_owned();
    Err(damage.unwrap_or(match oldest {
        Some(oldest) => ArchiveError::TooEarly { url, oldest },
        None => ArchiveError::Incomplete(url),
    }))
}
