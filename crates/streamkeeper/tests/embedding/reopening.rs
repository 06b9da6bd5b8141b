//! Each end of a system releases its storage, also while handles are left.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use streamkeeper::protocol::stream::StreamState;
use streamkeeper::server::ServerExt;
use streamkeeper::storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError, async_trait};
use streamkeeper::storage_log::{LogOptions, LogStorage, OpenError};
use streamkeeper::supervisor::{
    ExitReason, NoObserver, OnExhausted, StandardPolicy, Supervisor, SupervisorFlags,
};
use streamkeeper::{
    Builder, CreateRequest, LiveAppendRequest, NoStorage, ReadError, ReadFrom, StartError,
    StreamName, Streamkeeper, Unavailable, Update,
};
use tempfile::tempdir;

use crate::kit::*;

const DEADLINE: Duration = Duration::from_secs(20);

/// Opens the log without waiting for its lock.
fn open(dir: &Path) -> Result<LogStorage, OpenError> {
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    LogStorage::open(dir, options).map(|(log, _)| log)
}

/// Starts a system with the stream `s`.
async fn start(builder: Builder) -> Streamkeeper {
    let keeper = builder.start().await.unwrap();
    keeper.create("s", CreateRequest::text().body("kept")).await.unwrap();
    keeper
}

async fn assert_free(dir: &Path) {
    let state = open(dir).unwrap().load(&name("s")).await.unwrap();
    assert_eq!(state.unwrap().tail, 4);
}

async fn assert_refuses(keeper: &Streamkeeper, why: Unavailable) {
    assert_eq!(keeper.health(), Err(why.clone()));
    for s in ["s", "missing"] {
        assert_eq!(keeper.append(s, message("x")).await, Err(why.clone().into()), "{s}");
        assert_eq!(keeper.create(s, stream()).await, Err(why.clone().into()), "{s}");
        assert_eq!(keeper.metadata(s).await, Err(why.clone().into()), "{s}");
        assert_eq!(keeper.delete(s).await, Err(why.clone().into()), "{s}");
        assert_eq!(keeper.retention().is_due(s).await, Err(why.clone().into()), "{s}");
    }
    assert_eq!(keeper.list("", None, 10).await.unwrap_err(), why.clone().into());
    assert_eq!(keeper.remove_expired().await, Err(why.clone()));
    assert_eq!(keeper.retention().check_now().await, Err(why.clone()));
    assert_eq!(keeper.subscriptions().list(None, 10).await.unwrap_err(), why);
}

async fn parent() -> Supervisor {
    let flags = SupervisorFlags::default();
    Supervisor::start(flags, Vec::new(), Arc::new(NoObserver), None).await.unwrap()
}

/// A wrapper with only the required methods.
struct Plain<S>(Arc<S>);

#[async_trait]
impl<S: Storage> Storage for Plain<S> {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.0.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.0.run(name)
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_frees_the_directory_while_handles_are_left() {
    let ways: [fn(Builder<NoStorage>, &Path) -> Builder; 4] = [
        |builder, dir| builder.log(dir),
        |builder, dir| builder.storage(open(dir).unwrap()),
        |builder, dir| builder.shared_storage(Arc::new(open(dir).unwrap())),
        |builder, dir| builder.storage(Plain(Arc::new(open(dir).unwrap()))),
    ];
    for with_log in ways {
        let dir = tempdir().unwrap();
        let keeper = start(with_log(Streamkeeper::builder(), dir.path())).await;
        let mut follower = keeper.pages("s", ReadFrom::Start, ALL).await.unwrap();
        follower.next().await.unwrap().unwrap();
        let mut live = keeper.append_live("s", LiveAppendRequest::default()).await.unwrap();

        assert!(keeper.shutdown(DEADLINE).await.is_clean());
        assert_free(dir.path()).await;
        assert_refuses(&keeper, Unavailable::ShuttingDown).await;
        assert!(follower.next().await.unwrap().is_none() && !follower.is_complete());
        assert!(!live.write("x").await.unwrap_err().outcome_unknown());
    }
}

#[tokio::test]
async fn a_call_that_is_no_longer_polled_does_not_keep_the_directory() {
    let dir = tempdir().unwrap();
    let keeper = start(Streamkeeper::builder().log(dir.path())).await;
    // The log answers it in another thread.
    let mut parked = keeper.remove_expired().boxed();
    while (&mut parked).now_or_never().is_some() {
        parked = keeper.remove_expired().boxed();
    }
    keeper.shutdown(DEADLINE).await;
    assert_free(dir.path()).await;
}

#[tokio::test(start_paused = true)]
async fn a_running_call_does_not_keep_a_storage_that_only_a_drop_frees() {
    struct Slow(Arc<Scripted>);

    #[async_trait]
    impl Storage for Slow {
        async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
            self.0.load(name).await
        }

        fn run(&self, name: &StreamName) -> Option<Run> {
            self.0.run(name)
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
            tokio::time::sleep(Duration::from_millis(100)).await;
            self.0.list(prefix, after, limit).await
        }
    }

    let storage = Scripted::new();
    let keeper = start(Streamkeeper::builder().storage(Slow(storage.clone()))).await;
    let references = async {
        keeper.shutdown(DEADLINE).await;
        Arc::strong_count(&storage)
    };
    assert_eq!(tokio::join!(biased; keeper.remove_expired(), references).1, 1);
}

#[tokio::test]
async fn a_shutdown_that_is_cancelled_frees_the_directory() {
    for is_guarded in [false, true] {
        let dir = tempdir().unwrap();
        let keeper = start(Streamkeeper::builder().log(dir.path())).await;
        let report = if is_guarded {
            keeper.shutdown_guard(DEADLINE).shutdown().now_or_never()
        } else {
            keeper.shutdown(DEADLINE).now_or_never()
        };
        assert!(report.is_none());
        tokio::time::timeout(DEADLINE, keeper.stopped()).await.unwrap();
        assert_free(dir.path()).await;
    }
}

