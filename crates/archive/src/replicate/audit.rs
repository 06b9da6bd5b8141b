//! Audits: the server checks that its newest state can be restored, and repairs it from the disk.
//!
//! An audit lists the compacted segments, and reads all other objects. It also reads up to 256 MiB
//! of the segments that it has not read within the restore window. At a shutdown, the server spends
//! up to 3 s listing objects, and replaces missing ones.

use std::collections::HashMap;

use streamkeeper_protocol::Timestamp;

use super::error::ArchiverError;
use super::machine::Event;
use super::writer::{Wait, Writer};
use crate::format::{FiledName, FiledObject, Name};
use crate::head::{read_id, read_manifest};
use crate::verify::Checker;
use crate::{ArchiveError, Restore};

/// Size of the compacted segments after which an audit reads no further one.
const READ_BYTES: u64 = 256 << 20;

/// The times at which the objects of compacted segments were last read and found intact.
pub(super) type Audited = HashMap<FiledName, Timestamp>;

impl Writer {
    /// Checks the objects of the newest state. Returns whether a repair has begun.
    pub(super) async fn audit(&self, audited: &mut Audited) -> Result<bool, ArchiverError> {
        let bucket = &self.bucket;
        let before = self.progress.borrow().clone();
        let compacted = self.due(&before.manifest.filed, audited).await?;
        let mut checker = Checker::new(bucket);
        let number = before.next_manifest.saturating_sub(1);
        checker.note(Name::Log, read_id(bucket).await)?;
        checker.note(Name::Cut(number), read_manifest(bucket, number).await)?;
        checker.state(&before.manifest, before.next_step, &compacted).await?;
        audited.extend(compacted.iter().map(|segment| (segment.name, (self.clock)())));

        let damage: Vec<String> =
            checker.damage.iter().map(|(_, error)| error.to_string()).collect();
        checker.damage.iter().for_each(|(_, error)| self.report_damage(error));
        self.progress.send_modify(|progress| progress.damage = damage);
        let files: HashMap<_, _> = self.named(self.log.filed()).await?.into_iter().collect();
        let mut is_repaired = false;
        let mut needs_copy = false;
        for (name, _) in checker.damage {
            let object = compacted.iter().find(|segment| Name::Filed(segment.name) == name);
            match object.and_then(|object| Some((files.get(&object.name)?, object))) {
                Some((file, object)) => {
                    audited.remove(&object.name);
                    is_repaired |= self.upload_again(file.clone(), *object).await?;
                }
                // The log has compacted or merged the data since, or a claim writes the object.
                None => needs_copy = true,
            }
        }
        if needs_copy {
            self.begin_copy();
        }
        Ok(is_repaired || needs_copy)
    }

    /// A short audit by listings, because the disk may be gone after the stop. Returns whether a
    /// repair has begun.
    pub(super) async fn audit_at_stop(&self) -> bool {
        let Err(error) = self.find_newest_state().await else { return false };
        let is_gone = matches!(error, ArchiveError::None(_) | ArchiveError::Incomplete(_));
        let is_damaged = is_gone || error.is_damage();
        if is_damaged {
            self.report_damage(&error);
            self.begin_copy();
        }
        is_damaged
    }

    /// Fails if a manifest, a step or a compacted segment of the newest state is missing.
    async fn find_newest_state(&self) -> Result<(), ArchiveError> {
        let state = Restore::find(&self.bucket, None).await?;
        let listed = self.bucket.compacted().await?;
        let steps = (state.next_step()..self.progress.borrow().next_step).map(Name::Step);
        let compacted = state.cut.filed.iter().map(|segment| Name::Filed(segment.name));
        let mut missing = steps.chain(compacted.filter(|name| !listed.contains_key(name)));
        missing.next().map_or(Ok(()), |name| Err(self.bucket.missing(name).into()))
    }

    fn begin_copy(&self) {
        self.progress.send_modify(|progress| progress.needs_copy = true);
        self.apply(Ok(Event::Lost));
    }

    /// The compacted segments to read: those that are not listed with their size, and some that
    /// were not read within the history, the longest ago first.
    async fn due(
        &self,
        compacted: &[FiledObject],
        audited: &mut Audited,
    ) -> Result<Vec<FiledObject>, ArchiverError> {
        let listed = self.bucket.compacted().await?;
        let is_listed =
            |segment: &FiledObject| listed.get(&Name::Filed(segment.name)) == Some(&segment.size);
        audited.retain(|name, _| listed.contains_key(&Name::Filed(*name)));
        let (mut others, mut due): (Vec<_>, Vec<_>) =
            compacted.iter().copied().partition(is_listed);
        others.sort_by_key(|segment| audited.get(&segment.name).copied());
        let is_old = |since: &Timestamp| {
            Wait { since: *since, length: self.options.history }.has_ended((self.clock)())
        };
        let mut bytes = 0;
        for segment in others {
            if bytes < READ_BYTES && audited.get(&segment.name).is_none_or(is_old) {
                bytes += segment.size;
                due.push(segment);
            }
        }
        Ok(due)
    }

    /// Reports damage of the newest state, and logs it once.
    pub(super) fn report_damage(&self, error: &ArchiveError) {
        let problem = error.to_string();
        self.progress.send_modify(|progress| {
            if !progress.damage.contains(&problem) {
                tracing::error!(problem, "the archive is damaged; the disk repairs what it can");
                progress.damage.push(problem);
            }
        });
    }
}
