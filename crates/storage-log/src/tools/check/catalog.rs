//! Reads the content of a log from its files without changing any of them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Chunk, StorageError};

use super::fold::Fold;
use super::format;
use super::journal_segment;
use super::ranges::StoredRange;
use super::report::Finding;
use super::segment::{self, Block};
use super::stream::Stream;
use crate::OpenError;
use crate::codec;
use crate::env::{Env, LockGuard};
use crate::files::compacted::{BlockCache, CompactedReader, Cover, Stretch, identity, read_footer};
use crate::files::format::{Format, expect_known_records, expect_known_state};
use crate::files::frame::Salt;
use crate::files::journal::{self, Opened, Scan, Segment};
use crate::files::manifest::{MANIFEST, Manifest, StoredManifest};

/// Number of bytes of a stretch that are read at once.
const READ_BYTES: u64 = 1 << 20;

/// A journal segment.
pub(crate) struct JournalFile {
    pub(crate) segment: Segment,
    /// The path, relative to the log. The file name may be wrong.
    pub(crate) path: PathBuf,
    /// Whether durable data of it is unreadable.
    pub(crate) damaged: bool,
}

/// A compacted segment with an intact or partly recovered footer.
pub(crate) struct CompactedFile {
    pub(crate) reader: CompactedReader,
    /// The path, relative to the log. The file name may be wrong.
    pub(crate) path: PathBuf,
    pub(crate) damaged: bool,
}

/// The content of the files of a log.
pub(crate) struct Catalog {
    pub(crate) env: Arc<dyn Env>,
    pub(crate) dir: PathBuf,
    pub(crate) journals: BTreeMap<u64, JournalFile>,
    pub(crate) compacted: BTreeMap<Cover, CompactedFile>,
    /// Files without readable content, or whose content is also in other files. Paths are relative
    /// to the log.
    pub(crate) useless: Vec<PathBuf>,
    pub(crate) format: Format,
    pub(crate) manifest: StoredManifest,
    pub(crate) fold: Fold,
    /// The positions of the messages in damaged blocks.
    pub(crate) bad: BTreeMap<StreamId, Vec<(u64, u64)>>,
    pub(crate) notes: Vec<String>,
    pub(crate) file_bytes: u64,
    /// The size of all stretches in bytes, including those of ended streams.
    pub(crate) stretch_bytes: u64,
    /// Whether blocks were read.
    pub(crate) deep: bool,
    lock: Option<Box<dyn LockGuard>>,
}

/// Progress callback: bytes done, bytes in total.
pub(crate) type Progress<'a> = &'a mut dyn FnMut(u64, u64);

/// The depth of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Everything except the blocks of compacted segments. No file needs to be writable.
    Shallow,
    /// Every byte. No file needs to be writable.
    Deep,
    /// Every byte, before a repair.
    Repair,
}

impl Catalog {
    /// Reads a log.
    pub(crate) fn load(
        env: Arc<dyn Env>,
        dir: &Path,
        depth: Depth,
        progress: Progress<'_>,
    ) -> Result<Self, OpenError> {
        let lock = format::lock(&*env, dir, depth)?;
        Self::load_locked(env, dir, lock, depth != Depth::Shallow, progress)
    }

    /// Reads the log again.
    pub(crate) fn reload(self) -> Result<Self, OpenError> {
        Self::load_locked(self.env, &self.dir, self.lock, self.deep, &mut |_, _| {})
    }

    fn load_locked(
        env: Arc<dyn Env>,
        dir: &Path,
        lock: Option<Box<dyn LockGuard>>,
        deep: bool,
        progress: Progress<'_>,
    ) -> Result<Self, OpenError> {
        let format = Format::read(&*env, dir)?;
        let manifest = Manifest::read(&*env, dir)?;
        let mut catalog = Self {
            env,
            dir: dir.to_owned(),
            journals: BTreeMap::new(),
            compacted: BTreeMap::new(),
            useless: Vec::new(),
            format,
            manifest,
            fold: Fold::default(),
            bad: BTreeMap::new(),
            notes: Vec::new(),
            file_bytes: 0,
            stretch_bytes: 0,
            deep,
            lock,
        };
        catalog.measure()?;
        catalog.fold.findings.extend(format::finding(&catalog.format));
        let mut done = 0;
        catalog.read_compacted(deep, &mut done, progress)?;
        catalog.read_journals(&mut done, progress)?;
        catalog.fold.finish();
        catalog.find_missing_files();
        Ok(catalog)
    }

