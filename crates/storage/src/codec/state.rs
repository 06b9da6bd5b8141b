//! Encoded states: the form of an idle stream in memory, and of every stream in a compacted
//! segment.

use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::header::ProducerId;
use streamkeeper_protocol::stream::{
    Epochs, Mark, Marks, ProducerState, Producers, StreamId, StreamState,
};

use super::record::{FOLDED, config, origin, read_config, read_note, read_origin, read_seq};
use super::{Malformed, Reader, Writer};

/// The first format, without the times when producers were last seen.
const FORMAT_1: u8 = 1;
/// The format that is written.
const FORMAT: u8 = 2;
/// [`FORMAT`], followed by run points. Only streams that have any are written in it.
const RESTORED: u8 = 3;
/// Flag in the byte of the format: each producer ends with an optional note. Only streams that
/// have a note are written with it.
const WITH_NOTES: u8 = 0x20;
const CORRUPT: u8 = 0xda;

/// Whether this version reads states that begin with a byte.
fn is_known(format: u8) -> bool {
    format == FORMAT_1 || matches!(format & !WITH_NOTES, FORMAT | RESTORED)
}

/// Writes a state. The same state gives the same bytes.
pub fn encode_state(state: &StreamState) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(96);
    let mut w = Writer(&mut buffer);
    let points = state.epochs.points().count();
    let has_notes = state.producers.has_notes();
    let flags = if has_notes { WITH_NOTES } else { 0 };
    w.u8(flags | if points == 0 { FORMAT } else { RESTORED });
    // This comes first, so that it can be read without decoding the rest.
    w.bool(state.is_scheduled());
    w.id(state.id);
    w.varint(state.version);
    config(&mut w, &state.config);
    w.option(state.origin.as_deref(), origin);
    w.time(state.created_at);
    w.time(state.touched_at);
    w.varint(state.earliest);
    w.varint(state.tail);
    w.varint(state.messages);
    w.varint(state.dropped);
    w.time(state.appended_at);
    marks(&mut w, &state.marks);
    w.bool(state.closed);
    w.varint(state.producers.len() as u64);
    for (id, producer, last_seen) in state.producers.by_id() {
        w.bytes(id.as_str().as_bytes());
        w.varint(producer.epoch);
        w.varint(producer.last_seq);
        w.time(last_seen);
        if has_notes {
            w.option(state.producers.note(id), |w, note| w.bytes(note.as_str().as_bytes()));
        }
    }
    w.option(state.last_seq.as_ref(), |w, seq| w.bytes(seq.as_bytes()));
    w.varint(state.forks.len() as u64);
    for (fork, keeps) in &state.forks {
        w.id(*fork);
        w.varint(*keeps);
    }
    w.bool(state.soft_deleted);
    if points > 0 {
        w.varint(points as u64);
        state.epochs.points().for_each(|point| w.id(point));
    }
    buffer
}

/// Whether time alone can change the stream of an encoded state.
pub fn is_scheduled(bytes: &[u8]) -> bool {
    matches!(bytes, [format, 1, ..] if is_known(*format))
}

/// Whether the stream of an encoded state is a folded table, and is not marked as damaged.
pub fn is_folded(bytes: &[u8]) -> bool {
    let [format, _, rest @ ..] = bytes else { return false };
    let mut r = Reader(rest);
    let flags = r.id().and_then(|_| r.varint()).and_then(|_| r.bytes()).and_then(|_| r.u8());
    is_known(*format) && flags.is_ok_and(|flags| flags & FOLDED != 0)
}

/// The format of an encoded state, if it is one that this version does not read: a newer one wrote
/// it.
pub fn unknown_format(bytes: &[u8]) -> Option<u8> {
    bytes.first().copied().filter(|format| !is_known(*format) && *format != CORRUPT)
}

/// Marks an encoded state as damaged, so that it is not taken for the stream's current state. A
/// state that is already marked is returned unchanged.
pub fn mark_corrupt(reason: &str, state: &[u8]) -> Box<[u8]> {
    if state.first() == Some(&CORRUPT) {
        return state.into();
    }
    let mut buffer = Vec::with_capacity(state.len() + reason.len() + 4);
    let mut w = Writer(&mut buffer);
    w.u8(CORRUPT);
    w.bytes(reason.as_bytes());
    buffer.extend_from_slice(state);
    buffer.into_boxed_slice()
}

