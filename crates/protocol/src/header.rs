//! Parsers for the values of request headers (PROTOCOL.md sections 4.1, 4.2, 5.1, 5.2).
//!
//! All parsers take the raw bytes. They do not trim, because HTTP libraries already do.

mod decimal;
mod expires_at;
mod idempotency_key;
mod if_match;
mod note;
mod producer;
mod retention;
mod size_limit;
mod stream_seq;
mod sub_offset;
mod ttl;

pub use expires_at::{InvalidExpiresAt, expires_at};
pub use idempotency_key::{IdempotencyKey, InvalidIdempotencyKey, MAX_IDEMPOTENCY_KEY_BYTES};
pub use if_match::{IfMatch, InvalidIfMatch, MAX_IF_MATCH_TAGS};
pub use note::{InvalidProducerNote, MAX_PRODUCER_NOTE_BYTES, ProducerNote};
pub use producer::{
    InvalidProducer, MAX_PRODUCER_ID_BYTES, MAX_PRODUCER_NUMBER, Producer, ProducerId,
};
pub use retention::{
    InvalidRetention, MAX_RETENTION_LIMIT, MaxAge, retention_age, retention_limit,
};
pub use size_limit::{InvalidSizeLimit, size_limit};
pub use stream_seq::{InvalidStreamSeq, MAX_STREAM_SEQ_BYTES, StreamSeq};
pub use sub_offset::{InvalidSubOffset, MAX_SUB_OFFSET, SubOffset};
pub use ttl::{InvalidTtl, MAX_TTL_SECONDS, Ttl};

/// Parses `Stream-Closed`: `true` in any case.
///
/// Any other value is treated like a missing header, never as an error.
pub fn stream_closed(value: &[u8]) -> bool {
    value.eq_ignore_ascii_case(b"true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_true_closes() {
        for value in [&b"true"[..], b"TRUE", b"True"] {
            assert!(stream_closed(value));
        }
        for value in [&b""[..], b"1", b"yes", b"false", b" true", b"truely", b"\xff"] {
            assert!(!stream_closed(value));
        }
    }
}
