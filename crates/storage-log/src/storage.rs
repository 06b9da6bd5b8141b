//! The log as a [`Storage`]: the engine and its threads.
//!
//! The commit thread takes all queued commits, writes them with one sync, and reports the outcomes.
//! The next batch collects during the sync, so a lone commit does not wait, and many commits share
//! a sync (see `queue` and `spacing`). The compaction thread rewrites sealed journal segments by
//! stream, and merges the resulting segments. A third thread only reports a disk that hangs.
//!
//! If the commit thread panics, the log stops, as after a failed sync. Compaction is restarted
//! after a panic.

mod committer;
mod compaction;
mod erasing;
pub(crate) mod follow;
mod history;
mod in_flight;
mod loads;
mod queue;
#[cfg(feature = "simulation")]
mod simulated;
mod spacing;
mod stall;
mod workers;

use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use parking_lot::Mutex;
use streamkeeper_protocol::stream::{Numbered, Run, StreamId, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::{
    Chunk, Commit, DataSizes, Entry, Eraser, FilePart, LoadGate, Range, Revision, SharedRevision,
    Storage, StorageError, StorageHealth, StorageProblemKind, StorageStats, StreamSize,
};
use tokio::sync::{OnceCell, Semaphore, oneshot};

use self::committer::Committer;
use self::compaction::{CompactionProblem, Compactor, Job};
use self::in_flight::{CounterId, InFlight};
use self::loads::Loads;
use self::queue::{Queue, QueueReceiver};
use self::stall::Watchdog;
use self::workers::Workers;
use crate::OpenError;
use crate::engine::CLOSED;
use crate::engine::{Engine, LogOptions, OpenReport, Submission};
use crate::env::Env;
use crate::env::real::RealEnv;
use crate::files::history::History;
use crate::files::load_limit::{self, Exceeded, Limit};
use crate::files::{staging, unstored_use};

/// Maximum number of names to list without a blocking task. Longer lists would delay other tasks.
const SHORT_LIST: usize = 1000;

/// Keeps streams on disk, in a directory of its own. Acknowledged data is synced.
///
/// In a tokio runtime, a commit starts after the other ready tasks of the runtime have run. So do
/// not block a single-threaded runtime until the outcome of a commit is known.
pub struct LogStorage {
    engine: Arc<Engine>,
    queue: Arc<Queue>,
    in_flight: Arc<InFlight>,
    watchdog: Arc<Watchdog>,
    /// The jobs of the compaction thread.
    jobs: Sender<Job>,
    workers: Workers,
    /// The reason why compaction is stalled.
    compaction_problem: CompactionProblem,
    /// The reason why another process owns the streams now.
    fence: OnceLock<String>,
    erase_permits: Arc<Semaphore>,
    loads: Loads,
    revision: Arc<SharedRevision>,
    /// The id of this run.
    run: u64,
    /// As in the history, for readers that must not wait for its lock.
    erased_in: AtomicU64,
    has_erased: OnceCell<()>,
    history: Mutex<History>,
    unstored_use: Mutex<Option<Timestamp>>,
}

#[expect(
    clippy::large_enum_variant,
    reason = "nearly all are commits, and a box would be one more allocation"
)]
enum Request {
    Commit(Submission, CounterId),
    /// Reports when everything before it is durable.
    Barrier(oneshot::Sender<()>),
}

impl Request {
    /// Fails a request that the commit thread will not process. Nothing was written.
    fn reject(self) {
        if let Self::Commit(Submission { completer, .. }, _) = self {
            let reason = "the commit thread of the log has ended".to_owned();
            completer.complete(Err(StorageError::NotReady(reason)));
        }
    }
}

impl LogStorage {
    /// Opens the log in a directory, which is created if necessary. Blocks on the disk.
    ///
    /// The directory is locked until the `LogStorage` is [closed](Self::close) or dropped.
    pub fn open(dir: &Path, options: LogOptions) -> Result<(Self, OpenReport), OpenError> {
        staging::check_complete(dir)?;
        // The program may change its working directory later.
        Self::open_in(Arc::new(RealEnv), &std::path::absolute(dir)?, options)
    }

    /// Like [`open`](Self::open), on another file system.
    pub fn open_in(
        env: Arc<dyn Env>,
        dir: &Path,
        options: LogOptions,
    ) -> Result<(Self, OpenReport), OpenError> {
        let is_complete = staging::check_complete(dir).is_ok();
        let (engine, report) = Engine::open(env, dir, options)?;
        if is_complete {
            staging::remove_leftovers(dir);
        }
        Ok((Self::start(Arc::new(engine))?, report))
    }

    /// Starts the threads of a log.
    fn start(engine: Arc<Engine>) -> Result<Self, OpenError> {
        Self::start_with(engine, Workers::threads)
    }

