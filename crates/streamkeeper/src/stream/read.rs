//! Reads the messages of a view from storage.

use std::iter::once;
use std::ops;
use std::time::Duration;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Chunk, FilePart, Range, Storage, StorageError};

use super::view::Live;
use crate::runtime::timers::sleep;

/// Interval at which a slow read of a fork checks that the fork still exists.
const FORK_CHECK: Duration = Duration::from_millis(100);

/// Runs reads of storage for a view. Those of a fork end with `NotFound` when it is deleted.
///
/// Its ancestors may then be dropped. To a storage that reads them from other machines, that looks
/// like a replica that lags, so it would wait for their messages.
pub(crate) async fn unless_deleted<T, E: From<StorageError>>(
    storage: &dyn Storage,
    live: &Live,
    reads: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    if live.lineage.is_none() {
        return reads.await;
    }
    let is_deleted = async {
        loop {
            sleep(FORK_CHECK).await;
            let nothing = Range { name: None, id: live.id, from: 0, until: 0, max_bytes: 0 };
            if storage.read(nothing).await == Err(StorageError::NotFound) {
                break;
            }
        }
    };
    tokio::select! {
        biased;
        outcome = reads => outcome,
        () = Box::pin(is_deleted) => Err(StorageError::NotFound.into()),
    }
}

/// Reads a page from storage. A fork's page may start in its ancestors and end in its own data. If
/// retention has dropped data meanwhile, the page starts later than requested or is empty.
pub(crate) async fn read_through(
    storage: &dyn Storage,
    live: &Live,
    positions: ops::Range<u64>,
    max_bytes: u64,
) -> Result<Vec<Chunk>, StorageError> {
    let mut page: Vec<Chunk> = Vec::new();
    let mut at = positions.start;
    let mut remaining = max_bytes;
    for (id, until) in owners(live) {
        let until = until.min(positions.end);
        if at >= until {
            continue;
        }
        let range = Range { name: None, id, from: at, until, max_bytes: remaining };
        let chunks = unless_deleted(storage, live, storage.read(range)).await?;
        if page.is_empty() && chunks.is_empty() {
            // The fork has dropped all messages of this ancestor meanwhile.
            at = until;
        }
        for chunk in chunks {
            // Only the first message of a page may be larger than the page.
            let is_too_large = chunk.batch.size() > remaining;
            // A trim of a fork leaves a gap after the messages that its source still has.
            if !page.is_empty() && (is_too_large || chunk.position > at) {
                return Ok(page);
            }
            remaining = remaining.saturating_sub(chunk.batch.size());
            at = chunk.end();
            page.push(chunk);
        }
        // A full page must not wait in memory for a further read.
        if at < until || (remaining == 0 && !page.is_empty()) {
            break;
        }
    }
    Ok(page)
}

/// Locates the messages of a page in files, for those that need not be read into memory. See
/// [`Storage::find_in_files`].
pub(crate) fn find_in_files(
    storage: &dyn Storage,
    live: &Live,
    from: u64,
    until: u64,
    max_bytes: u64,
) -> Vec<FilePart> {
    let owner = owners(live).find(|(_, end)| from < *end);
    let range = |(id, end)| Range { name: None, id, from, until: until.min(end), max_bytes };
    owner.map_or_default(|owner| storage.find_in_files(&range(owner)))
}

/// The streams that hold the messages of a view, in order, each with its end position: the
/// ancestors of a fork, then the stream itself.
fn owners(live: &Live) -> impl Iterator<Item = (StreamId, u64)> {
    let inherited = live.lineage.iter().flat_map(|lineage| lineage.iter());
    inherited.map(|ancestor| (ancestor.id, ancestor.until)).chain(once((live.id, live.tail)))
}
