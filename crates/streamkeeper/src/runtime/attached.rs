//! The system's reference to its storage. The end of the system gives it up, although handles of
//! the system may live on.
//!
//! It also protects the application from a faulty backend. A panic becomes a failed call, except in
//! `load` and `commit`: supervised tasks call these, so a panic there is a crash of the stream.
//! With [`storage_patience`](super::SystemConfig::storage_patience), no call waits longer.

mod commit_deadlines;

use std::any::Any;
use std::future::poll_fn;
use std::ops;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use parking_lot::RecursiveRwLock;
use streamkeeper_protocol::stream::{Numbered, Run, StreamId, StreamState};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{
    Chunk, Commit, Entry, EraseProgress, Eraser, Feature, FilePart, Range, Revision, Storage,
    StorageError, StorageHealth, StorageProblemKind, StorageStats, StreamSize,
};
use streamkeeper_supervisor::panic_message;
use tokio::runtime::Handle;

use self::commit_deadlines::CommitDeadlines;
use super::clock_history::Corrections;
use super::timers::timeout;

type Outcome<T> = Result<T, StorageError>;

/// Running calls share the outer `Arc`, so the inner one counts only the program's references.
type Backend = Arc<Arc<dyn Storage>>;

/// Number of times that closing checks for running calls, and the pause after each.
const CALL_CHECKS: (u32, Duration) = (200, Duration::from_millis(5));

/// Forwards to a storage while one is attached.
pub(crate) struct AttachedStorage {
    /// The backend, or the error of all calls.
    backend: RecursiveRwLock<Outcome<Backend>>,
    /// The runtime for the calls of threads that have none.
    executor: Handle,
    /// The time limit of a call, if there is one.
    time_limit: Option<Duration>,
    commits: Option<CommitDeadlines>,
    /// Applied to all times that are loaded.
    pub(crate) corrections: Corrections,
}

impl AttachedStorage {
    /// Creates the reference, without a storage yet. A `time_limit` of zero is no limit.
    pub(super) fn new(executor: Handle, time_limit: Duration) -> Self {
        let time_limit = Some(time_limit).filter(|time_limit| !time_limit.is_zero());
        Self {
            backend: RecursiveRwLock::new(Err(not_open())),
            commits: time_limit
                .map(|time_limit| CommitDeadlines::new(executor.clone(), time_limit)),
            executor,
            time_limit,
            corrections: Corrections::default(),
        }
    }

    pub(crate) fn attach(&self, storage: Arc<dyn Storage>) {
        *self.backend.write() = Ok(Arc::new(storage));
    }

    /// Gives the storage up without waiting. Later calls fail with [`StorageError::Fenced`],
    /// because another system may own the streams by then.
    pub(crate) fn detach(&self) {
        drop(self.take(StorageError::Fenced));
    }

    /// Closes the storage like [`Storage::close`], but later calls may be retried.
    pub(crate) async fn close_for_restart(&self) {
        self.close_with(not_open()).await;
    }

    /// Like [`Storage::load`], for a caller that no supervisor restarts after a panic.
    pub(crate) async fn load_unsupervised(
        &self,
        name: &StreamName,
    ) -> Outcome<Option<StreamState>> {
        caught("load", self.load(name)).await
    }

    /// Counts and logs a call that its caller has abandoned after a time limit of its own.
    pub(crate) fn count_timeout(&self, method: &'static str) {
        fault(method, Fault::Timeout);
    }

    fn take(&self, later_error: StorageError) -> Option<Backend> {
        std::mem::replace(&mut *self.backend.write(), Err(later_error)).ok()
    }

    /// Drops the storage, which also frees a log inside a wrapper that does not forward `close`.
    /// Closes it before, because a call that is no longer polled may keep it alive.
    async fn close_with(&self, later_error: StorageError) {
        let Some(storage) = self.take(later_error) else { return };
        if Arc::strong_count(&*storage) > 1 {
            return storage.flush().await;
        }
        storage.close().await;
        // Otherwise the last running call would drop it, after the shutdown has returned.
        let (checks, pause) = CALL_CHECKS;
        for _ in (0..checks).take_while(|_| Arc::strong_count(&storage) > 1) {
            tokio::time::sleep(pause).await;
        }
        // The drop may block on a disk. If it panics, nothing is left to do.
        let _ = tokio::task::spawn_blocking(move || drop(storage)).await;
    }

    fn get(&self) -> Outcome<Backend> {
        self.backend.read().clone()
    }

    /// Makes a call that does not block. A panic unwinds.
    fn with<T>(&self, call: impl FnOnce(&dyn Storage) -> T) -> Outcome<T> {
        match &*self.backend.read() {
            Ok(storage) => Ok(call(&***storage)),
            Err(error) => Err(error.clone()),
        }
    }

