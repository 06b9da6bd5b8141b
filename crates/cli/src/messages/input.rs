//! The input of `append`: lines or pieces, in any common encoding.

use std::collections::VecDeque;
use std::io::{Cursor, ErrorKind};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::error::Category;
use streamkeeper_client::WriterError;
use streamkeeper_server::config::text::Encoding;
use tokio::fs::File;
use tokio::io::{self, AsyncBufRead, AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::time::{Instant, timeout_at};

use super::items::{is_json, is_json_lines, with_line_end};
use super::utf16;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Maximum bytes of a line, or of an input that is one message.
const MAX_ITEM_BYTES: u64 = 64 << 20;

/// Maximum bytes of one read.
const BUFFER_BYTES: usize = 64 << 10;

/// Maximum wait for the end of an input whose byte order is in doubt.
const BYTE_ORDER_WAIT: Duration = Duration::from_secs(1);

/// The kind of a stream's content, which determines how input is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// JSON: only the values count.
    Json,
    /// Text in UTF-8: every byte counts, line ends too.
    Text,
    /// Other bytes, and text in another charset.
    Bytes,
}

/// The parts in which the input is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pieces {
    Lines,
    /// All of it as one message.
    Whole,
    /// The data of each read.
    Live,
}

/// The data of a file or of standard input.
pub(crate) struct Input {
    from: Box<dyn AsyncBufRead + Send + Unpin>,
    /// The file, for messages.
    name: String,
    content: Content,
    encoding: Encoding,
    /// Whether the input began with a byte order mark of UTF-16.
    has_mark: bool,
    is_whole: bool,
    /// The number of the last line.
    line: u64,
    /// Further messages of the last line, if it contains old line ends (CR).
    further: VecDeque<Bytes>,
    has_warned: bool,
    /// Whether a missing line end is added to the last line.
    ends_last_line: bool,
    /// Whether the last piece lacked a line end.
    is_within_line: bool,
}

impl Content {
    /// The content that a content type declares.
    pub(crate) fn of(content_type: &str) -> Self {
        let lower = content_type.to_ascii_lowercase();
        let charset = lower.split_once("charset=").map_or("utf-8", |(_, charset)| charset);
        match charset.trim_start_matches('"').starts_with("utf-8") {
            _ if is_json(content_type) => Self::Json,
            true if lower.trim_start().starts_with("text/") => Self::Text,
            true if is_json_lines(content_type) => Self::Text,
            _ => Self::Bytes,
        }
    }

    /// The failure for a refused message, with the position of the error in it. A line may be a
    /// part of a value.
    pub(crate) fn refusal(self, message: &[u8], is_line: bool, error: WriterError) -> Failure {
        let is_invalid = matches!(error, WriterError::InvalidItem(_)) && self == Self::Json;
        let found = if is_invalid { not_json(message, is_line) } else { None };
        found.unwrap_or_else(|| error.into())
    }
}

/// The failure for a text that is not one JSON value.
pub(crate) fn not_json(text: &[u8], is_line: bool) -> Option<Failure> {
    let found = serde_json::from_slice::<IgnoredAny>(text).err()?;
    Some(match found.classify() {
        Category::Eof if !is_line => Failure::general(
            "not JSON: the text ends within a value. Is a quote or a bracket missing?",
        ),
        Category::Eof => Failure::general(
            "the JSON value does not end here. If it spans several lines, --whole appends the input as one message, and \
             `jq -c '.[]'` writes the messages of an array as lines",
        ),
        _ => {
            // For a single line only the column is useful.
            let said = format!("not JSON: {found}").replace("at line 1 column", "at column");
            Failure::general(format!("{said}. {}", hint(text, &found)))
        }
    })
}

