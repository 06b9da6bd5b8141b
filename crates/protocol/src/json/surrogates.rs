//! `\u` escapes, and the replacement of those that are half of a surrogate pair.
//!
//! JavaScript writes such a *lone half* if a program cuts a string inside an emoji. The grammar of
//! JSON allows it, but strict readers refuse it. The official writers lose all later messages if a
//! server refuses one, so we replace the half with U+FFFD.

use std::borrow::Cow;

/// The length of one `\u` escape in bytes.
const ESCAPE_BYTES: usize = 6;

/// The escape that replaces a lone half. Its length is the same, so no position changes.
pub(super) const REPLACEMENT: &[u8; ESCAPE_BYTES] = br"\ufffd";

/// The meaning of a `\u` escape.
pub(super) enum UnicodeEscape {
    /// A character, which is written as one escape or as a pair.
    Character {
        bytes: usize,
    },
    LoneHalf,
}

impl UnicodeEscape {
    /// Reads the escape at the start of a text; `None` unless that is `\u` and four digits.
    pub(super) fn at_start_of(text: &[u8]) -> Option<Self> {
        Some(match (code_unit(text)?, code_unit(&text[ESCAPE_BYTES..])) {
            (0xD800..=0xDBFF, Some(0xDC00..=0xDFFF)) => Self::Character { bytes: 2 * ESCAPE_BYTES },
            (0xD800..=0xDFFF, _) => Self::LoneHalf,
            _ => Self::Character { bytes: ESCAPE_BYTES },
        })
    }
}

/// Replaces the lone halves in a JSON text. Copies the text only if it contains one.
pub fn replace_lone_halves(json: &[u8]) -> Cow<'_, [u8]> {
    let mut replaced = Cow::Borrowed(json);
    let mut at = 0;
    while let Some(distance) = json.get(at..).and_then(|rest| memchr::memchr(b'\\', rest)) {
        at += distance;
        at += match UnicodeEscape::at_start_of(&json[at..]) {
            Some(UnicodeEscape::Character { bytes }) => bytes,
            Some(UnicodeEscape::LoneHalf) => {
                replaced.to_mut()[at..at + ESCAPE_BYTES].copy_from_slice(REPLACEMENT);
                ESCAPE_BYTES
            }
            // The escaped character may be another backslash.
            None => 2,
        };
    }
    replaced
}

/// The UTF-16 code unit of the escape at the start of a text.
fn code_unit(text: &[u8]) -> Option<u32> {
    let digits = text.get(..ESCAPE_BYTES)?.strip_prefix(br"\u")?;
    digits.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use crate::json::frame;

    /// Parts of a JSON string, each with its UTF-16 code units.
    const PARTS: &[(&str, &[u16])] = &[
        (r"\ud7ff", &[0xD7FF]),
        (r"\ud800", &[0xD800]),
        (r"\uDBFF", &[0xDBFF]),
        (r"\udc00", &[0xDC00]),
        (r"\uDFFF", &[0xDFFF]),
        (r"\ue000", &[0xE000]),
        (r"\\", &[0x5C]),
        (r#"\""#, &[0x22]),
        ("ud800", &[0x75, 0x64, 0x38, 0x30, 0x30]),
        ("😀", &[0xD83D, 0xDE00]),
    ];

    proptest! {
        #[test]
        fn halves_are_replaced_as_by_the_standard_library(parts in prop::collection::vec(select(PARTS), 0..6)) {
            let json = format!("\"{}\"", parts.iter().map(|part| part.0).collect::<String>());
            let units: Vec<u16> = parts.iter().flat_map(|part| part.1).copied().collect();

            let replaced = replace_lone_halves(json.as_bytes());
            let parsed: String = serde_json::from_slice(&replaced).unwrap();
            prop_assert_eq!(parsed, String::from_utf16_lossy(&units));
            prop_assert_eq!(matches!(replaced, Cow::Owned(_)), String::from_utf16(&units).is_err());

            let framed = frame(json.as_bytes()).unwrap().unwrap();
            prop_assert_eq!(framed.payload().strip_suffix(b","), Some(&*replaced));
        }
    }
}