    fn measure(&mut self) -> io::Result<()> {
        for folder in ["journal", "filed"] {
            let folder = self.dir.join(folder);
            for name in names(&*self.env, &folder)? {
                self.file_bytes += self.env.open_to_read(&folder.join(name))?.len()?;
            }
        }
        Ok(())
    }

    fn find(&mut self, path: &Path, byte: u64, what: impl Into<String>) {
        self.fold.findings.push(Finding::of_file(path.to_path_buf(), byte, what));
    }

    fn read_compacted(
        &mut self,
        deep: bool,
        done: &mut u64,
        progress: Progress<'_>,
    ) -> Result<(), OpenError> {
        let footers = self.read_footers(deep)?;
        let complete: Vec<Cover> =
            footers.iter().filter(|(_, footer)| footer.complete).map(|(cover, _)| *cover).collect();
        for (cover, Loaded { mut file, complete: is_complete }) in footers {
            if complete.iter().any(|other| other.supersedes(&cover)) {
                let path = file.path.display();
                self.notes.push(format!("{path} is superseded; opening removes it"));
                continue;
            }
            // An incomplete segment, such as half of a copy, is useless if others cover its range.
            let others = Manifest {
                compacted: complete.iter().filter(|other| **other != cover).copied().collect(),
                ..Manifest::default()
            };
            if !is_complete && others.covers(cover.first, cover.last) {
                self.useless.push(file.path);
                continue;
            }
            // Read again, so that only one footer is in memory at a time.
            let entries = read_footer(cover, &file.reader.file, false)?.entries;
            self.fold.tombstones(&entries.ended);
            for entry in entries.iter() {
                let Some((name, state, stretches)) = &entry.live else { continue };
                expect_known_state(name, state)?;
                let mut counted = 0;
                for stretch in stretches.iter().filter(|stretch| !stretch.is_gap()) {
                    self.stretch_bytes += u64::from(stretch.size);
                    if deep {
                        counted += self.read_stretch(&mut file, (entry.id, name), stretch)?;
                        *done += u64::from(stretch.size);
                        progress(*done, self.file_bytes);
                    }
                }
                self.fold.entry(cover, &file.path, entry, counted);
            }
            self.compacted.insert(cover, file);
        }
        Ok(())
    }

    /// Checks the footers of all compacted segments. Skips misnamed copies of segments that exist.
    fn read_footers(&mut self, deep: bool) -> Result<BTreeMap<Cover, Loaded>, OpenError> {
        let folder = self.dir.join("filed");
        let names = names(&*self.env, &folder)?;
        let named: Vec<Cover> = names.iter().filter_map(|name| Cover::parse(name)).collect();
        let mut footers = BTreeMap::new();
        for name in &names {
            let Some(cover) = Cover::parse(name) else {
                let fate =
                    if name.ends_with(".tmp") { "opening removes it" } else { "it is ignored" };
                self.notes.push(format!("filed/{name} is no segment; {fate}"));
                continue;
            };
            let path = Path::new("filed").join(name);
            let file = self.env.open_to_read(&folder.join(name))?;
            let written = identity(&*file)?.unwrap_or(cover);
            if written != cover {
                let other = compacted_path(written);
                self.find(&path, 0, format!("it is a copy of {}", other.display()));
                if named.contains(&written) || footers.contains_key(&written) {
                    self.useless.push(path);
                    continue;
                }
            }
            let footer = read_footer(written, &file, deep)?;
            let damaged = written != cover || !footer.damage.is_empty();
            for (byte, what) in footer.damage {
                self.find(&path, byte, what);
            }
            if !footer.complete && footer.entries.is_empty() {
                self.useless.push(path);
                continue;
            }
            let reader = CompactedReader { cover: written, file };
            let file = CompactedFile { reader, path, damaged };
            footers.insert(written, Loaded { file, complete: footer.complete });
        }
        Ok(footers)
    }

    /// Checks a stretch. Returns the number of its intact messages.
    fn read_stretch(
        &mut self,
        file: &mut CompactedFile,
        (id, name): (StreamId, &StreamName),
        stretch: &Stretch,
    ) -> io::Result<u64> {
        let mut damage = Vec::new();
        let mut count = 0;
        let index =
            segment::read_blocks(&file.reader, stretch, |Block { first, end, offset, chunk }| {
                match chunk {
                    Ok(chunk) => count += chunk.batch.count(),
                    Err(what) => {
                        self.bad.entry(id).or_default().push((first, end));
                        damage.push((offset, what));
                    }
                }
                Ok(())
            })?;
        for (byte, what) in damage.into_iter().chain(index) {
            file.damaged = true;
            let finding = Finding::of_file(file.path.clone(), byte, what);
            self.fold.findings.push(finding.with_stream(Some(name.to_string())));
        }
        Ok(count)
    }

