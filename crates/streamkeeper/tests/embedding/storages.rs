//! A system that keeps some streams in another storage.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use streamkeeper::protocol::stream::{CreateRejection, StreamState};
use streamkeeper::protocol::subscription::ClaimRequest;
use streamkeeper::server::ServerExt;
use streamkeeper::storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError, async_trait};
use streamkeeper::storage_log::{LogOptions, LogStorage};
use streamkeeper::{
    Builder, CreateRequest, EraseError, EraseRequest, MemoryStorage, ReadFrom, StartError,
    StreamName, Streamkeeper, Unavailable,
};
use tokio::time::sleep;

use crate::kit::*;
use crate::owners::supervise;
use crate::subscriptions::kit::{config, subscription};

const MINUTE: Duration = Duration::from_secs(60);

type Outcome<T> = Result<T, StorageError>;

/// A storage with only the required methods. It counts how often it is closed.
#[derive(Default)]
struct Minimal {
    memory: Arc<MemoryStorage>,
    closes: Arc<AtomicU32>,
}

#[async_trait]
impl Storage for Minimal {
    async fn load(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.memory.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.memory.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.memory.commit(entry)
    }

    async fn read(&self, range: Range) -> Outcome<Vec<Chunk>> {
        self.memory.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Outcome<Vec<StreamName>> {
        self.memory.list(prefix, after, limit).await
    }

    /// Returns short pages, as the contract allows.
    async fn scheduled(&self, after: Option<&StreamName>, _: usize) -> Outcome<Vec<StreamName>> {
        self.memory.scheduled(after, 1).await
    }

    async fn close(&self) {
        self.closes.fetch_add(1, Ordering::SeqCst);
    }
}

/// Two storages that outlive their systems.
#[derive(Default)]
struct Pair {
    default: Arc<MemoryStorage>,
    other: Arc<MemoryStorage>,
}

impl Pair {
    fn builder(&self, prefix: &str) -> Builder {
        let other = Minimal { memory: self.other.clone(), ..Minimal::default() };
        Streamkeeper::builder().shared_storage(self.default.clone()).storage_for(prefix, other)
    }