    /// Makes a call that does not block. A panic becomes an error.
    fn ask<T>(&self, method: &'static str, call: impl FnOnce(&dyn Storage) -> T) -> Outcome<T> {
        let answer = catch_unwind(AssertUnwindSafe(|| self.with(call)));
        answer.unwrap_or_else(|panic| Err(fault(method, Fault::Panic(panic))))
    }

    /// Runs a call within a runtime and within the time limit. A panic unwinds.
    async fn limited<T>(
        &self,
        method: &'static str,
        call: impl Future<Output = Outcome<T>>,
    ) -> Outcome<T> {
        let mut call = pin!(call);
        let call = poll_fn(|context| {
            let _entered = Handle::try_current().is_err().then(|| self.executor.enter());
            call.as_mut().poll(context)
        });
        let Some(time_limit) = self.time_limit else { return call.await };
        timeout(time_limit, call).await.unwrap_or_else(|_| Err(fault(method, Fault::Timeout)))
    }

    /// Runs a call like [`limited`](Self::limited). A panic becomes an error.
    async fn call<T>(
        &self,
        method: &'static str,
        call: impl Future<Output = Outcome<T>>,
    ) -> Outcome<T> {
        caught(method, self.limited(method, call)).await
    }
}

/// Turns a panic of a call into an error.
async fn caught<T>(method: &'static str, call: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let answer = AssertUnwindSafe(call).catch_unwind().await;
    answer.unwrap_or_else(|panic| Err(fault(method, Fault::Panic(panic))))
}

fn not_open() -> StorageError {
    StorageError::NotReady("the system is being restarted".into())
}

/// A way in which a backend breaks its contract.
enum Fault {
    Panic(Box<dyn Any + Send>),
    Timeout,
}

