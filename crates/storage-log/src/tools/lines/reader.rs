//! Reads the export of a log, and checks that each stream has its messages.

use std::borrow::Cow;
use std::collections::HashSet;
use std::io::BufRead;
use std::sync::Arc;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Batch, StreamName, json};
use streamkeeper_storage::Chunk;

use super::stream::StreamLine;
use super::{DataLine, Exported, Gap, Line, LineReader, OF_LOG, take_blanks};
use crate::ImportError;
use crate::tools::check::start;

/// Maximum average size in bytes of omitted messages. No record of the log is larger.
const MAX_OMITTED_BYTES: u64 = 1 << 30;

/// The next part of a stream.
pub(crate) enum Piece {
    Messages(Chunk),
    Omitted(Gap),
}

/// Reads the export of a log. The export is known to be intact only after
/// [`next_stream`](Self::next_stream) has returned `None`. Do not use the reader after an error.
pub struct ExportReader<R> {
    lines: LineReader<R>,
    current: Option<Current>,
    /// The line that has ended the messages of the current stream.
    ahead: Option<StreamLine>,
    /// The rest of the gap that is being filled with blanks.
    unfilled: Option<Gap>,
    last: Option<StreamId>,
    names: HashSet<StreamName>,
    bytes: u64,
}

/// A stream whose messages are being read.
struct Current {
    stream: Arc<Exported>,
    /// The position after the last message that was read.
    at: u64,
    count: u64,
    /// Number of the omitted ranges that were passed.
    omitted: usize,
}

impl<R: BufRead> ExportReader<R> {
    /// Reads the first line.
    pub fn new(input: R) -> Result<Self, ImportError> {
        let lines = LineReader::new(input)?;
        if lines.header.format != OF_LOG {
            return Err(lines.wrong(format!("`{}` is not {OF_LOG}", lines.header.format)));
        }
        Ok(Self {
            lines,
            current: None,
            ahead: None,
            unfilled: None,
            last: None,
            names: HashSet::new(),
            bytes: 0,
        })
    }

    /// The size of all messages in bytes, as the first line announces it.
    pub fn total_bytes(&self) -> u64 {
        self.lines.header.bytes.unwrap_or(0)
    }

    /// Skips the rest of the current stream, and returns the next one.
    pub fn next_stream(&mut self) -> Result<Option<Arc<Exported>>, ImportError> {
        self.unfilled = None;
        while self.next_piece()?.is_some() {}
        let header = &self.lines.header;
        let found = (self.names.len() as u64, Some(self.bytes));
        match self.ahead.take() {
            Some(line) => self.begin(line).map(Some),
            None if (header.streams, header.bytes) == found => Ok(None),
            None => Err("the numbers of streams or bytes differ from the first line".into()),
        }
        .map_err(|what| self.lines.wrong(what))
    }

    /// Returns the next messages of the current stream, or `None` after its last ones.
    /// Blanks take the place of omitted messages.
    pub fn next_messages(&mut self) -> Result<Option<Chunk>, ImportError> {
        loop {
            if let Some(blanks) = self.unfilled.as_mut().and_then(take_blanks) {
                return Ok(Some(blanks));
            }
            match self.next_piece()? {
                Some(Piece::Omitted(gap)) => self.unfilled = Some(gap),
                Some(Piece::Messages(chunk)) => return Ok(Some(chunk)),
                None => return Ok(None),
            }
        }
    }

    /// Returns the next part of the current stream, or `None` after its last one.
    pub(crate) fn next_piece(&mut self) -> Result<Option<Piece>, ImportError> {
        if self.ahead.is_some() {
            return Ok(None);
        }
        if let Some(gap) = self.current.as_mut().and_then(Current::pass_omitted) {
            return Ok(Some(Piece::Omitted(gap)));
        }
        match self.lines.read()? {
            Some(Line::Data(line)) => {
                let current = self.current.as_mut().ok_or("messages without a stream".into());
                let chunk = current.and_then(|current| current.add(line));
                let chunk = chunk.map_err(|what| self.lines.wrong(what))?;
                self.bytes += chunk.batch.size();
                return Ok(Some(Piece::Messages(chunk)));
            }
            Some(Line::Stream(line)) => self.ahead = Some(line),
            None => {}
        }
        let ended = self.current.take().map_or(Ok(()), Current::end);
        ended.map(|()| None).map_err(|what| self.lines.wrong(what))
    }

