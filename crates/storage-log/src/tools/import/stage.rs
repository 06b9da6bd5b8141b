//! Staging: writes the lines of an export as a log to a directory that is not in use yet.

use std::collections::HashSet;
use std::io::BufRead;
use std::path::Path;
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;

use super::{ImportError, ImportReport};
use crate::OpenError;
use crate::codec;
use crate::engine::{Engine, LOCK, LogOptions};
use crate::env::Env;
use crate::files::crc32c;
use crate::files::filed::{Cover, FiledWriter};
use crate::files::format::Format;
use crate::tools::check::{Repair, check_in, start};
use crate::tools::export::line::{self, End, Exported, Header, Line};
use crate::tools::export::{FORMAT, VERSION};

/// The segment that contains all imported data.
const COVER: Cover = Cover { first: 0, last: 0, generation: 0 };

/// Writes a log from the lines of an export, and opens it again to verify it. After an error, the
/// caller must remove the content of the directory.
pub(super) fn stage(
    env: &Arc<dyn Env>,
    input: &mut dyn BufRead,
    dir: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<ImportReport, ImportError> {
    let filed_dir = dir.join("filed");
    for folder in [&filed_dir, &dir.join("journal")] {
        env.create_dir_all(folder).map_err(ImportError::Write)?;
    }
    let lock = env.lock(&dir.join(LOCK)).map_err(ImportError::Write)?;
    let writer =
        FiledWriter::create(&**env, &filed_dir, COVER, None).map_err(ImportError::Write)?;
    let mut staging = Staging {
        writer,
        number: 0,
        expected: None,
        stream: None,
        last: None,
        names: HashSet::new(),
        done: 0,
        progress,
    };
    let report = staging.lines(input)?;
    staging.writer.finish().map_err(|unfinished| ImportError::Write(unfinished.error))?;
    Format::Missing.mark(&**env, dir).map_err(ImportError::Write)?;
    env.sync_dir(dir).map_err(ImportError::Write)?;
    drop(lock);
    verify(env, dir, report.streams)?;
    Ok(report)
}

fn verify(env: &Arc<dyn Env>, dir: &Path, streams: u64) -> Result<(), ImportError> {
    let checked = check_in(env.clone(), dir, Repair::Nothing, &mut |_, _| {})?;
    if let Some(first) = checked.findings.first() {
        return Err(ImportError::Unsound(first.to_string()));
    }
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    let (_, opened) = Engine::open(env.clone(), dir, options)?;
    if opened.streams as u64 == streams && opened.damage.is_empty() {
        Ok(())
    } else {
        Err(OpenError::Io(std::io::Error::other(
            "the written log has other streams than the export when it is opened",
        ))
        .into())
    }
}

struct Staging<'a> {
    writer: FiledWriter<'a>,
    /// The number of the current line.
    number: u64,
    /// The numbers of streams and bytes in the first line.
    expected: Option<(u64, u64)>,
    /// The stream whose messages are being read.
    stream: Option<Current>,
    last: Option<StreamId>,
    names: HashSet<StreamName>,
    done: u64,
    progress: &'a mut dyn FnMut(u64, u64),
}

/// A stream whose messages are being read.
struct Current {
    stream: Box<Exported>,
    /// The position after the last message that was read.
    at: u64,
    count: u64,
}

impl Current {
    /// Skips a gap that the stream lists.
    fn skip_gap(&mut self) {
        let gaps = self.stream.gaps.iter();
        if let Some((_, until)) =
            gaps.rev().find(|(from, until)| *from <= self.at && self.at < *until)
        {
            self.at = *until;
        }
    }
}

