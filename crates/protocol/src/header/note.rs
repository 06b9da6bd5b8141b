//! `Producer-Note`, an extension: a short text that a stream stores with a producer.

use std::fmt;
use std::sync::Arc;

/// Maximum length of a note in bytes.
pub const MAX_PRODUCER_NOTE_BYTES: usize = 64;

/// A text that is stored atomically with an append of a producer, and that the producer's next
/// claim returns: 1 to 64 visible ASCII characters. The server does not interpret it. Cheap to
/// clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerNote(Arc<str>);

/// The error for a text that cannot be a note.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "Producer-Note must be 1 to {MAX_PRODUCER_NOTE_BYTES} visible ASCII characters, without spaces"
)]
#[non_exhaustive]
pub struct InvalidProducerNote;

impl ProducerNote {
    /// Parses a note.
    pub fn parse(value: &[u8]) -> Result<Self, InvalidProducerNote> {
        let fits = (1..=MAX_PRODUCER_NOTE_BYTES).contains(&value.len());
        match str::from_utf8(value) {
            Ok(text) if fits && value.iter().all(u8::is_ascii_graphic) => Ok(Self(text.into())),
            _ => Err(InvalidProducerNote),
        }
    }

    /// The note as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ProducerNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_a_short_text_that_any_header_can_carry() {
        for valid in ["0", "400:a+b/c=,\"", &"x".repeat(64)] {
            assert_eq!(ProducerNote::parse(valid.as_bytes()).unwrap().as_str(), valid);
        }
        for invalid in ["", "a b", "a\tb", "é", "\u{7f}", &"x".repeat(65)] {
            assert_eq!(ProducerNote::parse(invalid.as_bytes()), Err(InvalidProducerNote));
        }
    }
}
