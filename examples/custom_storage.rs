//! A custom storage backend: one map under one lock that fulfils the storage contract.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example custom_storage
//! cargo test -p streamkeeper-examples --example custom_storage
//! ```
//!
//! The second command runs `streamkeeper_storage::storage_contract!`, the tests that every backend
//! has to pass. Here a commit is durable at once, so it is ready when it is returned. A backend
//! that waits for a disk or a network returns `Commit::pending()` and completes it later.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use streamkeeper::{CreateRequest, ReadFrom, StreamName, Streamkeeper};
use streamkeeper_protocol::stream::{Record, StreamId, StreamState};
use streamkeeper_storage::{
    Chunk, Commit, Entry, Range, Run, Storage, StorageError, StorageHealth,
};

struct Shelf {
    /// Streams by name, sorted.
    streams: Mutex<BTreeMap<StreamName, Incarnation>>,
    /// A random number for each start, because a backend on a disk may start from a backup.
    run: Run,
}

impl Default for Shelf {
    fn default() -> Self {
        Self { streams: Mutex::default(), run: Run::new(RandomState::new().hash_one(())) }
    }
}

/// One incarnation of a stream: the fold of its records, and its messages.
#[derive(Default)]
struct Incarnation {
    state: Option<StreamState>,
    chunks: Vec<Chunk>,
}

impl Incarnation {
    fn is(&self, id: StreamId) -> bool {
        self.state.as_ref().is_some_and(|state| state.id == id)
    }
}

impl Shelf {
    fn incarnations(&self) -> MutexGuard<'_, BTreeMap<StreamName, Incarnation>> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes a record, if it follows the last one.
    fn write(&self, entry: Entry) -> Result<(), StorageError> {
        let mut incarnations = self.incarnations();
        let begins = matches!(entry.record, Record::Created { .. });
        match incarnations.get(&entry.name).and_then(|incarnation| incarnation.state.as_ref()) {
            None if begins && entry.follows == 0 => {}
            None => return Err(StorageError::NotFound),
            Some(_) if begins => return Err(StorageError::Conflict),
            Some(state) if state.id != entry.id => return Err(StorageError::NotFound),
            Some(state) if state.version != entry.follows => return Err(StorageError::Conflict),
            Some(_) => {}
        }
        let incarnation = incarnations.entry(entry.name.clone()).or_default();
        StreamState::fold(&mut incarnation.state, &entry.record);
        let Some(state) = &incarnation.state else {
            // This was the last record of the incarnation: the name is free again.
            incarnations.remove(&entry.name);
            return Ok(());
        };
        if let Some(batch) = entry.record.batch() {
            let position = state.tail - batch.size();
            incarnation.chunks.push(Chunk { position, batch: batch.clone() });
        }
        // Retention or a released fork may have left messages that are no longer needed.
        let kept = state.kept();
        incarnation.chunks.retain(|chunk| chunk.end() > kept);
        Ok(())
    }
}

#[async_trait]
impl Storage for Shelf {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        Ok(self.incarnations().get(name).and_then(|incarnation| incarnation.state.clone()))
    }

    fn run(&self, _: &StreamName) -> Option<Run> {
        Some(self.run)
    }

    fn commit(&self, entry: Entry) -> Commit {
        Commit::ready(self.write(entry))
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        let incarnations = self.incarnations();
        let incarnation = incarnations
            .values()
            .find(|incarnation| incarnation.is(range.id))
            .ok_or(StorageError::NotFound)?;
        let first = incarnation.chunks.partition_point(|chunk| chunk.end() <= range.from);
        let mut page: Vec<Chunk> = Vec::new();
        let mut room = range.max_bytes;
        for chunk in &incarnation.chunks[first..] {
            // Only the first message of a page may be larger than the page.
            let fits = chunk.messages().next().is_some_and(|(begin, end)| end - begin <= room);
            if !page.is_empty() && !fits {
                break;
            }
            let Some(slice) = chunk.slice(range.from, range.until, room) else { break };
            let whole = slice.end() == chunk.end();
            room = room.saturating_sub(slice.batch.size());
            page.push(slice);
            if !whole {
                break;
            }
        }
        Ok(page)
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        let incarnations = self.incarnations();
        let names = incarnations.keys().filter(|name| name.as_str().starts_with(prefix));
        Ok(names.filter(|name| after < Some(name)).take(limit).cloned().collect())
    }

    fn health(&self) -> StorageHealth {
        StorageHealth::healthy()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let shelf = Arc::new(Shelf::default());
    let name = StreamName::new("kept")?;
    let request = CreateRequest { body: "on the shelf".into(), ..Default::default() };

    let first = Streamkeeper::builder().shared_storage(shelf.clone()).start().await?;
    let created = first.create(&name, request).await?;
    println!("the first system created {name} up to {}", created.next_offset);
    first.shutdown(Duration::from_secs(5)).await;

    // All state is in the storage: a second system continues where the first one stopped.
    let second = Streamkeeper::builder().shared_storage(shelf).start().await?;
    let page = second.read(&name, ReadFrom::Start, 1 << 20).await?;
    println!("the second system reads {:?}", page.payloads());
    second.shutdown(Duration::from_secs(5)).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Shelf;

    streamkeeper_storage::storage_contract!(async { Shelf::default() });
}
