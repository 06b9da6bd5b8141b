//! Folds the streams of a log from footers and journal records. This works like opening the log,
//! but also detects missing records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Record, StreamId, StreamState};

use super::report::Finding;
use crate::codec;
use crate::files::compacted::{Cover, FooterEntry, Gap, Run, TOMBSTONE_BYTES, entry_bytes};
use crate::files::frame::RecordFrame;
use crate::files::journal::Scan;

/// The location of consecutive messages of a stream.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StoredRange {
    /// In a compacted segment.
    Compacted(Cover, Run),
    /// In a frame of a journal segment.
    Journal { number: u64, offset: u64, length: u32, first: u64, end: u64, count: u64 },
}

impl StoredRange {
    /// The positions of the first message and after the last one.
    pub(crate) fn span(&self) -> (u64, u64) {
        match self {
            Self::Compacted(_, run) => (run.first, run.end),
            Self::Journal { first, end, .. } => (*first, *end),
        }
    }

    /// The compacted segment that contains the messages.
    pub(crate) fn cover(&self) -> Option<Cover> {
        match self {
            Self::Compacted(cover, _) => Some(*cover),
            Self::Journal { .. } => None,
        }
    }

    /// Number of bytes in compacted segments.
    pub(crate) fn compacted_bytes(&self) -> u64 {
        match self {
            Self::Compacted(_, run) => u64::from(run.size),
            Self::Journal { .. } => 0,
        }
    }

    /// Number of messages in the journal.
    pub(crate) fn count(&self) -> u64 {
        match self {
            Self::Compacted(..) => 0,
            Self::Journal { count, .. } => *count,
        }
    }
}

/// The known facts about a live stream.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    pub(crate) name: Option<StreamName>,
    /// The state without missing records; `None` if it cannot be decoded.
    pub(crate) state: Option<StreamState>,
    /// The encoded state, if it cannot be decoded.
    pub(crate) unreadable: Option<Box<[u8]>>,
    pub(crate) ranges: Vec<StoredRange>,
    /// The messages that segments omit on purpose, in order.
    pub(crate) gaps: Vec<Gap>,
    /// The space of its entries in compacted segments.
    entry_bytes: u64,
    /// The reason why an earlier repair marked the stream.
    pub(crate) marked: Option<String>,
    /// A description of the lost data.
    pub(crate) lost: Option<String>,
    /// A damaged frame with the id of this stream. Cleared when a later record proves that nothing
    /// is missing.
    suspect: Option<String>,
}

impl Stream {
    /// Whether the stream contains a note of the server.
    pub(crate) fn is_note(&self) -> bool {
        self.name.as_ref().is_some_and(|name| streamkeeper_storage::is_note(name.as_str()))
    }

    /// The name of the stream, or its id if the name is unknown.
    pub(crate) fn label(&self, id: StreamId) -> String {
        self.name.as_ref().map_or_else(|| id.to_string(), |name| name.to_string())
    }

    /// The gaps from a position on.
    pub(crate) fn gaps_from(&self, start: u64) -> impl Iterator<Item = Gap> {
        self.gaps.iter().filter(move |gap| gap.until > start).map(move |gap| {
            if gap.from >= start {
                return *gap;
            }
            // No earlier message is left whose number depends on this one.
            let messages = gap.messages.min((gap.until - start).div_ceil(2));
            Gap { from: start, messages, ..*gap }
        })
    }

    pub(crate) fn lose(&mut self, what: String) {
        self.lost.get_or_insert(what);
    }
}

/// All known streams.
#[derive(Debug, Default)]
pub(crate) struct Fold {
    pub(crate) streams: BTreeMap<StreamId, Stream>,
    names: HashMap<StreamName, StreamId>,
    /// The first record of each stream without a known creation, and whether the last of its
    /// records may have ended it.
    orphans: BTreeMap<StreamId, ((PathBuf, u64, u64), bool)>,
    /// Streams that have ended.
    pub(crate) ended: BTreeSet<StreamId>,
    /// Streams with records in the journal.
    pub(crate) journaled: BTreeSet<StreamId>,
    /// Journal segments with records that could not be applied, or only with a gap.
    pub(crate) unfolded: BTreeSet<u64>,
    /// Streams that must have ended because another one took their name, although the record of the
    /// end is lost. The record may still follow, because a repair can only append it.
    pub(crate) superseded: BTreeMap<StreamId, StreamName>,
    /// The server's notes that damaged frames seem to contain.
    pub(crate) damaged_notes: BTreeSet<&'static str>,
    pub(crate) findings: Vec<Finding>,
    /// The space of the entries of ended streams, and of tombstones that follow no entry.
    pub(crate) dead_entry_bytes: u64,
}