    fn read_journals(&mut self, done: &mut u64, progress: Progress<'_>) -> Result<(), OpenError> {
        let listed = match &self.manifest {
            StoredManifest::Intact(manifest) => manifest.journals.clone(),
            StoredManifest::Missing | StoredManifest::Damaged => BTreeMap::new(),
        };
        let files = self.find_journals()?;
        for (number, (path, misnamed)) in &files {
            let vouched = listed.get(number).copied();
            let is_last = Some(number) == files.keys().next_back();
            let sealed = !is_last || matches!(vouched, Some(Some(_)));
            let file = self.env.open_to_read(&self.dir.join(path))?;
            let length = file.len()?;
            let opened = journal::recognize(file.clone(), *number)?;
            if matches!(opened, Opened::Unfinished) && !sealed && vouched.is_none() {
                let file = path.display();
                self.notes.push(format!("{file} was being created in a crash; it is empty"));
                continue;
            }
            let (segment, damage) = journal_segment::open(*number, file.clone(), opened)?;
            let mut damaged = damage.is_some() || *misnamed;
            if let Some(what) = damage {
                self.find(path, 0, what);
            }
            if let Some(had) = vouched.flatten().filter(|had| *had > length) {
                damaged = true;
                self.find(path, length, format!("it is cut short: it had {had} bytes"));
            }
            if let Some(segment) = &segment {
                let scan = journal::scan_with(segment, sealed, |(offset, length, frame)| {
                    self.fold.record(path, (*number, offset, length), &frame);
                })?;
                expect_known_records(*number, &scan)?;
                damaged |= !scan.corrupt.is_empty();
                self.note_torn(path, &scan);
                self.fold.journal(*number, path, scan);
            }
            // The salt does not matter, because nothing can be read.
            let unreadable = || Segment::found(*number, Salt(0), file);
            let segment = segment.unwrap_or_else(unreadable);
            self.journals.insert(*number, JournalFile { segment, path: path.clone(), damaged });
            *done += length;
            progress(*done, self.file_bytes);
        }
        Ok(())
    }

    /// The journal segments that are not compacted: the path, and whether the file name is wrong.
    fn find_journals(&mut self) -> Result<BTreeMap<u64, (PathBuf, bool)>, OpenError> {
        let folder = self.dir.join("journal");
        let compacted_to = self.compacted.keys().map(|cover| cover.last).max();
        let numbers = if names(&*self.env, &folder)?.is_empty() {
            Vec::new()
        } else {
            journal::list(&*self.env, &folder)?
        };
        let mut files = BTreeMap::new();
        for number in &numbers {
            let path = journal_path(*number);
            if Some(*number) <= compacted_to {
                let file = path.display();
                self.notes.push(format!("{file} is filed already; opening removes it"));
                continue;
            }
            let file = self.env.open_to_read(&self.dir.join(&path))?;
            let written = journal::read_header(&*file)?.map_or(*number, |(number, _)| number);
            if written == *number {
                files.insert(*number, (path, false));
                continue;
            }
            let other = journal_path(written);
            self.find(&path, 0, format!("it is a copy of {}", other.display()));
            let is_elsewhere = numbers.contains(&written) || files.contains_key(&written);
            if is_elsewhere || Some(written) <= compacted_to {
                self.useless.push(path)
            } else {
                drop(files.insert(written, (path, true)))
            }
        }
        Ok(files)
    }

    /// Reports files that the manifest lists and that do not exist.
    fn find_missing_files(&mut self) {
        let listed = match &self.manifest {
            StoredManifest::Intact(listed) => listed,
            StoredManifest::Damaged => {
                let what = "it is damaged, so that a missing file would not be noticed";
                return self.find(Path::new(MANIFEST), 0, what);
            }
            StoredManifest::Missing => {
                let note = format!("there is no {MANIFEST}: a missing file would not be noticed");
                return self.notes.push(note);
            }
        };
        let there = Manifest {
            journals: self.journals.keys().map(|number| (*number, None)).collect(),
            compacted: self.compacted.keys().copied().collect(),
        };
        let missing = listed.missing(&there);
        let missing: Vec<PathBuf> =
            missing.paths().filter(|path| !self.useless.contains(path)).collect();
        for path in missing {
            let what = "the file is missing, and so is what was in it";
            self.fold.findings.push(Finding { file: Some(path), ..Finding::of(what) });
        }
    }

