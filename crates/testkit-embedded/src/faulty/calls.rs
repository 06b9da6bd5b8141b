//! The methods of the storage contract. Each injects its fault, and then calls the backend.

use std::ops;
use std::panic::resume_unwind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Numbered, Run, StreamId, StreamState};
use streamkeeper_storage::{
    Chunk, Commit, Entry, EraseProgress, Eraser, FilePart, Range, Revision, Storage, StorageError,
    StorageHealth, StorageStats,
};

use super::{CallFault, Fault, FaultyStorage, INJECTED, LoadFault, Method};

type Outcome<T> = Result<T, StorageError>;

impl FaultyStorage {
    /// Returns the backend after the fault that the script selects.
    async fn backend(&self, method: Method<'_>) -> Outcome<&dyn Storage> {
        let fault = (self.calls.lock())(method);
        match fault {
            CallFault::None => {}
            CallFault::Wait(gate) => drop(gate.acquire().await.expect("gates are never closed")),
            CallFault::Fail(error) => return Err(error),
            CallFault::Panic => panic_silently(),
        }
        Ok(&*self.inner)
    }

    /// Returns the backend for a synchronous method.
    fn backend_now(&self) -> &dyn Storage {
        let fault = (self.calls.lock())(Method::Sync);
        if matches!(fault, CallFault::Panic) { panic_silently() } else { &*self.inner }
    }

    async fn backend_eraser(&self) -> Outcome<&dyn Eraser> {
        Ok(self.backend(Method::Async).await?.eraser().expect("the backend erases"))
    }

    /// Returns the backend for a load, once it has the commits that were accepted before.
    async fn backend_to_load(&self, name: &StreamName) -> Outcome<&dyn Storage> {
        if self.load_gate.try_read().is_err() {
            drop(self.load_gate.read().await);
        }
        self.count_load(name)?;
        let backend = self.backend(Method::Load(name)).await?;
        if self.pending.lock().is_hanging(name) {
            self.fail_held(name, StorageError::Unavailable(INJECTED.into()));
        }
        let barrier = self.pending.lock().barrier(name);
        if let Some(barrier) = barrier {
            // The sender is dropped with the commit that the load waits for.
            let _ = barrier.await;
        }
        Ok(backend)
    }

    /// Counts a load, and injects the fault that a command has set for it.
    fn count_load(&self, name: &StreamName) -> Outcome<()> {
        self.check_connection()?;
        if let Some(error) = self.settings.lock().load_error.clone() {
            return Err(error);
        }
        let mut loads = self.loads.lock();
        let loads = loads.entry(name.clone()).or_default();
        loads.count += 1;
        if loads.failing == 0 {
            return Ok(());
        }
        loads.failing -= 1;
        match loads.fault {
            LoadFault::Unavailable => Err(StorageError::Unavailable(INJECTED.into())),
            LoadFault::Corrupt => Err(StorageError::Corrupt(INJECTED.into())),
            LoadFault::Panic => panic!("{INJECTED}: in a load"),
        }
    }

    /// Fails after [`cut`](Self::cut).
    fn check_connection(&self) -> Outcome<()> {
        self.settings.lock().cut.clone().map_or(Ok(()), Err)
    }

    fn release_after(&self, name: StreamName, delay: Duration) {
        self.after_delay(delay, move |me| me.release(&name, 1));
    }
}

/// Panics without printing a message, because a script may do so thousands of times.
fn panic_silently() -> ! {
    resume_unwind(Box::new(format!("{INJECTED}: in a call")))
}