impl Fold {
    /// Whether a stream has this name.
    pub(crate) fn has(&self, name: &StreamName) -> bool {
        self.names.contains_key(name)
    }

    /// Applies the footer of a compacted segment. Call this for the oldest segment first.
    pub(crate) fn footer(&mut self, cover: Cover, file: &Path, entries: Vec<FooterEntry>) {
        for entry in entries.iter().filter(|entry| entry.live.is_none()) {
            if !self.streams.contains_key(&entry.id) && !self.ended.contains(&entry.id) {
                self.dead_entry_bytes += TOMBSTONE_BYTES;
            }
            self.end(entry.id);
        }
        for FooterEntry { id, live } in entries {
            let Some((name, bytes, runs)) = live else { continue };
            let entry_bytes = u64::from(entry_bytes(&name, &bytes, &runs));
            // A segment that was merged later may contain an end that a newer segment lacks.
            if self.ended.contains(&id) {
                self.dead_entry_bytes += entry_bytes;
                continue;
            }
            self.take_name(&name, id);
            let stream = self.streams.entry(id).or_default();
            stream.entry_bytes += entry_bytes;
            let unmarked = codec::unmark(&bytes);
            let unmarked =
                unmarked.map(|(mark, state)| (mark.map(str::to_owned), codec::decode_state(state)));
            stream.unreadable = None;
            (stream.marked, stream.state) = match unmarked {
                Ok((mark, Ok(state))) => (mark, Some(state)),
                // This is the reason for the mark.
                Ok((Some(mark), Err(_))) => {
                    stream.unreadable = Some(bytes);
                    (Some(mark), None)
                }
                Ok((None, Err(error))) | Err(error) => {
                    let what = format!("its state is unreadable: {error}");
                    stream.lose(what.clone());
                    let finding = Finding { file: Some(file.to_path_buf()), ..Finding::default() };
                    self.findings
                        .push(Finding { what, ..finding.with_stream(Some(name.to_string())) });
                    stream.unreadable = Some(bytes);
                    (None, None)
                }
            };
            stream.name = Some(name);
            stream.gaps.extend(runs.iter().filter_map(Run::gap));
            let stored = runs.into_iter().filter(|run| !run.is_gap());
            stream.ranges.extend(stored.map(|run| StoredRange::Compacted(cover, run)));
        }
    }

    /// Applies a journal segment. Call this for the oldest segment first.
    pub(crate) fn journal(&mut self, number: u64, file: &Path, scan: Scan) {
        self.damaged_notes.extend(scan.corrupt.iter().flat_map(|frame| &frame.notes));
        let mut damaged = scan.corrupt.into_iter().peekable();
        for (offset, length, frame) in scan.records {
            while let Some(frame) = damaged.next_if(|frame| frame.offset < offset) {
                self.damaged(file, frame.offset, frame.id);
            }
            self.journaled.insert(frame.id);
            self.record(file, (number, offset, length), &frame);
        }
        for frame in damaged {
            self.damaged(file, frame.offset, frame.id);
        }
    }

    fn damaged(&mut self, file: &Path, offset: u64, id: Option<StreamId>) {
        let known = id.and_then(|id| self.streams.get_mut(&id).map(|stream| (id, stream)));
        let finding = Finding::of_file(file.to_path_buf(), offset, "");
        self.findings.push(match known {
            Some((id, stream)) => {
                let what = format!("{}, byte {offset}: a record is damaged", file.display());
                stream.suspect.get_or_insert(what);
                let label = stream.label(id);
                Finding { what: "a record is damaged".into(), ..finding.with_stream(Some(label)) }
            }
            None => {
                let what = "a frame is damaged; which streams had records in it is not known, \
                    unless more of them are missed below";
                Finding { what: what.into(), ..finding }
            }
        });
    }

