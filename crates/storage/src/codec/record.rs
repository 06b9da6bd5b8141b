//! Encoding of records without their messages. The messages follow unencoded, so that a read finds
//! them contiguous.

use std::num::NonZeroU64;

use bytes::Bytes;
use streamkeeper_protocol::header::{Producer, ProducerId, ProducerNote, StreamSeq};
use streamkeeper_protocol::stream::{
    Ancestor, Epochs, Expiry, Origin, Record, Retention, StreamConfig,
};
use streamkeeper_protocol::{Batch, ContentType, Lengths, MaxAge, Offset, StreamName, Ttl};

use super::{Malformed, Reader, Writer};

const CREATED: u8 = 1;
const APPENDED: u8 = 2;
const TOUCHED: u8 = 3;
const TRUNCATED: u8 = 4;
const FORK_ADDED: u8 = 5;
/// The release of a fork, or the start of a run. The form of the id tells them apart.
const RELEASE_OR_RUN: u8 = 6;
const SOFT_DELETED: u8 = 7;
const DELETED: u8 = 8;
/// [`APPENDED`], followed by the note of the producer.
const APPENDED_WITH_NOTE: u8 = 9;

/// Appends a record without its messages.
pub fn encode_record(buffer: &mut Vec<u8>, record: &Record) {
    let mut w = Writer(buffer);
    match record {
        Record::Created { id, config: c, origin, batch, closed, at } => {
            w.u8(CREATED);
            w.id(*id);
            config(&mut w, c);
            w.option(origin.as_deref(), self::origin);
            lengths(&mut w, batch.as_ref());
            w.bool(*closed);
            w.time(*at);
        }
        Record::Appended { batch, producer, note, seq, closes, at } => {
            w.u8(if note.is_some() { APPENDED_WITH_NOTE } else { APPENDED });
            lengths(&mut w, batch.as_ref());
            w.option(producer.as_ref(), self::producer);
            w.option(seq.as_ref(), |w, seq| w.bytes(seq.as_bytes()));
            w.bool(*closes);
            w.time(*at);
            if let Some(note) = note {
                w.bytes(note.as_str().as_bytes());
            }
        }
        Record::Touched { at } => {
            w.u8(TOUCHED);
            w.time(*at);
        }
        Record::Truncated { before, messages } => {
            w.u8(TRUNCATED);
            w.varint(*before);
            w.varint(*messages);
        }
        Record::ForkAdded { fork, keeps } => {
            w.u8(FORK_ADDED);
            w.id(*fork);
            w.varint(*keeps);
        }
        Record::ForkReleased { fork: id } | Record::RunStarted { point: id } => {
            w.u8(RELEASE_OR_RUN);
            w.id(*id);
        }
        Record::SoftDeleted => w.u8(SOFT_DELETED),
        Record::Deleted => w.u8(DELETED),
    }
}

/// Reads a record whose messages are the whole `payload`.
pub fn decode_record(r: &mut Reader<'_>, payload: Bytes) -> Result<Record, Malformed> {
    let record = match r.u8()? {
        CREATED => Record::Created {
            id: r.id()?,
            config: read_config(r)?,
            origin: r.option(read_origin)?.map(Box::new),
            batch: read_batch(r, payload)?,
            closed: r.bool()?,
            at: r.time()?,
        },
        kind @ (APPENDED | APPENDED_WITH_NOTE) => Record::Appended {
            batch: read_batch(r, payload)?,
            producer: r.option(read_producer)?,
            seq: r.option(read_seq)?,
            closes: r.bool()?,
            at: r.time()?,
            note: (kind == APPENDED_WITH_NOTE).then(|| read_note(r)).transpose()?,
        },
        TOUCHED => Record::Touched { at: r.time()? },
        TRUNCATED => Record::Truncated { before: r.varint()?, messages: r.varint()? },
        FORK_ADDED => Record::ForkAdded { fork: r.id()?, keeps: r.varint()? },
        RELEASE_OR_RUN => match r.id()? {
            point if Epochs::is_point(point) => Record::RunStarted { point },
            fork => Record::ForkReleased { fork },
        },
        SOFT_DELETED => Record::SoftDeleted,
        DELETED => Record::Deleted,
        _ => return Err(Malformed("an unknown kind of record")),
    };
    Ok(record)
}

