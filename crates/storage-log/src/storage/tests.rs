//! The log behind its threads: the contract, and what becomes of threads that fail.

mod closing;
mod directory;
mod erasing;
mod faults;
mod folding;
mod follow;
mod in_flight;
mod large_states;
mod merging;
mod opening;
mod other_process;
mod queue;
mod reading;
mod reclaiming;
mod shortage;
mod space;
mod stats;

use super::*;

/// A log in a directory that goes with it.
struct Temporary {
    log: LogStorage,
    dir: tempfile::TempDir,
}

#[async_trait]
impl Storage for Temporary {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.log.load(name).await
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.log.run(name)
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.log.commit(entry)
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        self.log.read(range).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        self.log.list(prefix, after, limit).await
    }

    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&self.log)
    }
}

fn temporary(options: LogOptions) -> Temporary {
    let dir = tempfile::tempdir().unwrap();
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    Temporary { log, dir }
}

mod one_segment {
    use super::*;
    streamkeeper_storage::storage_contract!(async { temporary(LogOptions::default()) });
}

/// Segments so small that all but the last records are compacted and merged under the test.
mod many_segments {
    use super::*;
    streamkeeper_storage::storage_contract!(async {
        let options = LogOptions { segment_bytes: 2048, merge_width: 3, ..Default::default() };
        temporary(options)
    });
}
