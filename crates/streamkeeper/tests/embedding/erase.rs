//! The work that an erasure causes in the storage.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use streamkeeper::protocol::stream::StreamState;
use streamkeeper::storage::{
    Chunk, Commit, Entry, Range, Revision, Storage, StorageError, async_trait,
};
use streamkeeper::{CreateRequest, EraseRequest, ReadFrom, StreamName, Streamkeeper};
use streamkeeper_storage_memory::MemoryStorage;

/// Counts the bytes that are read.
struct Counting(MemoryStorage, Arc<AtomicU64>);

#[async_trait]
impl Storage for Counting {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.0.load(name).await
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.0.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        let chunks = self.0.read(range).await?;
        self.1.fetch_add(chunks.iter().map(|chunk| chunk.end() - chunk.position).sum(), Relaxed);
        Ok(chunks)
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.0.list(prefix, after, limit).await
    }

    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&self.0)
    }
}

/// Starts a system with the stream `log`. Also returns the number of bytes that are read.
async fn log_of(messages: &[&str]) -> (Streamkeeper, Arc<AtomicU64>) {
    let read = Arc::<AtomicU64>::default();
    let storage = Counting(MemoryStorage::new(), read.clone());
    let keeper = Streamkeeper::builder().storage(storage).start().await.unwrap();
    let body = format!("[{}]", messages.join(","));
    keeper.create("log", CreateRequest::json().body(body)).await.unwrap();
    (keeper, read)
}

#[tokio::test]
async fn many_separate_messages_are_erased_by_one_rewrite() {
    let (keeper, _) = log_of(&[r#"{"u":1}"#, "0"].repeat(70_000)).await;
    let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
    let erased = keeper.erase("log", all.matching("u=1".parse().unwrap())).await.unwrap();
    assert_eq!((erased.messages, keeper.revision()), (70_000, Revision::new(1, false)));
}

#[tokio::test]
async fn items_that_count_back_share_one_scan() {
    let message = format!("\"{}\"", "x".repeat(997));
    let (keeper, read) = log_of(&[message.as_str(); 2000]).await;
    // Empties the cache of the newest messages.
    keeper.erase("log", EraseRequest::new()).await.unwrap();

    let items = (1951..=2000).rev().map(ReadFrom::Last);
    let erased = keeper.erase("log", items.fold(EraseRequest::new(), EraseRequest::message)).await;
    assert_eq!(erased.unwrap().messages, 50);
    assert!((2_000_000..6_000_000).contains(&read.load(Relaxed)), "{read:?} bytes of 2 MB");
    let messages = keeper.read_all("log").await.unwrap();
    assert!((0..).zip(messages).all(|(n, message)| message.data.starts_with(b"null") == (n < 50)));
}