/// Reads only the message lengths of a record, which is much cheaper than [`decode_record`]. The
/// messages have `size` bytes in total. The lengths are added to `lengths`, which is unusable after
/// an error.
pub fn decode_lengths(
    r: &mut Reader<'_>,
    size: usize,
    lengths: &mut Lengths,
) -> Result<(), Malformed> {
    let all = lengths.total() + size as u64;
    match r.u8()? {
        APPENDED | APPENDED_WITH_NOTE => {}
        CREATED => {
            r.id()?;
            read_config(r)?;
            r.option(read_origin)?;
        }
        TOUCHED..=DELETED => return Ok(()),
        _ => return Err(Malformed("an unknown kind of record")),
    }
    match r.count()? {
        1 => lengths.push(u32::try_from(size).map_err(|_| UNEVEN)?),
        count => r.lengths(count, lengths)?,
    }
    lengths.add_up_to(all).ok_or(UNEVEN)
}

/// Flag in the kind of expiry: a size limit ends the configuration. The first version of the format
/// had none.
const HAS_SIZE_LIMIT: u8 = 0x10;
/// Flag in the kind of expiry: the stream is a folded table.
pub(super) const FOLDED: u8 = 0x20;

pub(super) fn config(w: &mut Writer<'_>, config: &StreamConfig) {
    w.bytes(config.content_type.as_str().as_bytes());
    let flags = if config.size_limit.is_some() { HAS_SIZE_LIMIT } else { 0 };
    let flags = flags | if config.folded { FOLDED } else { 0 };
    match config.expiry {
        Expiry::Never => w.u8(flags),
        Expiry::Ttl(ttl) => {
            w.u8(flags | 1);
            w.varint(ttl.seconds());
        }
        Expiry::At(at) => {
            w.u8(flags | 2);
            w.time(at);
        }
    }
    let Retention { max_age, max_messages, max_bytes } = config.retention;
    // Zero means no limit, because a limit is never zero.
    w.varint(max_age.map_or(0, age));
    w.varint(max_messages.map_or(0, NonZeroU64::get));
    w.varint(max_bytes.map_or(0, NonZeroU64::get));
    if let Some(limit) = config.size_limit {
        w.varint(limit.get());
    }
}

pub(super) fn read_config(r: &mut Reader<'_>) -> Result<StreamConfig, Malformed> {
    let content_type = ContentType::parse(r.text()?);
    let content_type = content_type.map_err(|_| Malformed("not a content type"))?;
    let kind = r.u8()?;
    let expiry = match kind & !(HAS_SIZE_LIMIT | FOLDED) {
        0 => Expiry::Never,
        1 => Expiry::Ttl(Ttl::new(r.varint()?).map_err(|_| Malformed("not a TTL"))?),
        2 => Expiry::At(r.time()?),
        _ => return Err(Malformed("an unknown kind of expiry")),
    };
    let max_age = match r.varint()? {
        0 => None,
        age => Some(read_age(age).ok_or(Malformed("not an age"))?),
    };
    let max_messages = NonZeroU64::new(r.varint()?);
    let max_bytes = NonZeroU64::new(r.varint()?);
    let retention = Retention { max_age, max_messages, max_bytes };
    let size_limit = match kind & HAS_SIZE_LIMIT {
        0 => None,
        _ => Some(NonZeroU64::new(r.varint()?).ok_or(Malformed("not a limit"))?),
    };
    Ok(StreamConfig { content_type, expiry, retention, size_limit, folded: kind & FOLDED != 0 })
}

