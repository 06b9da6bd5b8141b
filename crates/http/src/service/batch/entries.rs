//! The entries that a batch has for one stream.

use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::response::Response;
use streamkeeper::server::{Permit, ServerExt};
use streamkeeper::{REQUEST_OVERHEAD, StreamName};
use streamkeeper_protocol::batch_request::{BatchEntry, EntryResult};

use super::heads;
use crate::fairness::budget::SMALL_BYTES;
use crate::request::target::Target;
use crate::{Api, Problem, header};

/// Results with the positions of their entries in the batch.
pub type EntryResults = Vec<(usize, EntryResult)>;

/// The state that all entries of a batch share.
pub(super) struct BatchContext {
    pub(super) api: Arc<Api>,
    /// The batch request, without the headers that describe its body.
    pub(super) batch: Box<Target>,
    /// Whether a callback of the application expects each entry to have its own request head.
    pub(super) needs_heads: bool,
    /// Memory of such a head without the texts of its entry, in bytes.
    head_bytes: usize,
}

/// An entry that is within the limits.
pub(super) struct Entry {
    pub(super) index: usize,
    pub(super) given: BatchEntry,
    pub(super) permit: Permit,
}

/// The entries of a batch for one stream. After a retryable failure, the entries that have not
/// begun receive the same result, so that a retry keeps their order.
pub struct StreamEntries {
    pub(super) context: Arc<BatchContext>,
    pub(super) name: StreamName,
    pub(super) entries: Vec<Entry>,
    /// The first entry that was beyond a limit, and all after it.
    pub(super) refused: EntryResults,
}

impl BatchContext {
    pub(super) fn new(api: Arc<Api>, batch: Box<Target>) -> Self {
        let needs_heads = !api.names.is_empty() || batch.authorization.needs_entry_heads();
        let head_bytes = if needs_heads { heads::memory(&batch.request) } else { 0 };
        Self { api, batch, needs_heads, head_bytes }
    }

    /// Counts an entry as a request, and takes a permit for its memory.
    fn admit(&self, index: usize, entry: &BatchEntry) -> Result<Permit, Problem> {
        // The batch itself was counted as one request.
        if index > 0 {
            self.batch.authorization.admit_entry(&self.batch.request)?;
        }
        let keeper = &self.api.keeper;
        // The largest body must fit, as it does in a single request.
        let most = keeper.config().pending_bytes.saturating_sub(REQUEST_OVERHEAD);
        Ok(keeper.permit(most.min(entry.size() + self.head_bytes))?)
    }
}

impl StreamEntries {
    /// Maximum time that entries wait for the actor or the owner of their stream. A start continues
    /// afterwards, and commits have no limit, so a slow disk cannot fail all retries.
    pub const PATIENCE: Duration = Duration::from_secs(1);

    pub(super) fn new(context: Arc<BatchContext>, name: StreamName) -> Self {
        Self { context, name, entries: Vec::with_capacity(1), refused: Vec::new() }
    }

    pub(super) fn add(&mut self, index: usize, given: BatchEntry) {
        if let Some((_, result)) = self.refused.last() {
            return self.refused.push((index, result.clone()));
        }
        match self.context.admit(index, &given) {
            Ok(permit) => self.entries.push(Entry { index, given, permit }),
            Err(problem) => self.refused.push((index, self.failure(problem))),
        }
    }

    fn failure(&self, problem: Problem) -> EntryResult {
        problem.into_result(&self.context.api.keeper, self.name.as_str())
    }

    /// The full name of the stream.
    pub fn name(&self) -> &StreamName {
        &self.name
    }

    /// The entries that are within the limits.
    pub fn entries(&self) -> impl Iterator<Item = &BatchEntry> {
        self.entries.iter().map(|entry| &entry.given)
    }

    /// Takes one result for each of the [`entries`](Self::entries).
    pub fn finish(self, results: impl Iterator<Item = EntryResult>) -> EntryResults {
        self.entries.iter().map(|entry| entry.index).zip(results).chain(self.refused).collect()
    }

    /// Fails all entries.
    pub fn fail(self, problem: Problem) -> EntryResults {
        let result = self.failure(problem);
        self.finish(std::iter::repeat(result))
    }

    /// Converts the response to a single request, or the refusal of a whole batch.
    pub async fn result_of(response: Response) -> EntryResult {
        let (head, body) = response.into_parts();
        let body = to_bytes(body, SMALL_BYTES as usize).await.unwrap_or_default();
        EntryResult::of(head.status.as_u16(), header::texts(&head.headers), &body)
    }
}
