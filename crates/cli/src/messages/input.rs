//! The input of `append`: lines, or the data of each read.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use bytes::Bytes;
use encoding_rs_io::DecodeReaderBytesBuilder;
use futures::{Stream, StreamExt, TryFutureExt, stream};
use serde::de::IgnoredAny;
use serde_json::error::Category;
use streamkeeper_client::WriterError;
use streamkeeper_protocol::json::without_mark;
use tokio::fs::File;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};
use tokio::task::spawn_blocking;
use tokio_util::io::StreamReader;

use super::items::{is_json, is_json_lines, with_line_end};
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Maximum bytes of a line, or of an input that is one message.
const MAX_ITEM_BYTES: u64 = 64 << 20;

/// Maximum bytes of one read.
const BUFFER_BYTES: usize = 64 << 10;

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
        _ if line.contains(&0) => "If this is UTF-16, convert it first: iconv -f UTF-16LE -t UTF-8",
        [0xef, 0xbb, 0xbf, ..] => "Remove the byte order mark",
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
        let is_stdin = path == Path::new("-");
        let from: Source = if is_stdin {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(path).await.map_err(unreadable)?.into_std().await)
        };
        let decodes = content != Content::Bytes && pieces != Pieces::Live;
        Ok(Self {
            from: Box::new(unblocked(move || if decodes { decoded(from) } else { Ok(from) })),
            name,
            content,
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
            let Some(message) = self.next_line().await? else { return Ok(None) };
            if self.content == Content::Json && std::str::from_utf8(&message).is_err() {
                return Err(Failure::general("not UTF-8: save it as UTF-8").after(self.at()));
            }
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
        if self.content != Content::Json {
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
        // The server ignores a byte order mark.
        match not_json(without_mark(&message), true) {
            Some(failure) => Err(failure.after(self.at())),
            None => Ok(Some(with_line_end(message))),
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
        let read = if self.is_whole {
            from.read_to_end(&mut line).await
        } else {
            from.read_until(b'\n', &mut line).await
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

/// Converts UTF-16 that has a byte order mark, and removes the mark of UTF-8. Other bytes remain.
pub(crate) fn as_utf8(from: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(from)
}

/// A blocking reader.
type Source = Box<dyn Read + Send>;

/// Applies [`as_utf8`], unless the input begins with ASCII and so has no mark. The decoder would
/// hold back a first line such as `1` until three bytes have arrived.
fn decoded(from: Source) -> io::Result<Source> {
    let mut from = BufReader::new(from);
    let is_plain = from.fill_buf()?.first().is_none_or(u8::is_ascii);
    Ok(if is_plain { Box::new(from) } else { Box::new(as_utf8(from)) })
}

/// Opens a blocking reader, and runs each of its reads, on another thread.
fn unblocked(
    open: impl FnOnce() -> io::Result<Source> + Send + 'static,
) -> impl AsyncBufRead + Send + Unpin {
    let opened = async { io::Result::Ok(reads(spawn_blocking(open).await??)) };
    StreamReader::new(opened.try_flatten_stream().boxed())
}

fn reads(from: Source) -> impl Stream<Item = io::Result<Bytes>> + Send {
    stream::try_unfold(from, |mut from| async {
        let read = spawn_blocking(move || {
            let mut data = vec![0; BUFFER_BYTES];
            let length = from.read(&mut data)?;
            data.truncate(length);
            io::Result::Ok((length > 0).then(|| (Bytes::from(data), from)))
        });
        read.await?
    })
}

fn unreadable(name: &str, error: &io::Error) -> Failure {
    Failure::general(format!("cannot read {name}: {error}"))
}
