//! Recovery: builds the index from the footers of compacted segments and the records of the
//! journal.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use streamkeeper_protocol::stream::{Record, StreamId, StreamState};
use streamkeeper_storage::StorageError;

use super::OpenReport;
use super::footers::{self, Footer, StreamEntry};
use crate::OpenError;
use crate::engine::index::Index;
use crate::engine::index::ledger::Ledger;
use crate::engine::index::slot::{JournalRef, Slot};
use crate::engine::index::stream::Stream;
use crate::engine::index::usage::Usage;
use crate::engine::upkeep::condition::report_damage;
use crate::engine::upkeep::listing::Listing;
use crate::engine::write::commit::reference;
use crate::engine::{CompactedSegment, Stretches};
use crate::env::Env;
use crate::files::compacted::{self, CompactedReader, Cover};
use crate::files::format::expect_known_records;
use crate::files::frame::RecordFrame;
use crate::files::journal::{self, Opened, Scan, Segment};

/// The state of a recovery.
pub(crate) struct Recovery {
    pub(crate) index: Index,
    pub(crate) ledger: Ledger,
    /// The first journal segment whose header is damaged.
    pub(crate) unreadable_segment: Option<u64>,
    /// Streams that have ended. Earlier records may still refer to them.
    ended: HashSet<StreamId>,
    /// Streams in the order in which they took their names.
    named: Vec<Arc<Stream>>,
    /// Streams that are known only from records after their creation: the location of such a
    /// record, and whether the stream may have ended with it.
    orphans: HashMap<StreamId, (String, bool)>,
    replayed: usize,
    is_torn: bool,
    damage: Vec<String>,
}

impl Recovery {
    /// Starts a recovery with an empty index.
    pub(crate) fn new(index: Index) -> Self {
        Self {
            index,
            ledger: Ledger::default(),
            unreadable_segment: None,
            ended: HashSet::new(),
            named: Vec::new(),
            orphans: HashMap::new(),
            replayed: 0,
            is_torn: false,
            damage: Vec::new(),
        }
    }

    /// Reads the compacted segments. Also returns whether one of them that should replace others is
    /// damaged, so that the others are used.
    pub(crate) fn read_compacted(
        &mut self,
        env: &dyn Env,
        dir: &Path,
        large_bytes: usize,
    ) -> Result<(BTreeMap<Cover, CompactedSegment>, bool), OpenError> {
        let mut damage = Vec::new();
        let mut compacted = open_compacted(env, dir, &mut damage)?;
        let is_unproven = !damage.is_empty();
        damage.into_iter().for_each(|what| self.damage(what));
        let damage = footers::read(&mut compacted, large_bytes, |footer| self.add_footer(footer))?;
        damage.into_iter().for_each(|what| self.damage(what));
        Ok((compacted, is_unproven))
    }

    fn add_footer(&mut self, Footer { cover, entries, usage }: Footer) {
        self.ledger.open(cover, entries.iter().filter_map(StreamEntry::tombstone).collect());
        self.ledger.add(usage);
        for entry in entries {
            let stream = match entry {
                StreamEntry::Ended(id) => {
                    self.end(id);
                    continue;
                }
                StreamEntry::Live(stream) => stream,
            };
            // A segment that was merged later may contain an end that a newer segment lacks.
            if self.ended.contains(&stream.id) {
                stream.peek(|slot| self.ledger.end(stream.id, slot));
                continue;
            }
            match self.index.get(stream.id) {
                Some(known) => {
                    let newer = stream.peek(|slot| slot.clone());
                    known.edit(|slot| {
                        let mut apart = Usage::of(stream.id, slot);
                        apart.add(stream.id, &newer);
                        slot.merge_newer(newer);
                        self.ledger.replace(&apart, Usage::of(stream.id, slot));
                    });
                }
                None => self.begin(stream),
            }
        }
    }

