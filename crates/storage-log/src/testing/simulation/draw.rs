//! Draws random commits: mostly valid ones, as actors send them, sometimes invalid ones.

use bytes::Bytes;
use std::num::NonZeroU64;
use streamkeeper_protocol::stream::{
    Ancestor, Expiry, Fork, Origin, Record, Retention, StreamConfig, StreamId, StreamState,
    decide_fork,
};
use streamkeeper_protocol::{
    Batch, Offset, Producer, ProducerNote, StreamName, StreamSeq, Timestamp, Ttl,
};
use streamkeeper_storage::Entry;
use uuid::Uuid;

use super::chance::Chance;
use super::model::States;
use crate::files::frame::{self, RecordFrame};

const NAMES: [&str; 8] = ["a", "a/b", "b", "c", "d", "e/1", "e/2", "z"];

/// Draws the commits of one batch. Each one follows those before it.
pub(super) fn batch(chance: &mut Chance, states: &States) -> Vec<Entry> {
    let mut ahead = states.clone();
    let count = if chance.one_in(3) { 1 } else { chance.between(1, 20) };
    let only = chance.one_in(3).then(|| chance.pick(&NAMES));
    let draw = |_| {
        let name = only.unwrap_or_else(|| chance.pick(&NAMES));
        let entries = chance.one_in(2).then(|| fork(chance, &ahead, name)).flatten();
        let entries = entries.unwrap_or_else(|| vec![entry(chance, &ahead, name)]);
        // Refused commits change nothing.
        entries.iter().for_each(|entry| drop(ahead.apply(entry)));
        entries
    };
    (0..count).flat_map(draw).collect()
}

/// Draws the two commits of a fork as the server writes them; `None` if the name is taken, or the
/// source cannot be forked.
fn fork(chance: &mut Chance, ahead: &States, text: &str) -> Option<Vec<Entry>> {
    let name = name(text);
    let sources: Vec<(&StreamName, &StreamState)> = ahead.live.iter().collect();
    if sources.is_empty() || ahead.live.contains_key(&name) {
        return None;
    }
    let (source, state) = chance.pick(&sources);
    let id = StreamId::new(Uuid::from_u128(chance.id()));
    forked(source, state, name, id, chance.between(state.earliest, state.tail))
}

/// Creates the two commits that fork a source at a position; `None` if it cannot be forked there.
pub(super) fn forked(
    source: &StreamName,
    state: &StreamState,
    name: StreamName,
    id: StreamId,
    point: u64,
) -> Option<Vec<Entry>> {
    let request = Fork {
        id,
        source: source.clone(),
        source_id: state.id,
        content_type: None,
        anchor: Some(state.epochs.offset(point)),
        sub_offset: 0,
        sub_bytes: 0,
    };
    let grant = decide_fork(Some(state), &request, Timestamp::from_millis(0)).ok()?;
    Some(vec![
        Entry { name: source.clone(), id: state.id, follows: state.version, record: grant.record },
        Entry { name, id, follows: 0, record: created(id, Some(grant.origin), None) },
    ])
}

/// Creates a commit that appends a message to a stream in its current state.
pub(super) fn append(name: &StreamName, state: &StreamState, message: Bytes) -> Entry {
    let record = appended(Batch::one(message), None);
    Entry { name: name.clone(), id: state.id, follows: state.version, record }
}

pub(super) fn appended(batch: Option<Batch>, producer: Option<Producer>) -> Record {
    let at = Timestamp::from_millis(2);
    Record::Appended { batch, producer, note: None, seq: None, closes: false, at }
}

pub(super) fn created(id: StreamId, origin: Option<Origin>, batch: Option<Batch>) -> Record {
    let config = StreamConfig::default();
    let origin = origin.map(Box::new);
    Record::Created { id, config, origin, batch, closed: false, at: Timestamp::from_millis(1) }
}

pub(super) fn name(text: &str) -> StreamName {
    StreamName::new(text).expect("a name")
}

fn entry(chance: &mut Chance, ahead: &States, text: &str) -> Entry {
    let name = name(text);
    let new = StreamId::new(Uuid::from_u128(chance.id()));
    let Some(state) = ahead.live.get(&name) else {
        if chance.one_in(8) {
            // The stream does not exist.
            let follows = chance.below(3);
            return Entry { name, id: new, follows, record: appended(some(chance, ahead), None) };
        }
        return Entry { name, id: new, follows: 0, record: creation(chance, ahead, new) };
    };
    let entry = |record| Entry { name: name.clone(), id: state.id, follows: state.version, record };
    // Sources are often trimmed or deleted, so that their forks leave messages unread.
    if !state.forks.is_empty() && chance.one_in(4) {
        let trim = Record::Truncated { before: state.tail, messages: state.messages };
        return entry(if chance.one_in(4) { Record::SoftDeleted } else { trim });
    }
    match chance.below(40) {
        // The name, the id or the version is invalid: the first two are taken, the third never
        // existed.
        0 => Entry { name, id: new, follows: 0, record: creation(chance, ahead, new) },
        1 => Entry { follows: 0, ..entry(created(state.id, None, None)) },
        2 => Entry { follows: chance.below(state.version), ..entry(append_record(chance, ahead)) },
        3 => Entry { follows: state.version + 1, ..entry(append_record(chance, ahead)) },
        4 | 5 => entry(Record::Touched { at: time(chance) }),
        6 | 7 => entry(Record::Truncated {
            before: chance.below(state.tail + 9),
            messages: chance.below(state.messages + 1),
        }),
        8 | 9 => entry(Record::ForkAdded { fork: new, keeps: state.earliest }),
        10 => entry(Record::ForkReleased { fork: new }),
        11 => entry(Record::SoftDeleted),
        12 | 13 => entry(Record::Deleted),
        14..=18 if !state.forks.is_empty() => {
            let forks: Vec<StreamId> = state.forks.keys().copied().collect();
            entry(Record::ForkReleased { fork: chance.pick(&forks) })
        }
        _ => entry(append_record(chance, ahead)),
    }
}