/// Splits an encoded state into the reason for its damage mark, if it has one, and the original
/// state.
pub fn unmark(bytes: &[u8]) -> Result<(Option<&str>, &[u8]), Malformed> {
    let Some((&CORRUPT, rest)) = bytes.split_first() else { return Ok((None, bytes)) };
    let mut r = Reader(rest);
    let reason = r.text()?;
    Ok((Some(reason), r.0))
}

/// An encoded state without the id, in two pieces; `None` if the id is not where it should be.
pub fn without_id(state: &[u8], id: StreamId) -> Option<([u8; 2], &[u8])> {
    let (begin, rest) = state.split_first_chunk::<2>()?;
    let rest = rest.strip_prefix(id.as_uuid().as_bytes())?;
    is_known(begin[0]).then_some((*begin, rest))
}

/// Restores a state that [`without_id`] has shortened, from its joined pieces.
pub fn with_id(shortened: &[u8], id: StreamId) -> Option<Vec<u8>> {
    let (begin, rest) = shortened.split_first_chunk::<2>()?;
    Some([&begin[..], id.as_uuid().as_bytes(), rest].concat())
}

/// Reads a state, which must be all of the bytes.
pub fn decode_state(bytes: &[u8]) -> Result<StreamState, Malformed> {
    let mut r = Reader(bytes);
    let format = r.u8()?;
    match format {
        _ if is_known(format) => drop(r.bool()?),
        CORRUPT => return Err(Malformed("a part of the stream is lost")),
        _ => return Err(Malformed("an unknown format of state")),
    }
    let id = r.id()?;
    let version = r.varint()?;
    let config = read_config(&mut r)?;
    let origin = r.option(read_origin)?;
    let created_at = r.time()?;
    let touched_at = r.time()?;
    // No producer was active after the last use of the stream.
    let seen = (format == FORMAT_1).then_some(touched_at);
    let mut state = StreamState {
        id,
        version,
        config,
        origin: origin.map(Box::new),
        epochs: Epochs::of(id),
        created_at,
        touched_at,
        earliest: r.varint()?,
        tail: r.varint()?,
        messages: r.varint()?,
        dropped: r.varint()?,
        appended_at: r.time()?,
        marks: read_marks(&mut r)?,
        closed: r.bool()?,
        producers: read_producers(&mut r, format, seen)?,
        last_seq: r.option(read_seq)?,
        forks: {
            let count = r.count()?;
            (0..count).map(|_| Ok((r.id()?, r.varint()?))).collect::<Result<_, Malformed>>()?
        },
        soft_deleted: r.bool()?,
    };
    let points = if format & !WITH_NOTES == RESTORED { r.count()? } else { 0 };
    let points: Vec<StreamId> = (0..points).map(|_| r.id()).collect::<Result<_, _>>()?;
    state.restore_epochs(&points).ok_or(Malformed("not a run point"))?;
    r.finish()?;
    Ok(state)
}

/// The positions that divide the messages of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Extent {
    /// See [`StreamState::kept`].
    pub kept: u64,
    /// See [`StreamState::own_start`].
    pub own_start: u64,
    /// The position from which the stream itself can be read: its tail if it is deleted.
    pub readable_from: u64,
    /// The position after the last message.
    pub tail: u64,
}

impl Extent {
    /// The extent of a state.
    pub fn of(state: &StreamState) -> Self {
        Self {
            kept: state.kept(),
            own_start: state.own_start(),
            readable_from: if state.soft_deleted { state.tail } else { state.earliest },
            tail: state.tail,
        }
    }

    /// The extent of an encoded state. Takes much less time than decoding the state of a stream
    /// with very many producers.
    pub fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut r = Reader(bytes);
        let Head { format, own_start, earliest } = read_head(&mut r)?;
        let tail = skip_to_producers(&mut r)?;
        skip_producers(&mut r, format)?;
        r.option(Reader::bytes)?;
        let mut kept = earliest;
        for _ in 0..r.count()? {
            r.id()?;
            kept = kept.min(r.varint()?);
        }
        let readable_from = if r.bool()? { tail } else { earliest };
        Ok(Self { kept, own_start, readable_from, tail })
    }
}

/// The earliest position of an encoded state.
pub fn earliest(bytes: &[u8]) -> Result<u64, Malformed> {
    read_head(&mut Reader(bytes)).map(|head| head.earliest)
}