#[tokio::test]
async fn a_shutdown_without_a_time_limit_frees_the_directory() {
    for by_parent in [false, true] {
        let dir = tempdir().unwrap();
        let parent = parent().await;
        let keeper = start(Streamkeeper::builder().log(dir.path()).parent(parent.cell())).await;
        let report = if by_parent {
            parent.shutdown(Duration::MAX).await
        } else {
            keeper.shutdown(Duration::MAX).await
        };
        assert!(report.is_clean() && report.drained == 1, "{report:?}");
        assert_free(dir.path()).await;
    }
}

#[tokio::test]
async fn a_storage_that_the_program_still_has_stays_open() {
    let dir = tempdir().unwrap();
    let log = Arc::new(open(dir.path()).unwrap());
    let first = start(Streamkeeper::builder().shared_storage(log.clone())).await;
    first.shutdown(DEADLINE).await;
    let second = Streamkeeper::builder().storage(Plain(log.clone())).start().await.unwrap();
    second.create("other", stream()).await.unwrap();
    second.shutdown(DEADLINE).await;
    assert_refuses(&first, Unavailable::ShuttingDown).await;
    assert!(log.load(&name("other")).await.unwrap().is_some());
    drop(log);
    assert_free(dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_escalation_frees_the_directory_and_is_the_error_of_all_calls() {
    let dir = tempdir().unwrap();
    let policy = StandardPolicy::transient().intensity(0, DEADLINE);
    let policy = policy.on_exhausted(OnExhausted::Escalate);
    let keeper = start(Streamkeeper::builder().log(dir.path()).policy(policy)).await;
    let mut follower = keeper.pages("s", ReadFrom::Start, ALL).await.unwrap();
    follower.next().await.unwrap();
    let mut listener = keeper.listener();
    listener.listen("s", ReadFrom::Start);
    let mut events = keeper.events();
    while keeper.health().is_ok() {
        if let Err(ReadError::Unavailable(why)) = keeper.metadata("s").await {
            assert_matches!(why, Unavailable::Restarting | Unavailable::Stopped);
        }
        keeper.kill("s");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    assert!(keeper.stopped().await.to_string().contains("child s was escalated: killed"));
    assert_free(dir.path()).await;
    assert_refuses(&keeper, Unavailable::Stopped).await;
    assert_eq!(follower.next().await.unwrap_err(), Unavailable::Stopped.into());
    let last = listener.collect::<Vec<_>>().await.pop();
    assert_matches!(last, Some(Update::Error(ReadError::Unavailable(Unavailable::Stopped))));
    while events.next().await.is_some() {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shutdown_of_a_parent_frees_the_directory() {
    let dir = tempdir().unwrap();
    let parent = parent().await;
    let keeper = start(Streamkeeper::builder().log(dir.path()).parent(parent.cell())).await;
    parent.shutdown(DEADLINE).await;
    assert_free(dir.path()).await;
    assert_refuses(&keeper, Unavailable::Stopped).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_system_whose_parent_is_killed_shuts_down_and_frees_the_directory() {
    let dir = tempdir().unwrap();
    let parent = parent().await;
    let keeper = start(Streamkeeper::builder().log(dir.path()).parent(parent.cell())).await;
    parent.cell().kill();
    assert_eq!(keeper.stopped().await, ExitReason::Shutdown);
    assert_free(dir.path()).await;
    assert_refuses(&keeper, Unavailable::Stopped).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_that_fails_frees_the_directory() {
    let dir = tempdir().unwrap();
    let parent = parent().await;
    parent.shutdown(DEADLINE).await;
    parent.stopped().await;
    let started = Streamkeeper::builder().log(dir.path()).parent(parent.cell()).start().await;
    assert_matches!(started, Err(StartError::Tree(_)));
    open(dir.path()).unwrap();
}

#[tokio::test]
async fn a_start_waits_for_the_directory_of_a_dropped_system() {
    let dir = tempdir().unwrap();
    drop(start(Streamkeeper::builder().log(dir.path())).await);
    let second = Streamkeeper::builder().log(dir.path()).start().await.unwrap();
    assert_eq!(contents(&second, &name("s")).await, "kept");
    let third = Streamkeeper::builder().log(dir.path()).start().await;
    assert_matches!(third, Err(StartError::Log { error: OpenError::InUse, .. }));
}

#[tokio::test(start_paused = true)]
async fn the_last_handle_of_any_kind_ends_a_system_and_its_tasks() {
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let storage = Scripted::new();
    let first = keeper(&storage).await;
    first.create("s", stream()).await.unwrap();
    let retention = first.retention();
    let subscriptions = first.subscriptions();
    drop(first);
    tokio::time::sleep(DEADLINE).await;
    retention.check_now().await.unwrap();
    drop(retention);
    tokio::time::sleep(DEADLINE).await;
    subscriptions.list(None, 1).await.unwrap();
    drop(subscriptions);
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!((tasks(), Arc::strong_count(&storage)), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_system_with_a_parent_needs_no_handle() {
    let storage = Scripted::new();
    let parent = parent().await;
    drop(
        start(Streamkeeper::builder().shared_storage(storage.clone()).parent(parent.cell())).await,
    );
    tokio::time::sleep(DEADLINE).await;
    assert_eq!(Arc::strong_count(&storage), 2);
    parent.shutdown(DEADLINE).await;
    assert_eq!(Arc::strong_count(&storage), 1);
}
