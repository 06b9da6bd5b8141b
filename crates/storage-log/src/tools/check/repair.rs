//! Repair: copies the damaged files to `quarantine/`, and rewrites them from their intact parts.
//!
//! The order of the steps matters, because a second repair must be able to continue after a crash:
//!
//! 1. Copy the damaged files to `quarantine/`.
//! 2. Write the file `FORMAT`.
//! 3. Rewrite compacted segments without damaged blocks and truncated messages.
//! 4. Compact the journal, with the states of all changed streams.
//! 5. Remove the replaced files.
//! 6. Split the segment of step 4, if it is too large.
//! 7. Write the manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use streamkeeper_protocol::stream::StreamId;

use super::catalog::{Catalog, compacted_path, names};
use super::coverage::Coverage;
use super::outcome::{Outcome, Outcomes, decide};
use super::ranges::StoredRange;
use super::report::{Repair, Repaired};
use super::segment;
use crate::OpenError;
use crate::engine::FileBounds;
use crate::files::compacted::{CompactedReader, CompactedWriter, Cover, FooterEntry, read_footer};
use crate::files::format::{FORMAT, Format};
use crate::files::journal;
use crate::files::manifest::{MANIFEST, Manifest, StoredManifest};
use crate::tools::series::SegmentSeries;

/// Directory for damaged files, inside the directory of the log.
pub(crate) const QUARANTINE: &str = "quarantine";
const COPY_BYTES: usize = 1 << 20;
/// Maximum number in the name of a file. Files with higher numbers belong to others.
const MAX_NUMBER: u64 = 1 << 62;

/// Repairs a log that has findings.
pub(super) fn repair(
    catalog: &Catalog,
    coverage: &BTreeMap<StreamId, Coverage>,
    how: Repair,
) -> Result<Repaired, OpenError> {
    // The directories may be missing, like the files.
    for folder in ["journal", "filed"] {
        catalog.env.create_dir_all(&catalog.dir.join(folder))?;
    }
    let mut report = Repaired::default();
    let outcomes = decide(catalog, coverage, how, &mut report)?;
    let limits = limits(catalog, &outcomes);
    let rewritten = to_rewrite(catalog, &limits);
    let fold = &catalog.fold;
    let is_needless = catalog.journals.values().all(|journal| !journal.damaged)
        && outcomes.of.is_empty()
        && fold.unfolded.is_empty()
        && fold.superseded.is_empty();
    let journals = catalog.journals.iter().filter(|(number, journal)| {
        !is_needless && (journal.damaged || fold.unfolded.contains(number))
    });
    let mut damaged: BTreeSet<PathBuf> = catalog.useless.iter().cloned().collect();
    damaged.extend(journals.map(|(_, journal)| journal.path.clone()));
    let compacted = rewritten.iter().filter_map(|cover| catalog.compacted.get(cover));
    damaged.extend(compacted.map(|segment| segment.path.clone()));
    if matches!(catalog.format, Format::Damaged(_)) {
        damaged.insert(FORMAT.into());
    }
    if catalog.manifest == StoredManifest::Damaged {
        damaged.insert(MANIFEST.into());
    }
    for file in &damaged {
        report.quarantined.push(quarantine(catalog, file)?);
    }
    if !catalog.format.is_current() {
        catalog.format.mark(&*catalog.env, &catalog.dir)?;
        report.written.push(FORMAT.into());
    }
    let mut written = BTreeSet::new();
    for cover in &rewritten {
        rewrite(catalog, *cover, &limits)?;
        written.insert(compacted_path(*cover));
    }
    let of_journal = (!is_needless).then(|| write_journal(catalog, outcomes)).transpose()?;
    written.extend(of_journal.map(compacted_path));
    remove_replaced(catalog, &written, !is_needless)?;
    if let Some(cover) = of_journal {
        written.remove(&compacted_path(cover));
        written.extend(split(catalog, cover)?.into_iter().map(compacted_path));
    }
    report.written.extend(written);
    write_manifest(catalog)?;
    Ok(report)
}

/// The positions of a stream that may stay in a compacted segment: start, and end (exclusive).
type Limits = BTreeMap<(Cover, StreamId), (u64, u64)>;

