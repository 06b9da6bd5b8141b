//! Messages for people, which go to standard error, and the parts of their text.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use streamkeeper_server::logging::with_priority;
use tracing::Level;

/// Escapes the characters that control a terminal or the direction of text, as in JSON. Tabs and
/// line ends stay. Bytes that are not UTF-8 become `\xff`.
pub(super) fn escaped(text: &[u8]) -> String {
    let mut shown = String::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        for letter in chunk.valid().replace("\r\n", "\n").chars() {
            let turns = matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
            if turns || letter.is_control() && !matches!(letter, '\n' | '\t') {
                shown += &format!("\\u{:04x}", u32::from(letter))
            } else {
                shown.push(letter)
            }
        }
        shown += &chunk.invalid().escape_ascii().to_string();
    }
    shown
}

/// Escapes a text from outside, also for a file, and joins its lines. So it cannot pose as another
/// line of a report.
pub(crate) fn plain_line(text: &str) -> String {
    escaped(text.as_bytes()).replace(['\n', '\t'], " ")
}

/// A number with its noun: `1 stream`, `2 streams`.
pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Quotes a text as one shell word.
pub(crate) fn for_shell(text: &str) -> Cow<'_, str> {
    // Only a zero byte cannot be quoted, and no argument holds one.
    shlex::try_quote(text).unwrap_or_default()
}

/// Prints a message to standard error. Ignores errors: standard error may be closed.
pub(crate) fn note(text: impl Display) {
    let text = text.to_string();
    let text = if io::stderr().is_terminal() { escaped(text.as_bytes()) } else { text };
    let _ = writeln!(io::stderr(), "{text}");
}

/// Prints a message like [`note`], but as an error if standard error is the journal of systemd.
pub(crate) fn note_error(text: impl Display) {
    note(String::from_utf8_lossy(&with_priority(Level::ERROR, text.to_string().as_bytes())));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_that_controls_a_terminal_is_escaped() {
        assert_eq!(escaped("ü\t\\ 😀\r\n".as_bytes()), "ü\t\\ 😀\n");
        assert_eq!(escaped(b"a\rb\x1b[2K\x08\x7f\x9b"), r"a\u000db\u001b[2K\u0008\u007f\x9b");
        assert_eq!(escaped("\"\u{9b}\u{202e}\"".as_bytes()), r#""\u009b\u202e""#);
    }
}