fn creation(chance: &mut Chance, ahead: &States, id: StreamId) -> Record {
    let origin = chance.one_in(4).then(|| origin(chance, ahead)).flatten();
    let batch = chance.one_in(2).then(|| some(chance, ahead)).flatten();
    let config =
        StreamConfig { expiry: expiry(chance), retention: retention(chance), ..Default::default() };
    let closed = chance.one_in(16);
    let origin = origin.map(Box::new);
    Record::Created { id, config, origin, batch, closed, at: time(chance) }
}

fn retention(chance: &mut Chance) -> Retention {
    let limit = |most| NonZeroU64::new(most);
    match chance.below(8) {
        0 => Retention { max_messages: limit(1 + chance.below(9)), ..Default::default() },
        1 => Retention { max_bytes: limit(1 + chance.below(999)), ..Default::default() },
        _ => Retention::default(),
    }
}

fn origin(chance: &mut Chance, ahead: &States) -> Option<Origin> {
    let sources: Vec<(&StreamName, &StreamState)> = ahead.live.iter().collect();
    let (source, state) = (!sources.is_empty()).then(|| chance.pick(&sources))?;
    let until = chance.below(state.tail + 1);
    let source = source.clone();
    let source_id = state.id;
    let anchor = Offset::new(until);
    let lineage = [Ancestor { id: source_id, until }].into();
    Some(Origin { source, source_id, anchor, sub_offset: 0, earliest: 0, lineage })
}

fn append_record(chance: &mut Chance, ahead: &States) -> Record {
    let closes = chance.one_in(30);
    let batch = if closes && chance.one_in(2) { None } else { some(chance, ahead) };
    let producer = chance.one_in(4).then(|| producer(chance)).flatten();
    let seq = chance.one_in(6).then(|| format!("s{}", chance.below(1000)));
    let seq = seq.and_then(|text| StreamSeq::parse(text.as_bytes()).ok());
    let noted = producer.as_ref().filter(|producer| producer.seq % 2 == 0);
    let note = noted.and_then(|it| ProducerNote::parse(it.epoch.to_string().as_bytes()).ok());
    Record::Appended { batch, producer, note, seq, closes, at: time(chance) }
}

/// Draws messages: mostly one small one, sometimes several, a large one, or one that looks like a
/// part of the log.
fn some(chance: &mut Chance, ahead: &States) -> Option<Batch> {
    match chance.below(60) {
        0 => Batch::one(large(chance)),
        1..=6 => {
            let size = chance.between(400, 3000);
            Batch::one(chance.bytes(size))
        }
        7..=14 => {
            let lengths: Vec<u32> =
                (0..chance.between(2, 9)).map(|_| chance.between(1, 90) as u32).collect();
            let payload = chance.bytes(lengths.iter().map(|length| u64::from(*length)).sum());
            Batch::many(payload, lengths)
        }
        15..=17 => Batch::one(hostile(chance, ahead)),
        _ => {
            let size = chance.between(1, 120);
            Batch::one(chance.bytes(size))
        }
    }
}

fn large(chance: &mut Chance) -> Bytes {
    let size = if chance.one_in(8) { 200_000 } else { 40_000 };
    let size = chance.between(8_000, size);
    chance.bytes(size)
}

/// A message that consists of frames: a mark that declares everything durable, and forged records.
fn hostile(chance: &mut Chance, ahead: &States) -> Bytes {
    let filler = chance.below(700);
    let mut bytes = chance.bytes(filler).to_vec();
    let mut forge = |encode: &dyn Fn(&mut Vec<u8>)| {
        let at = bytes.len();
        encode(&mut bytes);
        frame::seal(&mut bytes[at..], frame::NO_SALT);
    };
    forge(&|bytes| frame::encode_mark(bytes, 1 << 40));
    let forged = Batch::one(Bytes::from_static(b"forged"));
    for state in ahead.live.values() {
        let record = appended(forged.clone(), None);
        let id = state.id;
        let follows = state.version;
        let position = state.tail;
        let frame = RecordFrame { id, follows, position, name: None, record };
        forge(&|bytes| frame::encode_record(bytes, &frame));
    }
    let id = StreamId::new(Uuid::from_u128(chance.id()));
    let record = created(id, None, forged);
    let name = Some(name("forged"));
    let frame = RecordFrame { id, follows: 0, position: 0, name, record };
    forge(&|bytes| frame::encode_record(bytes, &frame));
    bytes.into()
}

fn producer(chance: &mut Chance) -> Option<Producer> {
    let id = format!("p{}", chance.below(3));
    let epoch = chance.below(5).to_string();
    let seq = chance.below(1000).to_string();
    Producer::parse(Some(id.as_bytes()), Some(epoch.as_bytes()), Some(seq.as_bytes())).ok()?
}

fn expiry(chance: &mut Chance) -> Expiry {
    match chance.below(4) {
        0 => Ttl::new(chance.below(99)).map_or(Expiry::Never, Expiry::Ttl),
        1 => Expiry::At(time(chance)),
        _ => Expiry::Never,
    }
}

fn time(chance: &mut Chance) -> Timestamp {
    Timestamp::from_millis(chance.below(1 << 40) as i64)
}