/// The limits for segments that contain messages after the end of a stream, or messages that an
/// earlier segment contains, too.
fn limits(catalog: &Catalog, outcomes: &Outcomes) -> Limits {
    let mut limits = Limits::new();
    for (id, stream) in &catalog.fold.streams {
        if matches!(outcomes.of.get(id), Some(Outcome::Ended)) {
            continue;
        }
        let tail = stream.outline().map(|state| state.tail);
        let Some(until) = outcomes.cuts.get(id).copied().or(tail) else { continue };
        // `at` is the end of the messages so far, and `before` their end in earlier segments.
        let mut cover = None;
        let mut before = 0;
        let mut at = 0;
        for range in stream.ranges.iter() {
            let (first, end) = range.span();
            if range.cover() != cover {
                (cover, before) = (range.cover(), at);
            }
            if let Some(cover) = cover.filter(|_| first < at || end > until) {
                limits.entry((cover, *id)).or_insert((before, until));
            }
            at = at.max(end);
        }
    }
    limits
}

/// The compacted segments that are damaged or contain messages outside their limits.
fn to_rewrite(catalog: &Catalog, limits: &Limits) -> BTreeSet<Cover> {
    let damaged = catalog.compacted.iter().filter(|(_, segment)| segment.damaged);
    let limited = limits.keys().map(|(cover, _)| *cover);
    damaged.map(|(cover, _)| *cover).chain(limited).collect()
}

/// Rewrites a compacted segment within limits, without its damaged blocks.
fn rewrite(catalog: &Catalog, cover: Cover, limits: &Limits) -> Result<(), OpenError> {
    let Some(compacted) = catalog.compacted.get(&cover) else { return Ok(()) };
    let footer = read_footer(cover, &compacted.reader.file, false)?;
    let mut writer =
        CompactedWriter::create(&*catalog.env, &catalog.dir.join("filed"), cover, None)?;
    for FooterEntry { id, live } in footer.entries.iter() {
        let Some((name, state, stretches)) = live else {
            writer.tombstone(id)?;
            continue;
        };
        let (mut from, until) = limits.get(&(cover, id)).copied().unwrap_or((0, u64::MAX));
        for stretch in &stretches {
            if let Some(gap) = stretch.gap() {
                if from <= gap.from && gap.until <= until {
                    writer.add_gap(gap)?;
                }
                continue;
            }
            segment::read_blocks(&compacted.reader, stretch, |block| {
                let chunk = block.chunk.ok();
                let Some(chunk) = chunk.and_then(|chunk| chunk.slice(from, until, u64::MAX)) else {
                    return Ok(());
                };
                from = from.max(chunk.end());
                writer.add(&chunk)
            })?;
        }
        writer.end_stream(id, &name, &state)?;
    }
    let file = writer.finish()?;
    CompactedReader { cover, file }.footer()?;
    Ok(())
}

/// Writes the journal and all changed streams to a compacted segment.
fn write_journal(catalog: &Catalog, outcomes: Outcomes) -> Result<Cover, OpenError> {
    let Outcomes { of: mut outcomes, cuts } = outcomes;
    let useless =
        catalog.useless.iter().filter_map(|path| Cover::parse(path.file_name()?.to_str()?));
    let numbers = catalog.compacted.keys().copied().chain(useless).map(|cover| cover.last);
    let compacted_to = numbers.filter(|last| *last < MAX_NUMBER).max().map_or(0, |last| last + 1);
    let first = catalog.journals.keys().next().copied().unwrap_or(compacted_to);
    let last = catalog.journals.keys().next_back().copied().unwrap_or(first);
    let cover = Cover { first, last, generation: 0 };
    for (id, _) in catalog.fold.streams.iter().filter(|(_, stream)| stream.is_journaled) {
        if let (false, Some((name, state))) = (outcomes.contains_key(id), catalog.encoded(*id)) {
            outcomes.insert(*id, Outcome::Kept { name, state });
        }
    }
    for id in &catalog.fold.ended {
        outcomes.insert(*id, Outcome::Ended);
    }
    let mut writer =
        CompactedWriter::create(&*catalog.env, &catalog.dir.join("filed"), cover, None)?;
    for (id, outcome) in outcomes {
        let Outcome::Kept { name, state } = outcome else {
            writer.tombstone(id)?;
            continue;
        };
        let until = cuts.get(&id).copied().unwrap_or(u64::MAX);
        let mut at = 0;
        for range in catalog.stream(id).into_iter().flat_map(|stream| stream.ranges.iter()) {
            if let StoredRange::Journal { .. } = range {
                catalog.read([range], (at, until), |chunk| {
                    writer.add(&chunk).map_err(OpenError::from)
                })?;
            }
            at = at.max(range.span().1);
        }
        writer.end_stream(id, &name, &state)?;
    }
    let file = writer.finish()?;
    CompactedReader { cover, file }.footer()?;
    Ok(cover)
}

