//! Requests to erase messages. The compaction thread executes all that wait in one pass.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{EraseProgress, Eraser, Revision, SharedRevision, StorageError};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::LogStorage;
use super::compaction::Job;
use crate::engine::{Engine, Erasures};
use crate::files::compacted::Cover;

/// Maximum number of requests in a pass. Further callers wait for the next one.
pub(super) const MAX_REQUESTS: usize = 256;

/// The segments that a request leaves to further requests, with their sizes.
type SegmentsLeft = Vec<(Cover, u64)>;

/// A request that waits for the compaction thread.
pub(super) struct EraseRequest {
    data: Erased,
    reply: oneshot::Sender<Result<SegmentsLeft, StorageError>>,
    /// Held by the request, because its caller may stop waiting.
    _permit: OwnedSemaphorePermit,
}

/// The data that a request erases.
enum Erased {
    Messages {
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    },
    /// The incarnations of a name that have ended.
    Ended(StreamName),
    /// The part of the journal that is deleted below a prefix. The compacted segments are only
    /// found.
    JournalBelow(String),
    /// All that is deleted in a compacted segment.
    Segment(Cover),
}

#[async_trait]
impl Eraser for LogStorage {
    async fn erase(
        &self,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), StorageError> {
        self.request_erasure(Erased::Messages { id, ranges, placeholders }).await.map(drop)
    }

    async fn erase_ended(&self, name: &StreamName) -> Result<bool, StorageError> {
        self.request_erasure(Erased::Ended(name.clone())).await.map(|_| true)
    }

    fn supports_prefixes(&self) -> bool {
        true
    }

    async fn erase_ended_below(
        &self,
        prefix: &str,
        on_progress: &(dyn Fn(EraseProgress) + Send + Sync),
    ) -> Result<(), StorageError> {
        let segments = self.request_erasure(Erased::JournalBelow(prefix.to_owned())).await?;
        let mut progress = EraseProgress::new(0, segments.iter().map(|(_, size)| size).sum());
        on_progress(progress);
        // One request for each segment, so that the journal is compacted in between.
        for (cover, size) in segments {
            self.request_erasure(Erased::Segment(cover)).await?;
            progress.done += size;
            on_progress(progress);
        }
        Ok(())
    }

    fn revision(&self) -> Revision {
        self.revision.get().erased_in(self.erased_in.load(Ordering::Relaxed))
    }
}

impl LogStorage {
    async fn request_erasure(&self, data: Erased) -> Result<SegmentsLeft, StorageError> {
        if self.fence.get().is_some() {
            return Err(StorageError::Fenced);
        }
        self.note_erasure().await?;
        let ended = || StorageError::Unavailable("the compaction thread has ended".into());
        let _permit = self.erase_permits.clone().acquire_owned().await.map_err(|_| ended())?;
        let (reply, outcome) = oneshot::channel();
        let job = Job::Erase(EraseRequest { data, reply, _permit });
        self.jobs.send(job).map_err(|_| ended())?;
        self.workers.notify();
        outcome.await.map_err(|_| ended())?
    }
}

/// Executes and answers requests.
pub(super) fn execute(engine: &Engine, revision: &SharedRevision, requests: Vec<EraseRequest>) {
    let mut erasures = Erasures::default();
    let mut replies = Vec::new();
    for EraseRequest { data, reply, .. } in requests {
        let mut prefix = None;
        match data {
            Erased::Messages { id, ranges, placeholders } => {
                if let Err(error) = engine.plan_erasure(&mut erasures, id, ranges, placeholders) {
                    // The caller may have stopped waiting.
                    drop(reply.send(Err(error)));
                    continue;
                }
            }
            Erased::Ended(name) => _ = erasures.ended.insert(name),
            Erased::Segment(cover) => _ = erasures.segments.insert(cover),
            Erased::JournalBelow(below) => {
                erasures.empties_journal = true;
                prefix = Some(below);
            }
        }
        replies.push((reply, prefix));
    }
    if replies.is_empty() {
        return;
    }
    revision.set(Revision::new(engine.erasures(), true));
    let outcome = catching(|| engine.erase(erasures));
    revision.set(Revision::new(engine.erasures(), false));
    for (reply, prefix) in replies {
        let segments_left = outcome.clone().and_then(|()| match prefix {
            Some(prefix) => catching(|| engine.with_deleted_below(&prefix)),
            None => Ok(Vec::new()),
        });
        drop(reply.send(segments_left));
    }
}

/// Turns a panic into an error, so that the thread continues.
fn catching<T>(work: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
    let panicked = |_| Err(StorageError::Unavailable("erasing has panicked".into()));
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(panicked)
}
