//! Append and close (sections 5.2 and 5.3), including idempotent producers (5.2.1).

use super::claim::{ClaimDecision, decide_claim};
use super::size_limit::check_size;
use super::{MAX_PRODUCERS, ProducerState, Record, SizeLimitReached, StreamId, StreamState};
use crate::header::MAX_PRODUCER_NUMBER;
use crate::offset::MAX_POSITION;
use crate::{
    Batch, ContentType, IfMatch, Offset, Producer, ProducerId, ProducerNote, StreamSeq, Timestamp,
};

/// A request to append messages, to close the stream, or both at once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Append {
    /// The type of the messages; required if there are any.
    pub content_type: Option<ContentType>,
    /// The messages; `None` for a request that only closes the stream.
    pub batch: Option<Batch>,
    /// Our extension: the expected tail of the stream. Cannot be combined with a producer,
    /// but with a key.
    pub if_match: Option<IfMatch>,
    /// The idempotent producer, which may stand for an [idempotency key](crate::IdempotencyKey).
    pub producer: Option<Producer>,
    /// Our extension: the text to store with the producer. An append with messages and without a
    /// note removes the producer's note.
    pub note: Option<ProducerNote>,
    /// Our extension: whether the request is a [claim](ClaimDecision) of the producer.
    pub claim: bool,
    /// The writer's sequence number, scoped to the stream.
    pub seq: Option<StreamSeq>,
    /// Whether to close the stream in the same atomic step.
    pub close: bool,
}

/// The decision on an accepted append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppendDecision {
    /// Write this record.
    Write(Record),
    /// The producer sent this append before; nothing to write.
    Duplicate {
        /// The stored state of the producer.
        producer: ProducerState,
    },
    /// An earlier append had this idempotency key; nothing to write.
    RepeatedKey,
    /// A request that only closes a stream, which is closed already; nothing to write.
    AlreadyClosed,
    /// The request is a claim.
    Claim(ClaimDecision),
}

/// The reason for rejecting an append.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AppendRejection {
    /// There is no such stream.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream was deleted and is kept for its forks.
    #[error("the stream was deleted")]
    Gone,
    /// The request has no messages and does not close the stream.
    #[error("the body is empty, and the request does not close the stream")]
    Empty,
    /// The request has a note, but no producer.
    #[error("Producer-Note needs Producer-Id, Producer-Epoch and Producer-Seq")]
    NoteWithoutProducer,
    /// A claim has no producer, or asks for more than an epoch.
    #[error(
        "a claim needs Producer-Id, Producer-Epoch and Producer-Seq, and takes no body, Stream-Closed, If-Match or \
         Stream-Seq"
    )]
    InvalidClaim,
    /// A request with an idempotency key has no messages, or uses the key's id as a producer.
    #[error(
        "an append with Idempotency-Key needs a body, and takes no Producer-* header. Producer ids of the form \
         sk-key-HASH are reserved for such keys. Nothing was written"
    )]
    MisusedKey,
    /// The request has messages but no content type.
    #[error("an append needs a Content-Type")]
    MissingContentType,
    /// The stream is closed permanently.
    #[error("the stream is closed")]
    Closed {
        /// The tail of the stream.
        next_offset: Offset,
    },
    /// The content type of the messages differs from the stream's.
    #[error("the stream holds {expected}, not {received}")]
    ContentTypeMismatch {
        /// The stream's type.
        expected: ContentType,
        /// The request's type.
        received: ContentType,
    },
    /// `If-Match` together with a producer: it would be unclear which of the two decides about a
    /// retry.
    #[error("If-Match cannot be combined with a producer")]
    IfMatchWithProducer,
    /// The stream's tail differs from `If-Match`.
    #[error("the stream ends at {next_offset}, which If-Match does not name")]
    TailMismatch {
        /// The incarnation of the stream.
        id: StreamId,
        /// The tail of the stream.
        next_offset: Offset,
    },
    /// `Stream-Seq` did not increase. Clients recognise the words "sequence conflict".
    #[error("sequence conflict: Stream-Seq must be greater than the last one")]
    SeqRegression,
    /// A later epoch of the producer has taken over, or a temporary producer needs a new epoch.
    #[error("the producer's epoch is stale; {current} is in force")]
    StaleEpoch {
        /// The current epoch.
        current: u64,
    },
    /// A new epoch must start with sequence number zero.
    #[error(
        "the stream does not know this epoch of the producer, and an epoch begins with sequence number 0. Nothing was \
         written. Start the producer again, with a later epoch"
    )]
    EpochNotAtZero,
    /// An earlier batch of the producer is missing.
    #[error("expected the producer's sequence number {expected}, received {received}")]
    SequenceGap {
        /// The next sequence number.
        expected: u64,
        /// The request's sequence number.
        received: u64,
    },
    /// The stream has [`MAX_PRODUCERS`] producers, and this one is new.
    #[error(
        "the stream is full: it has {MAX_PRODUCERS} producers and takes no new one. Nothing was written. Use a \
         producer that it knows, with a later epoch, or another stream"
    )]
    TooManyProducers,
    /// The stream has reached the last offset that has a token.
    #[error("the stream is full: its offsets have ended. Nothing was written. Use another stream")]
    OffsetsExhausted,
    /// The stream has no space for the messages until retention has dropped others.
    #[error(transparent)]
    SizeLimit(#[from] SizeLimitReached),
}

