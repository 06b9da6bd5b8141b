//! Claims: how a server begins to write to an archive.

use std::cmp::Ordering;
use std::sync::Arc;

use streamkeeper_storage_log::{JournalPosition, JournalRange};

use super::directory::Owner;
use super::error::ArchiverError;
use super::journal::ArchivedJournal;
use super::machine::Event;
use super::start::{Local, Permits, Remote, Start, decide};
use super::writer::{Writer, blocking};
use crate::bucket::{Bucket, Creation, PART_BYTES};
use crate::format::{Manifest, Name, Part, Step, WriterKind};
use crate::survey::{End, Survey};
use crate::{ArchiveError, Restore};

impl Writer {
    /// Finds out whether this server may write, and where it continues.
    pub(super) async fn claim(&self) -> Result<Event, ArchiverError> {
        let survey = Survey::take(&self.bucket).await?;
        let dir = self.dir.clone();
        let owner = blocking(dir.file(), move || dir.owner()).await?;
        let claimed = owner.filter(|owner| survey.id.map_or(survey.has_data, |id| id == owner.id));
        let last_term = claimed.map_or(0, |owner| owner.term);
        if claimed.is_none() || last_term != survey.term() {
            self.expect_offloaded().await?;
        }
        let (state, end) = self.newest(&survey).await?;
        let remote = match &survey.step {
            _ if !survey.has_data => Remote::Empty,
            _ if claimed.is_some() && last_term >= survey.term() => Remote::Own,
            Some((_, step)) if step.writer == WriterKind::Backup => Remote::Backups,
            _ => Remote::Foreign,
        };
        let local = self.compare(survey.manifest(), end, claimed.is_some())?;
        let permits = Permits { restores: false, takes_over: self.progress.borrow().takes_over };
        let start = decide(local, remote, permits).map_err(ArchiverError::refused(&self.bucket))?;
        // This spares the present writer. Only the check after the claim rules out a deletion.
        let is_current = (local, remote) == (Local::Complete, Remote::Own);
        self.expect_kept(&survey, is_current).await?;

        let Some(id) = survey.open(&self.bucket, claimed.map(|owner| owner.id)).await? else {
            return Ok(Event::Lost);
        };
        self.choose_names(&survey).await?;
        // The state that the log can continue, because it has the journal after it.
        let is_held =
            |end: &End| self.log.ranges_after(end.position).is_ok_and(|held| held.is_some());
        let base = state.zip(end.filter(is_held));
        let base = base.filter(|_| local == Local::Complete && !self.progress.borrow().needs_copy);
        if let Some((state, end)) = &base
            && remote == Remote::Own
            && state.cut.term == last_term
        {
            self.go_on(
                last_term,
                &survey,
                survey.next_step,
                Some(&state.cut),
                ArchivedJournal::new(end.position),
            );
            // A restore must not take the archive for complete once clients can append. And a
            // server on a copy of this directory must stop deleting before this one uploads.
            let is_last = survey.step.as_ref().is_some_and(|(_, step)| step.nonce == self.nonce);
            if !is_last
                && (self.step(&mut None).await? == Event::Lost || self.is_outdated(&survey).await?)
            {
                return Ok(Event::Lost);
            }
            self.expect_kept(&survey, is_current).await?;
            return Ok(Event::Claimed { is_new_term: false });
        }
        let is_loss = start == Start::GiveUp && !self.has_all_records(&survey, local).await?;
        // Damaged objects may have had later terms.
        let term = survey.term().max(last_term) + 1 + survey.damage.len() as u64;
        if !self.begin_term(&survey, owner, Owner { id, term }, remote).await? {
            return Ok(Event::Lost);
        }
        self.expect_kept(&survey, is_current).await?;
        if is_loss {
            report_loss(local, end);
        }
        self.first_manifest(&survey, term, base).await
    }

    /// The newest state unless it is damaged, and the newest data that is intact.
    async fn newest(
        &self,
        survey: &Survey,
    ) -> Result<(Option<Restore>, Option<End>), ArchiverError> {
        if survey.manifest.is_some() {
            match ArchiveError::or_damage(Restore::find(&self.bucket, None).await)? {
                Ok(state) => {
                    let end = state.end(&self.bucket).await?;
                    return Ok((Some(state), Some(end)));
                }
                Err(damage) => self.report_damage(&damage),
            }
        }
        Ok((None, End::find(&self.bucket, survey.manifest(), &survey.steps).await?))
    }