/// Flag for an age in milliseconds; no number of seconds reaches this bit. Whole seconds are
/// written as seconds, as in the first version of the format.
const MILLIS: u64 = 1 << 48;

fn age(age: MaxAge) -> u64 {
    match age.as_millis() {
        millis if millis % 1_000 == 0 => millis / 1_000,
        millis => MILLIS | millis,
    }
}

fn read_age(number: u64) -> Option<MaxAge> {
    let millis = match number & MILLIS {
        0 => number.checked_mul(1_000)?,
        _ => number & !MILLIS,
    };
    MaxAge::from_millis(millis).ok()
}

pub(super) fn origin(w: &mut Writer<'_>, origin: &Origin) {
    w.bytes(origin.source.as_str().as_bytes());
    w.id(origin.source_id);
    w.varint(origin.anchor.position());
    w.varint(origin.sub_offset);
    w.varint(origin.earliest);
    w.varint(origin.lineage.len() as u64);
    for ancestor in origin.lineage.iter() {
        w.id(ancestor.id);
        w.varint(ancestor.until);
    }
}

pub(super) fn read_origin(r: &mut Reader<'_>) -> Result<Origin, Malformed> {
    let source = read_name(r)?;
    let source_id = r.id()?;
    let anchor = Offset::new(r.varint()?);
    let sub_offset = r.varint()?;
    let earliest = r.varint()?;
    let count = r.count()?;
    let lineage = (0..count).map(|_| Ok(Ancestor { id: r.id()?, until: r.varint()? }));
    let lineage: Vec<Ancestor> = lineage.collect::<Result<_, Malformed>>()?;
    Ok(Origin { source, source_id, anchor, sub_offset, earliest, lineage: lineage.into() })
}

/// Reads a stream name from storage.
pub fn read_name(r: &mut Reader<'_>) -> Result<StreamName, Malformed> {
    StreamName::stored(r.text()?).map_err(|_| Malformed("not a stream name"))
}

pub(super) fn producer(w: &mut Writer<'_>, producer: &Producer) {
    w.bytes(producer.id.as_str().as_bytes());
    w.varint(producer.epoch);
    w.varint(producer.seq);
}

pub(super) fn read_producer(r: &mut Reader<'_>) -> Result<Producer, Malformed> {
    let id = ProducerId::parse(r.bytes()?).map_err(|_| Malformed("not a producer id"))?;
    Ok(Producer { id, epoch: r.varint()?, seq: r.varint()? })
}

pub(super) fn read_note(r: &mut Reader<'_>) -> Result<ProducerNote, Malformed> {
    ProducerNote::parse(r.bytes()?).map_err(|_| Malformed("not a note of a producer"))
}

pub(super) fn read_seq(r: &mut Reader<'_>) -> Result<StreamSeq, Malformed> {
    StreamSeq::parse(r.bytes()?).map_err(|_| Malformed("not a Stream-Seq"))
}

/// Writes the lengths of messages. 0: no messages; 1: one message, the whole payload; n: n lengths
/// follow.
fn lengths(w: &mut Writer<'_>, batch: Option<&Batch>) {
    match batch.map(Batch::packed_lengths) {
        None => w.varint(0),
        Some(None) => w.varint(1),
        Some(Some(lengths)) => {
            w.varint(lengths.count());
            w.0.extend_from_slice(lengths.packed());
        }
    }
}

const UNEVEN: Malformed = Malformed("the lengths of the messages do not match the payload");

fn read_batch(r: &mut Reader<'_>, payload: Bytes) -> Result<Option<Batch>, Malformed> {
    match r.count()? {
        0 => Ok(None),
        1 => Batch::one(payload).map(Some).ok_or(UNEVEN),
        count => {
            let mut lengths = Lengths::default();
            r.lengths(count, &mut lengths)?;
            Batch::many(payload, lengths).map(Some).ok_or(UNEVEN)
        }
    }
}
