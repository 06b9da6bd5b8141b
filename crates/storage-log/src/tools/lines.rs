//! The codec of exports. The [export of a log](crate::export()) and that of a server have the same
//! first line, last line and checksum; only the lines of their streams differ.
//!
//! [`LineWriter`] and [`LineReader`] work for both. [`ExportWriter`] and [`ExportReader`] add the
//! rules of a log's export, and do not depend on how the streams are stored.

mod blanks;
mod reader;
mod stream;
#[cfg(test)]
mod tests;
mod writer;

use std::io::{self, BufRead, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::ser::Formatter;

use self::blanks::take_blanks;
pub use self::reader::ExportReader;
pub(crate) use self::reader::Piece;
pub use self::stream::Exported;
pub use self::writer::ExportWriter;
use crate::ImportError;
pub use crate::files::compacted::Gap;
use crate::files::crc32c;

/// Format name in the first line of a log's export.
pub const OF_LOG: &str = "streamkeeper-export";
/// Format name in the first line of a server's export.
pub const OF_SERVER: &str = "durable-streams-export";
/// Maximum size in bytes of the messages in a line, unless a single message is larger.
pub const LINE_BYTES: usize = 1 << 20;

/// The version of the log's exports that this release writes. `FORMAT.md` lists the earlier ones.
const LOG_VERSION: u64 = 4;

/// The first line. A newer version may have other keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    /// [`OF_LOG`] or [`OF_SERVER`].
    pub format: String,
    /// The version of the format; 0 in the first exports.
    pub version: u64,
    /// Number of streams. A server's export lacks those that were deleted while it was written.
    pub streams: u64,
    /// Size of all messages in bytes, in a log's export.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

/// A line with messages of the preceding stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DataLine {
    /// The position of the first message, in a log's export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// The length of each message, in a log's export.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lengths: Vec<u32>,
    /// The messages in stored form.
    #[serde(serialize_with = "as_bytes", deserialize_with = "from_base64")]
    pub bytes: Vec<u8>,
}

/// The last line. The checksum is that of all lines before it.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct End {
    end: bool,
    streams: u64,
    crc32c: String,
}

/// A line between the first and the last one.
#[derive(Debug, Clone, PartialEq)]
pub enum Line<S> {
    /// The beginning of a stream.
    Stream(S),
    /// Its messages.
    Data(DataLine),
}

/// The checksum and the number of streams of the lines so far.
#[derive(Default)]
struct Tally {
    crc: u32,
    streams: u64,
}

impl Tally {
    fn end(&self) -> End {
        End { end: true, streams: self.streams, crc32c: format!("{:08x}", self.crc) }
    }
}

/// Writes the lines of an export, and its checksum.
pub struct LineWriter<W> {
    output: W,
    tally: Tally,
    buffer: Vec<u8>,
}

impl<W: Write> LineWriter<W> {
    /// Writes the first line.
    pub fn new(output: W, header: &Header) -> io::Result<Self> {
        let mut writer = Self { output, tally: Tally::default(), buffer: Vec::new() };
        writer.line(header).map(|()| writer)
    }

    /// Writes the line of a stream, whose first key must be `stream`.
    pub fn stream(&mut self, stream: &impl Serialize) -> io::Result<()> {
        self.tally.streams += 1;
        self.line(stream)
    }

    /// Writes a line of messages, unless it has none, and leaves it empty.
    pub fn data(&mut self, data: &mut DataLine) -> io::Result<()> {
        if data.bytes.is_empty() { Ok(()) } else { self.line(&std::mem::take(data)) }
    }

    /// Writes the last line, and flushes the output.
    pub fn finish(mut self) -> io::Result<()> {
        self.line(&self.tally.end())?;
        self.output.flush()
    }

    fn line(&mut self, value: &impl Serialize) -> io::Result<()> {
        let line = &mut self.buffer;
        line.clear();
        value.serialize(&mut serde_json::Serializer::with_formatter(&mut *line, BytesAsBase64))?;
        line.push(b'\n');
        self.tally.crc = crc32c::append(self.tally.crc, line);
        self.output.write_all(line)
    }
}