    /// Compares the log with the newest manifest and the newest data of the archive.
    fn compare(
        &self,
        manifest: Option<&Manifest>,
        end: Option<End>,
        has_claim: bool,
    ) -> Result<Local, ArchiverError> {
        let Some(end) = end else {
            return Ok(if has_claim { Local::Complete } else { Local::Other });
        };
        let history = self.storage.history();
        let identity = manifest.and_then(|manifest| manifest.identity);
        let held = self.log.ranges_after(JournalPosition::new(end.position.segment, 0));
        let held = held.map_err(ArchiverError::disk("the journal"))?.unwrap_or_default();
        let segment = held.first().map(|segment| (segment.salt, segment.to));
        let has_journal = end.is_in(segment, &history, has_claim && identity.is_none());
        Ok(if has_journal && self.log.erasures() >= manifest.map_or(0, Manifest::erasures) {
            Local::Complete
        } else if identity.map_or(has_claim, |identity| identity.log == history.log) {
            Local::Older
        } else {
            Local::Other
        })
    }

    /// Whether the log lacks only the starts of servers that have archived no append.
    async fn has_all_records(&self, survey: &Survey, local: Local) -> Result<bool, ArchiverError> {
        let end = if local == Local::Older { End::of_records(&self.bucket).await? } else { None };
        Ok(self.compare(survey.manifest(), end, false)? == Local::Complete)
    }

    /// Begins a term, by an empty step. Returns `false` if the archive has changed since the
    /// survey.
    async fn begin_term(
        &self,
        survey: &Survey,
        previous: Option<Owner>,
        owner: Owner,
        remote: Remote,
    ) -> Result<bool, ArchiverError> {
        let set_owner = |owner| {
            let dir = self.dir.clone();
            blocking(dir.file(), move || dir.set_owner(owner))
        };
        // This comes first: a claim that the directory does not know would lock this server out.
        set_owner(Some(owner)).await?;
        let claim = Step::new(owner.term, self.nonce, WriterKind::Server, (self.clock)());
        let created = self.bucket.create(Name::Step(survey.next_step), claim.encode()).await?;
        if created != Creation::Stored {
            set_owner(previous).await?;
            if remote == Remote::Foreign {
                // This is a take-over, and a busy writer would win every such race.
                fence(&self.bucket, survey).await?;
            }
            return Ok(false);
        }
        // The previous writer reports a manifest as archived only if it finds no claim afterwards.
        Ok(!self.is_outdated(survey).await?)
    }

    /// Whether a manifest was written since a survey.
    async fn is_outdated(&self, survey: &Survey) -> Result<bool, ArchiverError> {
        Ok(!self.bucket.numbers(Name::Cut(survey.next_manifest)).await?.is_empty())
    }

    /// Writes the first manifest of a term at once, if the archive has all objects for it.
    /// Otherwise a copy begins: a manifest replaces the newest state, so it must not precede its
    /// journal.
    async fn first_manifest(
        &self,
        survey: &Survey,
        term: u64,
        base: Option<(Restore, End)>,
    ) -> Result<Event, ArchiverError> {
        // A restore reads all steps from the first one of the manifest on, so only claims may be
        // between.
        let base = base.filter(|(state, _)| {
            let between = survey.steps.iter().filter(|(number, _)| *number >= state.next_step());
            let claims = between.filter(|(_, size)| *size <= Step::MAX_CLAIM_BYTES).count();
            survey.damage.is_empty() && state.next_step() + claims as u64 == survey.next_step
        });
        let (manifest, journal) = match base {
            Some((state, end)) => {
                let journal = self.archived_journal(&state.cut, end).await?;
                (journal.is_some().then_some(state.cut), journal)
            }
            None => (None, None),
        };
        let mut journal = journal.unwrap_or_else(|| ArchivedJournal::new(self.log.first()));
        // No deletion names the journal after the newest state, but a copy begins earlier.
        if manifest.is_none() && survey.has_data {
            journal.first_own = self.log.end().segment;
        }
        let is_empty = self.log.end().segment == 0 && !self.log.has_unsealed_records();
        self.go_on(term, survey, survey.next_step + 1, manifest.as_ref(), journal);
        let Some(manifest) = manifest.or_else(|| is_empty.then(Manifest::default)) else {
            return Ok(Event::Claimed { is_new_term: true });
        };
        let keys = self.bucket.upload_keys(self.keys().await?).await?;
        let has_copy = self.write_manifest(manifest.first_segment(), manifest.filed, keys).await?;
        self.progress.send_modify(|progress| progress.is_inherited = !is_empty);
        Ok(Event::Claimed { is_new_term: !has_copy })
    }