    fn begin(&mut self, line: StreamLine) -> Result<Arc<Exported>, String> {
        let stream = Arc::new(Exported::try_from(line)?);
        let Exported { name, state, damaged, gaps, omitted } = &*stream;
        if self.last.replace(state.id) >= Some(state.id) {
            return Err("the ids of streams do not ascend".into());
        }
        if !self.names.insert(name.clone()) {
            return Err(format!("a second stream `{name}`"));
        }
        let at = start(state);
        if at > state.tail {
            return Err("the stream begins behind its tail".into());
        }
        // Data that only forks need may be missing: then the forks are marked.
        let has_gaps = gaps.iter().any(|(_, until)| *until > state.earliest.max(at));
        if damaged.is_none() && !state.soft_deleted && has_gaps {
            return Err("the stream has gaps, but it is not marked as damaged".into());
        }
        let readable_from = if state.soft_deleted { state.tail } else { state.earliest };
        if !omitted.iter().all(|gap| gap.until <= readable_from && is_possible(gap)) {
            return Err("`omitted` has readable messages, or an impossible number of them".into());
        }
        self.current
            .insert(Current { stream: stream.clone(), at, count: 0, omitted: 0 })
            .advance(at);
        Ok(stream)
    }
}

fn is_possible(gap: &Gap) -> bool {
    let bytes = gap.until.saturating_sub(gap.from);
    bytes.checked_div(gap.messages).is_some_and(|each| (1..=MAX_OMITTED_BYTES).contains(&each))
}

impl Current {
    /// Moves past the omitted messages at the current position, if there are any.
    fn pass_omitted(&mut self) -> Option<Gap> {
        let gap = *self.stream.omitted.get(self.omitted).filter(|gap| gap.from == self.at)?;
        self.omitted += 1;
        self.count = self.count.saturating_add(gap.messages);
        self.advance(gap.until);
        Some(gap)
    }

    /// Moves to a position, or to the end of the gap that contains it.
    fn advance(&mut self, to: u64) {
        let gap = self.stream.gaps.iter().rfind(|(from, until)| (*from..*until).contains(&to));
        self.at = gap.map_or(to, |(_, until)| *until);
    }

    fn add(&mut self, mut line: DataLine) -> Result<Chunk, String> {
        // Our own exports contain no half of a surrogate pair, but other programs can write one.
        if self.stream.state.config.content_type.is_json()
            && let Cow::Owned(replaced) = json::replace_lone_halves(&line.bytes)
        {
            line.bytes = replaced;
        }
        let position = line.position.ok_or("`position` is missing")?;
        let batch = Batch::many(line.bytes.into(), line.lengths);
        let batch = batch.ok_or("`lengths` do not add up to the bytes, or one of them is zero")?;
        position.checked_add(batch.size()).ok_or("`position` is too large")?;
        let chunk = Chunk { position, batch };
        let at = self.at;
        let tail = self.stream.state.tail;
        let first = chunk.messages().next().map_or(position, |(_, end)| end);
        // The first message may hold the earliest position inside it.
        let follows = if self.count == 0 { position <= at && first > at } else { position == at };
        if !follows || chunk.end() > tail {
            return Err(format!("the messages do not follow from {at} towards {tail}"));
        }
        self.count = self.count.saturating_add(chunk.batch.count());
        self.advance(chunk.end());
        Ok(chunk)
    }

    fn end(self) -> Result<(), String> {
        let Exported { name, state, damaged, omitted, .. } = &*self.stream;
        let at = self.at;
        let tail = state.tail;
        if at != tail {
            return Err(format!("the messages of `{name}` end at {at}, and its tail is {tail}"));
        }
        if self.count > state.messages && damaged.is_none() && !state.soft_deleted {
            return Err(format!("`{name}` has more messages than its line says"));
        }
        if self.omitted < omitted.len() {
            return Err(format!("`omitted` of `{name}` does not fit between its messages"));
        }
        Ok(())
    }
}
