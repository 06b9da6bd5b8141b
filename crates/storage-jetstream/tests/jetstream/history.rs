//! A generated history of streams in one shard, with the messages that each must have. It is long
//! enough for checkpoints and index pages.

use std::time::Duration;

use futures::future::join_all;
use rand::RngExt;
use rand::rngs::SmallRng;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::{Record, StreamId};
use streamkeeper_storage::{Range, Storage};
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamSnapshot, JetStreamStorage};

use crate::journal::{Expected, check_all};

const STREAMS: usize = 8;
/// Appends of this size are groups of their own.
const GROUP_BYTES: usize = 2500;

pub(crate) struct History {
    pub(crate) streams: Vec<Expected>,
    /// The number of the next name.
    next: usize,
}

impl History {
    pub(crate) async fn begin(storage: &JetStreamStorage) -> Self {
        let created = (0..STREAMS).map(|number| Expected::created(storage, number));
        Self { streams: join_all(created).await, next: STREAMS }
    }

    /// Changes one of the streams. The first one stays dormant.
    pub(crate) async fn step(&mut self, storage: &JetStreamStorage, rng: &mut SmallRng) {
        let stream = &mut self.streams[rng.random_range(1..STREAMS)];
        let (count, size) = match rng.random_range(0..100) {
            0..25 => (rng.random_range(1..4), 10),
            25..45 => (rng.random_range(1..150), GROUP_BYTES),
            45..60 => (1, rng.random_range(1..2_500_000)),
            60..72 => return stream.truncate(storage).await,
            72..76 => return stream.erase_last(storage).await,
            76..92 => {
                let state = stream.writer.state.as_ref().expect("a stream");
                let fork = StreamId::new(uuid::Uuid::from_u128(rng.random()));
                let added = Record::ForkAdded { fork, keeps: state.earliest };
                // A lost record without messages leaves no gap in the positions.
                let touched =
                    Record::Touched { at: Timestamp::from_millis(rng.random_range(3..99)) };
                for record in [added, touched, Record::ForkReleased { fork }] {
                    stream.writer.write(storage, record).await.expect("it is written");
                }
                return;
            }
            _ => {
                stream.writer.write(storage, Record::Deleted).await.expect("it is deleted");
                *stream = Expected::created(storage, self.next).await;
                self.next += 1;
                return;
            }
        };
        for _ in 0..count {
            stream.append(storage, size).await.expect("it is written");
        }
    }

    /// Checks the names, the states and the messages that a storage has.
    pub(crate) async fn check(&self, storage: &dyn Storage) {
        let mut names: Vec<_> = self.streams.iter().map(|it| it.writer.name.clone()).collect();
        names.sort_unstable();
        assert_eq!(storage.list("", None, 1000).await, Ok(names));
        for Expected { writer, .. } in &self.streams {
            assert_eq!(
                storage.load_without_producers(&writer.name).await.as_ref(),
                Ok(&writer.state)
            );
        }
        check_all(storage, &self.streams).await;
    }

    /// Checks a snapshot, and a node that reads the streams as the sources of its forks.
    pub(crate) async fn check_other_readers(&self, options: &JetStreamOptions) {
        let mut snapshot = JetStreamSnapshot::take(options.clone()).await.expect("it is taken");
        let file = tempfile::tempfile().expect("a file");
        snapshot.prefetch(file).await.expect("it is copied");
        self.check(&snapshot).await;
        let other = JetStreamStorage::connect(options.clone()).await.expect("it connects");
        for Expected { writer, messages } in &self.streams {
            let state = writer.state.as_ref().expect("a stream");
            let mut read = Vec::new();
            while let from = state.earliest + read.len() as u64
                && from < state.tail
            {
                let range =
                    Range { name: None, id: state.id, from, until: state.tail, max_bytes: 1 << 20 };
                let page = tokio::time::timeout(Duration::from_secs(60), other.read(range)).await;
                let page = page.expect("it ends").expect("it is read");
                assert_eq!(page.first().map(|chunk| chunk.position), Some(from));
                page.iter().for_each(|chunk| read.extend_from_slice(chunk.batch.payload()));
            }
            assert!(read == messages.concat().as_bytes(), "{} differs", writer.name);
        }
    }
}