pub(super) enum ProducerCheck {
    Fresh,
    Duplicate(ProducerState),
}

/// Decides an append.
///
/// Precedence: repeated keys, duplicates and stale epochs of producers, then closure, then the
/// producer's sequence, then the content type, then `If-Match`, then `Stream-Seq` (section 5.2,
/// error precedence).
pub fn decide_append(
    state: Option<&StreamState>,
    append: Append,
    now: Timestamp,
) -> Result<AppendDecision, AppendRejection> {
    decide_unexpired_append(state.filter(|s| s.soft_deleted || !s.is_expired(now)), append, now)
}

/// Decides an append like [`decide_append`], but ignores the stream's expiry.
#[doc(hidden)]
pub fn decide_unexpired_append(
    state: Option<&StreamState>,
    append: Append,
    now: Timestamp,
) -> Result<AppendDecision, AppendRejection> {
    let key = key_of(&append)?;
    let state = state.ok_or(AppendRejection::NotFound)?;
    if state.soft_deleted {
        return Err(AppendRejection::Gone);
    }
    if key.is_some_and(|key| state.producers.get(key).is_some()) {
        return Ok(AppendDecision::RepeatedKey);
    }
    let has_key = key.is_some();
    if append.claim {
        return decide_claim(state, append, now).map(AppendDecision::Claim);
    }
    if append.note.is_some() && append.producer.is_none() {
        return Err(AppendRejection::NoteWithoutProducer);
    }
    if append.batch.is_none() && !append.close && append.note.is_none() {
        return Err(AppendRejection::Empty);
    }
    let producer = match (&append.producer, &append.if_match) {
        (Some(producer), None) if !has_key => check_producer(state, producer, now),
        // A key is new here, and a producer with `If-Match` is rejected below.
        _ => Ok(ProducerCheck::Fresh),
    };
    match producer {
        Ok(ProducerCheck::Duplicate(producer)) => {
            return Ok(AppendDecision::Duplicate { producer });
        }
        Err(stale @ AppendRejection::StaleEpoch { .. }) => return Err(stale),
        _ => {}
    }
    if state.closed {
        let close_only = append.close && append.batch.is_none() && append.producer.is_none();
        return if close_only {
            Ok(AppendDecision::AlreadyClosed)
        } else {
            Err(AppendRejection::Closed { next_offset: state.next_offset() })
        };
    }
    producer?;
    check_content_type(state, &append)?;
    check_if_match(state, &append)?;
    check_seq(state, &append)?;
    check_room(state, &append)?;
    check_size(state.config.size_limit, state.stored_bytes(), append.batch.as_ref())?;
    let Append { batch, mut producer, mut note, seq, close: closes, .. } = append;
    if has_key && let Some(key) = &mut producer {
        // The stream forgets its keys in the order of this number.
        key.seq = state.tail.min(MAX_PRODUCER_NUMBER);
    }
    if let (Some(producer), None, None) = (&producer, &batch, &note) {
        // The note still describes all messages of the producer.
        note = state.producers.note(&producer.id).cloned();
    }
    Ok(AppendDecision::Write(Record::Appended { batch, producer, note, seq, closes, at: now }))
}