    async fn restart(&self, keeper: Streamkeeper) -> Streamkeeper {
        keeper.shutdown(MINUTE).await;
        self.builder("p/").start().await.unwrap()
    }
}

async fn stored(storage: &MemoryStorage) -> Vec<String> {
    storage.list("", None, 100).await.unwrap().iter().map(ToString::to_string).collect()
}

#[tokio::test(start_paused = true)]
async fn the_longest_prefix_selects_the_storage_and_lists_cover_all() {
    let pair = Pair::default();
    let builder = pair.builder("p/").shared_storage_for("p/kept*", pair.default.clone());
    let keeper = builder.start().await.unwrap();
    let names = ["a", "p", "p/1", "p/kept", "p/z", "z"];
    for name in names {
        keeper.create(name, stream().body(name)).await.unwrap();
    }
    assert_eq!(stored(&pair.default).await, ["a", "p", "p/kept", "z"]);
    assert_eq!(stored(&pair.other).await, ["p/1", "p/z"]);

    let first = keeper.list("", None, 3).await.unwrap();
    let second = keeper.list("", first.next.as_ref(), 10).await.unwrap();
    assert_eq!([first.names, second.names].concat(), names.map(name));
    assert_eq!(keeper.list("p/", None, 10).await.unwrap().names, names.map(name)[2..5]);
}

#[tokio::test(start_paused = true)]
async fn a_star_selects_all_names_that_begin_with_its_text() {
    for (prefix, selected) in [("p/*", &["p/*", "p/1"][..]), ("p*", &["p*1", "p/*", "p/1", "p1"])] {
        let pair = Pair::default();
        let keeper = pair.builder(prefix).start().await.unwrap();
        for name in ["p/1", "p/*", "p*1", "p1"] {
            keeper.create(name, stream()).await.unwrap();
        }
        assert_eq!(stored(&pair.other).await, selected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fork_works_within_a_storage_and_is_refused_across_storages() {
    let pair = Pair::default();
    let keeper = pair.builder("p/").start().await.unwrap();
    for (source, inside, outside) in [("a", "b", "p/x"), ("p/a", "p/b", "x")] {
        keeper.create(source, stream().body(source)).await.unwrap();
        keeper.create(inside, fork_of(&name(source))).await.unwrap();
        let refusal = keeper.create(outside, fork_of(&name(source))).await.unwrap_err();
        assert_eq!(refusal, CreateRejection::OtherStorage.into());
        assert!(refusal.to_string().contains("same storage") && !refusal.is_retryable());
        assert_eq!(keeper.metadata(source).await.unwrap().fork_count, 1);
    }
    // A fork knows only the id of its source, which this storage cannot look up.
    let keeper = pair.restart(keeper).await;
    assert_eq!(contents(&keeper, &name("b")).await, "a");
    assert_eq!(contents(&keeper, &name("p/b")).await, "p/a");
}

#[tokio::test(start_paused = true)]
async fn expiry_and_retention_find_the_dormant_streams_of_all_storages() {
    let pair = Pair::default();
    let keeper = pair.builder("p/").start().await.unwrap();
    for name in ["a", "p/1", "p/2", "p/3", "z"] {
        keeper.create(name, stream().ttl(MINUTE)).await.unwrap();
    }
    for kept in ["kept", "p/kept"].map(name) {
        keeper.create(&kept, keeping(1)).await.unwrap();
        append_all(&keeper, &kept, ["old", "new"].map(String::from)).await;
    }
    let keeper = pair.restart(keeper).await;
    sleep(10 * MINUTE).await;
    assert_eq!(stored(&pair.default).await, ["kept"]);
    assert_eq!(stored(&pair.other).await, ["p/kept"]);
    for kept in ["kept", "p/kept"].map(name) {
        assert_eq!(contents(&keeper, &kept).await, "new");
    }
}

#[tokio::test(start_paused = true)]
async fn a_prefix_that_would_hide_streams_fails_the_start_and_names_them() {
    let pair = Pair::default();
    let keeper = pair.builder("p/").start().await.unwrap();
    let many = (0..30).map(|number| format!("many/{number:02}"));
    for name in many.chain(["p/1", "p/x/1", "pa"].map(String::from)) {
        keeper.create(name, stream()).await.unwrap();
    }
    keeper.shutdown(MINUTE).await;
    for (prefix, first, count) in [("p*", "pa", 1), ("p/x/", "p/1", 1), ("*", "many/00", 20)] {
        let error = pair.builder(prefix).start().await.unwrap_err();
        assert!(error.to_string().contains(first), "{error}");
        let StartError::HiddenStreams { streams, has_more, .. } = error else { panic!("{error}") };
        assert_eq!((streams.len(), has_more), (count, count == 20));
    }
    assert!(pair.builder("p/").start().await.unwrap().exists("p/1").await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn erasing_and_health_concern_the_storage_of_each_stream() {
    let builder = Streamkeeper::builder().memory().storage_for("plain/", Minimal::default());
    let keeper =
        builder.storage_for("small/", MemoryStorage::with_limit(10)).start().await.unwrap();
    let all = || EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
    for name in ["a", "small/a", "plain/a"] {
        keeper.create(name, stream().body("secret")).await.unwrap();
    }
    for erased in ["a", "small/a"].map(name) {
        let before = keeper.revision();
        keeper.erase(&erased, all()).await.unwrap();
        assert_eq!(contents(&keeper, &erased).await.trim(), "");
        assert_ne!(keeper.revision(), before);
        keeper.erase_deleted(&erased).await.unwrap();
    }
    assert_eq!(keeper.erase("plain/a", all()).await, Err(EraseError::Unsupported));
    assert_eq!(keeper.erase_deleted("plain/a").await, Err(EraseError::Unsupported));

    assert_eq!(keeper.health(), Ok(()));
    keeper.append("small/a", message("too much")).await.unwrap_err();
    assert_eq!(keeper.health(), Err(Unavailable::Storage(StorageError::Full)));
    keeper.append("a", message("too much")).await.unwrap();
}

#[tokio::test]
async fn a_restart_opens_only_the_log_again_and_the_end_closes_every_storage() {
    let dir = tempfile::tempdir().unwrap();
    let other = Minimal::default();
    let closes = other.closes.clone();
    let builder = Streamkeeper::builder().log(&dir).storage_for("p/", other);
    let (child, keeper) = builder.child_spec("streams");
    let supervisor = supervise(vec![child]).await;
    for name in ["a", "p/a"] {
        keeper.create(name, CreateRequest::text().body(name)).await.unwrap();
    }
    let began = keeper.tree_root().await.up_since;
    assert!(supervisor.kill_child("streams").await);
    eventually("the system runs again", async || keeper.tree_root().await.up_since > began).await;
    for text in ["a", "p/a"] {
        assert_eq!(contents(&keeper, &name(text)).await, text);
    }
    assert_eq!(keeper.storage_stats().unwrap().streams, 1);
    assert_eq!(closes.load(Ordering::SeqCst), 0);

    assert!(keeper.shutdown(MINUTE).await.is_clean());
    assert_eq!(closes.load(Ordering::SeqCst), 1);
    LogStorage::open(dir.path(), LogOptions::default()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_subscription_covers_all_storages_and_keeps_its_state_in_the_default_one() {
    let pair = Pair::default();
    let start = async || {
        // This prefix matches the names of subscriptions too.
        let builder = pair.builder("p/").storage_for("_*", MemoryStorage::new());
        builder.start().await.unwrap()
    };
    let keeper = start().await;
    keeper.create("wakes", CreateRequest::json()).await.unwrap();
    let id = subscription("s");
    let jobs = config(r#"{"type":"pull-wake","pattern":"*/job","wake_stream":"wakes"}"#);
    keeper.subscriptions().create(&id, jobs, None).await.unwrap();
    for name in ["a/job", "p/job"] {
        keeper.create(name, stream().body("x")).await.unwrap();
    }
    keeper.shutdown(MINUTE).await;

    let keeper = start().await;
    let claimed = keeper.subscriptions().claim(&id, ClaimRequest { worker: "w".into() }).await;
    let pending = claimed.unwrap().streams.into_iter().filter(|stream| stream.has_pending);
    assert_eq!(pending.map(|stream| stream.path).collect::<Vec<_>>(), ["a/job", "p/job"].map(name));
}
