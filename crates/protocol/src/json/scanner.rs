//! A strict JSON scanner (RFC 8259) that copies everything except insignificant white space.

use super::surrogates::{REPLACEMENT, UnicodeEscape};
use super::{InvalidJson, without_mark};

/// Maximum nesting depth of arrays and objects in one message.
///
/// Messages are served inside one more array, and serde_json reads at most 127 levels by default.
/// So Rust clients can read back every message that we accept.
pub const MAX_DEPTH: usize = 126;

/// Error for a second value in a body. The usual cause is newline-delimited JSON.
const MORE: &str =
    "one JSON value is expected; several messages are an array of them, such as [1,2]";

/// Reads JSON text from front to back and copies messages, without white space, to its output.
///
/// There is no tree and no recursion. Text between white space is copied as one run.
pub(super) struct Scanner<'a> {
    input: &'a [u8],
    /// Position of the next byte to scan.
    at: usize,
    /// End of the input that is already copied or dropped.
    copied: usize,
    output: Vec<u8>,
    /// Start of the current message in the output.
    start: usize,
    /// Closing brackets of the open containers, the innermost last.
    open: Vec<u8>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let input = text.as_bytes();
        let at = input.len() - without_mark(input).len();
        // In the worst case no byte is dropped and a comma is added.
        let output = Vec::with_capacity(input.len() + 1);
        Self { input, at, copied: at, output, start: 0, open: Vec::new() }
    }

    /// Checks that a text is one value, without a byte order mark. Copies nothing unless the text
    /// has white space or half of a surrogate pair.
    pub(super) fn check(text: &'a str) -> Result<(), InvalidJson> {
        let input = text.as_bytes();
        let mut scanner =
            Self { input, at: 0, copied: 0, output: Vec::new(), start: 0, open: Vec::new() };
        while !(scanner.value_begins()? && scanner.values_end()?) {}
        if scanner.rest().iter().all(is_white_space) {
            return Ok(());
        }
        Err(scanner.error("one JSON value is expected"))
    }

    /// Position of the next byte to scan.
    pub(super) fn position(&self) -> usize {
        self.at
    }

    /// Scans a token between messages, if it is next, without a copy.
    pub(super) fn skip(&mut self, token: u8) -> bool {
        self.white_space();
        let found = self.eat(token);
        self.copied = self.at;
        found
    }

    /// Scans one value and copies it with a comma. Returns the length of both, or `None` if the
    /// value continues past `until`; the next call resumes there.
    pub(super) fn message(&mut self, until: usize) -> Result<Option<u32>, InvalidJson> {
        while self.at < until {
            if !(self.value_begins()? && self.values_end()?) {
                continue;
            }
            self.copy_run();
            self.output.push(b',');
            let length = u32::try_from(self.output.len() - self.start);
            self.start = self.output.len();
            return length.map(Some).map_err(|_| self.error("the message is too long"));
        }
        // Copy as the scan proceeds, not all at once at the end of a long message.
        self.copy_run();
        Ok(None)
    }

    /// Ends the scan and returns the messages. Only white space may be left.
    pub(super) fn finish(mut self) -> Result<Vec<u8>, InvalidJson> {
        self.white_space();
        if self.at < self.input.len() {
            return Err(self.error(MORE));
        }
        // Stored bytes live long: free the capacity that white space took.
        self.output.shrink_to_fit();
        Ok(self.output)
    }

    /// Returns the error for an invalid next byte.
    pub(super) fn error(&self, reason: &'static str) -> InvalidJson {
        InvalidJson { at: self.at, reason }
    }

    /// Scans a scalar, or a container up to its first value. Returns whether a value is complete.
    fn value_begins(&mut self) -> Result<bool, InvalidJson> {
        self.white_space();
        match self.peek() {
            Some(b'{') => return self.container(b'}'),
            Some(b'[') => return self.container(b']'),
            Some(b'"') => self.string()?,
            Some(b'-' | b'0'..=b'9') => self.number()?,
            Some(b't') => self.literal(b"true")?,
            Some(b'f') => self.literal(b"false")?,
            Some(b'n') => self.literal(b"null")?,
            _ => return Err(self.error("a value is expected")),
        }
        Ok(true)
    }

    /// Scans closing brackets after a value, up to the next value. Returns whether all containers
    /// are closed.
    fn values_end(&mut self) -> Result<bool, InvalidJson> {
        while let Some(close) = self.open.last().copied() {
            self.white_space();
            if self.eat(close) {
                self.open.pop();
                continue;
            }
            if !self.eat(b',') {
                return Err(self.error("a comma or the end of what is open is expected"));
            }
            if close == b'}' {
                self.key()?;
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Scans an opening bracket. Returns whether the container is empty and so a complete value.
    fn container(&mut self, close: u8) -> Result<bool, InvalidJson> {
        if self.open.len() == MAX_DEPTH {
            return Err(self.error("this nests too deeply"));
        }
        self.at += 1;
        self.white_space();
        if self.eat(close) {
            return Ok(true);
        }
        self.open.push(close);
        if close == b'}' {
            self.key()?;
        }
        Ok(false)
    }

    fn key(&mut self) -> Result<(), InvalidJson> {
        self.white_space();
        if self.peek() != Some(b'"') {
            return Err(self.error("a key in double quotes is expected"));
        }
        self.string()?;
        self.white_space();
        if !self.eat(b':') {
            return Err(self.error("a colon is expected"));
        }
        Ok(())
    }

    fn string(&mut self) -> Result<(), InvalidJson> {
        self.at += 1;
        loop {
            self.at += plain_length(self.rest());
            match self.peek() {
                Some(b'"') => break,
                Some(b'\\') => self.escape()?,
                Some(_) => return Err(self.error("control characters must be escaped")),
                None => return Err(self.error("the string does not end")),
            }
        }
        self.at += 1;
        Ok(())
    }

    fn escape(&mut self) -> Result<(), InvalidJson> {
        match self.input.get(self.at + 1) {
            Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => self.at += 2,
            Some(b'u') => self.unicode_escape()?,
            _ => return Err(self.error("this is not an escape sequence")),
        }
        Ok(())
    }

    fn unicode_escape(&mut self) -> Result<(), InvalidJson> {
        match UnicodeEscape::at_start_of(self.rest()) {
            Some(UnicodeEscape::Character { bytes }) => self.at += bytes,
            Some(UnicodeEscape::LoneHalf) => self.replace_lone_half(),
            None => return Err(self.error("\\u needs four hexadecimal digits")),
        }
        Ok(())
    }

    #[cold]
    fn replace_lone_half(&mut self) {
        self.copy_run();
        self.output.extend_from_slice(REPLACEMENT);
        self.at += REPLACEMENT.len();
        self.copied = self.at;
    }

    fn number(&mut self) -> Result<(), InvalidJson> {
        self.eat(b'-');
        if !self.eat(b'0') {
            self.digits()?;
        }
        if self.eat(b'.') {
            self.digits()?;
        }
        if self.eat(b'e') || self.eat(b'E') {
            let _sign = self.eat(b'+') || self.eat(b'-');
            self.digits()?;
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), InvalidJson> {
        let length = count(self.rest(), u8::is_ascii_digit);
        if length == 0 {
            return Err(self.error("a digit is expected"));
        }
        self.at += length;
        Ok(())
    }

    fn literal(&mut self, literal: &[u8]) -> Result<(), InvalidJson> {
        if !self.rest().starts_with(literal) {
            return Err(self.error("a value is expected"));
        }
        self.at += literal.len();
        Ok(())
    }

    /// Drops white space and copies the run before it.
    // As calls, this and `plain_length` take a tenth of the time of a batch of messages.
    #[inline(always)]
    fn white_space(&mut self) {
        // Fast path: programs write little white space, but it may occur anywhere.
        if self.peek().is_some_and(|byte| is_white_space(&byte)) {
            self.drop_white_space();
        }
    }

    fn drop_white_space(&mut self) {
        let length = count(self.rest(), is_white_space);
        self.copy_run();
        self.at += length;
        self.copied = self.at;
    }

    fn copy_run(&mut self) {
        self.output.extend_from_slice(&self.input[self.copied..self.at]);
        self.copied = self.at;
    }

    fn rest(&self) -> &'a [u8] {
        &self.input[self.at..]
    }

    fn peek(&self) -> Option<u8> {
        self.input.get(self.at).copied()
    }

    fn eat(&mut self, token: u8) -> bool {
        if self.peek() != Some(token) {
            return false;
        }
        self.at += 1;
        true
    }
}

/// Number of leading bytes that satisfy `is_kind`.
fn count(text: &[u8], is_kind: impl Fn(&u8) -> bool) -> usize {
    text.iter().take_while(|byte| is_kind(byte)).count()
}

fn is_white_space(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// Number of leading bytes that a JSON string may contain unescaped.
#[inline(always)]
pub(super) fn plain_length(text: &[u8]) -> usize {
    // Most keys end here.
    let special = text.first_chunk().map_or(0, |word| special_bytes(u64::from_le_bytes(*word)));
    if special != 0 {
        return special.trailing_zeros() as usize / 8;
    }
    // Whole blocks next: without an early exit inside a block, each is one vector instruction.
    let (blocks, _) = text.as_chunks::<16>();
    let is_plain =
        |block: &&[u8; 16]| !block.iter().fold(false, |any, byte| any | is_special(byte));
    let plain = blocks.iter().take_while(is_plain).count() * 16;
    let (words, rest) = text[plain..].as_chunks::<8>();
    for (i, word) in words.iter().enumerate() {
        let special = special_bytes(u64::from_le_bytes(*word));
        if special != 0 {
            return plain + i * 8 + special.trailing_zeros() as usize / 8;
        }
    }
    plain + words.len() * 8 + count(rest, |byte| !is_special(byte))
}

/// Whether a byte ends a string, starts an escape or must be escaped.
fn is_special(byte: &u8) -> bool {
    (*byte < b' ') | (*byte == b'"') | (*byte == b'\\')
}

/// [`is_special`] for eight bytes at once: the lowest set bit is in the first special byte.
fn special_bytes(word: u64) -> u64 {
    const ONES: u64 = u64::MAX / 255;
    // The highest bit of each byte is set if the byte is less than `number`. Bytes above the first
    // match may be wrong.
    let below = |word: u64, number: u8| word.wrapping_sub(ONES * u64::from(number)) & !word;
    let equals = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    (below(word, b' ') | equals(b'"') | equals(b'\\')) & (ONES << 7)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> Result<String, InvalidJson> {
        let mut scanner = Scanner::new(text);
        let length = scanner.message(usize::MAX)?;
        let output = scanner.finish()?;
        assert_eq!(length.map(|length| length as usize), Some(output.len()));
        Ok(String::from_utf8(output).unwrap())
    }

    fn error(text: &str) -> (usize, &'static str) {
        let error = message(text).unwrap_err();
        (error.at, error.reason)
    }

    #[test]
    fn white_space_outside_strings_is_dropped() {
        let text = " { \"a b\" :\r\n[ 1 ,\t{ } , [ ] , \" x \" ] , \"a b\":null}\n";
        assert_eq!(message(text).unwrap(), r#"{"a b":[1,{},[]," x "],"a b":null},"#);
    }

    #[test]
    fn scalars_are_kept_as_written() {
        let numbers = "0 -0 1.50 1e999 -1E+07 2e-0 12345678901234567890";
        let others = r#"true false null "" "\u00e9\/\"\\é" "\uD83D\ude00""#;
        for scalar in numbers.split(' ').chain(others.split(' ')).chain(["\"\u{7f}\u{2028}\""]) {
            assert_eq!(message(scalar).unwrap(), format!("{scalar},"));
        }
    }

    #[test]
    fn errors_say_where_and_what() {
        for (text, at, reason) in [
            ("", 0, "a value is expected"),
            ("  ", 2, "a value is expected"),
            ("nul", 0, "a value is expected"),
            ("+1", 0, "a value is expected"),
            ("'a'", 0, "a value is expected"),
            ("1\u{feff}", 1, MORE),
            ("[1,]", 3, "a value is expected"),
            ("1 2", 2, MORE),
            ("01", 1, MORE),
            ("1]", 1, MORE),
            ("-", 1, "a digit is expected"),
            ("1.", 2, "a digit is expected"),
            ("1e+", 3, "a digit is expected"),
            ("[1 2]", 3, "a comma or the end of what is open is expected"),
            ("[1}", 2, "a comma or the end of what is open is expected"),
            ("{\"a\":1", 6, "a comma or the end of what is open is expected"),
            ("{1:2}", 1, "a key in double quotes is expected"),
            ("{\"a\":1,}", 7, "a key in double quotes is expected"),
            ("{\"a\"}", 4, "a colon is expected"),
            ("\"a", 2, "the string does not end"),
            ("\"a\\\"", 4, "the string does not end"),
            ("\"a\nb\"", 2, "control characters must be escaped"),
            ("\"\\x\"", 1, "this is not an escape sequence"),
            ("\"\\u12\"", 1, "\\u needs four hexadecimal digits"),
            ("\"\\u+123\"", 1, "\\u needs four hexadecimal digits"),
            ("\"\\ud83d\\ude0\"", 7, "\\u needs four hexadecimal digits"),
        ] {
            assert_eq!(error(text), (at, reason), "{text:?}");
        }
    }

    #[test]
    fn the_first_special_byte_is_found_whatever_stands_around_it() {
        for (first, second) in (0..=u8::MAX).flat_map(|a| (0..=u8::MAX).map(move |b| (a, b))) {
            for at in [0, 6, 7, 14, 15, 16, 30] {
                let mut text = [b'x'; 37];
                (text[at], text[at + 1]) = (first, second);
                let expected = text.iter().position(is_special).unwrap_or(text.len());
                assert_eq!(plain_length(&text), expected, "{first} {second} at {at}");
            }
        }
    }

    #[test]
    fn nesting_is_bounded() {
        let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        let deepest = message(&nested(MAX_DEPTH)).unwrap();
        let served = format!("[{}]", deepest.trim_end_matches(','));
        assert!(serde_json::from_str::<serde_json::Value>(&served).is_ok());
        assert_eq!(error(&nested(MAX_DEPTH + 1)), (MAX_DEPTH, "this nests too deeply"));
        assert_eq!(error(&"{\"a\":".repeat(1 << 20)).1, "this nests too deeply");
    }
}
