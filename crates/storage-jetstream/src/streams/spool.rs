//! A temporary file with messages of shards, for a snapshot that reads all streams.
//!
//! JetStream needs far more time for a request per message than for a whole shard in order.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use streamkeeper_storage::codec::{Reader, Writer};

use crate::format::label::Label;
use crate::streams::fetch::Stored;

/// The place of a message in the file.
#[derive(Debug)]
struct Spooled {
    shard: u32,
    sequence: u64,
    offset: u64,
    length: u32,
}

#[derive(Debug)]
pub(crate) struct Spool {
    file: BufWriter<File>,
    length: u64,
    messages: Vec<Spooled>,
}

impl Spool {
    /// Uses an empty file.
    pub(crate) fn new(file: File) -> Self {
        Self { file: BufWriter::new(file), length: 0, messages: Vec::new() }
    }

    /// Adds the next message, in the order of shards and sequence numbers.
    pub(crate) fn add(
        &mut self,
        shard: u32,
        sequence: u64,
        label: &Label,
        body: &[u8],
    ) -> io::Result<()> {
        let mut record = Vec::new();
        Writer(&mut record).bytes(label.encode().as_bytes());
        record.extend_from_slice(body);
        let length = record.len() as u32;
        self.messages.push(Spooled { shard, sequence, offset: self.length, length });
        self.length += u64::from(length);
        self.file.write_all(&record)
    }

    /// Makes the added messages readable.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }

    /// A message; `None` unless the file has it and can be read.
    pub(crate) fn read(&self, shard: u32, sequence: u64) -> Option<Stored> {
        let at =
            self.messages.binary_search_by_key(&(shard, sequence), |it| (it.shard, it.sequence));
        let Spooled { offset, length, .. } = self.messages[at.ok()?];
        let mut record = vec![0; length as usize];
        self.file.get_ref().read_exact_at(&mut record, offset).ok()?;
        let record = Bytes::from(record);
        let mut reader = Reader(&record);
        let label = Label::parse(reader.text().ok()?)?;
        Some(Stored { sequence, label, payload: record.slice_ref(reader.0) })
    }
}