/// The likely mistake, judged by the text at the position of the error.
fn hint(text: &[u8], found: &serde_json::Error) -> &'static str {
    let line = text.split(|byte| *byte == b'\n').nth(found.line().saturating_sub(1));
    let line = line.unwrap_or_default();
    let is_flat = line.contains(&b',') && !line.iter().any(|byte| b"{}[]".contains(byte));
    match line.get(found.column().saturating_sub(1)..).unwrap_or_default() {
        [b'N', b'a', b'N', ..] | [b'I', b'n', b'f', b'i', b'n', ..] => {
            "JSON has no NaN or Infinity: write null. In Python, allow_nan=False finds them"
        }
        [b'/', b'/' | b'*', ..] | [b'#', ..] => "JSON has no comments",
        [b'`', b'`', b'`', ..] => "Remove the lines of the Markdown code fence",
        _ if is_flat => "If this is CSV, convert it, or use a stream of the type text/csv",
        _ if found.to_string().contains("trailing characters") => {
            "A message is one value. Without --whole, each line is a message"
        }
        _ => "Names and texts have double quotes, such as '{\"id\": 1}' in a shell",
    }
}

impl Input {
    /// Opens a file, or standard input for `-`.
    pub(crate) async fn open(
        path: &Path,
        pieces: Pieces,
        content: Content,
    ) -> Result<Self, Failure> {
        let name = format!("--input {}", path.display());
        let unreadable = |error| unreadable(&name, &error);
        let mut from: Box<dyn AsyncBufRead + Send + Unpin> = if path == Path::new("-") {
            Box::new(BufReader::with_capacity(BUFFER_BYTES, io::stdin()))
        } else {
            let file = File::open(path).await.map_err(unreadable)?;
            Box::new(BufReader::with_capacity(BUFFER_BYTES, file))
        };
        let mut start = Vec::new();
        let mut encoding = match content {
            Content::Bytes => Encoding::Utf8,
            Content::Json | Content::Text => loop {
                // One read of a pipe may return only a part of the byte order mark.
                let arrived = arrived(&mut from).await.map_err(unreadable)?;
                start.extend_from_slice(&arrived);
                // A first token such as `I` must not wait. In UTF-16 it comes with its zero.
                let is_token = pieces == Pieces::Live
                    && content == Content::Text
                    && !matches!(start[..], [0xff | 0xfe | 0]);
                match Encoding::of_start(&start) {
                    Some(encoding) => break encoding,
                    None if arrived.is_empty() || is_token => break Encoding::Utf8,
                    None => {}
                }
            },
        };
        let has_mark = matches!(start[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
        if encoding == Encoding::Utf16Be && !has_mark {
            let is_complete = read_ahead(&mut from, &mut start).await.map_err(unreadable)?;
            if utf16::is_shifted(&start, is_complete).map_err(Failure::general)? {
                start.remove(0);
                encoding = Encoding::Utf16Le;
            }
        }
        if encoding != Encoding::Utf8 {
            note("the input is UTF-16 and is appended as UTF-8");
        }
        Ok(Self {
            from: Box::new(Cursor::new(start).chain(from)),
            name,
            content,
            encoding,
            has_mark,
            is_whole: pieces == Pieces::Whole,
            line: 0,
            further: VecDeque::new(),
            has_warned: false,
            ends_last_line: false,
            is_within_line: false,
        })
    }

    /// Adds a line end to the last line, if it has none.
    pub(crate) fn ending_last_line(self) -> Self {
        Self { ends_last_line: true, ..self }
    }

    /// The next message; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            if let Some(message) = self.further.pop_front() {
                return Ok(Some(message));
            }
            let Some(line) = self.next_line().await? else { return Ok(None) };
            let message = match (self.content, self.encoding) {
                (Content::Text | Content::Bytes, Encoding::Utf8) => line,
                _ => self.decode(&line).map_err(|failure| failure.after(self.at()))?.into_bytes(),
            };
            match self.content {
                Content::Json if !self.is_whole => {
                    // Blank lines are no messages.
                    let values = Bytes::from(message);
                    let lines = values.split(|byte| *byte == b'\r').map(<[u8]>::trim_ascii);
                    let lines = lines.filter(|line| !line.is_empty());
                    self.further.extend(lines.map(|line| values.slice_ref(line)));
                    continue;
                }
                Content::Json if message.trim_ascii().is_empty() => continue,
                Content::Text => self.check_charset(&message),
                _ => {}
            }
            let message = Bytes::from(message);
            return Ok(Some(if self.ends_last_line { with_line_end(message) } else { message }));
        }
    }

    /// The next data as it comes: a line of JSON, and any other data in pieces, unchanged; `None`
    /// at the end.
    pub(crate) async fn next_piece(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.content != Content::Json && self.encoding == Encoding::Utf8 {
            let piece = arrived(&mut self.from).await;
            let piece = piece.map_err(|error| unreadable(&self.name, &error))?;
            let lacks_line_end = self.is_within_line && self.ends_last_line;
            self.is_within_line = piece.last().is_some_and(|byte| *byte != b'\n');
            if piece.is_empty() {
                return Ok(lacks_line_end.then(|| Bytes::from_static(b"\n")));
            }
            return Ok(Some(piece));
        }
        let Some(message) = self.next().await? else { return Ok(None) };
        match not_json(&message, true).filter(|_| self.content == Content::Json) {
            Some(failure) => Err(failure.after(self.at())),
            None if self.content == Content::Json => Ok(Some(with_line_end(message))),
            None => Ok(Some(message)),
        }
    }

    /// The failure for a refused message of this input.
    pub(crate) fn refusal(&self, message: &[u8], error: WriterError) -> Failure {
        self.content.refusal(message, !self.is_whole, error).after(self.at())
    }

    /// The position of the last message, for error messages.
    fn at(&self) -> String {
        if self.is_whole { "the input".to_owned() } else { format!("line {}", self.line) }
    }

    async fn next_line(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let mut line = Vec::new();
        let mut from = (&mut self.from).take(MAX_ITEM_BYTES);
        let read = match (self.is_whole, self.encoding) {
            (true, _) => from.read_to_end(&mut line).await.map(drop),
            (false, Encoding::Utf8) => from.read_until(b'\n', &mut line).await.map(drop),
            (false, Encoding::Utf16Le) => read_units(&mut from, b"\n\0", &mut line).await,
            (false, Encoding::Utf16Be) => read_units(&mut from, b"\0\n", &mut line).await,
        };
        read.map_err(|error| unreadable(&self.name, &error))?;
        self.line += 1;
        match line.len() as u64 {
            0 => Ok(None),
            MAX_ITEM_BYTES => {
                let at = self.at();
                Err(Failure::general(format!("{at} is larger than {MAX_ITEM_BYTES} bytes")))
            }
            _ => Ok(Some(line)),
        }
    }

    fn decode(&self, line: &[u8]) -> Result<String, Failure> {
        match self.encoding {
            Encoding::Utf8 => Encoding::Utf8.decode(line).map_err(Failure::general),
            encoding => utf16::decode(line, encoding, self.has_mark).map_err(Failure::general),
        }
    }

    fn check_charset(&mut self, message: &[u8]) {
        if !self.has_warned && std::str::from_utf8(message).is_err() {
            self.has_warned = true;
            note(format_args!(
                "{}: not UTF-8. The bytes are appended as they are, but browsers and other readers of server-sent events get \u{fffd} for \
                 them. Create a stream for such text with its charset: --content-type 'text/plain; charset=windows-1252'",
                self.at()
            ));
        }
    }
}

