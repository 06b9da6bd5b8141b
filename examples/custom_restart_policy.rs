//! A custom restart policy, applied to a stream that keeps crashing.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example custom_restart_policy
//! ```
//!
//! The output shows the decisions of the policy and the supervision events.
//!
//! The storage below is faulty for one stream: each append to `poison` fails, and a stream whose
//! storage fails crashes on purpose. The policy restarts it three times, with growing delays, and
//! then quarantines it: writes are refused with the reason, reads continue. The stream `healthy` is
//! not affected. At the end the storage is repaired and the quarantine lifted.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt;
use streamkeeper::MemoryStorage;
use streamkeeper::protocol::stream::{Record, StreamState};
use streamkeeper::storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError, async_trait};
use streamkeeper::supervisor::{ExitKind, Incident, Verdict};
use streamkeeper::{
    AppendRequest, Appended, CreateRequest, ReadFrom, StreamName, Streamkeeper, SupervisionEvent,
};

/// Three restarts a minute, with growing delays; then quarantine. Ten storage failures an hour; then
/// escalate.
fn three_strikes(incident: &Incident<'_>) -> Verdict {
    let minute = Duration::from_mins(1);
    let after = Duration::from_millis(20) * (1 + incident.consecutive_restarts(minute));
    let verdict = match incident.restarts_within(minute) {
        _ if incident.restarts_of_kind(ExitKind::Failed, 60 * minute) >= 10 => Verdict::Escalate,
        0..3 => Verdict::Restart { after },
        _ => Verdict::Quarantine,
    };
    println!("  policy: {} {}: {verdict:?}", incident.child, incident.exit);
    verdict
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let storage = Arc::new(FaultyStorage::default());
    let keeper = Streamkeeper::builder()
        .shared_storage(storage.clone())
        .policy(three_strikes)
        .start()
        .await?;
    let poison = StreamName::new("poison")?;
    let healthy = StreamName::new("healthy")?;
    let mut events = keeper.events();
    let watcher = tokio::spawn(async move {
        let mut words = Vec::new();
        while let Some(event) = events.next().await {
            println!("  event: {event:?}");
            words.extend(word(&event));
        }
        words
    });
    for name in [&poison, &healthy] {
        keeper.create(name, CreateRequest::bytes().body("created;")).await?;
    }

    while keeper.quarantined().is_empty() {
        println!("append to both");
        for name in [&poison, &healthy] {
            match append(&keeper, name).await {
                Ok(appended) => println!("  {name}: appended up to {}", appended.next_offset),
                Err(error) => println!("  {name}: {error}"),
            }
        }
        // The append fails before the supervisor learns of the crash.
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    for name in [&poison, &healthy] {
        let page = keeper.read(name, ReadFrom::Start, 1 << 20).await?;
        println!("{name} reads {:?}", page.payloads());
    }

    for stream in keeper.quarantined() {
        println!("{} is quarantined: {}", stream.name, stream.reason);
    }
    storage.repaired.store(true, Ordering::Relaxed);
    println!("repaired; lifted: {}", keeper.lift_quarantine(&poison).await?);
    println!("{poison}: appended up to {}", append(&keeper, &poison).await?.next_offset);
    keeper.shutdown(Duration::from_secs(5)).await;

    // The event stream ends with the system.
    let words = watcher.await?;
    let count = |word| words.iter().filter(|seen| **seen == word).count();
    assert_eq!((count("crashed"), count("restarting"), count("quarantined")), (4, 3, 1));
    Ok(())
}

/// Returns one word for an event of the stream `poison`.
fn word(event: &SupervisionEvent) -> Option<&'static str> {
    match event {
        _ if event.name().is_none_or(|name| name.as_str() != "poison") => None,
        SupervisionEvent::Crashed { .. } => Some("crashed"),
        SupervisionEvent::Restarting { .. } => Some("restarting"),
        SupervisionEvent::Quarantined { .. } => Some("quarantined"),
        _ => None,
    }
}

/// Appends. Like every request, it waits while the stream restarts.
async fn append(keeper: &Streamkeeper, name: &StreamName) -> Result<Appended, Box<dyn Error>> {
    Ok(keeper.append(name, AppendRequest::bytes("more;")).await?)
}

/// A storage in memory on which appends to one stream fail.
#[derive(Default)]
struct FaultyStorage {
    memory: MemoryStorage,
    repaired: AtomicBool,
}

#[async_trait]
impl Storage for FaultyStorage {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.memory.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.memory.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        let append = matches!(entry.record, Record::Appended { .. });
        if append && entry.name.as_str() == "poison" && !self.repaired.load(Ordering::Relaxed) {
            return Commit::ready(Err(StorageError::Corrupt("a bad sector".into())));
        }
        self.memory.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.memory.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.memory.list(prefix, after, limit).await
    }

    /// Forwards all other methods.
    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&self.memory)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn it_runs() {
        super::main().expect("it runs");
    }
}
