//! The output of data: standard output or a file, buffered, and flushed before each wait.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use streamkeeper_storage::durable::PRIVATE;

use super::colour;
use super::exit::Failure;
use super::notes::{escaped, note};

/// As much as a pipe holds.
const BUFFER_BYTES: usize = 64 << 10;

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
            to: BufWriter::with_capacity(BUFFER_BYTES, Box::new(io::stdout())),
            file: None,
            is_open: false,
            has_colours: io::stdout().is_terminal() && !is_set("NO_COLOR"),
            is_terminal: io::stdout().is_terminal(),
        }
    }

    /// A file, or standard output for `-`. Only its owner can read a new file.
    pub(crate) fn to(path: &Path) -> Result<Self, Failure> {
        if path == Path::new("-") {
            return Ok(Self::stdout());
        }
        let file = File::options().write(true).create(true).truncate(true).mode(PRIVATE).open(path);
        let file = file.map_err(|error| {
            Failure::general(format!("cannot write to {}: {error}", path.display()))
        })?;
        Ok(Self {
            to: BufWriter::with_capacity(BUFFER_BYTES, Box::new(file)),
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
