//! Two systems on one storage, and streams that are handed over between them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use streamkeeper::server::{ForkPoint, ForkReference, ForkSources, ServerExt};
use streamkeeper::storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError};
use streamkeeper::{
    AppendError, CreateError, ForkFrom, ReadError, ReadFrom, StreamName, Streamkeeper,
    SupervisionEvent, SystemConfig, Unavailable,
};
use streamkeeper_protocol::stream::{Fork, StreamId, StreamState};

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);

/// One system's access to the shared storage. While it is closed, no stream can be loaded.
struct Door {
    shared: Arc<Scripted>,
    open: AtomicBool,
}

impl Door {
    fn new(shared: &Arc<Scripted>, open: bool) -> Arc<Self> {
        Arc::new(Self { shared: shared.clone(), open: AtomicBool::new(open) })
    }

    fn set(&self, open: bool) {
        self.open.store(open, Ordering::SeqCst);
    }
}

#[async_trait]
impl Storage for Door {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        if self.open.load(Ordering::SeqCst) {
            self.shared.load(name).await
        } else {
            Err(StorageError::Fenced)
        }
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.shared.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.shared.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.shared.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.shared.list(prefix, after, limit).await
    }
}

async fn system(door: &Arc<Door>, clock: &TestClock) -> Streamkeeper {
    let config = SystemConfig::default().dormant_after(Duration::ZERO);
    let builder = Streamkeeper::builder().shared_storage(door.clone()).clock(clock.clone());
    builder.config(config).seed(3).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn writers_get_their_answers_and_readers_continue_at_the_next_owner() {
    let storage = Scripted::new();
    let clock = TestClock::following_tokio(0);
    let first = Door::new(&storage, true);
    let second = Door::new(&storage, false);
    let a = system(&first, &clock).await;
    let b = system(&second, &clock).await;
    let s = name("s");
    let stays = name("t");
    for name in [&s, &stays] {
        a.create(name, stream()).await.unwrap();
    }
    let mut following = a.pages(&s, ReadFrom::Start, ALL).await.unwrap();
    following.next().await.unwrap();
    let mut polls = Calls::new();
    let keeper = a.clone();
    let polled = s.clone();
    let poll = async move { keeper.read_live(&polled, ReadFrom::Now, ALL, 100 * SECOND).await };
    polls.add(poll).await;
    storage.script(when("s", "append", Fault::Hold));
    let mut writes = Calls::new();
    writes.add(append(&a, &s, message("x"))).await;

    first.set(false);
    let mut handover = Calls::new();
    let keeper = a.clone();
    handover.add(async move { keeper.hand_over(|name| name.as_str() == "s").await }).await;
    assert_eq!(handover.answered(), [false], "the append is under way");
    storage.release_all();
    assert_eq!(handover.answers().await, [1]);
    writes.answers().await.remove(0).unwrap();
    assert!(polls.answers().await.remove(0).unwrap().chunks.len() <= 1);
    let fenced = Unavailable::Storage(StorageError::Fenced);
    while let Ok(Some(_)) = following.next().await {}
    assert_eq!(
        a.append(&s, message("y")).await.unwrap_err(),
        AppendError::Unavailable(fenced.clone())
    );
    assert_eq!(a.metadata(&s).await, Err(ReadError::Unavailable(fenced)));
    storage.calm();
    a.append(&stays, message("z")).await.unwrap();

    second.set(true);
    b.append(&s, message("y")).await.unwrap();
    assert_eq!(contents(&b, &s).await, "xy");
}

#[tokio::test(start_paused = true)]
async fn dormant_streams_expire_at_the_next_owner_only() {
    let storage = Scripted::new();
    let clock = TestClock::following_tokio(0);
    let first = Door::new(&storage, true);
    let second = Door::new(&storage, false);
    let a = system(&first, &clock).await;
    let b = system(&second, &clock).await;
    let s = name("s");
    a.create(&s, streamkeeper::CreateRequest { expiry: ttl(60), ..stream() }).await.unwrap();
    first.set(false);
    a.hand_over(|_| true).await;
    second.set(true);
    b.take_over(|_| true).await;
    let loads = storage.loads(&s);
    tokio::time::sleep(50 * SECOND).await;
    assert_eq!(storage.loads(&s), loads, "it is not loaded before its deadline");
    tokio::time::sleep(50 * SECOND).await;
    assert!(storage.load(&s).await.unwrap().is_none(), "it has expired without a request");
}

/// The system learns of the handover from the storage: during a write, or when it loads the stream
/// after an outage or a crash.
#[tokio::test(start_paused = true)]
async fn a_stream_that_another_system_has_ends_and_is_not_quarantined() {
    let elsewhere = Unavailable::Storage(StorageError::Fenced);
    let outage = StorageError::Unavailable("scripted outage".into());
    let refusals = [Fault::Refuse(StorageError::Fenced), Fault::Fail(StorageError::Fenced)];
    let faults = refusals.into_iter().chain([Fault::Fail(outage), Fault::Panic]);
    for (fault, crashes) in faults.zip([0, 0, 0, 1]) {
        let storage = Scripted::new();
        let door = Door::new(&storage, true);
        let keeper = system(&door, &TestClock::following_tokio(0)).await;
        let s = name("s");
        keeper.create(&s, stream()).await.unwrap();
        let mut events = keeper.events();

        door.set(false);
        storage.script(when("s", "append", fault.clone()));
        keeper.append(&s, message("x")).await.unwrap_err();
        storage.calm();
        tokio::time::sleep(10 * SECOND).await;
        let answer = keeper.append(&s, message("x")).await;
        assert_eq!(answer, Err(AppendError::Unavailable(elsewhere.clone())), "{fault:?}");
        assert_eq!(keeper.quarantined(), []);

        door.set(true);
        keeper.append(&s, message("y")).await.unwrap();
        assert_eq!(contents(&keeper, &s).await, "y");
        keeper.shutdown(SECOND).await;
        let reported: Vec<_> = events.by_ref().collect().await;
        let crashed = |event: &&SupervisionEvent| matches!(event, SupervisionEvent::Crashed { .. });
        assert_eq!(reported.iter().filter(crashed).count(), crashes, "{fault:?}: {reported:?}");
    }
}

/// The sources of another system, which takes a second to store a reference.
struct SlowSources(Streamkeeper);

#[async_trait]
impl ForkSources for SlowSources {
    async fn point(&self, from: &ForkFrom) -> Result<ForkPoint, CreateError> {
        self.0.point(from).await
    }

    async fn refer(&self, fork: Fork) -> Result<ForkReference, CreateError> {
        tokio::time::sleep(SECOND).await;
        self.0.refer(fork).await
    }

    async fn release(&self, source: &StreamName, fork: StreamId) -> Result<(), Unavailable> {
        self.0.release(source, fork).await
    }

    async fn lost(&self, _: Vec<StreamId>) -> Result<Vec<StreamId>, Unavailable> {
        Ok(Vec::new())
    }
}

#[tokio::test(start_paused = true)]
async fn a_fork_is_not_created_if_its_name_was_handed_over_while_it_waited() {
    let storage = Scripted::new();
    let owner = system(&Door::new(&storage, true), &TestClock::following_tokio(0)).await;
    owner.create("source", stream()).await.unwrap();
    let builder = Streamkeeper::builder().shared_storage(Door::new(&storage, true));
    let keeper = builder.fork_sources(Arc::new(SlowSources(owner))).start().await.unwrap();
    let source = name("source");
    let fork = |name| keeper.create(name, fork_of(&source));
    let leave_and_return = async {
        tokio::time::sleep(SECOND / 2).await;
        keeper.hand_over(|name| name.as_str() == "moved").await;
        keeper.take_over(|name| name.as_str() == "moved").await;
    };
    let (moved, kept, ()) = tokio::join!(fork("moved"), fork("kept"), leave_and_return);
    assert_eq!(moved.unwrap_err(), Unavailable::Storage(StorageError::Fenced).into());
    assert_eq!(keeper.metadata("moved").await, Err(ReadError::NotFound));
    assert!(kept.unwrap().fresh);
}
