//! Shared NATS servers, storages on them, and a writer of one stream.

use std::ops::Deref;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use async_trait::async_trait;
use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId, StreamState};
use streamkeeper_protocol::{Batch, ContentType, StreamName, StreamSeq, Timestamp};
use streamkeeper_storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError};
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage, NatsOptions, SyncCheck};
use streamkeeper_testkit::NatsServers;

/// The server shared by all tests. Weak, so that the last test stops it.
static SHARED: Mutex<Weak<NatsServers>> = Mutex::new(Weak::new());

pub(crate) fn shared() -> Arc<NatsServers> {
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    shared.upgrade().unwrap_or_else(|| {
        let servers = Arc::new(NatsServers::start(1).expect("the server starts"));
        *shared = Arc::downgrade(&servers);
        servers
    })
}

/// Options of a separate cluster with few shards.
pub(crate) fn options(servers: &NatsServers, replicas: u32) -> JetStreamOptions {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let prefix = format!("test-{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let nats = NatsOptions { servers: servers.urls(), ..NatsOptions::default() };
    let sync_check = SyncCheck::Monitors(servers.monitors());
    JetStreamOptions { nats, sync_check, prefix, shards: 2, replicas, ..Default::default() }
}

/// A storage that owns all of its shards.
pub(crate) async fn owner(options: &JetStreamOptions, node: &str) -> JetStreamStorage {
    let storage = JetStreamStorage::connect(options.clone()).await.expect("it connects");
    for shard in 0..storage.shard_count() {
        storage.acquire(shard, node).await.expect("it takes the shard over");
    }
    storage
}

/// A storage together with its server.
pub(crate) struct Served {
    storage: JetStreamStorage,
    _servers: Arc<NatsServers>,
}

impl Served {
    pub(crate) async fn new() -> Self {
        let servers = shared();
        Self { storage: owner(&options(&servers, 1), "a").await, _servers: servers }
    }
}

impl Deref for Served {
    type Target = JetStreamStorage;

    fn deref(&self) -> &JetStreamStorage {
        &self.storage
    }
}

#[async_trait]
impl Storage for Served {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.storage.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.storage.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.storage.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.storage.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.storage.list(prefix, after, limit).await
    }

    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&self.storage)
    }
}

/// Writes one stream as its actor would.
#[derive(Clone)]
pub(crate) struct Writer {
    pub(crate) name: StreamName,
    pub(crate) state: Option<StreamState>,
}

impl Writer {
    pub(crate) async fn created(storage: &JetStreamStorage, name: &str) -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        let id = u128::from(NEXT.fetch_add(1, Ordering::Relaxed));
        let mut writer = Self { name: StreamName::new(name).expect("a name"), state: None };
        let content_type = ContentType::default();
        let record = Record::Created {
            id: StreamId::new(uuid::Uuid::from_u128(id)),
            config: StreamConfig { content_type, ..Default::default() },
            origin: None,
            batch: None,
            closed: false,
            at: Timestamp::from_millis(1),
        };
        writer.write(storage, record).await.expect("it is created");
        writer
    }

    /// Writes a record. Applies it to the state only if it is durable.
    pub(crate) async fn write(
        &mut self,
        storage: &JetStreamStorage,
        record: Record,
    ) -> Result<(), StorageError> {
        let id = match (&self.state, &record) {
            (Some(state), _) => state.id,
            (None, Record::Created { id, .. }) => *id,
            (None, _) => panic!("there is no stream"),
        };
        let follows = self.state.as_ref().map_or(0, |state| state.version);
        let entry = Entry { name: self.name.clone(), id, follows, record: record.clone() };
        storage.commit(entry).await?;
        StreamState::fold(&mut self.state, &record);
        Ok(())
    }

    pub(crate) async fn append(
        &mut self,
        storage: &JetStreamStorage,
        text: &str,
    ) -> Result<(), StorageError> {
        self.append_with(storage, text, None).await
    }

    /// Appends with a `Stream-Seq`, which is part of the state.
    pub(crate) async fn append_with(
        &mut self,
        storage: &JetStreamStorage,
        text: &str,
        seq: Option<&StreamSeq>,
    ) -> Result<(), StorageError> {
        let batch = Batch::one(text.to_owned().into());
        let at = Timestamp::from_millis(2);
        let record = Record::Appended {
            batch,
            producer: None,
            note: None,
            seq: seq.cloned(),
            closes: false,
            at,
        };
        self.write(storage, record).await
    }

    /// Reads all messages as text.
    pub(crate) async fn read(&self, storage: &dyn Storage) -> Vec<String> {
        let &StreamState { id, earliest, tail, .. } = self.state.as_ref().expect("a stream");
        let mut messages = Vec::new();
        let mut from = earliest;
        loop {
            let name = Some(self.name.clone());
            let range = Range { name, id, from, until: tail, max_bytes: 1 << 20 };
            let page = storage.read(range).await.expect("it is read");
            let Some(last) = page.last() else { return messages };
            from = last.end();
            for chunk in &page {
                let payload = chunk.batch.payload();
                messages.extend(chunk.messages().map(|(begin, end)| {
                    let begin = begin - chunk.position;
                    let end = end - chunk.position;
                    String::from_utf8_lossy(&payload[begin as usize..end as usize]).into_owned()
                }));
            }
        }
    }
}