    fn start_with(
        engine: Arc<Engine>,
        start_workers: impl FnOnce(Committer, Compactor) -> Result<Workers, OpenError>,
    ) -> Result<Self, OpenError> {
        let history = history::begin_run(&engine)?;
        let unstored_use = unstored_use::read(&*engine.env, &engine.dir)?;
        let queue = Arc::new(Queue::default());
        let in_flight = Arc::new(InFlight::default());
        let (jobs, compaction) = mpsc::channel();
        let compaction_problem = CompactionProblem::default();
        // An earlier process may have left sealed segments that are not compacted.
        let _ = jobs.send(Job::Sealed);
        let revision = Arc::new(SharedRevision::default());
        revision.set(Revision::new(engine.erasures(), false));
        let requests = QueueReceiver(queue.clone());
        let committer = Committer::new(engine.clone(), requests, in_flight.clone(), jobs.clone());
        let watchdog = committer.watchdog();
        let compactor = Compactor::new(
            engine.clone(),
            compaction,
            compaction_problem.clone(),
            revision.clone(),
        );
        let workers = start_workers(committer, compactor)?;
        Ok(Self {
            engine,
            queue,
            in_flight,
            watchdog,
            jobs,
            workers,
            compaction_problem,
            fence: OnceLock::new(),
            erase_permits: Arc::new(Semaphore::new(erasing::MAX_REQUESTS)),
            loads: Loads::default(),
            revision,
            run: history.run(),
            erased_in: AtomicU64::new(history.erased_in.unwrap_or(0)),
            has_erased: OnceCell::new(),
            history: Mutex::new(history),
            unstored_use: Mutex::new(unstored_use),
        })
    }

    /// Refuses all further commits with [`StorageError::Fenced`], because another process owns the
    /// streams now. Reads are served. This is final.
    pub fn fence(&self, reason: impl Into<String>) {
        // The first reason is the one to report.
        let _ = self.fence.set(reason.into());
    }

    /// Waits for the commits of a stream: a restarted actor must see those that its predecessor had
    /// in flight. A dormant stream had none, and must not wait for those of other streams.
    async fn wait_for_commits(&self, name: &StreamName) {
        if self.in_flight.may_have(name) {
            let (barrier, passed) = oneshot::channel();
            if self.queue.push(Request::Barrier(barrier)) {
                self.workers.notify();
                drop(passed.await);
            }
        }
    }

    /// Waits until all sealed segments are compacted and merged, as far as possible. Blocks; for
    /// tools and tests.
    pub fn settle(&self) {
        let (settled, done) = mpsc::channel();
        // Errors mean that the thread has ended and nothing more will be done.
        drop(self.jobs.send(Job::Settle(settled)));
        let _ = done.recv();
    }

    /// Asks the threads to end. Returns the rest of closing, which blocks on the disk.
    fn begin_closing(&self) -> impl FnOnce() + use<> {
        self.queue.close();
        self.engine.close();
        // Wakes the compaction thread, unless it has ended.
        let _ = self.jobs.send(Job::Sealed);
        let engine = self.engine.clone();
        let workers = self.workers.clone();
        move || workers.join(|| engine.release_directory())
    }

    /// Runs a step that may block in a thread for blocking work.
    async fn blocking<T: Send + 'static>(
        &self,
        step: impl FnOnce(&Engine) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let engine = self.engine.clone();
        let done = self.workers.run_blocking(move || step(&engine)).await;
        // Afterwards, because the log may have been closed in the meantime.
        self.engine.check_open()?;
        done?
    }

    /// Like [`blocking`](Self::blocking), for a step that loads messages. If it meets a large block
    /// or record, it is repeated with the memory for that.
    async fn loading<T: Send + 'static>(
        &self,
        step: impl FnOnce(&Engine) -> Result<T, StorageError> + Clone + Send + 'static,
    ) -> Result<T, StorageError> {
        let engine = self.engine.clone();
        let step = move || step(&engine);
        let first = step.clone();
        let small = Limit::unreserved(LoadGate::SMALL_BYTES);
        let mut done = self.workers.run_blocking(move || load_limit::within(small, first)).await;
        let mut is_first = true;
        loop {
            self.engine.check_open()?;
            let mut limit = match done? {
                Ok(outcome) => return outcome,
                Err(Exceeded(needed)) => needed,
            };
            // The first attempt does not show whether the step needs the archive.
            limit.allows_archive &= !std::mem::take(&mut is_first);
            done = self.loads.run(&self.workers, limit, step.clone()).await;
        }
    }
}

impl Drop for LogStorage {
    /// Closes the log, see [`close`](Self::close). Blocks on the disk.
    fn drop(&mut self) {
        self.begin_closing()();
    }
}

