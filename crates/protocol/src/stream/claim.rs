//! The claim, an extension: starts the next epoch of a producer without data, and returns the
//! producer's note.
//!
//! A request that arrives for the first time may still be late, so one request cannot decide which
//! of two writers is the newer. A claim therefore has two steps, like the handshake of TCP:
//!
//! 1. The writer *asks*, with [`ASKING_EPOCH`]. The stream offers an epoch and stores nothing. A
//!    later request gets a higher offer.
//! 2. The writer *takes* that epoch, with a random sequence number. A late request has a stale
//!    epoch. The number distinguishes a repeat from a rival that has received the same offer.
//!
//! The writer's first append follows that number. So it fails if a restore has lost the claim.

use super::append::{ProducerCheck, check_producer};
use super::{Append, AppendRejection, ProducerState, Record, StreamState};
use crate::{Producer, ProducerNote, Timestamp};

/// The epoch with which a claim asks for an offer. No offer is zero.
pub const ASKING_EPOCH: u64 = 0;

/// The decision on an accepted claim.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClaimDecision {
    /// The record to write, if the claim takes a new epoch.
    pub record: Option<Record>,
    /// The epoch that is offered or taken. `None` if the stream is closed.
    pub producer: Option<ProducerState>,
    /// The note of the producer, or that of the claim if the stream does not know the producer.
    pub note: Option<ProducerNote>,
}

pub(super) fn decide_claim(
    state: &StreamState,
    claim: Append,
    now: Timestamp,
) -> Result<ClaimDecision, AppendRejection> {
    let Append {
        producer: Some(producer),
        note: first_note,
        batch: None,
        if_match: None,
        seq: None,
        close: false,
        ..
    } = claim
    else {
        return Err(AppendRejection::InvalidClaim);
    };
    let note = match state.producers.get(&producer.id) {
        Some(_) => state.producers.note(&producer.id).cloned(),
        None => first_note,
    };
    // Nobody can write here any more, and a retry of the close must remain a duplicate.
    if state.closed {
        return Ok(ClaimDecision { record: None, producer: None, note });
    }
    if producer.epoch == ASKING_EPOCH {
        if state.producers.would_exceed_limit(&producer) {
            return Err(AppendRejection::TooManyProducers);
        }
        let offer = ProducerState { epoch: state.producers.offer(&producer.id, now), last_seq: 0 };
        return Ok(ClaimDecision { record: None, producer: Some(offer), note });
    }
    let taken = ProducerState { epoch: producer.epoch, last_seq: producer.seq };
    let record = match check_producer(state, &Producer { seq: 0, ..producer.clone() }, now)? {
        ProducerCheck::Duplicate(known) if known == taken => None,
        ProducerCheck::Duplicate(known) => {
            return Err(AppendRejection::StaleEpoch { current: known.epoch });
        }
        ProducerCheck::Fresh => Some(Record::Appended {
            batch: None,
            producer: Some(producer),
            note: note.clone(),
            seq: None,
            closes: false,
            at: now,
        }),
    };
    Ok(ClaimDecision { record, producer: Some(taken), note })
}

#[cfg(test)]
mod tests;
