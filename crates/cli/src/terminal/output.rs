//! The output of data: standard output or a file, buffered, and flushed before each wait. Messages
//! go to standard error.

use std::borrow::Cow;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::{Path, PathBuf};

use super::colour;
use super::exit::Failure;

/// The output of data.
pub(crate) struct Output {
    to: BufWriter<Box<dyn Write + Send>>,
    file: Option<PathBuf>,
    /// Whether the last line has no line end.
    is_open: bool,
    has_colours: bool,
    is_terminal: bool,
}

impl Output {
    pub(crate) fn stdout() -> Self {
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        Self {
            to: BufWriter::new(Box::new(io::stdout())),
            file: None,
            is_open: false,
            has_colours: io::stdout().is_terminal() && !is_set("NO_COLOR"),
            is_terminal: io::stdout().is_terminal(),
        }
    }

    /// A file, or standard output for `-`.
    pub(crate) fn to(path: &Path) -> Result<Self, Failure> {
        if path == Path::new("-") {
            return Ok(Self::stdout());
        }
        let file = File::create(path).map_err(|error| {
            Failure::general(format!("cannot write to {}: {error}", path.display()))
        })?;
        Ok(Self {
            to: BufWriter::new(Box::new(file)),
            file: Some(path.to_owned()),
            is_open: false,
            has_colours: false,
            is_terminal: false,
        })
    }

    pub(crate) fn bytes(&mut self, data: &[u8]) -> Result<(), Failure> {
        self.is_open = data.last().map_or(self.is_open, |byte| *byte != b'\n');
        let written = self.to.write_all(data);
        written.map_err(|error| self.failed(error))
    }

    /// Writes text, escaped on a terminal, where it could overwrite the names beside it.
    pub(crate) fn text(&mut self, text: &[u8]) -> Result<(), Failure> {
        if self.is_terminal { self.bytes(escaped(text).as_bytes()) } else { self.bytes(text) }
    }

    pub(crate) fn line(&mut self, text: impl AsRef<[u8]>) -> Result<(), Failure> {
        self.text(text.as_ref())?;
        self.bytes(b"\n")
    }

    /// Writes JSON, with colours on a terminal. `NO_COLOR` turns them off.
    pub(crate) fn json(&mut self, text: &[u8]) -> Result<(), Failure> {
        if self.has_colours {
            self.bytes(&colour::json(escaped(text).as_bytes()))
        } else {
            self.text(text)
        }
    }

    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        let flushed = self.to.flush();
        flushed.map_err(|error| self.failed(error))
    }

    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        self.flush()?;
        // Only regular files can be synced, and opening a FIFO would wait.
        if let Some(path) = self.file.as_ref().filter(|path| path.is_file()) {
            let synced = File::options().write(true).open(path).and_then(|file| file.sync_all());
            synced.map_err(|error| self.failed(error))?;
        }
        // On a terminal, messages and the prompt begin on a new line.
        if self.is_open && self.is_terminal {
            note("");
        }
        Ok(())
    }

    fn failed(&self, error: io::Error) -> Failure {
        // The reader has closed the pipe, as `head` does.
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Failure::quiet();
        }
        let shown = self.file.as_ref().map(|path| path.display().to_string());
        let shown = shown.unwrap_or_else(|| "standard output".to_owned());
        Failure::general(format!("cannot write to {shown}: {error}"))
    }
}

/// Escapes the characters that control a terminal or the direction of text, as in JSON. Tabs and
/// line ends stay. Bytes that are not UTF-8 become `\xff`.
fn escaped(text: &[u8]) -> String {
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
