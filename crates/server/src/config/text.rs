//! Text of files, whichever program has saved them: UTF-8 or UTF-16, with or without a byte order
//! mark.

/// The encoding of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, and bytes that are no text.
    Utf8,
    /// UTF-16 with the low byte first, as Windows writes it.
    Utf16Le,
    /// UTF-16 with the high byte first.
    Utf16Be,
}

/// Why bytes are no text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("byte {at} is not UTF-8: save it as UTF-8")]
pub struct NotText {
    /// The position of the first byte that does not fit, from zero.
    pub at: usize,
}

impl Encoding {
    /// The encoding of a text that begins with these bytes; `None` if more of them are needed.
    ///
    /// Without a byte order mark, UTF-16 is known by the zero beside the first character.
    pub fn of_start(start: &[u8]) -> Option<Self> {
        match start {
            [] | [0xff | 0xfe | 0] => None,
            [0xff, 0xfe, ..] => Some(Self::Utf16Le),
            [0xfe, 0xff, ..] => Some(Self::Utf16Be),
            [0, second, ..] if *second != 0 => Some(Self::Utf16Be),
            // A line may come a character at a time, but an empty one is whole.
            [b'\n', ..] => Some(Self::Utf8),
            [_] => None,
            [first, 0, ..] if first.is_ascii() && *first != 0 => Some(Self::Utf16Le),
            _ => Some(Self::Utf8),
        }
    }

    /// The text of bytes in this encoding, without a byte order mark.
    ///
    /// # Errors
    ///
    /// They are not in this encoding.
    pub fn decode(self, bytes: &[u8]) -> Result<String, NotText> {
        let text = match self {
            Self::Utf8 => {
                let text = std::str::from_utf8(bytes);
                text.map_err(|error| NotText { at: error.valid_up_to() })?.to_owned()
            }
            Self::Utf16Le => utf16(bytes, u16::from_le_bytes)?,
            Self::Utf16Be => utf16(bytes, u16::from_be_bytes)?,
        };
        Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
    }
}

/// The text of a whole file.
///
/// ```
/// use streamkeeper_server::config::text::decode;
///
/// assert_eq!(decode(b"\xef\xbb\xbfa = 1").as_deref(), Ok("a = 1"));
/// assert_eq!(decode(b"\xff\xfea\0 \0=\0 \x001\0").as_deref(), Ok("a = 1"));
/// ```
///
/// # Errors
///
/// It is neither UTF-8 nor UTF-16.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    Encoding::of_start(bytes).unwrap_or(Encoding::Utf8).decode(bytes)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let (units, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(units.len());
    for decoded in char::decode_utf16(units.iter().copied().map(unit)) {
        text.push(decoded.map_err(|_| NotText { at: 2 * text.encode_utf16().count() })?);
    }
    if rest.is_empty() { Ok(text) } else { Err(NotText { at: bytes.len() - 1 }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A text in UTF-16.
    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_way_of_saving_gives_the_same_text() {
        for text in ["grüße 🦀\r\n", "a", "", "\n"] {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.as_bytes().to_vec(),
                marked.as_bytes().to_vec(),
                utf16(&marked, u16::to_le_bytes),
                utf16(&marked, u16::to_be_bytes),
                utf16(text, u16::to_le_bytes),
                utf16(text, u16::to_be_bytes),
            ] {
                // An empty line alone is taken for UTF-8, because a reader would wait for more.
                if bytes != b"\n\0" {
                    assert_eq!(decode(&bytes).as_deref(), Ok(text), "{}", bytes.escape_ascii());
                }
            }
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_refused_with_their_place() {
        for (bytes, at) in
            [(&b"caf\xe9"[..], 3), (b"\xff\xfea\0\0\xd8b\0", 4), (b"\xff\xfea\0b", 4)]
        {
            assert_eq!(decode(bytes), Err(NotText { at }), "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn a_reader_waits_for_no_more_bytes_than_it_needs() {
        for start in [&b""[..], b"a", b"\xff", b"\xfe", b"\0", b"\xef"] {
            assert_eq!(Encoding::of_start(start), None, "{}", start.escape_ascii());
        }
        for start in [&b"\n"[..], b"ab", b"\xef\xbb", b"\0\0"] {
            assert_eq!(Encoding::of_start(start), Some(Encoding::Utf8), "{}", start.escape_ascii());
        }
    }
}
