//! Garbage collection: deletes the objects that only states before the history need.
//!
//! It runs in the loop that uploads filed segments, so none of them is on its way. Cuts are deleted
//! first: every cut that exists can be restored, also after an interruption.

use std::pin::pin;

use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_protocol::Timestamp;

use super::cuts::named;
use super::needed::Needed;
use super::status::set_time;
use super::trouble::Trouble;
use super::writer::Writer;
use crate::format::{FiledName, JournalName, Name};
use crate::head::read_cut;
use crate::{ArchiveError, Head};

/// Number of cuts that are read at a time.
const CUTS: usize = 4;

impl Writer {
    /// Deletes what neither the history nor the log needs.
    pub(super) async fn collect_garbage(&self) -> Result<(), Trouble> {
        let cuts = self.bucket.list(Name::Cut(0)).await?;
        let Some((mut needed, oldest)) = self.history(&cuts).await? else { return Ok(()) };
        let others = self.candidates(&needed).await?;
        // After the listing: the objects of a later writer, and of later segments, are not in it.
        let files = named(self.log.filed()).await?;
        needed.keep_log(files.into_iter().map(|(name, _)| name), self.log.end().segment);
        if !self.is_owner_of(cuts.last().map(|(name, _)| *name)).await? {
            return Ok(());
        }
        for objects in [cuts, others] {
            let garbage =
                objects.into_iter().filter(|(name, size)| needed.is_garbage(*name, *size));
            let garbage: Vec<Name> = garbage.map(|(name, _)| name).collect();
            self.bucket.delete(&garbage).await?;
            for same in garbage.chunk_by(|one, other| one.kind() == other.kind()) {
                let deleted = "streamkeeper_archive_deleted_objects_total";
                metrics::counter!(deleted, "kind" => same[0].kind()).increment(same.len() as u64);
            }
        }
        set_time("streamkeeper_archive_oldest_cut_timestamp_seconds", oldest);
        Ok(())
    }

    /// Reads the cuts of the history, and the one from which its first moment is restored. Returns
    /// their objects and the time of the oldest one; `None` if there is no cut.
    async fn history(
        &self,
        cuts: &[(Name, u64)],
    ) -> Result<Option<(Needed, Timestamp)>, ArchiveError> {
        let now = (self.clock)();
        let numbers: Vec<u64> = cuts.iter().rev().filter_map(|(name, _)| name.number()).collect();
        let read =
            |number| async move { read_cut(&self.bucket, number).await.map(|c| (number, c)) };
        let mut cuts = pin!(stream::iter(numbers).map(read).buffered(CUTS));
        let Some((number, newest)) = cuts.try_next().await? else { return Ok(None) };
        let (mut needed, mut oldest) = (Needed::new(number, &newest), newest.time);
        while now.since(oldest) < self.options.history
            && let Some((number, cut)) = cuts.try_next().await?
        {
            needed.keep_cut(number, &cut);
            oldest = cut.time;
        }
        Ok(Some((needed, oldest)))
    }

    /// Lists the objects other than cuts that may be garbage. Most steps and most of the journal
    /// are known to be needed, and listing them would cost many requests.
    async fn candidates(&self, needed: &Needed) -> Result<Vec<(Name, u64)>, Trouble> {
        let journal = |segment| Name::Journal(JournalName::first_of(segment));
        let mut found = Vec::new();
        for (first, end) in [
            (Name::Step(0), Some(Name::Step(needed.first_step))),
            (journal(0), Some(journal(needed.first_segment))),
            (journal(self.log.end().segment + 1), None),
            (Name::Filed(FiledName::FIRST), None),
            (Name::Keys(0), None),
        ] {
            found.extend(self.bucket.list_until(first, end).await?);
        }
        Ok(found)
    }

    /// Whether this writer still owns the archive, and a cut of its term is the newest one.
    async fn is_owner_of(&self, newest: Option<Name>) -> Result<bool, Trouble> {
        let Some(head) = Head::read(&self.bucket).await? else { return Ok(false) };
        let term = self.progress.borrow().term;
        let cut = head.cut.as_ref().map(|(number, cut)| (Name::Cut(*number), cut.term));
        Ok(head.next_term() == term + 1 && cut == newest.map(|name| (name, term)))
    }
}