/// Splits the compacted journal if the server would not write so large a file. Returns the parts.
///
/// The whole segment supersedes its parts until it is removed, so a crash leaves a complete log.
fn split(catalog: &Catalog, cover: Cover) -> Result<Vec<Cover>, OpenError> {
    let env = &*catalog.env;
    let path = catalog.dir.join(compacted_path(cover));
    let reader = CompactedReader { cover, file: env.open_to_read(&path)? };
    let size = reader.file.len()?;
    let mut bounds = FileBounds::of(env, &catalog.dir);
    if size <= bounds.merged_bytes || cover.first == cover.last {
        return Ok(vec![cover]);
    }
    // Each part needs the number of a journal segment, and parts are not filled completely.
    let average = size / (cover.last - cover.first + 1);
    bounds.segment_bytes = bounds.segment_bytes.max(average + average / 4);
    bounds.entry_bytes = u64::MAX;
    let mut parts = SegmentSeries::new(env, &catalog.dir, cover.first, Some(cover.last), bounds);
    for FooterEntry { id, live } in read_footer(cover, &reader.file, false)?.entries.iter() {
        let Some((name, state, stretches)) = live else {
            parts.tombstone(id)?;
            continue;
        };
        let mut stream = parts.stream(id, &name, &state)?;
        for stretch in &stretches {
            segment::read_blocks(&reader, stretch, |block| {
                stream.add(&block.chunk.map_err(io::Error::other)?)
            })?;
        }
        stream.end()?;
    }
    let parts = parts.finish()?;
    env.remove(&path)?;
    env.sync_dir(&catalog.dir.join("filed"))?;
    Ok(parts)
}

/// Removes files that others have replaced.
fn remove_replaced(
    catalog: &Catalog,
    written: &BTreeSet<PathBuf>,
    journal_compacted: bool,
) -> io::Result<()> {
    let misnamed =
        catalog.compacted.iter().filter(|(cover, segment)| segment.path != compacted_path(**cover));
    let misnamed = misnamed.map(|(_, segment)| &segment.path);
    let journals =
        catalog.journals.values().filter(|_| journal_compacted).map(|journal| &journal.path);
    let replaced: BTreeSet<&PathBuf> =
        catalog.useless.iter().chain(misnamed).chain(journals).collect();
    for path in replaced.into_iter().filter(|path| !written.contains(*path)) {
        catalog.env.remove(&catalog.dir.join(path))?;
    }
    for folder in ["filed", "journal"] {
        catalog.env.sync_dir(&catalog.dir.join(folder))?;
    }
    Ok(())
}

/// Writes a manifest of the existing files, so that none is reported as missing.
fn write_manifest(catalog: &Catalog) -> io::Result<()> {
    let env = &*catalog.env;
    let compacted = names(env, &catalog.dir.join("filed"))?;
    let compacted: BTreeSet<Cover> =
        compacted.iter().filter_map(|name| Cover::parse(name)).collect();
    let listed = match &catalog.manifest {
        StoredManifest::Intact(manifest) => manifest.journals.clone(),
        StoredManifest::Missing | StoredManifest::Damaged => BTreeMap::new(),
    };
    // Opening ignores journal segments with lower numbers than a compacted segment.
    let compacted_to = compacted.iter().map(|cover| cover.last).max();
    let journals = journal::list(env, &catalog.dir.join("journal"))?.into_iter();
    let journals = journals.filter(|number| Some(*number) > compacted_to);
    let journals = journals.map(|number| (number, listed.get(&number).copied().flatten()));
    Manifest { journals: journals.collect(), compacted }.write(env, &catalog.dir)
}

/// Copies a file to the quarantine durably. Returns the path of the copy.
fn quarantine(catalog: &Catalog, file: &Path) -> io::Result<PathBuf> {
    let env = &*catalog.env;
    let dir = catalog.dir.join(QUARANTINE);
    env.create_dir_all(&dir)?;
    let there = names(env, &dir)?;
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let name = (0u32..)
        .map(|n| if n == 0 { name.clone() } else { format!("{name}.{n}") })
        .find(|name| !there.contains(name))
        .unwrap_or(name.clone());
    let from = env.open_to_read(&catalog.dir.join(file))?;
    let to = env.create(&dir.join(&name))?;
    let mut buffer = vec![0; COPY_BYTES];
    let mut at = 0;
    loop {
        let read = journal::read_full(&*from, &mut buffer, at)?;
        if read == 0 {
            break;
        }
        journal::write_all(&*to, &buffer[..read], at)?;
        at += read as u64;
    }
    to.sync()?;
    env.sync_dir(&dir)?;
    Ok(Path::new(QUARANTINE).join(name))
}
