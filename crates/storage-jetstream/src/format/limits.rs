//! Limits for the sizes of messages, batches, rounds and journals.

/// Space for the headers of a message, mostly the name of its stream.
const HEADER_BYTES: usize = 8 << 10;
/// Minimum and maximum payload of a message, regardless of the server's limit.
pub(crate) const PAYLOAD: (usize, usize) = (16 << 10, 1 << 20);

/// Maximum number of messages in an atomic batch, unless a server has a lower limit.
pub(crate) const BATCH_MESSAGES: usize = 1000;
/// Maximum size of a record, in bytes of messages, regardless of the number of messages in a batch.
const MAX_RECORD: u64 = 256 << 20;
/// Size in bytes of messages at which a round takes no more commits.
const MAX_ROUND: u64 = 8 << 20;

/// Size in bytes up to which a group, a stream or a read counts as small.
pub(crate) const SMALL_BYTES: u64 = 256 << 10;

/// Maximum size of a stream's records in one journal message. Larger ones are worth a message of
/// their own.
pub(crate) const JOURNAL_ENTRY_BYTES: u64 = 2 << 10;
/// Maximum size of a stream's records in the whole journal. More are written as a group.
const JOURNALED_BYTES: u64 = 64 << 10;
/// Size of the journals of all shards together, in bytes. A node may have to hold all of them.
const ALL_JOURNALS_BYTES: u64 = 48 << 20;
/// Minimum and maximum size of one generation of a journal, which has two.
const GENERATION_BYTES: (u64, u64) = (32 << 10, 2 << 20);
/// Reading a message takes about as long as reading this many bytes of its body.
const MESSAGE_BYTES: u64 = 1 << 10;

/// The size at which a generation of a journal is full, in a cluster with a number of shards.
pub(crate) fn generation_bytes(shards: u32) -> u64 {
    (ALL_JOURNALS_BYTES / 2 / u64::from(shards)).clamp(GENERATION_BYTES.0, GENERATION_BYTES.1)
}

/// The cost of reading a message with a body of `bytes`, in bytes.
pub(crate) fn reading_cost(bytes: u64) -> u64 {
    MESSAGE_BYTES + bytes
}

/// Limits for one write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    /// Maximum payload of a message, in bytes.
    pub(crate) message_bytes: usize,
    /// Maximum number of messages in a batch.
    pub(crate) messages: usize,
}

impl Limits {
    /// The limits for a server that accepts messages of `max_payload` bytes, headers included.
    pub(crate) fn new(max_payload: usize, messages: usize) -> Self {
        Self { message_bytes: max_payload.clamp(PAYLOAD.0, PAYLOAD.1) - HEADER_BYTES, messages }
    }

    /// Size of a full batch in bytes.
    pub(crate) fn batch_bytes(self) -> u64 {
        self.message_bytes as u64 * self.messages as u64
    }

    /// Maximum size of a record, in bytes of messages. The rest of its batch is for the state of
    /// the stream, and for smaller records that are written together with it.
    pub(crate) fn record_bytes(self) -> u64 {
        MAX_RECORD.min(self.batch_bytes() / 4 * 3)
    }

    /// Maximum size of a stream's records in the journal. Their group fits into any batch.
    pub(crate) fn journaled_bytes(self) -> u64 {
        JOURNALED_BYTES.min(self.message_bytes as u64 / 16)
    }

    /// Size in bytes of messages at which a round takes no more commits.
    pub(crate) fn round_bytes(self) -> u64 {
        MAX_ROUND.min(self.batch_bytes() / 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_and_what_is_written_with_it_fit_into_a_batch() {
        for payload in [0, 16 << 10, 64 << 10, 1 << 20, 64 << 20] {
            for messages in [1, 8, 100, 1000, 50_000] {
                let limits = Limits::new(payload, messages);
                let all = limits.record_bytes() + limits.round_bytes() + limits.journaled_bytes();
                assert!(all < limits.batch_bytes(), "{limits:?}");
            }
        }
        assert_eq!(Limits::new(1 << 20, BATCH_MESSAGES).record_bytes(), MAX_RECORD);
        assert_eq!(Limits::new(64 << 10, BATCH_MESSAGES).record_bytes(), 43_008_000);
    }
}