impl Staging<'_> {
    fn lines(&mut self, input: &mut dyn BufRead) -> Result<ImportReport, ImportError> {
        let mut crc = 0;
        let mut bytes = Vec::new();
        loop {
            bytes.clear();
            self.number += 1;
            let read = input.read_until(b'\n', &mut bytes).map_err(ImportError::Read)?;
            if read == 0 {
                return Err(self.wrong("the file ends without its last line: it was cut"));
            }
            let Some(line) = bytes.strip_suffix(b"\n") else {
                return Err(self.wrong("the file ends within a line: it was cut"));
            };
            let line = line::parse(line).map_err(|what| self.wrong(what))?;
            if let Line::End(End { streams, crc32c, .. }) = line {
                self.end_stream()?;
                let report = self.end(streams, &crc32c, crc)?;
                self.number += 1;
                let rest = input.fill_buf().map_err(ImportError::Read)?;
                return if rest.is_empty() {
                    Ok(report)
                } else {
                    Err(self.wrong("something follows the last line"))
                };
            }
            crc = crc32c::append(crc, &bytes);
            self.line(line)?;
        }
    }

    fn line(&mut self, line: Line) -> Result<(), ImportError> {
        match (line, self.expected) {
            (Line::Header(Header { format, version, streams, bytes }), None) => {
                if format != FORMAT {
                    return Err(self.wrong(format!("`{format}` is not {FORMAT}")));
                }
                if version > VERSION {
                    return Err(self.wrong(format!(
                        "the export has version {version}, which a newer streamkeeper wrote; this \
                         one reads version {VERSION} at most. Nothing was imported. Use the newer \
                         streamkeeper"
                    )));
                }
                self.expected = Some((streams, bytes));
                Ok(())
            }
            (Line::Header(_), Some(_)) => Err(self.wrong("a second first line")),
            (_, None) => Err(self.wrong(format!("the file does not begin as a {FORMAT}"))),
            (Line::Stream(stream), Some(_)) => {
                self.end_stream()?;
                self.begin_stream(stream)
            }
            (Line::Messages(chunk), Some((_, total))) => {
                let Some(current) = &mut self.stream else {
                    return Err(self.wrong("messages without a stream"));
                };
                let Current { stream, at, count } = &mut *current;
                let first = chunk.messages().next().map_or(chunk.position, |(_, end)| end);
                // The first message may hold the earliest position inside it.
                let follows = match *count {
                    0 => chunk.position <= *at && first > *at,
                    _ => chunk.position == *at,
                };
                let tail = stream.state.tail;
                if !follows || chunk.end() > tail {
                    let what = format!("the messages do not follow from {at} towards {tail}");
                    return Err(self.wrong(what));
                }
                *at = chunk.end();
                *count += chunk.batch.count();
                current.skip_gap();
                self.done += chunk.batch.size();
                (self.progress)(self.done, total);
                self.writer.add(&chunk).map_err(ImportError::Write)
            }
            (Line::End(_), Some(_)) => Ok(()),
        }
    }

    fn begin_stream(&mut self, stream: Box<Exported>) -> Result<(), ImportError> {
        let Exported { name, state, .. } = &*stream;
        if self.last.is_some_and(|last| last >= state.id) {
            return Err(self.wrong("the ids of streams do not ascend"));
        }
        if !self.names.insert(name.clone()) {
            return Err(self.wrong(format!("a second stream `{name}`")));
        }
        let at = start(state);
        if at > state.tail {
            return Err(self.wrong("the stream begins behind its tail"));
        }
        // Data that only forks need may be missing: then the forks are marked.
        let has_gaps = stream.gaps.iter().any(|(_, until)| *until > state.earliest.max(at));
        if stream.damaged.is_none() && !state.soft_deleted && has_gaps {
            return Err(self.wrong("the stream has gaps, but it is not marked as damaged"));
        }
        self.last = Some(state.id);
        let mut current = Current { stream, at, count: 0 };
        current.skip_gap();
        self.stream = Some(current);
        Ok(())
    }

    fn end_stream(&mut self) -> Result<(), ImportError> {
        let Some(Current { stream, at, count }) = self.stream.take() else { return Ok(()) };
        let Exported { name, state, damaged, .. } = *stream;
        if at != state.tail {
            let tail = state.tail;
            let what =
                format!("the messages of `{name}` before end at {at}, and its tail is {tail}");
            return Err(self.wrong(what));
        }
        if count > state.messages && damaged.is_none() && !state.soft_deleted {
            return Err(self.wrong(format!("`{name}` has more messages than its line says")));
        }
        let mut state_bytes = codec::encode_state(&state);
        if let Some(reason) = damaged {
            state_bytes = codec::mark_corrupt(&reason, &state_bytes).into_vec();
        }
        let ended = self.writer.end_stream(state.id, &name, &state_bytes);
        ended.map(drop).map_err(ImportError::Write)
    }

    fn end(&self, streams: u64, expected_crc: &str, crc: u32) -> Result<ImportReport, ImportError> {
        let Some((expected, bytes)) = self.expected else {
            return Err(self.wrong(format!("the file does not begin as a {FORMAT}")));
        };
        if expected_crc != format!("{crc:08x}") {
            return Err(self.wrong("checksum mismatch: the file is damaged"));
        }
        let there = self.names.len() as u64;
        if (streams, expected) != (there, there) || bytes != self.done {
            return Err(
                self.wrong("the numbers of streams or bytes differ from those in the first line")
            );
        }
        Ok(ImportReport { streams, bytes, replaced: None })
    }

    fn wrong(&self, what: impl Into<String>) -> ImportError {
        ImportError::Line { line: self.number, what: what.into() }
    }
}
