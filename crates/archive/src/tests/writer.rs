//! A log that is written to.

use std::path::Path;
use std::time::Duration;

use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId, StreamState};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Storage};
use streamkeeper_storage_log::{LogOptions, LogStorage, hold};
use uuid::Uuid;

pub(super) const MESSAGE_BYTES: u64 = 4 << 10;

pub(super) struct Writer {
    log: LogStorage,
    pub(super) state: Option<StreamState>,
}

impl Writer {
    pub(super) fn new(dir: &Path) -> Self {
        Self::open(dir, None)
    }

    /// Opens a log whose only stream has a state. Segments are small, so they are compacted and
    /// merged all the time.
    pub(super) fn open(dir: &Path, state: Option<StreamState>) -> Self {
        let options =
            LogOptions { segment_bytes: 256 << 10, merge_width: 3, ..LogOptions::default() };
        let (log, _) = LogStorage::open(dir, options).unwrap();
        Self { log, state }
    }

    /// Appends messages, and waits until they are durable.
    pub(super) async fn append(&mut self, count: u32) {
        let message = vec![b'm'; MESSAGE_BYTES as usize];
        let id = StreamId::new(Uuid::from_u128(7));
        let at = Timestamp::from_millis(1);
        let mut commits = Vec::new();
        for _ in 0..count {
            let batch = Batch::one(message.clone().into());
            let record = match &self.state {
                None => {
                    let config = StreamConfig::default();
                    Record::Created { id, config, origin: None, batch, closed: false, at }
                }
                Some(_) => Record::Appended {
                    batch,
                    producer: None,
                    note: None,
                    seq: None,
                    closes: false,
                    at,
                },
            };
            let follows = self.state.as_ref().map_or(0, |state| state.version);
            let name = StreamName::new("s").unwrap();
            commits.push(self.log.commit(Entry { name, id, follows, record: record.clone() }));
            StreamState::fold(&mut self.state, &record);
        }
        for commit in commits {
            commit.await.unwrap();
        }
    }

    /// Waits until a segment is compacted.
    pub(super) async fn compacted(&self, dir: &Path) {
        while hold(dir).unwrap().filed.is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