/// Waits for data, and takes what is there. Empty at the end.
async fn arrived(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Bytes> {
    let arrived = Bytes::copy_from_slice(from.fill_buf().await?);
    from.consume(arrived.len());
    Ok(arrived)
}

/// Adds the data that arrives soon to `start`. Returns whether the input has ended.
async fn read_ahead(
    from: &mut (impl AsyncBufRead + Unpin),
    start: &mut Vec<u8>,
) -> io::Result<bool> {
    let deadline = Instant::now() + BYTE_ORDER_WAIT;
    while (start.len() as u64) < MAX_ITEM_BYTES {
        let Ok(arrived) = timeout_at(deadline, arrived(from)).await else { break };
        match arrived? {
            data if data.is_empty() => return Ok(true),
            data => start.extend_from_slice(&data),
        }
    }
    Ok(false)
}

fn unreadable(name: &str, error: &io::Error) -> Failure {
    Failure::general(format!("cannot read {name}: {error}"))
}

/// Reads two-byte characters (UTF-16) up to a line end.
async fn read_units(
    from: &mut (impl AsyncBufRead + Unpin),
    end: &[u8; 2],
    line: &mut Vec<u8>,
) -> io::Result<()> {
    loop {
        match from.read_u8().await {
            Ok(byte) => line.push(byte),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        }
        if line.len().is_multiple_of(2) && line.ends_with(end) {
            return Ok(());
        }
    }
}