    fn record(
        &mut self,
        file: &Path,
        (number, offset, length): (u64, u64, u32),
        frame: &RecordFrame,
    ) {
        let id = frame.id;
        if matches!(frame.record, Record::Deleted) {
            return self.end(id);
        }
        if self.ended.contains(&id) {
            return;
        }
        let range = frame.record.batch().map(|batch| {
            let first = frame.position;
            let end = frame.position + batch.size();
            StoredRange::Journal { number, offset, length, first, end, count: batch.count() }
        });
        let Some(stream) = self.streams.get_mut(&id) else {
            return match (&frame.record, &frame.name) {
                (Record::Created { .. }, Some(name)) => {
                    self.take_name(name, id);
                    let mut state = None;
                    StreamState::fold(&mut state, &frame.record);
                    let ranges = range.into_iter().collect();
                    let name = Some(name.clone());
                    self.streams.insert(id, Stream { name, state, ranges, ..Stream::default() });
                }
                (record, _) => {
                    let location = (file.to_path_buf(), number, offset);
                    self.orphans.entry(id).or_insert((location, false)).1 = may_end(record);
                }
            };
        };
        let Some(state) = stream.state.as_mut() else {
            self.unfolded.insert(number);
            return;
        };
        // A compacted state may already include the record.
        if state.version > frame.follows {
            let known = stream.ranges.iter().any(
                |range| matches!(range, StoredRange::Compacted(_, run) if run.end > frame.position),
            );
            stream.ranges.extend(range.filter(|_| !known));
            return;
        }
        if state.version < frame.follows {
            let what = format!("records {} to {} are missing", state.version, frame.follows - 1);
            stream.lose(what.clone());
            self.unfolded.insert(number);
            let finding = Finding::of_file(file.to_path_buf(), offset, what);
            self.findings.push(finding.with_stream(Some(stream.label(id))));
            // The following records are kept, because forks may inherit their messages.
            let Some(state) = stream.state.as_mut() else { return };
            state.version = frame.follows;
            if frame.position < state.tail {
                return;
            }
            state.tail = frame.position;
        }
        let Some(state) = stream.state.as_mut() else { return };
        stream.suspect = None;
        if state.ends_with(&frame.record) {
            return self.end(id);
        }
        state.apply(&frame.record);
        stream.ranges.extend(range);
        if matches!(frame.record, Record::Truncated { .. } | Record::ForkReleased { .. }) {
            let kept = state.kept();
            stream.ranges.retain(|range| range.span().1 > kept);
        }
    }

    /// Turns the remaining suspicions into losses. Records without a creation are damage, unless
    /// their stream has ended: then older segments need not contain it any more.
    pub(crate) fn finish(&mut self) {
        for (id, ((file, number, offset), ended)) in std::mem::take(&mut self.orphans) {
            if ended || self.ended.contains(&id) {
                continue;
            }
            let what = "its creation is unreadable, so nothing of it can be kept";
            self.unfolded.insert(number);
            let finding = Finding::of_file(file, offset, what);
            self.findings.push(finding.with_stream(Some(id.to_string())));
        }
        for (id, name) in &self.superseded {
            let what = format!("its earlier life {id} has ended, but that record is lost");
            self.findings.push(Finding::of_stream(name.to_string(), what));
        }
        for stream in self.streams.values_mut() {
            if let Some(suspect) = stream.suspect.take() {
                stream.lose(suspect);
            }
        }
    }

    fn end(&mut self, id: StreamId) {
        self.superseded.remove(&id);
        self.ended.insert(id);
        let stream = self.streams.remove(&id);
        self.dead_entry_bytes += stream.as_ref().map_or(0, |stream| stream.entry_bytes);
        if let Some(name) = stream.and_then(|stream| stream.name)
            && self.names.get(&name) == Some(&id)
        {
            self.names.remove(&name);
        }
    }

    /// Gives a name to a stream. A previous owner of the name must have ended, although the record
    /// of that is lost.
    fn take_name(&mut self, name: &StreamName, id: StreamId) {
        let before = self.names.insert(name.clone(), id).filter(|before| *before != id);
        if let Some(before) = before {
            self.end(before);
            self.superseded.insert(before, name.clone());
            self.names.insert(name.clone(), id);
        }
    }
}

fn may_end(record: &Record) -> bool {
    matches!(record, Record::Deleted | Record::SoftDeleted | Record::ForkReleased { .. })
}
