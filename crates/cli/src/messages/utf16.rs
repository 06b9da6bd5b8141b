//! Checks that input which begins like UTF-16 continues as UTF-16. Pure.
//!
//! Almost any pair of bytes is a character in UTF-16, so a wrong guess causes no error: ASCII turns
//! into Chinese. The evidence is in the line ends. Chinese contains their bytes too, as in `上`
//! (U+4E0A), so each rule looks for a pattern that real text does not have.

use streamkeeper_server::config::text::Encoding;

/// The number of ASCII bytes in a row that Chinese or Japanese is unlikely to produce.
const ASCII_RUN: usize = 12;

/// Why input that began like UTF-16 is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum NotUtf16 {
    #[error(
        "the input begins like UTF-16, but continues in another encoding or is damaged. Save it \
         as UTF-8, or append its parts separately"
    )]
    Mixed,
    #[error(
        "the input seems to be UTF-16 that a tool such as tail or sed has cut within a character. \
         Convert the whole file first: iconv -f UTF-16 -t UTF-8"
    )]
    Cut,
}

/// Whether input that looks like big-endian UTF-16 is little-endian after its first byte.
///
/// `tail` cuts between the two bytes of a line end, so its output begins with a zero, and has an
/// odd length.
pub(super) fn is_shifted(start: &[u8], is_complete: bool) -> Result<bool, NotUtf16> {
    match start {
        _ if start.len().is_multiple_of(2) => Ok(false),
        [.., b'\n', 0] => Ok(true),
        _ if !is_complete => Ok(false),
        [.., 0] => Ok(true),
        _ => Err(NotUtf16::Cut),
    }
}

/// Decodes one or more lines. `has_mark` says whether the input began with a byte order mark.
pub(super) fn decode(lines: &[u8], encoding: Encoding, has_mark: bool) -> Result<String, NotUtf16> {
    let is_little = encoding == Encoding::Utf16Le;
    let (units, _) = lines.as_chunks::<2>();
    let line_end = if is_little { b"\n\0" } else { b"\0\n" };
    let ended = units.iter().rposition(|unit| unit == line_end).map_or(0, |last| last + 1);
    let is_utf32 = lines.starts_with(b"\xff\xfe\0\0");
    if is_utf32
        || is_ascii_text(&lines[2 * ended..], has_mark)
        || (is_little && (0..units.len()).any(|at| is_foreign_line_end(units, at)))
    {
        return Err(NotUtf16::Mixed);
    }
    if !is_little && !has_mark && units.windows(2).any(is_split_character) {
        return Err(NotUtf16::Cut);
    }
    encoding.decode(lines).map_err(|_| NotUtf16::Mixed)
}

/// Whether the bytes after the last line end of UTF-16 are text in ASCII.
fn is_ascii_text(rest: &[u8], has_mark: bool) -> bool {
    let is_long = |run: &[u8]| run.len() >= ASCII_RUN && (!has_mark || run.contains(&b' '));
    rest.iter().all(|byte| *byte == 0 || (byte.is_ascii() && is_text(*byte)))
        && (rest.ends_with(b"\r\n") || rest.split(|byte| *byte == 0).any(is_long))
}

/// Whether the high byte of a little-endian unit is the line feed of another encoding. Only
/// Gurmukhi and Gujarati have that high byte, and their letters stand beside each other or after
/// a space.
fn is_foreign_line_end(units: &[[u8; 2]], at: usize) -> bool {
    let is_letter = |unit: &[u8; 2]| unit[1] == b'\n' && unit[0] != b'\n';
    let is_two_bytes_of_text = |unit: &[u8; 2]| is_text(unit[0]) && unit[1] >= b' ';
    match units[at] {
        // Unicode assigns no character to these.
        [0 | b'\r', b'\n'] => true,
        [_, b'\n'] => {
            let follows_text = at > 0 && is_two_bytes_of_text(&units[at - 1]);
            let follows_mark = at > 0 && units[at - 1] == *b"\xff\xfe";
            follows_text && !follows_mark && !units.get(at + 1).is_some_and(is_letter)
        }
        _ => false,
    }
}