    /// Replays the journal segments with these numbers, oldest first. Truncates a torn batch at the
    /// end of the last one. Returns the readable segments.
    pub(crate) fn read_journal(
        &mut self,
        env: &dyn Env,
        dir: &Path,
        numbers: &[u64],
        listing: &Listing,
    ) -> Result<BTreeMap<u64, Segment>, OpenError> {
        let mut segments = BTreeMap::new();
        for (at, number) in numbers.iter().copied().enumerate() {
            let listed = listing.journal(number);
            let sealed = at + 1 < numbers.len() || matches!(listed, Some(Some(_)));
            let segment = match journal::open(env, dir, number)? {
                Opened::Segment(segment) => segment,
                Opened::Unfinished if !sealed && listed.is_none() => {
                    env.remove(&journal::path(dir, number))?;
                    env.sync_dir(dir)?;
                    continue;
                }
                Opened::Unfinished | Opened::Damaged => {
                    self.damage(format!("journal segment {number:x}: its header is damaged"));
                    self.unreadable_segment.get_or_insert(number);
                    continue;
                }
            };
            let scan = journal::scan(&segment, sealed)?;
            expect_known_records(number, &scan)?;
            if let Some(Some(length)) = listed.filter(|length| *length > Some(scan.length)) {
                let found = scan.length;
                self.damage(format!(
                    "journal segment {number:x}: it has {found} bytes, and had {length}"
                ));
            }
            if !sealed {
                truncate(&segment, &scan)?;
                make_durable(&segment, &scan)?;
            }
            self.is_torn |= scan.is_torn;
            self.replay(number, scan);
            segments.insert(number, segment);
        }
        Ok(segments)
    }

    fn replay(&mut self, number: u64, scan: Scan) {
        for (offset, length, frame) in scan.records {
            self.record(number, offset, length, &frame);
            self.replayed += 1;
        }
        for frame in scan.corrupt {
            let location = format!("journal segment {number:x}, byte {}", frame.offset);
            self.damage(format!("{location}: a record that was durable is unreadable"));
            if let Some(stream) = frame.id.and_then(|id| self.index.get(id)) {
                stream.edit(|slot| {
                    slot.corrupt.get_or_insert(format!("{location} is damaged"));
                });
            }
        }
    }

    fn record(&mut self, number: u64, offset: u64, length: u32, frame: &RecordFrame) {
        if self.ended.contains(&frame.id) {
            return;
        }
        let reference = reference(frame, number, offset, length);
        let Some(stream) = self.index.get(frame.id) else {
            match (&frame.record, &frame.name) {
                (Record::Created { .. }, Some(name)) => {
                    let Some(mut slot) = Slot::created(&frame.record) else { return };
                    slot.push_journal_ref(reference);
                    self.ledger.create(frame.id, &mut slot);
                    self.begin(Stream::new(frame.id, name.clone(), &slot));
                }
                (record, _) => {
                    let location = format!("journal segment {number:x}, byte {offset}");
                    let may_end = matches!(
                        record,
                        Record::Deleted | Record::SoftDeleted | Record::ForkReleased { .. }
                    );
                    self.orphans.entry(frame.id).or_insert((location, may_end)).1 = may_end;
                }
            }
            return;
        };
        // A deletion ends the stream even if earlier records are missing.
        if matches!(frame.record, Record::Deleted) {
            return self.end(frame.id);
        }
        match self.index.activate(&stream, |slot| slot.replay(frame, reference, &self.ledger)) {
            Replayed::Done => {}
            Replayed::Ended => self.end(frame.id),
            Replayed::Gap(reason) => self.damage(format!("stream `{}`: {reason}", stream.name)),
        }
    }

    fn begin(&mut self, stream: Arc<Stream>) {
        self.named.push(stream.clone());
        self.index.insert_unnamed(stream);
    }

    fn end(&mut self, id: StreamId) {
        self.ended.insert(id);
        if let Some(stream) = self.index.get(id) {
            self.index.remove(&stream);
            stream.peek(|slot| self.ledger.end(id, slot));
        }
    }

    /// Reports the records of streams whose creation is unreadable. Streams that have ended also
    /// leave such records, once all older records are gone.
    pub(crate) fn finish(&mut self) {
        let orphans = std::mem::take(&mut self.orphans);
        for (id, (location, _)) in orphans.into_iter().filter(|(_, (_, ended))| !ended) {
            self.damage(format!(
                "{location}: a record of stream {id} whose creation is unreadable"
            ));
        }
        // A repair, or a file that is put back, may bring entries of ended streams to light.
        self.ledger.set_incomplete(!self.damage.is_empty());
        self.ledger.release_tombstones(|_| true);
        self.index.deactivate();
        self.index.name_all(std::mem::take(&mut self.named));
    }

    pub(crate) fn damage(&mut self, what: String) {
        report_damage(&what);
        self.damage.push(what);
    }

    pub(crate) fn report(&mut self) -> OpenReport {
        OpenReport {
            streams: self.index.len(),
            replayed: self.replayed,
            is_torn: self.is_torn,
            damage: std::mem::take(&mut self.damage),
        }
    }
}

