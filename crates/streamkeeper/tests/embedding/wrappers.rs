//! A wrapper that names the wrapped storage loses none of its methods.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use streamkeeper::protocol::stream::{Numbered, Record, Run, StreamConfig, StreamState};
use streamkeeper::protocol::{Batch, Timestamp};
use streamkeeper::storage::{
    Chunk, Commit, Entry, Eraser, Feature, FilePart, Range, Storage, StorageError, StorageHealth,
    StorageStats, async_trait,
};
use streamkeeper::storage_log::{LogOptions, LogStorage};
use streamkeeper::{CreateRequest, EraseRequest, StreamId, StreamName, Streamkeeper};

use crate::kit::*;

type Outcome<T> = Result<T, StorageError>;

struct Wrapper<S>(S);

#[async_trait]
impl<S: Storage> Storage for Wrapper<S> {
    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&self.0)
    }

    async fn load(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.0.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.0.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.0.commit(entry)
    }

    async fn read(&self, range: Range) -> Outcome<Vec<Chunk>> {
        self.0.read(range).await
    }

    async fn list(&self, of: &str, after: Option<&StreamName>, most: usize) -> Outcome<Names> {
        self.0.list(of, after, most).await
    }
}

type Names = Vec<StreamName>;

/// Records the calls of the optional methods.
struct Spy(Arc<Mutex<Vec<&'static str>>>);

impl Spy {
    fn called<T: Default>(&self, method: &'static str) -> T {
        self.0.lock().unwrap().push(method);
        T::default()
    }
}

// A new method of the trait must be added here, and to the test below.
#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Storage for Spy {
    fn wrapped(&self) -> Option<&dyn Storage> {
        None
    }

    async fn load(&self, _: &StreamName) -> Outcome<Option<StreamState>> {
        Ok(None)
    }

    fn commit(&self, _: Entry) -> Commit {
        Commit::ready(Ok(()))
    }

    async fn read(&self, _: Range) -> Outcome<Vec<Chunk>> {
        Ok(Vec::new())
    }

    async fn list(&self, _: &str, _: Option<&StreamName>, _: usize) -> Outcome<Names> {
        Ok(Vec::new())
    }

    async fn load_without_producers(&self, _: &StreamName) -> Outcome<Option<StreamState>> {
        Ok(self.called("load_without_producers"))
    }

    fn import(&self, _: StreamName, _: StreamState, _: Option<Batch>) -> Commit {
        self.called::<()>("import");
        Commit::ready(Ok(()))
    }

    fn find_in_files(&self, _: &Range) -> Vec<FilePart> {
        self.called("find_in_files")
    }

    async fn numbered_before(
        &self,
        _: Option<&StreamName>,
        _: StreamId,
        _: u64,
    ) -> Outcome<Option<Numbered>> {
        Ok(self.called("numbered_before"))
    }

    async fn sizes(
        &self,
        _: &str,
        _: Option<&StreamName>,
        _: usize,
    ) -> Outcome<Vec<(StreamName, streamkeeper::storage::StreamSize)>> {
        Ok(self.called("sizes"))
    }

    async fn scheduled(&self, _: Option<&StreamName>, _: usize) -> Outcome<Names> {
        Ok(self.called("scheduled"))
    }

    fn is_unscheduled(&self, _: &StreamName) -> bool {
        self.called("is_unscheduled")
    }

    fn keeps_memos(&self) -> bool {
        self.called("keeps_memos")
    }

    fn refuses(&self, _: Feature) -> bool {
        self.called("refuses")
    }

    async fn allow(&self, _: Feature) -> Outcome<bool> {
        Ok(self.called("allow"))
    }

    fn delete_corrupt(&self, _: &StreamName, _: Option<StreamId>) -> Commit {
        Commit::ready(Ok(()))
    }

    fn has_stream(&self, _: &StreamName) -> bool {
        self.called("has_stream")
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        self.called("eraser")
    }

    fn health(&self) -> StorageHealth {
        self.called("health")
    }

    fn stats(&self) -> Option<StorageStats> {
        self.called("stats")
    }

    fn data_sizes(&self) -> Option<streamkeeper::storage::DataSizes> {
        self.called("data_sizes")
    }

    fn unread_ranges(&self, _: StreamId) -> Vec<std::ops::Range<u64>> {
        self.called("unread_ranges")
    }

    fn set_cache_bytes(&self, _: u64) {
        self.called("set_cache_bytes")
    }

    fn set_idle(&self, _: StreamId) {
        self.called("set_idle")
    }

    fn run(&self, _: &StreamName) -> Option<Run> {
        self.called("run")
    }

    fn unstored_use(&self) -> Option<Timestamp> {
        self.called("unstored_use")
    }

    async fn set_unstored_use(&self, _: Option<Timestamp>) -> Outcome<()> {
        self.called::<()>("set_unstored_use");
        Ok(())
    }

    fn name_of(&self, _: StreamId) -> Option<StreamName> {
        self.called("name_of")
    }

    async fn flush(&self) {
        self.called("flush")
    }

    async fn close(&self) {
        self.called("close")
    }
}

