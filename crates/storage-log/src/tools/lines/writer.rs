//! Writes streams and their messages as the export of a log.

use std::io::{self, Write};

use streamkeeper_storage::Chunk;

use super::stream::StreamLine;
use super::{DataLine, Exported, Header, LINE_BYTES, LOG_VERSION, LineWriter, OF_LOG};

/// Writes the export of a log. The lines do not depend on how the messages are divided into chunks.
pub struct ExportWriter<W> {
    lines: LineWriter<W>,
    pending: DataLine,
}

impl<W: Write> ExportWriter<W> {
    /// Writes the first line, with the exact number of the streams and message bytes that follow.
    pub fn new(output: W, streams: u64, bytes: u64) -> io::Result<Self> {
        let header =
            Header { format: OF_LOG.into(), version: LOG_VERSION, streams, bytes: Some(bytes) };
        Ok(Self { lines: LineWriter::new(output, &header)?, pending: DataLine::default() })
    }

    /// Begins a stream. The ids must ascend.
    pub fn stream(&mut self, stream: &Exported) -> io::Result<()> {
        self.lines.data(&mut self.pending)?;
        self.lines.stream(&StreamLine::from(stream))
    }

    /// Adds messages to the current stream.
    pub fn messages(&mut self, chunk: &Chunk) -> io::Result<()> {
        let payload = chunk.batch.payload();
        let line = &mut self.pending;
        for (begin, end) in chunk.messages() {
            let message =
                &payload[(begin - chunk.position) as usize..(end - chunk.position) as usize];
            let follows = line.position.is_some_and(|at| at + line.bytes.len() as u64 == begin);
            if !follows || line.bytes.len() + message.len() > LINE_BYTES {
                self.lines.data(line)?;
                line.position = Some(begin);
            }
            line.lengths.push(message.len() as u32);
            line.bytes.extend_from_slice(message);
        }
        Ok(())
    }

    /// Writes the last line, and flushes the output.
    pub fn finish(mut self) -> io::Result<()> {
        self.lines.data(&mut self.pending)?;
        self.lines.finish()
    }
}