/// The position that is [kept](StreamState::kept) and the tail of an encoded state.
pub fn bounds(bytes: &[u8]) -> Result<(u64, u64), Malformed> {
    Extent::read(bytes).map(|extent| (extent.kept, extent.tail))
}

/// An encoded state as if the stream had no producers. Fails for a state that is marked as damaged.
pub fn without_producers(bytes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut r = Reader(bytes);
    let format = read_head(&mut r)?.format;
    skip_to_producers(&mut r)?;
    let before = &bytes[..bytes.len() - r.0.len()];
    skip_producers(&mut r, format)?;
    Ok([before, &[0], r.0].concat())
}

/// Reads from the tail up to the producers. Returns the tail.
fn skip_to_producers(r: &mut Reader<'_>) -> Result<u64, Malformed> {
    let tail = r.varint()?;
    r.varint()?;
    r.varint()?;
    r.time()?;
    read_marks(r)?;
    r.bool()?;
    Ok(tail)
}

fn skip_producers(r: &mut Reader<'_>, format: u8) -> Result<(), Malformed> {
    for _ in 0..r.count()? {
        r.bytes()?;
        r.varint()?;
        r.varint()?;
        if format != FORMAT_1 {
            r.time()?;
        }
        if format & WITH_NOTES != 0 {
            r.option(Reader::bytes)?;
        }
    }
    Ok(())
}

/// Facts from the beginning of an encoded state.
struct Head {
    format: u8,
    own_start: u64,
    earliest: u64,
}

/// Reads a state up to its earliest position.
fn read_head(r: &mut Reader<'_>) -> Result<Head, Malformed> {
    let format = r.u8()?;
    if !is_known(format) {
        return Err(Malformed("not a state of this format"));
    }
    r.bool()?;
    r.id()?;
    r.varint()?;
    read_config(r)?;
    let own_start = r.option(read_origin)?.map_or(0, |origin| origin.point());
    r.time()?;
    r.time()?;
    Ok(Head { format, own_start, earliest: r.varint()? })
}

fn marks(w: &mut Writer<'_>, marks: &Marks) {
    w.varint(marks.marks.len() as u64);
    for mark in &marks.marks {
        w.varint(mark.position);
        w.varint(mark.messages);
        w.time(mark.at);
    }
    w.time(marks.since);
}

fn read_marks(r: &mut Reader<'_>) -> Result<Marks, Malformed> {
    let count = r.count()?;
    let mark = |r: &mut Reader<'_>| {
        Ok(Mark { position: r.varint()?, messages: r.varint()?, at: r.time()? })
    };
    let marks = (0..count).map(|_| mark(r)).collect::<Result<_, Malformed>>()?;
    Ok(Marks { marks, since: r.time()? })
}

