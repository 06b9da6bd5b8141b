//! The text of an export as it was written, whichever program has saved it since.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use crate::messages::input::as_utf8;

/// Maximum length of a line in bytes.
const MAX_LINE_BYTES: u64 = 1 << 30;

const NOT_TEXT: &str = "it is neither UTF-8 nor UTF-16 with a byte order mark: the file has \
    another encoding, or is compressed, truncated or damaged";

/// A reader that undoes what shells and editors do to text: UTF-16, byte order marks, other line
/// ends, blank lines, and a missing last line end. The checksum of an export covers the result.
struct Text<R> {
    input: R,
    lines: Cursor<Vec<u8>>,
}

/// Returns the text of an export.
pub(super) fn of(file: impl Read) -> impl BufRead {
    BufReader::new(Text { input: BufReader::new(as_utf8(file)), lines: Cursor::default() })
}

impl<R: BufRead> Text<R> {
    /// Reads up to the next line feed. Returns `None` at the end.
    fn next(&mut self) -> io::Result<Option<String>> {
        let mut input = (&mut self.input).take(MAX_LINE_BYTES);
        let mut line = Vec::new();
        input.read_until(b'\n', &mut line)?;
        if input.limit() == 0 {
            return Err(io::Error::other("a line is longer than 1 GiB"));
        }
        // JSON has no zero bytes.
        let text = String::from_utf8(line).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or_else(|| io::Error::other(NOT_TEXT))?;
        Ok((!text.is_empty()).then_some(text))
    }
}

impl<R: BufRead> Read for Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.lines.fill_buf()?.is_empty() {
            let Some(text) = self.next()? else { break };
            // Only the last character can be a line feed.
            let lines = text.split('\r').map(str::trim_ascii).filter(|line| !line.is_empty());
            let mut lines: String = lines.flat_map(|line| [line, "\n"]).collect();
            // A line that was cut stays without an end.
            if !text.ends_with('\n') && !lines.ends_with("}\n") {
                lines.pop();
            }
            self.lines = Cursor::new(lines.into_bytes());
        }
        self.lines.read(buffer)
    }
}