/// Counts and logs a fault, and returns its error.
fn fault(method: &'static str, fault: Fault) -> StorageError {
    let (cause, reason) = match fault {
        Fault::Panic(panic) => {
            ("panic", format!("`{method}` panicked: {}", panic_message(&*panic)))
        }
        Fault::Timeout => ("timeout", format!("`{method}` missed its time limit")),
    };
    metrics::counter!("streamkeeper_storage_faults_total", "cause" => cause).increment(1);
    tracing::error!(reason, "a call of the storage failed");
    StorageError::Unavailable(reason)
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Storage for AttachedStorage {
    /// The storage cannot be borrowed, so each method forwards by itself.
    fn wrapped(&self) -> Option<&dyn Storage> {
        None
    }

    async fn load(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        let state = self.limited("load", async { self.get()?.load(name).await }).await?;
        if let Some(commits) = &self.commits {
            commits.loaded(name);
        }
        Ok(self.corrections.of_state(name, state))
    }

    async fn load_without_producers(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        let load = async { self.get()?.load_without_producers(name).await };
        Ok(self.corrections.of_state(name, self.call("load_without_producers", load).await?))
    }

    fn commit(&self, entry: Entry) -> Commit {
        let commit = self.with(|storage| match &self.commits {
            Some(commits) => commits.commit(storage, entry),
            None => storage.commit(entry),
        });
        commit.unwrap_or_else(|error| Commit::ready(Err(error)))
    }

    fn import(&self, name: StreamName, state: StreamState, messages: Option<Batch>) -> Commit {
        let commit = self.ask("import", |storage| storage.import(name, state, messages));
        commit.unwrap_or_else(|error| Commit::ready(Err(error)))
    }

    fn delete_corrupt(&self, name: &StreamName, incarnation: Option<StreamId>) -> Commit {
        let commit = self.ask("delete_corrupt", |it| it.delete_corrupt(name, incarnation));
        commit.unwrap_or_else(|error| Commit::ready(Err(error)))
    }

    async fn read(&self, range: Range) -> Outcome<Vec<Chunk>> {
        self.call("read", async { self.get()?.read(range).await }).await
    }

    fn find_in_files(&self, range: &Range) -> Vec<FilePart> {
        self.ask("find_in_files", |storage| storage.find_in_files(range)).unwrap_or_default()
    }

    async fn numbered_before(
        &self,
        name: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Outcome<Option<Numbered>> {
        let search = async { self.get()?.numbered_before(name, id, position).await };
        self.call("numbered_before", search).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Outcome<Vec<StreamName>> {
        self.call("list", async { self.get()?.list(prefix, after, limit).await }).await
    }

    async fn sizes(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Outcome<Vec<(StreamName, StreamSize)>> {
        self.call("sizes", async { self.get()?.sizes(prefix, after, limit).await }).await
    }

    async fn scheduled(&self, after: Option<&StreamName>, most: usize) -> Outcome<Vec<StreamName>> {
        self.call("scheduled", async { self.get()?.scheduled(after, most).await }).await
    }

    fn is_unscheduled(&self, name: &StreamName) -> bool {
        self.ask("is_unscheduled", |storage| storage.is_unscheduled(name)).unwrap_or(false)
    }

    fn keeps_memos(&self) -> bool {
        self.ask("keeps_memos", |storage| storage.keeps_memos()).unwrap_or(false)
    }

    fn refuses(&self, feature: Feature) -> bool {
        self.ask("refuses", |storage| storage.refuses(feature)).unwrap_or(true)
    }

    async fn allow(&self, feature: Feature) -> Outcome<bool> {
        self.call("allow", async { self.get()?.allow(feature).await }).await
    }

    fn has_stream(&self, name: &StreamName) -> bool {
        self.ask("has_stream", |storage| storage.has_stream(name)).unwrap_or(false)
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        self.ask("eraser", |storage| storage.eraser().is_some()).unwrap_or(true).then_some(self)
    }

    fn health(&self) -> StorageHealth {
        self.ask("health", |storage| storage.health()).unwrap_or_else(|error| match error {
            StorageError::Fenced => {
                StorageHealth::healthy().with(StorageProblemKind::Fenced, "system ended")
            }
            error => StorageHealth::healthy().with(StorageProblemKind::Shortage, error.to_string()),
        })
    }

    fn stats(&self) -> Option<StorageStats> {
        self.ask("stats", |storage| storage.stats()).ok()?
    }

    fn data_sizes(&self) -> Option<streamkeeper_storage::DataSizes> {
        self.ask("data_sizes", |storage| storage.data_sizes()).ok()?
    }

    fn unread_ranges(&self, id: StreamId) -> Vec<std::ops::Range<u64>> {
        self.ask("unread_ranges", |storage| storage.unread_ranges(id)).unwrap_or_default()
    }

    fn set_cache_bytes(&self, most: u64) {
        let _ = self.ask("set_cache_bytes", |storage| storage.set_cache_bytes(most));
    }

    fn set_idle(&self, id: StreamId) {
        let _ = self.ask("set_idle", |storage| storage.set_idle(id));
    }

    /// After a panic, a new run is the safe answer: it makes no valid offset stale.
    fn run(&self, name: &StreamName) -> Option<Run> {
        self.ask("run", |storage| storage.run(name))
            .unwrap_or_else(|_| Some(Run::new(rand::random())))
    }

    fn unstored_use(&self) -> Option<Timestamp> {
        let time = self.ask("unstored_use", |storage| storage.unstored_use()).ok()??;
        Some(self.corrections.of_use(time))
    }

    async fn set_unstored_use(&self, time: Option<Timestamp>) -> Outcome<()> {
        self.call("set_unstored_use", async { self.get()?.set_unstored_use(time).await }).await
    }

    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.ask("name_of", |storage| storage.name_of(id)).ok()?
    }

    async fn flush(&self) {
        if let Ok(storage) = self.get() {
            storage.flush().await;
        }
    }

    /// Later calls fail as after [`AttachedStorage::detach`].
    async fn close(&self) {
        self.close_with(StorageError::Fenced).await;
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Eraser for AttachedStorage {
    async fn erase_ended(&self, name: &StreamName) -> Outcome<bool> {
        let erase =
            async { self.get()?.eraser().ok_or(StorageError::Fenced)?.erase_ended(name).await };
        self.call("erase_ended", erase).await
    }

    async fn erase(
        &self,
        id: StreamId,
        ranges: Vec<ops::Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Outcome<()> {
        let erase = async {
            let storage = self.get()?;
            let eraser = storage.eraser().ok_or(StorageError::Fenced)?;
            eraser.erase(id, ranges, placeholders).await
        };
        self.call("erase", erase).await
    }

    /// Without a storage this is unknown, and the erasure itself reports the failure.
    fn supports_prefixes(&self) -> bool {
        let supports =
            |storage: &dyn Storage| storage.eraser().is_some_and(Eraser::supports_prefixes);
        self.ask("supports_prefixes", supports).unwrap_or(true)
    }

    async fn erase_ended_below(
        &self,
        prefix: &str,
        on_progress: &(dyn Fn(EraseProgress) + Send + Sync),
    ) -> Outcome<()> {
        let erase = async {
            let storage = self.get()?;
            let eraser = storage.eraser().ok_or(StorageError::Fenced)?;
            eraser.erase_ended_below(prefix, on_progress).await
        };
        self.call("erase_ended_below", erase).await
    }

    /// Without a storage the revision is unknown, so it is one that no cache trusts.
    fn revision(&self) -> Revision {
        let revision = self.ask("revision", |storage| storage.eraser().map(Eraser::revision));
        revision.ok().flatten().unwrap_or(Revision::new(0, true))
    }
}