/// Whether two big-endian units contain the halves of one little-endian character: a control
/// character for typographic quotes and dashes, or `¬` for `€`.
fn is_split_character(pair: &[[u8; 2]]) -> bool {
    matches!(pair, [[0, low], [1..=u8::MAX, _]] if !is_text(*low) || matches!(low, 0x80..0xa0 | 0xac))
}

/// Whether a byte occurs in logs in UTF-8 or in a code page.
fn is_text(byte: u8) -> bool {
    byte >= b' ' || b"\t\n\r\x1b".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXTS: [&str; 12] = [
        "build started",
        "晚上好，我们明天上午在上海见面。",
        "晚上",
        "张三李四",
        "上上下下不是问题",
        "ありがとう こんにちは",
        "안녕하세요 세계",
        "«Привет» — 5 € … “quoted”",
        "ਪੰਜਾਬੀ ਭਾਸ਼ਾ ਆ",
        "“આ વાત” 旁遮普语（ਪੰਜਾਬੀ）",
        "ഊണ് 🦀",
        "ਆ",
    ];

    fn little(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    fn big(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    #[test]
    fn real_text_is_decoded_with_any_line_end() {
        for text in TEXTS {
            for line in ["\r\n", "\n", ""].map(|end| format!("{text}{end}")) {
                for has_mark in [true, false] {
                    let decoded = decode(&little(&line), Encoding::Utf16Le, has_mark);
                    assert_eq!(decoded.as_ref(), Ok(&line));
                    let decoded = decode(&big(&line), Encoding::Utf16Be, has_mark);
                    assert_eq!(decoded.as_ref(), Ok(&line));
                }
                let first = little(&format!("\u{feff}{line}"));
                assert_eq!(decode(&first, Encoding::Utf16Le, true), Ok(line));
            }
        }
    }

    #[test]
    fn each_chinese_character_is_decoded_beside_a_line_end() {
        for character in '\u{4e00}'..='\u{9fff}' {
            let lines = format!("{character}上{character}\r\n{character}\n上{character}");
            assert_eq!(decode(&little(&lines), Encoding::Utf16Le, true).as_ref(), Ok(&lines));
            assert_eq!(decode(&big(&lines), Encoding::Utf16Be, true), Ok(lines));
        }
    }

    #[test]
    fn lines_in_another_encoding_are_refused_whatever_follows_them() {
        let texts: [&[u8]; 5] =
            [b"ok!", b"step 2 FAILED", b"caf\xe9", "步骤失败".as_bytes(), b"\x1b[31mred\x1b[0m"];
        for text in texts {
            for end in ["\n", "\r\n", "\n\n\n"] {
                for (indent, count) in [("", 1), (" ", 1), ("", 2), (" ", 3)] {
                    let added = [indent.as_bytes(), text, end.as_bytes()].concat().repeat(count);
                    for after in ["", "more\r\n"] {
                        let mixed = [little("started\r\n"), added.clone(), little(after)].concat();
                        let decoded = decode(&mixed, Encoding::Utf16Le, true);
                        assert_eq!(decoded, Err(NotUtf16::Mixed), "{}", mixed.escape_ascii());
                    }
                }
            }
        }
    }

    #[test]
    fn other_input_that_begins_like_utf16_is_refused() {
        for (input, encoding, has_mark) in [
            (&b"step 2 FAILED."[..], Encoding::Utf16Le, true),
            (b"ok\r\n", Encoding::Utf16Be, true),
            (b".\0./logs/build.log\0./b\0a", Encoding::Utf16Le, false),
            (b"\xff\xfe\0\0a\0\0\0", Encoding::Utf16Le, true),
        ] {
            let decoded = decode(input, encoding, has_mark);
            assert_eq!(decoded, Err(NotUtf16::Mixed), "{}", input.escape_ascii());
        }
    }

    #[test]
    fn a_line_that_was_cut_at_both_ends_is_refused() {
        for text in ["\nonly 5 € left\r\n", "\nit’s done\r\n"] {
            let bytes = little(text);
            let cut = &bytes[1..bytes.len() - 1];
            assert_eq!(decode(cut, Encoding::Utf16Be, false), Err(NotUtf16::Cut), "{text}");
        }
    }
}