#[tokio::test]
async fn every_optional_method_reaches_the_wrapped_storage() {
    let calls = Arc::default();
    let wrapper = Wrapper(Wrapper(Spy(Arc::clone(&calls))));
    let s = name("s");
    let id = StreamId::new(uuid::Uuid::nil());
    wrapper.load_without_producers(&s).await.unwrap();
    wrapper.find_in_files(&Range { name: None, id, from: 0, until: 1, max_bytes: 1 });
    wrapper.numbered_before(None, id, 0).await.unwrap();
    wrapper.scheduled(None, 1).await.unwrap();
    wrapper.is_unscheduled(&s);
    wrapper.eraser();
    wrapper.health();
    wrapper.stats();
    wrapper.set_cache_bytes(0);
    wrapper.set_idle(id);
    wrapper.run(&s);
    wrapper.name_of(id);
    wrapper.flush().await;
    wrapper.sizes("", None, 1).await.unwrap();
    wrapper.unstored_use();
    wrapper.set_unstored_use(None).await.unwrap();
    wrapper.data_sizes();
    wrapper.unread_ranges(id);
    wrapper.refuses(Feature::Holds);
    wrapper.allow(Feature::Holds).await.unwrap();
    wrapper.close().await;
    let config = StreamConfig::default();
    let at = Timestamp::from_millis(1);
    let mut state = None;
    let created = Record::Created { id, config, origin: None, batch: None, closed: false, at };
    StreamState::fold(&mut state, &created);
    wrapper.import(s, state.unwrap(), None).await.unwrap();
    let expected = "load_without_producers find_in_files numbered_before scheduled is_unscheduled \
                    eraser health stats set_cache_bytes set_idle run name_of flush \
                    sizes unstored_use set_unstored_use data_sizes unread_ranges \
                    refuses allow close import";
    assert_eq!(calls.lock().unwrap().join(" "), expected);
}

#[tokio::test]
async fn a_wrapped_log_has_statistics_names_of_forks_and_erasing() {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    let keeper = Streamkeeper::builder().storage(Wrapper(log)).start().await.unwrap();
    keeper.create("s", CreateRequest::json().body(r#"["secret"]"#)).await.unwrap();
    let first = keeper.find_message("s", 0).await.unwrap();
    keeper.erase("s", EraseRequest::new().message(first)).await.unwrap();
    assert!(!contents(&keeper, &name("s")).await.contains("secret"));
    keeper.create("fork", fork_of(&name("s"))).await.unwrap();
    assert_eq!(keeper.details("s").await.unwrap().forks[0].name, Some(name("fork")));
    assert!(keeper.storage_stats().is_some());
    keeper.shutdown(Duration::from_secs(5)).await;
}
