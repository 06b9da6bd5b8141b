//! Claims: how a server begins to write to an archive.

use std::sync::Arc;

use streamkeeper_storage_log::{FiledFile, JournalFollower, JournalPosition};

use super::journal::ArchivedJournal;
use super::machine::Event;
use super::start::{Owner, Reach, Start, Writer as LastWriter, decide};
use super::trouble::Trouble;
use super::writer::{Writer, blocking};
use crate::bucket::Creation;
use crate::format::{ArchiveId, LogObject, Name, Part, Step, WriterKind};
use crate::{ArchiveError, Head};

impl Writer {
    /// Finds out whether this server may write, and where it continues.
    pub(super) async fn claim(&self) -> Result<Event, Trouble> {
        let head = Head::read(&self.bucket).await?;
        let dir = self.dir.clone();
        let owner = blocking("ARCHIVE", move || dir.owner()).await?;
        let last_owner =
            head.as_ref().map(|head| Owner { id: head.id, term: head.next_term() - 1 });
        if owner.is_none() || owner != last_owner {
            self.expect_offloaded().await?;
        }
        let Some(head) = head else {
            let log = LogObject::new(ArchiveId(rand::random()));
            return match self.bucket.create(Name::Log, log.encode()).await? {
                Creation::Stored => {
                    self.begin_term(Head { id: log.id, cut: None, step: None }, 1).await
                }
                // Another server was faster. The next attempt finds its claim.
                Creation::Taken(_) => Ok(Event::Lost),
            };
        };
        let term = head.next_term();
        if !has_data(&head) {
            // A server has ended before it wrote anything.
            return self.begin_term(head, term).await;
        }
        let last = head.step.as_ref().map(|(_, step)| step);
        let writer = LastWriter {
            id: head.id,
            term: term - 1,
            kind: last.map_or(WriterKind::Backup, |step| step.writer),
        };
        let part = last.and_then(|step| step.parts.last());
        let reach = reach(&self.log, part)?;
        let takes_over = self.progress.borrow().takes_over;
        let start = decide(owner, writer, reach, takes_over);
        let refused = |reason| Trouble::Refused { url: self.bucket.url().to_owned(), reason };
        // Without a cut of its term, a restore ignores the newest step.
        let has_copy = head.cut.as_ref().is_some_and(|(_, cut)| cut.term == writer.term);
        match (start.map_err(refused)?, part) {
            (Start::Continue, Some(part)) if has_copy => {
                let end = JournalPosition::new(part.segment, part.end());
                self.go_on(term - 1, &head, head.next_step(), end);
                Ok(Event::Claimed { is_new_term: false })
            }
            _ => {
                let claimed = owner.filter(|owner| owner.id == head.id);
                let last = claimed.map_or(0, |owner| owner.term);
                self.begin_term(head, term.max(last + 1)).await
            }
        }
    }

    /// Begins a term, by an empty step.
    async fn begin_term(&self, head: Head, term: u64) -> Result<Event, Trouble> {
        let (dir, id) = (self.dir.clone(), head.id);
        // This comes first: a claim that the directory does not know would lock this server out.
        let previous = move || {
            let previous = dir.owner()?;
            dir.set_owner(Some(Owner { id, term })).map(|()| previous)
        };
        let previous = blocking("ARCHIVE", previous).await?;
        let number = head.next_step();
        let claim = |nonce| Step::new(term, nonce, WriterKind::Server, (self.clock)()).encode();
        let name = Name::Step(number);
        if let Creation::Taken(_) = self.bucket.create(name, claim(self.nonce)).await? {
            // The present writer has sent a step in the meantime, or another server its claim.
            let dir = self.dir.clone();
            blocking("ARCHIVE", move || dir.set_owner(previous)).await?;
            return Ok(Event::Lost);
        }
        // A store that ignores the condition would let two servers write.
        if self.bucket.create(name, claim(!self.nonce)).await? == Creation::Stored {
            return Err(ArchiveError::Unconditional(self.bucket.url().to_owned()).into());
        }
        let first = self.log.first();
        self.go_on(term, &head, number + 1, first);
        // A cut replaces the newest state, so it follows the journal, unless the log is empty.
        if self.log.end().segment > 0 || self.log.has_unsealed_records() {
            return Ok(Event::Claimed { is_new_term: true });
        }
        let keys = self.send_keys(self.keys().await?).await?;
        let has_copy = self.write_cut(0, Vec::new(), keys).await?;
        Ok(Event::Claimed { is_new_term: !has_copy })
    }

    /// Sets the state at the beginning of the next step.
    fn go_on(&self, term: u64, head: &Head, next_step: u64, end: JournalPosition) {
        let cut = head.cut.as_ref().map(|(_, cut)| cut.clone()).unwrap_or_default();
        self.progress.send_modify(|progress| {
            (progress.term, progress.next_step) = (term, next_step);
            progress.next_cut = head.next_cut();
            // What this process has sent is there, too, even if no cut names it.
            progress.filed.retain(|known| !cut.filed.contains(known));
            progress.filed.extend(&cut.filed);
            let generation = cut.filed.iter().map(|filed| filed.name.generation).max();
            progress.erasures = generation.map_or(0, FiledFile::erasures_in);
            progress.cut = Arc::new(cut);
            progress.journal = ArchivedJournal::new(end);
            progress.takes_over = false;
        });
    }
}

/// Whether a log was ever written to the archive.
pub(super) fn has_data(head: &Head) -> bool {
    let has_parts = head.step.as_ref().is_some_and(|(_, step)| !step.parts.is_empty());
    has_parts || head.cut.is_some()
}

/// Compares the log with the last bytes of the archive.
fn reach(log: &JournalFollower, last: Option<&Part>) -> Result<Reach, Trouble> {
    let Some(last) = last else { return Ok(Reach::Filed) };
    if last.segment > log.end().segment {
        return Ok(Reach::Short);
    }
    let held = log.ranges_after(JournalPosition::new(last.segment, 0));
    let held = held.map_err(Trouble::disk("the journal"))?;
    let Some(segment) = held.and_then(|ranges| ranges.first().copied()) else {
        return Ok(Reach::Filed);
    };
    Ok(match segment {
        _ if segment.salt != last.salt => Reach::Other,
        _ if segment.to < last.end() => Reach::Short,
        _ => Reach::Complete,
    })
}