    fn note_torn(&mut self, path: &Path, scan: &Scan) {
        if scan.is_torn {
            self.notes.push(format!(
                "{}: there is no complete batch from byte {} on: a crash interrupted it before it was \
                 acknowledged, or it was damaged since; opening truncates it",
                path.display(),
                scan.end,
            ));
        }
    }

    /// Reads the messages of some ranges of a stream from `from` until `until`, in order.
    pub(crate) fn read<E: From<StorageError>>(
        &self,
        ranges: impl IntoIterator<Item = StoredRange>,
        (from, until): (u64, u64),
        mut take: impl FnMut(Chunk) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut at = from;
        for range in ranges {
            let (first, end) = range.span();
            while at.max(first) < end.min(until) {
                let before = at;
                for chunk in self.read_range(&range, at.max(first))? {
                    if let Some(slice) = chunk.slice(at, until, u64::MAX) {
                        at = slice.end();
                        take(slice)?;
                    }
                }
                if at == before {
                    return Err(E::from(StorageError::Corrupt("messages are missing".into())));
                }
            }
        }
        Ok(())
    }

    fn read_range(&self, range: &StoredRange, from: u64) -> Result<Vec<Chunk>, StorageError> {
        let corrupt = |what: &str| StorageError::Corrupt(what.to_owned());
        match range {
            StoredRange::Compacted(cover, stretch) => {
                let file = self.compacted.get(cover).ok_or_else(|| corrupt("a file is missing"))?;
                file.reader.read(stretch, from, READ_BYTES, &BlockCache::NONE)
            }
            StoredRange::Journal { number, offset, length, .. } => {
                let journal = self.journals.get(number);
                let journal = journal.ok_or_else(|| corrupt("a file is missing"))?;
                journal_segment::read_record(&journal.segment, *offset, *length)
            }
        }
    }

    /// Number of intact messages of a stream that overlap a range of positions.
    pub(crate) fn count(&self, stream: &Stream, (from, until): (u64, u64)) -> io::Result<u64> {
        let mut count = 0;
        let mut at = from;
        let mut take = |chunk: &Chunk| {
            if let Some(slice) = chunk.slice(at, until, u64::MAX) {
                at = slice.end();
                count += slice.batch.count();
            }
        };
        for range in stream.ranges.iter() {
            match range {
                StoredRange::Compacted(cover, stretch) => {
                    let Some(compacted) = self.compacted.get(&cover) else { continue };
                    segment::read_blocks(&compacted.reader, &stretch, |block| {
                        block.chunk.iter().for_each(&mut take);
                        Ok(())
                    })?;
                }
                StoredRange::Journal { .. } => {
                    let chunks = self.read_range(&range, 0).map_err(io::Error::other)?;
                    chunks.iter().for_each(&mut take);
                }
            }
        }
        Ok(count)
    }

    /// The name of a stream and its encoded state, with its mark if it has one.
    pub(crate) fn encoded(&self, id: StreamId) -> Option<(StreamName, Vec<u8>)> {
        let stream = self.stream(id)?;
        let state = stream.encoded_state()?;
        let state = match stream.marked() {
            Some(reason) => codec::mark_corrupt(reason, &state).into_vec(),
            None => state,
        };
        Some((stream.name.clone()?, state))
    }

    pub(crate) fn stream(&self, id: StreamId) -> Option<&Stream> {
        self.fold.streams.get(&id).map(Box::as_ref)
    }
}

/// The path of a compacted segment, relative to the log.
pub(crate) fn compacted_path(cover: Cover) -> PathBuf {
    cover.path(Path::new("filed"))
}

/// The path of a journal segment, relative to the log.
pub(crate) fn journal_path(number: u64) -> PathBuf {
    journal::path(Path::new("journal"), number)
}

/// A compacted segment, and whether all entries of its footer are known.
struct Loaded {
    file: CompactedFile,
    complete: bool,
}

/// The file names in a directory; empty if it does not exist.
pub(crate) fn names(env: &dyn Env, dir: &Path) -> io::Result<Vec<String>> {
    match env.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => names,
    }
}
