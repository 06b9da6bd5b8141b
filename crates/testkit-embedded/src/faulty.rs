//! A wrapper of any storage, with faults injected by tests.

mod calls;
mod fault;
mod fault_settings;
mod pending_commits;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use streamkeeper::MemoryStorage;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_storage::{Commit, Entry, Range, Storage, StorageError};
use tokio::sync::watch;
use tokio::time::sleep;

pub use self::fault::{CallFault, Fault, Method, Named, kind, when};
use self::fault_settings::FaultSettings;
pub use self::fault_settings::{PANIC, PANIC_AFTER, PANIC_ONCE, Pace};
use self::pending_commits::{PendingCommit, PendingCommits};
use crate::history::Durable;

/// The prefix of every injected panic, which distinguishes it from a real one.
pub const INJECTED: &str = "injected";

type CommitScript<T> = Mutex<Box<dyn FnMut(&Entry) -> T + Send>>;
type CallScript = Mutex<Box<dyn FnMut(Method<'_>) -> CallFault + Send>>;

/// A backend with fault injection: first by commands ([`pace`](Self::pace),
/// [`refuse_next`](Self::refuse_next), ...), then by scripts for [commits](Self::script), their
/// [delays](Self::script_delays) and [all other calls](Self::script_calls).
pub struct FaultyStorage {
    myself: Weak<Self>,
    inner: Arc<dyn Storage>,
    pending: Mutex<PendingCommits>,
    settings: Mutex<FaultSettings>,
    script: CommitScript<Fault>,
    delays: CommitScript<Option<Duration>>,
    calls: CallScript,
    loads: Mutex<HashMap<StreamName, Loads>>,
    load_gate: tokio::sync::RwLock<()>,
    read_bytes: AtomicU64,
    journal: Arc<Journal>,
    held: watch::Sender<()>,
}

/// The durable records of selected streams, and the logical clock that orders them.
#[derive(Default)]
struct Journal {
    is_selected: OnceLock<fn(&StreamName) -> bool>,
    records: Mutex<Vec<Durable>>,
    ticks: AtomicU64,
}

impl Journal {
    fn tick(&self) -> u64 {
        self.ticks.fetch_add(1, Ordering::SeqCst) + 1
    }
}

/// The number of loads of a stream, and of those that are still to fail.
#[derive(Default)]
struct Loads {
    count: u64,
    failing: u64,
    fault: LoadFault,
}

#[derive(Clone, Copy, Default)]
enum LoadFault {
    #[default]
    Unavailable,
    Corrupt,
    Panic,
}

impl fmt::Debug for FaultyStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyStorage").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl FaultyStorage {
    /// Creates an empty storage in memory, without faults.
    pub fn new() -> Arc<Self> {
        Self::over(Arc::new(MemoryStorage::new()))
    }

    /// Wraps a storage, which others may use as well. Without faults.
    pub fn over(inner: Arc<dyn Storage>) -> Arc<Self> {
        Arc::new_cyclic(|myself| Self {
            myself: myself.clone(),
            inner,
            pending: Mutex::default(),
            settings: Mutex::default(),
            script: Mutex::new(Box::new(|_| Fault::None)),
            delays: Mutex::new(Box::new(|_| None)),
            calls: Mutex::new(Box::new(|_| CallFault::None)),
            loads: Mutex::default(),
            load_gate: tokio::sync::RwLock::default(),
            read_bytes: AtomicU64::new(0),
            journal: Arc::default(),
            held: watch::Sender::default(),
        })
    }

    /// Lets loads wait until the guard is dropped.
    pub async fn hold_loads(&self) -> tokio::sync::RwLockWriteGuard<'_, ()> {
        self.load_gate.write().await
    }

    /// Sets the script that selects a fault for every commit.
    pub fn script(&self, script: impl FnMut(&Entry) -> Fault + Send + 'static) {
        *self.script.lock() = Box::new(script);
    }

    /// Removes the script. Held commits stay held.
    pub fn calm(&self) {
        self.script(|_| Fault::None);
    }

    /// Sets the script that delays commits on their way to the backend. Unlike [`Fault::After`],
    /// it also delays those with a fault.
    pub fn script_delays(&self, script: impl FnMut(&Entry) -> Option<Duration> + Send + 'static) {
        *self.delays.lock() = Box::new(script);
    }

    /// Sets the script that selects a fault for every call other than a commit.
    pub fn script_calls(&self, script: impl FnMut(Method<'_>) -> CallFault + Send + 'static) {
        *self.calls.lock() = Box::new(script);
    }

    /// Like [`script_calls`](Self::script_calls), but only reads have faults.
    pub fn script_reads(&self, mut script: impl FnMut(&Range) -> CallFault + Send + 'static) {
        self.script_calls(move |method| match method {
            Method::Read(range) => script(range),
            _ => CallFault::None,
        });
    }

    /// Sets when commits become durable. Releases the held ones, unless `pace` is
    /// [`Pace::OnCommand`].
    pub fn pace(&self, pace: Pace) {
        self.settings.lock().pace = pace;
        if pace != Pace::OnCommand {
            self.release_all();
        }
    }

    /// Refuses the next append at once.
    pub fn refuse_next(&self, error: StorageError) {
        self.settings.lock().refusals.push_back(error);
    }

    /// Refuses all appends, or none.
    pub fn refuse_all(&self, error: Option<StorageError>) {
        self.settings.lock().refuse_all = error;
    }

    /// Accepts the next append, then fails it.
    pub fn fail_next(&self, error: StorageError) {
        self.settings.lock().failures.push_back(error);
    }

    /// Fails all loads, or none.
    pub fn fail_all_loads(&self, error: Option<StorageError>) {
        self.settings.lock().load_error = error;
    }

    /// Fails all reads, or none.
    pub fn fail_reads(&self, error: Option<StorageError>) {
        self.settings.lock().read_error = error;
    }

    /// Makes each read wait after it has loaded its messages, like one over a slow network.
    pub fn delay_reads(&self, delay: Duration) {
        self.settings.lock().read_delay = delay;
    }

    /// Fails all operations from now on: to the system that uses this storage, it looks like a
    /// kill.
    pub fn cut(&self) {
        self.settings.lock().cut = Some(StorageError::Unavailable("cut off".into()));
    }

    /// Fails the next loads of a stream.
    pub fn fail_loads(&self, name: &(impl Named + ?Sized), count: u64) {
        self.fault_loads(name, count, LoadFault::Unavailable);
    }

    /// Reports corruption for the next loads of a stream.
    pub fn corrupt_loads(&self, name: &(impl Named + ?Sized), count: u64) {
        self.fault_loads(name, count, LoadFault::Corrupt);
    }

    /// Makes the next loads of a stream panic.
    pub fn panic_loads(&self, name: &(impl Named + ?Sized), count: u64) {
        self.fault_loads(name, count, LoadFault::Panic);
    }

    fn fault_loads(&self, name: &(impl Named + ?Sized), count: u64, fault: LoadFault) {
        let mut loads = self.loads.lock();
        let loads = loads.entry(name.stream_name()).or_default();
        (loads.failing, loads.fault) = (count, fault);
    }

    /// Returns how often a stream was loaded, including failures.
    pub fn loads(&self, name: &(impl Named + ?Sized)) -> u64 {
        self.loads.lock().get(&name.stream_name()).map_or(0, |loads| loads.count)
    }

    /// Frees the counters of [`loads`](Self::loads), for tests that measure memory.
    pub fn forget_loads(&self) {
        self.loads.lock().clear();
    }

    /// Returns the number of bytes that reads have returned since the last call.
    pub fn take_read_bytes(&self) -> u64 {
        self.read_bytes.swap(0, Ordering::Relaxed)
    }

    /// Starts to record the commits of selected streams in the [`journal`](Self::journal).
    pub fn keep_journal(&self, is_selected: fn(&StreamName) -> bool) {
        self.journal.is_selected.set(is_selected).expect("there is one journal");
    }

    /// Returns the records that became durable, in the order in which they reached the backend.
    pub fn journal(&self) -> Vec<Durable> {
        let mut records = self.journal.records.lock().clone();
        records.sort_by_key(|durable| durable.from);
        records
    }

    /// Returns the next tick of the logical clock that orders the journal and the calls of clients.
    pub fn tick(&self) -> u64 {
        self.journal.tick()
    }

    /// Returns the number of held commits of a stream.
    pub fn held(&self, name: &(impl Named + ?Sized)) -> usize {
        self.pending.lock().len(&name.stream_name())
    }

    /// Waits until `count` commits of a stream are held.
    pub async fn until_held(&self, name: &(impl Named + ?Sized), count: usize) {
        let mut changes = self.held.subscribe();
        let enough = changes.wait_for(|()| self.held(name) >= count);
        // The sender lives as long as this storage.
        drop(streamkeeper_testkit::within("commits are held", enough).await);
    }

    /// Makes the oldest held commit of a stream durable.
    ///
    /// # Panics
    ///
    /// If there is none.
    pub fn complete(&self, name: &(impl Named + ?Sized)) {
        let name = name.stream_name();
        assert_eq!(self.release(&name, 1), 1, "no commit of {name} is held");
    }

    /// Makes up to `count` of the oldest held commits of a stream durable. Returns their number.
    pub fn release(&self, name: &(impl Named + ?Sized), count: usize) -> usize {
        let name = name.stream_name();
        let mut pending = self.pending.lock();
        let mut released = 0;
        while released < count
            && let Some(held) = pending.take(&name)
        {
            // Under the lock, so that outcomes are reported in order.
            self.finish(held);
            released += 1;
        }
        released
    }

    /// Makes all held commits durable.
    pub fn release_all(&self) {
        loop {
            let names = self.pending.lock().names();
            if names.iter().map(|name| self.release(name, usize::MAX)).sum::<usize>() == 0 {
                return;
            }
        }
    }

    /// Fails the oldest held commit of a stream and all that follow it.
    pub fn fail_held(&self, name: &(impl Named + ?Sized), error: StorageError) {
        let mut pending = self.pending.lock();
        for held in pending.take_all(&name.stream_name()) {
            held.completer.complete(Err(error.clone()));
        }
    }

    /// Returns the durable state of a stream. The backend must be in memory.
    pub fn state(&self, name: &(impl Named + ?Sized)) -> Option<StreamState> {
        let loaded = self.inner.load(&name.stream_name()).now_or_never();
        loaded.expect("memory is ready").expect("memory loads")
    }

    /// Passes a held commit on to the backend, unless its fault is to be lost.
    fn finish(&self, held: PendingCommit) {
        let PendingCommit { entry, fault, completer, .. } = held;
        let reported = match fault {
            Fault::Lose(error) => return completer.complete(Err(error)),
            Fault::LoseAck(error) => Err(error),
            _ => Ok(()),
        };
        self.write(entry).on_outcome(|written| completer.complete(written.and(reported)));
    }

    fn write(&self, entry: Entry) -> Commit {
        if !self.journal.is_selected.get().is_some_and(|is_selected| is_selected(&entry.name)) {
            return self.inner.commit(entry);
        }
        let journal = self.journal.clone();
        let (completer, commit) = Commit::pending();
        let from = journal.tick();
        self.inner.commit(entry.clone()).on_outcome(move |written| {
            if written.is_ok() {
                journal.records.lock().push(Durable { from, until: journal.tick(), entry });
            }
            completer.complete(written);
        });
        commit
    }

    /// Runs `act` after a delay.
    fn after_delay<T>(&self, time: Duration, act: impl FnOnce(&Self) -> T + Send + 'static) {
        let Some(myself) = self.myself.upgrade() else { return };
        tokio::spawn(async move {
            sleep(time).await;
            act(&myself);
        });
    }

    fn fault(&self, entry: &Entry) -> Fault {
        if self.pending.lock().is_hanging(&entry.name) {
            return Fault::Hang;
        }
        let configured = self.settings.lock().fault(entry);
        // Only one of them, because a script counts the commits that reach it.
        if configured == Fault::None { (self.script.lock())(entry) } else { configured }
    }
}