#[async_trait]
impl Storage for FaultyStorage {
    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&*self.inner)
    }

    fn commit(&self, entry: Entry) -> Commit {
        let fault = match self.fault(&entry) {
            Fault::Panic => panic!("{INJECTED}: before the commit"),
            Fault::Refuse(error) => return Commit::ready(Err(error)),
            fault => fault,
        };
        let name = entry.name.clone();
        let delay = (self.delays.lock())(&entry);
        if fault == Fault::None && delay.is_none() && self.held(&name) == 0 {
            return self.write(entry);
        }
        let commit = self.pending.lock().hold(entry, fault.clone());
        match fault {
            Fault::Hold | Fault::Hang => {}
            Fault::PanicAfter => {
                if let Some(delay) = delay {
                    self.release_after(name, delay);
                } else {
                    self.release(&name, usize::MAX);
                }
                panic!("{INJECTED}: after the commit");
            }
            Fault::Fail(error) => {
                self.after_delay(Duration::ZERO, move |me| me.fail_held(&name, error));
            }
            Fault::After(time) => self.release_after(name, time),
            // Without a delay of its own, it waits for the commits that are held before it.
            Fault::None => self.release_after(name, delay.unwrap_or(Duration::from_micros(200))),
            _ => self.release_after(name, delay.unwrap_or_default()),
        }
        self.held.send_replace(());
        commit
    }

    async fn load(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.backend_to_load(name).await?.load(name).await
    }

    async fn load_without_producers(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.backend_to_load(name).await?.load_without_producers(name).await
    }

    async fn read(&self, range: Range) -> Outcome<Vec<Chunk>> {
        self.check_connection()?;
        if let Some(error) = self.settings.lock().read_error.clone() {
            return Err(error);
        }
        let chunks = self.backend(Method::Read(&range)).await?.read(range).await?;
        let bytes = chunks.iter().map(|chunk| chunk.batch.size()).sum();
        self.read_bytes.fetch_add(bytes, Ordering::Relaxed);
        let delay = self.settings.lock().read_delay;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        Ok(chunks)
    }

    fn find_in_files(&self, range: &Range) -> Vec<FilePart> {
        self.backend_now().find_in_files(range)
    }

    async fn numbered_before(
        &self,
        name: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Outcome<Option<Numbered>> {
        self.backend(Method::Async).await?.numbered_before(name, id, position).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Outcome<Vec<StreamName>> {
        self.check_connection()?;
        self.backend(Method::Async).await?.list(prefix, after, limit).await
    }

    async fn scheduled(&self, after: Option<&StreamName>, most: usize) -> Outcome<Vec<StreamName>> {
        self.backend(Method::Async).await?.scheduled(after, most).await
    }

    fn is_unscheduled(&self, name: &StreamName) -> bool {
        self.backend_now().is_unscheduled(name)
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        self.backend_now().eraser().map(|_| self as &dyn Eraser)
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.backend_now().run(name)
    }

    fn health(&self) -> StorageHealth {
        self.backend_now().health()
    }

    fn stats(&self) -> Option<StorageStats> {
        self.backend_now().stats()
    }

    fn set_idle(&self, id: StreamId) {
        self.backend_now().set_idle(id);
    }

    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.backend_now().name_of(id)
    }

    async fn close(&self) {
        if let Ok(backend) = self.backend(Method::Close).await {
            backend.close().await;
        }
    }
}

#[async_trait]
impl Eraser for FaultyStorage {
    async fn erase(
        &self,
        id: StreamId,
        ranges: Vec<ops::Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Outcome<()> {
        self.backend_eraser().await?.erase(id, ranges, placeholders).await
    }

    async fn erase_ended(&self, name: &StreamName) -> Outcome<bool> {
        self.backend_eraser().await?.erase_ended(name).await
    }

    fn supports_prefixes(&self) -> bool {
        self.inner.eraser().is_some_and(Eraser::supports_prefixes)
    }

    async fn erase_ended_below(
        &self,
        prefix: &str,
        on_progress: &(dyn Fn(EraseProgress) + Send + Sync),
    ) -> Outcome<()> {
        self.backend_eraser().await?.erase_ended_below(prefix, on_progress).await
    }

    fn revision(&self) -> Revision {
        self.backend_now().eraser().expect("the backend erases").revision()
    }
}