/// Reads the producers. `seen` is the time when all of them were last seen, if the format does not
/// contain it.
fn read_producers(
    r: &mut Reader<'_>,
    format: u8,
    seen: Option<Timestamp>,
) -> Result<Producers, Malformed> {
    let count = r.count()?;
    let mut producers = Producers::default();
    for _ in 0..count {
        let id = ProducerId::parse(r.bytes()?).map_err(|_| Malformed("not a producer id"))?;
        let state = ProducerState { epoch: r.varint()?, last_seq: r.varint()? };
        let last_seen = seen.map_or_else(|| r.time(), Ok)?;
        let note = if format & WITH_NOTES == 0 { None } else { r.option(read_note)? };
        if !producers.restore_with_note(id, state, last_seen, note) {
            return Err(Malformed("a producer is there twice"));
        }
    }
    Ok(producers)
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use streamkeeper_protocol::header::Producer;
    use streamkeeper_protocol::stream::{Expiry, Record, Retention, StreamConfig};
    use streamkeeper_protocol::{Batch, MaxAge, ProducerNote};
    use uuid::Uuid;

    use super::*;

    fn state() -> StreamState {
        let retention =
            Retention { max_age: MaxAge::from_millis(9_000).ok(), ..Default::default() };
        let mut state = None;
        let at = Timestamp::from_millis;
        StreamState::fold(
            &mut state,
            &Record::Created {
                id: StreamId::new(Uuid::from_u128(7)),
                config: StreamConfig { retention, ..StreamConfig::default() },
                origin: None,
                batch: Batch::one("abc".into()),
                closed: false,
                at: at(1_000),
            },
        );
        for (id, seen) in [("b", 2_000), ("a", 3_000)] {
            let id = ProducerId::parse(id.as_bytes()).unwrap();
            let producer = Some(Producer { id, epoch: 1, seq: 0 });
            let batch = Batch::one("x".into());
            let seq = None;
            let closes = false;
            let record =
                Record::Appended { batch, producer, note: None, seq, closes, at: at(seen) };
            StreamState::fold(&mut state, &record);
        }
        state.unwrap()
    }

    /// The state above as format 1 encodes it: no producer times, sorted by id.
    const FIRST: &[u8] = b"\x01\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07\x03\
        \x18application/octet-stream\0\x09\0\0\0\xd0\x0f\xf0\x2e\0\x05\x03\0\xf0\x2e\
        \x02\x03\x01\xd0\x0f\x04\x02\xa0\x1f\xf0\x2e\0\
        \x02\x01a\x01\0\x01b\x01\0\0\0\0";

    #[test]
    fn states_of_the_first_format_are_read() {
        let read = decode_state(FIRST).unwrap();
        let read_kept = read.kept();
        let expected = state();
        let seen: Vec<_> =
            read.producers.iter().map(|(id, p, at)| (id.as_str(), p.epoch, at)).collect();
        let touched = Timestamp::from_millis(3_000);
        assert_eq!(seen, [("a", 1, touched), ("b", 1, touched)]);
        assert_eq!(StreamState { producers: expected.producers.clone(), ..read }, expected);
        assert!(is_scheduled(FIRST));
        assert_eq!(earliest(FIRST), Ok(0));
        assert_eq!(bounds(FIRST), Ok((read_kept, 5)));
        let (begin, rest) = without_id(FIRST, expected.id).unwrap();
        let shortened = [&begin[..], rest].concat();
        assert_eq!(with_id(&shortened, expected.id).as_deref(), Some(FIRST));
    }

    #[test]
    fn a_state_without_its_producers_is_otherwise_the_same() {
        for bytes in [FIRST, &encode_state(&state())] {
            let expected =
                StreamState { producers: Producers::default(), ..decode_state(bytes).unwrap() };
            let rest = without_producers(bytes).unwrap();
            assert_eq!(decode_state(&rest), Ok(expected));
        }
        assert!(without_producers(&mark_corrupt("bit rot", FIRST)).is_err());
    }

    #[test]
    fn notes_are_kept_and_can_be_skipped() {
        let mut state = state();
        let plain = encode_state(&state);
        let id = ProducerId::parse(b"a").unwrap();
        state.apply(&Record::Appended {
            batch: None,
            producer: Some(Producer { id, epoch: 2, seq: 9 }),
            note: ProducerNote::parse(b"17").ok(),
            seq: None,
            closes: false,
            at: Timestamp::from_millis(4_000),
        });
        let noted = encode_state(&state);
        assert_eq!((plain[0], noted[0]), (0x02, 0x22));
        assert!(is_scheduled(&noted) && unknown_format(&noted).is_none());
        assert_eq!(Extent::read(&noted), Ok(Extent::of(&state)));
        let outline = StreamState { producers: Producers::default(), ..state.clone() };
        assert_eq!(decode_state(&without_producers(&noted).unwrap()), Ok(outline));
        assert_eq!(decode_state(&noted), Ok(state));
    }

    #[test]
    fn ages_below_a_second_are_kept() {
        for millis in [1, 999, 1_000, 1_001, 3_155_760_000_000] {
            let mut state = state();
            state.config.retention.max_age = MaxAge::from_millis(millis).ok();
            assert_eq!(decode_state(&encode_state(&state)), Ok(state));
        }
    }

    #[test]
    fn a_limit_of_the_size_is_kept_and_takes_no_room_where_there_is_none() {
        let plain = state();
        let expiries = [Expiry::Never, Expiry::At(Timestamp::from_millis(-1))];
        for (expiry, limit) in
            expiries.into_iter().flat_map(|expiry| [(expiry, 1), (expiry, u64::MAX)])
        {
            let mut state = plain.clone();
            (state.config.expiry, state.config.size_limit) = (expiry, NonZeroU64::new(limit));
            assert_eq!(decode_state(&encode_state(&state)), Ok(state));
        }
        assert_eq!(encode_state(&plain)[19..45], *b"\x18application/octet-stream\0");
    }
}