#[async_trait]
impl Storage for LogStorage {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.wait_for_commits(name).await;
        self.engine.check_open()?;
        match self.engine.find_state(name)? {
            None => Ok(None),
            Some(found) if found.is_whole() => found.read().map(Some),
            Some(found) => self.blocking(move |_| found.read().map(Some)).await,
        }
    }

    async fn load_without_producers(
        &self,
        name: &StreamName,
    ) -> Result<Option<StreamState>, StorageError> {
        self.wait_for_commits(name).await;
        self.engine.check_open()?;
        self.engine.load_without_producers(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        if self.fence.get().is_some() {
            return Commit::ready(Err(StorageError::Fenced));
        }
        if let Err(error) = self.engine.health() {
            return Commit::ready(Err(error));
        }
        let (completer, commit) = Commit::pending();
        let counter = self.in_flight.add(&entry.name);
        let stream = self.engine.index.get(entry.id);
        // If the thread has ended, this fails the commit.
        self.queue.push(Request::Commit(Submission { entry, completer, stream }, counter));
        self.workers.notify();
        commit
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.engine.check_open()?;
        if let Some(read) = self.engine.read_cached(&range) {
            return read;
        }
        self.loading(move |engine| engine.read(&range)).await
    }

    async fn numbered_before(
        &self,
        _: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Result<Option<Numbered>, StorageError> {
        self.loading(move |engine| engine.numbered_before(id, position)).await
    }

    fn find_in_files(&self, range: &Range) -> Vec<FilePart> {
        if self.engine.is_closing() { Vec::new() } else { self.engine.find_in_files(range) }
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        if limit <= SHORT_LIST && !self.engine.is_closing() {
            return Ok(self.engine.list(prefix, after, limit));
        }
        let prefix = prefix.to_owned();
        let after = after.cloned();
        self.blocking(move |engine| Ok(engine.list(&prefix, after.as_ref(), limit))).await
    }

    async fn sizes(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<(StreamName, StreamSize)>, StorageError> {
        let prefix = prefix.to_owned();
        let after = after.cloned();
        self.blocking(move |engine| Ok(engine.sizes(&prefix, after.as_ref(), limit))).await
    }

    async fn scheduled(
        &self,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        // This checks all streams, so it runs on a blocking thread.
        let after = after.cloned();
        self.blocking(move |engine| Ok(engine.scheduled(after.as_ref(), limit))).await
    }

    fn run(&self, _: &StreamName) -> Option<Run> {
        Some(Run::new(self.run))
    }

    fn unstored_use(&self) -> Option<Timestamp> {
        *self.unstored_use.lock()
    }

    async fn set_unstored_use(&self, time: Option<Timestamp>) -> Result<(), StorageError> {
        self.blocking(move |engine| {
            // Held while the file changes, so that no other process opens the directory.
            let _lock = engine.lock.read().clone();
            engine.check_open()?;
            unstored_use::write(&*engine.env, &engine.dir, time)
                .map_err(|error| StorageError::NotReady(format!("noting a use: {error}")))
        })
        .await?;
        *self.unstored_use.lock() = time;
        Ok(())
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        Some(self)
    }

    fn health(&self) -> StorageHealth {
        if self.engine.is_closing() {
            return StorageHealth::healthy().with(StorageProblemKind::Failed, CLOSED);
        }
        let mut health = self.engine.problems();
        if let Some(reason) = self.fence.get() {
            health = health.with(StorageProblemKind::Fenced, reason.clone());
        }
        if self.workers.have_ended() {
            health = health.with(StorageProblemKind::Failed, "a thread of the log has ended");
        }
        if let Some(stall) = self.watchdog.stall() {
            health = health.with(StorageProblemKind::Hanging, stall);
        }
        if let Some((kind, reason)) = &*self.compaction_problem.lock() {
            health = health.with(*kind, reason.clone());
        }
        health
    }

    fn stats(&self) -> Option<StorageStats> {
        Some(self.engine.stats())
    }

    fn data_sizes(&self) -> Option<DataSizes> {
        Some(self.engine.data_sizes())
    }

    fn unread_ranges(&self, id: StreamId) -> Vec<std::ops::Range<u64>> {
        self.engine.unread_ranges(id)
    }

    fn set_cache_bytes(&self, most: u64) {
        self.engine.set_cache_bytes(most);
    }

    fn set_idle(&self, id: StreamId) {
        self.engine.set_idle(id);
    }

    fn keeps_memos(&self) -> bool {
        true
    }

    fn has_stream(&self, name: &StreamName) -> bool {
        self.engine.index.find(name).is_some()
    }

    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.engine.name_of(id)
    }

    /// Writes all accepted commits, and unlocks the directory unless a
    /// [follower](crate::JournalFollower) is left. Interrupts compaction, which continues when the
    /// log is opened again. Later calls fail with [`StorageError::NotReady`].
    async fn close(&self) {
        // After a panic, the drop repeats it.
        let _ = self.workers.run_blocking(self.begin_closing()).await;
    }
}

#[cfg(test)]
mod tests;