/// Opens the compacted segments, and removes those that another one supersedes. Reads the other one
/// first: a damaged or empty file replaces nothing, whatever its name covers.
fn open_compacted(
    env: &dyn Env,
    dir: &Path,
    damage: &mut Vec<String>,
) -> Result<BTreeMap<Cover, CompactedSegment>, OpenError> {
    let names = env.list(dir)?;
    for unfinished in names.iter().filter(|name| name.ends_with(".tmp")) {
        env.remove(&dir.join(unfinished))?;
    }
    let covers: Vec<Cover> = names.iter().filter_map(|name| Cover::parse(name)).collect();
    let mut compacted = BTreeMap::new();
    let mut unproven = Vec::new();
    let mut salvaged = Vec::new();
    for cover in &covers {
        let file = env.open(&cover.path(dir))?;
        let size = file.len()?;
        let reader = CompactedReader { cover: *cover, file };
        if covers.iter().any(|other| cover.supersedes(other)) {
            match reader.footer() {
                Ok(_) => {}
                // The copies of its entries replace its footer. The segments that it replaces stay.
                Err(StorageError::Corrupt(_)) if is_salvageable(&reader)? => salvaged.push(*cover),
                Err(StorageError::Corrupt(what)) => {
                    damage.push(format!("{what}; what it would replace is used instead"));
                    unproven.push(*cover);
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
        }
        // Its runs are counted when its footer is read.
        compacted.insert(*cover, CompactedSegment::new(reader, size, Stretches::default()));
    }
    for cover in &covers {
        if compacted.keys().any(|other| other.supersedes(cover)) {
            compacted.remove(cover);
            let replaced = |other: &Cover| other.supersedes(cover) && !salvaged.contains(other);
            if !unproven.contains(cover) && compacted.keys().any(replaced) {
                env.remove(&cover.path(dir))?;
            }
        }
    }
    Ok(compacted)
}

/// Whether a segment with a damaged footer matches its name, and all of its entries have copies.
fn is_salvageable(reader: &CompactedReader) -> io::Result<bool> {
    let is_itself = compacted::identity(&*reader.file)? == Some(reader.cover);
    Ok(is_itself && compacted::read_footer(reader.cover, &reader.file, false)?.complete)
}

/// Truncates a torn batch and the zeros that were written ahead. Durable after [`make_durable`].
fn truncate(segment: &journal::Segment, scan: &Scan) -> io::Result<()> {
    if scan.is_torn {
        let number = segment.number;
        let kept = scan.end;
        tracing::warn!(segment = number, kept, "truncated a torn batch at the end of the journal");
    }
    if scan.end < scan.length { segment.file.set_len(scan.end) } else { Ok(()) }
}

/// Makes the data that is about to be replayed durable: a killed process may have left its last
/// batch in memory only. The data is written again, because after a failed sync a successful one
/// proves nothing.
fn make_durable(segment: &journal::Segment, scan: &Scan) -> io::Result<()> {
    let length = usize::try_from(scan.end - scan.unproven).map_err(io::Error::other)?;
    let mut bytes = vec![0; length];
    let read = journal::read_full(&*segment.file, &mut bytes, scan.unproven)?;
    journal::write_all(&*segment.file, &bytes[..read], scan.unproven)?;
    segment.file.sync()
}

/// The result of replaying a record.
enum Replayed {
    Done,
    Ended,
    /// Records before it are missing.
    Gap(String),
}

impl Slot {
    pub(crate) fn created(record: &Record) -> Option<Self> {
        let mut state = None;
        StreamState::fold(&mut state, record);
        Some(Self::new(state?))
    }

    fn replay(
        &mut self,
        frame: &RecordFrame,
        reference: Option<JournalRef>,
        ledger: &Ledger,
    ) -> Replayed {
        let Ok(state) = self.state() else { return Replayed::Done };
        // A compacted state may know of the record already.
        if state.version > frame.follows {
            let known =
                self.compacted.last().is_some_and(|(_, stretch)| stretch.end > frame.position);
            if !known && let Some(batch) = frame.record.batch() {
                self.push_journal_ref(reference);
                self.note_replayed(frame.position, batch.count());
            }
            return Replayed::Done;
        }
        if state.version < frame.follows {
            let reason = format!("records {} to {} are missing", state.version, frame.follows - 1);
            self.corrupt = Some(reason.clone());
            return Replayed::Gap(reason);
        }
        if state.ends_with(&frame.record) {
            return Replayed::Ended;
        }
        self.push_journal_ref(reference);
        ledger.apply(frame.id, self, &frame.record);
        Replayed::Done
    }
}