/// Reads the lines of an export, and checks that none is changed or missing.
pub struct LineReader<R> {
    input: R,
    /// The first line.
    pub header: Header,
    /// The number of the current line.
    number: u64,
    /// `None` after the last line.
    tally: Option<Tally>,
}

impl<R: BufRead> LineReader<R> {
    /// Reads the first line. Refuses other files, and exports of newer versions.
    pub fn new(input: R) -> Result<Self, ImportError> {
        let mut reader = Self { input, header: Header::default(), number: 0, tally: None };
        let line = reader.line()?;
        reader.header = serde_json::from_str(&line).unwrap_or_default();
        let latest = match reader.header.format.as_str() {
            OF_LOG => LOG_VERSION,
            OF_SERVER => 1,
            _ => return Err(reader.wrong("the file does not begin as an export")),
        };
        let version = reader.header.version;
        if version > latest {
            return Err(reader.wrong(format!(
                "the export has version {version}, which a newer streamkeeper wrote; this one reads version {latest} at most. \
                 Nothing was imported. Use the newer streamkeeper"
            )));
        }
        reader.tally = Some(Tally { crc: crc32c::of(line.as_bytes()), streams: 0 });
        Ok(reader)
    }

    /// Reads the next line, whose first key identifies its type. Returns `None` after the checksum
    /// is verified.
    pub fn read<S: DeserializeOwned>(&mut self) -> Result<Option<Line<S>>, ImportError> {
        let Some(mut tally) = self.tally.take() else { return Ok(None) };
        let text = self.line()?;
        let line = match first_key(&text) {
            Some("stream") => Line::Stream(self.parse(&text)?),
            Some("position" | "bytes") => Line::Data(self.parse(&text)?),
            Some("end") if self.parse::<End>(&text)? != tally.end() => {
                return Err(self.wrong("checksum mismatch: the file is damaged, or lacks lines"));
            }
            Some("end") if self.input.fill_buf().map_err(ImportError::Read)?.is_empty() => {
                return Ok(None);
            }
            Some("end") => return Err(self.wrong("something follows the last line")),
            _ => return Err(self.wrong("this is not a line of an export")),
        };
        tally.crc = crc32c::append(tally.crc, text.as_bytes());
        tally.streams += u64::from(matches!(line, Line::Stream(_)));
        self.tally = Some(tally);
        Ok(Some(line))
    }

    fn line(&mut self) -> Result<String, ImportError> {
        self.number += 1;
        let mut line = Vec::new();
        self.input.read_until(b'\n', &mut line).map_err(ImportError::Read)?;
        if !line.ends_with(b"\n") {
            return Err(self.wrong("the end is missing: the file was cut"));
        }
        String::from_utf8(line).map_err(|_| self.wrong("the line is not UTF-8"))
    }

    fn parse<T: DeserializeOwned>(&self, text: &str) -> Result<T, ImportError> {
        serde_json::from_str(text.trim_end()).map_err(|error| {
            // Each line is parsed alone, so the number of the line in the message is always 1.
            let message = error.to_string();
            let what = message.split(" at line ").next().unwrap_or(&message);
            self.wrong(format!("column {}: {what}", error.column()))
        })
    }

    fn wrong(&self, what: impl Into<String>) -> ImportError {
        ImportError::Line { line: self.number, what: what.into() }
    }
}

fn first_key(text: &str) -> Option<&str> {
    let rest = text.trim_start().strip_prefix('{')?.trim_start().strip_prefix('"')?;
    rest.split('"').next()
}

/// Compact JSON with bytes in base64. As a string, they would be searched for characters to escape,
/// which takes twice as long as encoding them.
struct BytesAsBase64;

impl Formatter for BytesAsBase64 {
    fn write_byte_array<W: ?Sized + Write>(&mut self, to: &mut W, bytes: &[u8]) -> io::Result<()> {
        write!(to, "\"{}\"", BASE64.encode(bytes))
    }
}

fn as_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    let decoded = BASE64.decode(String::deserialize(deserializer)?);
    decoded.map_err(|error| D::Error::custom(format!("`bytes` is not base64: {error}")))
}
