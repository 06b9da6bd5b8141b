//! Calls that are in progress during an escalation.

use std::time::Duration;

use futures::{StreamExt, future};
use streamkeeper::protocol::stream::StreamState;
use streamkeeper::storage::{Chunk, Commit, Entry, Range, Storage, StorageError, async_trait};
use streamkeeper::supervisor::{OnExhausted, StandardPolicy};
use streamkeeper::{MemoryStorage, StreamName, Streamkeeper, SupervisionEvent};
use streamkeeper_testkit::spawn;

use crate::kit::*;

const LOAD_TIME: Duration = Duration::from_secs(3);

struct SlowLoads(MemoryStorage);

#[async_trait]
impl Storage for SlowLoads {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        tokio::time::sleep(LOAD_TIME).await;
        self.0.load(name).await
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.0.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.0.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.0.list(prefix, after, limit).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_loaded_during_an_escalation_gets_one_task() {
    let policy = StandardPolicy::transient().intensity(0, LOAD_TIME);
    let builder = Streamkeeper::builder().policy(policy.on_exhausted(OnExhausted::Escalate));
    let keeper = builder.storage(SlowLoads(MemoryStorage::new())).start().await.unwrap();
    keeper.create("fatal", stream()).await.unwrap();
    let events = keeper.events();
    let creating = spawn(create(&keeper, &name("s"), stream()));
    settle().await;
    assert!(keeper.kill("fatal"));
    creating.await.unwrap().unwrap();
    keeper.shutdown(LOAD_TIME).await;
    let starts = events.filter(|it| future::ready(matches!(it, SupervisionEvent::Started { .. })));
    assert_eq!(starts.count().await, 1);
}