    /// Describes the journal of a manifest and its later steps by the log's own files. `None` if
    /// the log no longer has them.
    async fn archived_journal(
        &self,
        manifest: &Manifest,
        end: End,
    ) -> Result<Option<ArchivedJournal>, ArchiverError> {
        let log = self.log.clone();
        let first_step = manifest.first_step;
        let first = JournalPosition::new(manifest.first_segment(), 0);
        let describe = move || {
            let Some(ranges) = log.ranges_after(first)? else { return Ok(None) };
            let mut journal = ArchivedJournal::new(first);
            for JournalRange { segment, salt, to, .. } in ranges {
                let to = match segment.cmp(&end.position.segment) {
                    Ordering::Less => to,
                    // A step can end within a record, which a restored log has removed.
                    Ordering::Equal if end.salt == Some(salt) => to.min(end.position.offset),
                    _ => break,
                };
                for from in (0..to).step_by(PART_BYTES as usize) {
                    let range = JournalRange::new(segment, salt, from, to.min(from + PART_BYTES));
                    let Some(bytes) = log.read(range)? else { return Ok(None) };
                    journal.add(first_step, &[Part::object(segment, salt, from, &bytes)]);
                }
            }
            Ok(Some(journal).filter(|journal| {
                journal.end.segment == end.position.segment
                    && end.salt.is_some() == (journal.bytes > 0)
            }))
        };
        blocking("the journal", describe).await
    }

    /// Sets the state at the beginning of the next step. `manifest` is the one that is continued.
    fn go_on(
        &self,
        term: u64,
        survey: &Survey,
        next_step: u64,
        manifest: Option<&Manifest>,
        journal: ArchivedJournal,
    ) {
        let manifest = manifest.cloned().unwrap_or_default();
        self.progress.send_modify(|progress| {
            (progress.term, progress.next_step) = (term, next_step);
            progress.next_manifest = survey.next_manifest;
            progress.compacted.clone_from(&manifest.filed);
            progress.erasures = manifest.erasures();
            progress.manifest = Arc::new(manifest);
            progress.journal = journal;
            (progress.takes_over, progress.needs_copy) = (false, false);
        });
    }
}

/// Logs what a take-over gives up.
fn report_loss(local: Local, end: Option<End>) {
    let lost = match local {
        Local::Older => "the archived data that this log lacks",
        _ => "all streams of the log that the archive had",
    };
    let last = end.map_or_default(|end| end.time.to_rfc3339());
    tracing::warn!(
        "--archive-take-over gives up {lost}. Until --archive-history has passed, \
         `streamkeeper restore --at {last}` restores that state"
    );
}

/// Ends the term of the present writer, by a claim. Returns the term of the claim.
pub(super) async fn fence(bucket: &Bucket, survey: &Survey) -> Result<u64, ArchiveError> {
    let mut number = survey.next_step;
    let mut term = survey.term() + 1;
    let mut time = survey.step.as_ref().map_or_default(|(_, step)| step.time);
    loop {
        let name = Name::Step(number);
        let claim = Step::new(term, rand::random(), WriterKind::Server, time);
        let Creation::Taken(found) = bucket.create(name, claim.encode()).await? else {
            return Ok(term);
        };
        let found = Step::decode(&found).map_err(ArchiveError::object(bucket, name))?;
        (number, term, time) = (number + 1, term.max(found.term + 1), found.time);
    }
}
