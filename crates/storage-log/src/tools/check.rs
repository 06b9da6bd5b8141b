//! Checks a log that no server has open, and repairs damage.
//!
//! A check reads every frame of the journal and every footer, index and block of the compacted
//! segments. It folds the streams from them, and verifies that the messages of each stream have no
//! gap, that states can be decoded, and that forks and sources refer to each other. It changes no
//! file.
//!
//! A repair first copies the damaged files unchanged to `quarantine/`. Then it compacts all intact
//! data of the journal into one compacted segment, together with the known states, and rewrites
//! damaged compacted segments without their damaged blocks. Every file is written under a temporary
//! name, synced and renamed, in an order in which a crash leaves a log that can be checked and
//! repaired again. At the end it reads everything again, to verify the result.
//!
//! A stream that has lost data is marked: the log refuses to serve it (`storage_corrupt`), except
//! to forks that inherit intact data. This lasts until an operator chooses to serve it without the
//! lost data ([`Repair::Truncate`]) or to drop it ([`Repair::Drop`]). One loss cannot be detected:
//! streams whose last records, or only records, were in a part that is completely unreadable.

mod catalog;
mod coverage;
mod fold;
mod format;
mod journal_segment;
mod memos;
mod outcome;
mod ranges;
mod repair;
mod report;
mod segment;
mod stream;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use streamkeeper_storage::StreamSize;
use streamkeeper_storage::forks::{self, ForkFacts};

pub(crate) use self::catalog::{Catalog, Depth};
pub(crate) use self::coverage::{holes, intact, start};
pub(crate) use self::repair::QUARANTINE;
pub use self::report::{CheckReport, Finding, Repair, Repaired};
pub(crate) use self::stream::Stream;
use crate::OpenError;
use crate::env::{Env, RealEnv};
use crate::files::inventory::{self, Shortfall};
use crate::files::staging::check_complete;

/// Maximum number of repair rounds. One is enough, unless damage hides other damage.
const MAX_ROUNDS: usize = 4;

/// Checks the log in a directory, and repairs it if requested. Reports progress as the bytes read
/// and the total bytes.
///
/// Fails if the check is impossible: there is no log, a server has it open, or the disk fails.
pub fn check(
    dir: &Path,
    repair: Repair,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<CheckReport, OpenError> {
    check_complete(dir)?;
    let shortfalls = inventory::shortfalls(dir)?;
    let mut report = check_in(Arc::new(RealEnv), dir, repair, progress)?;
    for Shortfall { file, what } in shortfalls {
        let file = Some(PathBuf::from(file));
        if !report.findings.iter().any(|finding| finding.file == file) {
            report.findings.push(Finding { file, ..Finding::of(what) });
        }
    }
    if repair != Repair::Nothing {
        // After a repair, the remaining files are the whole log, so the inventory is outdated.
        inventory::remove(&RealEnv, dir)?;
        if !report.is_clean() {
            report.repaired.get_or_insert_default();
        }
    }
    Ok(report)
}

/// Runs [`check`] on another file system. Does not compare a backup with its inventory.
pub fn check_in(
    env: Arc<dyn Env>,
    dir: &Path,
    repair: Repair,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<CheckReport, OpenError> {
    let depth = if repair == Repair::Nothing { Depth::Deep } else { Depth::Repair };
    let mut catalog = Catalog::load(env, dir, depth, progress)?;
    let mut coverage = coverage::measure(&mut catalog);
    let mut report = report(&catalog);
    let chooses = matches!(repair, Repair::Truncate | Repair::Drop) && !report.marked.is_empty();
    // Repairs of 0.1.6 have marked memos, which the server cannot replace.
    let has_marked_memo =
        catalog.fold.streams.values().any(|it| it.is_memo() && it.marked().is_some());
    if repair == Repair::Nothing || (report.is_clean() && !chooses && !has_marked_memo) {
        return Ok(report);
    }
    let mut repaired = Repaired::default();
    for _ in 0..MAX_ROUNDS {
        repaired.extend(repair::repair(&catalog, &coverage, repair)?);
        // Reads the written files again. With the damage gone, further losses may become visible.
        catalog = catalog.reload()?;
        coverage = coverage::measure(&mut catalog);
        if catalog.fold.findings.is_empty() {
            report.repaired = Some(repaired);
            return Ok(report);
        }
    }
    let left: Vec<String> = catalog.fold.findings.iter().map(Finding::to_string).collect();
    let what = format!("the repair has not made the log sound; what is left: {}", left.join("; "));
    Err(OpenError::Io(io::Error::other(what)))
}

/// Checks a log that is already loaded.
pub(crate) fn check_loaded(catalog: &mut Catalog) -> &[Finding] {
    coverage::measure(catalog);
    &catalog.fold.findings
}

fn report(catalog: &Catalog) -> CheckReport {
    let streams = &catalog.fold.streams;
    let facts = |id| streams.get(&id)?.outline().as_deref().map(ForkFacts::from);
    let mut totals = CheckReport::default();
    let mut used = 0;
    for (id, stream) in streams {
        used += stream.ranges.iter().map(|range| range.compacted_bytes()).sum::<u64>();
        if let Some(reason) = stream.marked() {
            totals.marked.push(format!("`{}`: {reason}", stream.label(*id)));
        }
        if stream.is_memo() {
            continue;
        }
        totals.streams += 1;
        if let Some(state) = stream.outline() {
            let size = StreamSize::without_unread(&state, || forks::unread(state.id, facts));
            totals.messages += size.messages;
            totals.message_bytes += size.bytes;
        }
    }
    CheckReport {
        journal_segments: catalog.journals.len() as u64,
        filed_segments: (catalog.compacted.len()) as u64,
        file_bytes: catalog.file_bytes,
        garbage_bytes: catalog.stretch_bytes.saturating_sub(used) + catalog.fold.dead_entry_bytes,
        findings: catalog.fold.findings.clone(),
        notes: catalog.notes.clone(),
        ..totals
    }
}
