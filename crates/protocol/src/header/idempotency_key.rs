//! `Idempotency-Key`, an extension: a stream stores only the first append with a key.

use sha2::{Digest, Sha256};

use crate::{Producer, ProducerId};

/// Maximum length of an idempotency key in characters.
pub const MAX_IDEMPOTENCY_KEY_BYTES: usize = 256;

/// The idempotency key of an append, such as the id of an event. Only its hash is kept.
///
/// A stream remembers a key for at least a week, as long as it is among the 100,000 newest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct IdempotencyKey(u128);

/// An idempotency key is empty, too long, or not printable ASCII.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Idempotency-Key must have 1 to {MAX_IDEMPOTENCY_KEY_BYTES} printable ASCII characters")]
#[non_exhaustive]
pub struct InvalidIdempotencyKey;

impl IdempotencyKey {
    /// Parses a key. Double quotes around it are not part of it, because
    /// draft-ietf-httpapi-idempotency-key-header sends them.
    ///
    /// # Errors
    ///
    /// The key is not 1 to 256 printable ASCII characters.
    pub fn parse(value: &[u8]) -> Result<Self, InvalidIdempotencyKey> {
        let key = match value {
            [b'"', quoted @ .., b'"'] => quoted,
            bare => bare,
        };
        let is_printable = key.iter().all(|byte| matches!(byte, b' '..=b'~'));
        if key.is_empty() || key.len() > MAX_IDEMPOTENCY_KEY_BYTES || !is_printable {
            return Err(InvalidIdempotencyKey);
        }
        let mut hash = [0; 16];
        hash.copy_from_slice(&Sha256::digest(key)[..16]);
        Ok(Self(u128::from_be_bytes(hash)))
    }

    /// The producer that stands for the key in an append (decision 018).
    #[doc(hidden)]
    pub fn producer(self) -> Producer {
        Producer { id: ProducerId::of_key(self.0), epoch: 0, seq: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_id_of_a_key_never_changes() {
        // The SHA-256 of "abc" in FIPS 180.
        for spelling in ["abc", "\"abc\""] {
            let id = IdempotencyKey::parse(spelling.as_bytes()).unwrap().producer().id;
            assert_eq!(id.as_str(), "sk-key-ba7816bf8f01cfea414140de5dae2223");
        }
    }
}
