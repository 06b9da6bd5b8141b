//! The writer of one stream, and short constructors for records and chunks.

use bytes::Bytes;
use streamkeeper_protocol::stream::{Origin, Record, StreamConfig, StreamId, StreamState};
use streamkeeper_protocol::{Batch, ContentType, Producer, StreamName, StreamSeq, Timestamp};
use uuid::Uuid;

use crate::{Chunk, Entry, Range, Storage};

/// Writes one stream as its actor would, and keeps the expected state.
pub(super) struct Writer<'a> {
    pub(super) storage: &'a dyn Storage,
    pub(super) name: StreamName,
    pub(super) id: StreamId,
    pub(super) state: Option<StreamState>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(storage: &'a dyn Storage, name: &str) -> Self {
        let name = StreamName::new(name).expect("a name");
        Self { storage, name, id: fresh_id(), state: None }
    }

    pub(super) async fn created(storage: &'a dyn Storage, name: &str) -> Self {
        let mut writer = Self::new(storage, name);
        let record = writer.creation(None, None);
        writer.write(record).await;
        writer
    }

    pub(super) fn creation(&self, origin: Option<Origin>, batch: Option<Batch>) -> Record {
        let content_type = ContentType::default();
        Record::Created {
            id: self.id,
            config: StreamConfig { content_type, ..Default::default() },
            origin: origin.map(Box::new),
            batch,
            closed: false,
            at: Timestamp::from_millis(1),
        }
    }

    pub(super) fn entry(&self, record: Record) -> Entry {
        let follows = self.state.as_ref().map_or(0, |state| state.version);
        Entry { name: self.name.clone(), id: self.id, follows, record }
    }

    pub(super) fn accept(&mut self, record: Record) -> crate::Commit {
        let commit = self.storage.commit(self.entry(record.clone()));
        StreamState::fold(&mut self.state, &record);
        commit
    }

    pub(super) async fn write(&mut self, record: Record) {
        self.accept(record).await.expect("the commit succeeds");
    }

    pub(super) async fn append(&mut self, message: &str) {
        self.write(appended(message)).await;
    }

    pub(super) async fn read(&self, from: u64, until: u64, max_bytes: u64) -> Vec<Chunk> {
        let name = Some(self.name.clone());
        let range = Range { name, id: self.id, from, until, max_bytes };
        self.storage.read(range).await.expect("the read succeeds")
    }

    /// Reads the text of one page of at most `max_bytes`. With [`ALL`] it reads all pages, because
    /// a backend may have page limits of its own.
    pub(super) async fn text(&self, from: u64, until: u64, max_bytes: u64) -> String {
        let page = self.read(from, until, max_bytes).await;
        let mut whole = text(&page);
        let mut end = page.last().map(Chunk::end);
        while let Some(at) = end.filter(|at| max_bytes == ALL && *at < until) {
            let page = self.read(at, until, max_bytes).await;
            whole.push_str(&text(&page));
            end = page.last().map(Chunk::end);
        }
        whole
    }

    pub(super) async fn assert_loads(&self) {
        assert_eq!(self.storage.load(&self.name).await, Ok(self.state.clone()));
    }
}

pub(super) const ALL: u64 = u64::MAX;

pub(super) fn batch(message: &str) -> Batch {
    Batch::one(Bytes::copy_from_slice(message.as_bytes())).expect("a message")
}

pub(super) fn appended(message: &str) -> Record {
    append_record(Some(batch(message)), None, None, false)
}

pub(super) fn append_record(
    batch: Option<Batch>,
    producer: Option<Producer>,
    seq: Option<StreamSeq>,
    closes: bool,
) -> Record {
    Record::Appended { batch, producer, note: None, seq, closes, at: Timestamp::from_millis(2) }
}

/// The bytes of consecutive chunks as text; panics at a gap.
pub(super) fn text(chunks: &[Chunk]) -> String {
    for pair in chunks.windows(2) {
        assert_eq!(pair[0].end(), pair[1].position, "chunks follow each other");
    }
    let bytes: Vec<u8> = chunks.iter().flat_map(|chunk| chunk.batch.payload().to_vec()).collect();
    String::from_utf8(bytes).expect("text")
}

/// The id of a new incarnation. It contains the wall-clock time, which is acceptable in a test.
pub(super) fn fresh_id() -> StreamId {
    StreamId::new(Uuid::now_v7())
}
