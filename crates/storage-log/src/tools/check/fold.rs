//! Folds the streams of a log from footers and journal records. This works like opening the log,
//! but also detects missing records.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::path::{Path, PathBuf};

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Record, StreamId, StreamState};

use super::ranges::StoredRange;
use super::report::Finding;
use super::stream::Stream;
use crate::files::compacted::{Cover, FooterEntry, Stretch, TOMBSTONE_BYTES, entry_bytes};
use crate::files::frame::RecordFrame;
use crate::files::journal::Scan;

/// Maximum number of states that remain decoded for their next journal record.
const MAX_DECODED: usize = 1 << 14;

/// All known streams.
#[derive(Debug, Default)]
pub(crate) struct Fold {
    /// Boxed, because ascending ids leave the nodes of the map half empty.
    pub(crate) streams: BTreeMap<StreamId, Box<Stream>>,
    /// The streams whose states were decoded for journal records, oldest first.
    decoded: VecDeque<StreamId>,
    names: HashMap<StreamName, StreamId>,
    /// The first record of each stream without a known creation, and whether the last of its
    /// records may have ended it.
    orphans: BTreeMap<StreamId, ((PathBuf, u64, u64), bool)>,
    /// Streams that have ended.
    pub(crate) ended: BTreeSet<StreamId>,
    /// Journal segments with records that could not be applied, or only with a gap.
    pub(crate) unfolded: BTreeSet<u64>,
    /// Streams that must have ended because another one took their name, although the record of the
    /// end is lost. The record may still follow, because a repair can only append it.
    pub(crate) superseded: BTreeMap<StreamId, StreamName>,
    /// The server's memos that damaged frames seem to contain.
    pub(crate) damaged_memos: BTreeSet<&'static str>,
    pub(crate) findings: Vec<Finding>,
    /// The space of the entries of ended streams, and of tombstones that follow no entry.
    pub(crate) dead_entry_bytes: u64,
}

impl Fold {
    /// Whether a stream has this name.
    pub(crate) fn has(&self, name: &StreamName) -> bool {
        self.names.contains_key(name)
    }

    /// Applies the tombstones of a compacted segment. Call this before applying its other entries.
    pub(crate) fn tombstones(&mut self, ids: &[StreamId]) {
        for id in ids {
            if !self.streams.contains_key(id) && !self.ended.contains(id) {
                self.dead_entry_bytes += TOMBSTONE_BYTES;
            }
            self.end(*id);
        }
    }

    /// Applies an entry whose intact blocks contain `counted` messages. Call this for the oldest
    /// segment first.
    pub(crate) fn entry(&mut self, cover: Cover, file: &Path, entry: FooterEntry, counted: u64) {
        let FooterEntry { id, live: Some((name, bytes, stretches)) } = entry else { return };
        let entry_bytes = u64::from(entry_bytes(&name, &bytes, &stretches));
        // A segment that was merged later may contain an end that a newer segment lacks.
        if self.ended.contains(&id) {
            self.dead_entry_bytes += entry_bytes;
            return;
        }
        let stream = self.streams.entry(id).or_default();
        stream.entry_bytes += entry_bytes;
        stream.counted += counted;
        if let Err(error) = stream.set_state(bytes) {
            let what = format!("its state is unreadable: {error}");
            stream.lose(what.clone());
            let finding = Finding::of_stream(name.to_string(), what);
            self.findings.push(Finding { file: Some(file.to_path_buf()), ..finding });
        }
        stretches.iter().filter_map(Stretch::gap).for_each(|gap| stream.add_gap(gap));
        let stored = stretches.into_iter().filter(|stretch| !stretch.is_gap());
        stream.ranges.extend(stored.map(|stretch| StoredRange::Compacted(cover, stretch)));
        if stream.name.as_ref() != Some(&name) {
            stream.name = Some(name.clone());
            self.take_name(&name, id);
        }
    }

    /// Applies the rest of a journal segment, from its first damage on.
    pub(crate) fn journal(&mut self, number: u64, file: &Path, scan: Scan) {
        self.damaged_memos.extend(scan.corrupt.iter().flat_map(|frame| &frame.memos));
        let mut damaged = scan.corrupt.into_iter().peekable();
        for (offset, length, frame) in scan.records {
            while let Some(frame) = damaged.next_if(|frame| frame.offset < offset) {
                self.damaged(file, frame.offset, frame.id);
            }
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
                stream.suspect(what);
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

    /// Applies a journal record. Call this for the oldest record first.
    pub(crate) fn record(
        &mut self,
        file: &Path,
        (number, offset, length): (u64, u64, u32),
        frame: &RecordFrame,
    ) {
        self.limit_decoded();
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
                    let mut stream = Stream::created(name.clone(), state);
                    stream.ranges.extend(range);
                    self.streams.insert(id, Box::new(stream));
                    self.decoded.push_back(id);
                }
                (record, _) => {
                    let location = (file.to_path_buf(), number, offset);
                    self.orphans.entry(id).or_insert((location, false)).1 = may_end(record);
                }
            };
        };
        stream.is_journaled = true;
        if stream.decode() {
            self.decoded.push_back(id);
        }
        let Some(state) = stream.decoded_mut() else {
            self.unfolded.insert(number);
            return;
        };
        // A compacted state may already include the record.
        if state.version > frame.follows {
            let known = stream.ranges.is_compacted_beyond(frame.position);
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
            let Some(state) = stream.decoded_mut() else { return };
            state.version = frame.follows;
            if frame.position < state.tail {
                return;
            }
            state.tail = frame.position;
        }
        stream.take_suspicion();
        let Some(state) = stream.decoded_mut() else { return };
        if state.ends_with(&frame.record) {
            return self.end(id);
        }
        state.apply(&frame.record);
        if matches!(frame.record, Record::Truncated { .. } | Record::ForkReleased { .. }) {
            let kept = state.kept();
            stream.ranges.drop_before(kept);
        }
        stream.ranges.extend(range);
    }

    fn limit_decoded(&mut self) {
        if self.decoded.len() > MAX_DECODED
            && let Some(oldest) = self.decoded.pop_front()
            && let Some(stream) = self.streams.get_mut(&oldest)
        {
            stream.encode();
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
            if let Some(suspect) = stream.take_suspicion() {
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