/// The id that stands for the idempotency key of an append, if it has one.
fn key_of(append: &Append) -> Result<Option<&ProducerId>, AppendRejection> {
    let Some(key) = append.producer.as_ref().filter(|producer| producer.id.is_key()) else {
        return Ok(None);
    };
    let acts_as_producer = key.epoch != 0 || key.seq != 0 || append.claim || append.note.is_some();
    if acts_as_producer || append.batch.is_none() {
        return Err(AppendRejection::MisusedKey);
    }
    Ok(Some(&key.id))
}

pub(super) fn check_producer(
    state: &StreamState,
    producer: &Producer,
    now: Timestamp,
) -> Result<ProducerCheck, AppendRejection> {
    // Rejected for any sequence number: after a gap error, a client would send the append again.
    if state.producers.would_exceed_limit(producer) {
        return Err(AppendRejection::TooManyProducers);
    }
    let received = producer.seq;
    let Some(known) = state.producers.get(&producer.id) else {
        if let Some(current) = state.producers.epoch_to_exceed(producer, now) {
            return Err(AppendRejection::StaleEpoch { current });
        }
        return match received {
            0 => Ok(ProducerCheck::Fresh),
            _ => Err(AppendRejection::SequenceGap { expected: 0, received }),
        };
    };
    let is_too_high =
        producer.epoch > known.epoch && state.producers.is_too_far_ahead(producer, now);
    if producer.epoch < known.epoch || is_too_high {
        return Err(AppendRejection::StaleEpoch { current: known.epoch });
    }
    if producer.epoch > known.epoch {
        return match received {
            0 => Ok(ProducerCheck::Fresh),
            _ => Err(AppendRejection::EpochNotAtZero),
        };
    }
    let expected = known.last_seq + 1;
    if received < expected {
        Ok(ProducerCheck::Duplicate(known))
    } else if received == expected {
        Ok(ProducerCheck::Fresh)
    } else {
        Err(AppendRejection::SequenceGap { expected, received })
    }
}

fn check_content_type(state: &StreamState, append: &Append) -> Result<(), AppendRejection> {
    if append.batch.is_none() {
        return Ok(());
    }
    let received = append.content_type.as_ref().ok_or(AppendRejection::MissingContentType)?;
    if state.config.content_type.takes(received) {
        return Ok(());
    }
    Err(AppendRejection::ContentTypeMismatch {
        expected: state.config.content_type.clone(),
        received: received.clone(),
    })
}

fn check_if_match(state: &StreamState, append: &Append) -> Result<(), AppendRejection> {
    let Some(if_match) = &append.if_match else { return Ok(()) };
    if append.producer.as_ref().is_some_and(|producer| !producer.id.is_key()) {
        return Err(AppendRejection::IfMatchWithProducer);
    }
    let next_offset = state.next_offset();
    if if_match.matches(state.id, next_offset) {
        Ok(())
    } else {
        Err(AppendRejection::TailMismatch { id: state.id, next_offset })
    }
}

fn check_seq(state: &StreamState, append: &Append) -> Result<(), AppendRejection> {
    match (&state.last_seq, &append.seq) {
        (Some(last), Some(seq)) if seq <= last => Err(AppendRejection::SeqRegression),
        _ => Ok(()),
    }
}

fn check_room(state: &StreamState, append: &Append) -> Result<(), AppendRejection> {
    let size = append.batch.as_ref().map_or(0, Batch::size);
    match state.tail.checked_add(size) {
        Some(tail) if tail < MAX_POSITION => Ok(()),
        _ => Err(AppendRejection::OffsetsExhausted),
    }
}
