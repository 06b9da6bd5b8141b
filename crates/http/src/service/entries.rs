//! Runs the entries that a batch has for one stream, in their order.

use std::future::ready;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::body::to_bytes;
use axum::response::Response;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, poll};
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use streamkeeper::{Metadata, Permit, ReadError, StreamName, Unavailable};
use streamkeeper_protocol::batch_request::{BatchEntry, EntryResult};
use tokio::task::unconstrained;
use tokio::time::timeout;

use super::authorize;
use crate::fairness::budget::SMALL_BYTES;
use crate::request::body::ReadBody;
use crate::request::target::{Destination, Target};
use crate::write::binding::{self, Binding};
use crate::write::post;
use crate::{Api, Problem, header};

/// Results with the positions of their entries in the batch.
pub type EntryResults = Vec<(usize, EntryResult)>;

/// An entry that is within the limits.
pub(super) struct Entry {
    pub(super) index: usize,
    pub(super) given: BatchEntry,
    /// The single request that the entry stands for.
    pub(super) target: Box<Target>,
    pub(super) permit: Permit,
}

/// The entries of a batch for one stream. After a retryable failure, the entries that have not
/// begun get the same result, so that a retry keeps their order.
pub struct StreamEntries {
    api: Arc<Api>,
    name: StreamName,
    entries: Vec<Entry>,
    /// The first entry that was beyond a limit, and all after it.
    refused: EntryResults,
}

impl StreamEntries {
    /// Maximum time that entries wait for the task or the owner of their stream. A start continues
    /// afterwards, and commits have no limit, so a slow disk cannot fail all retries.
    pub const PATIENCE: Duration = Duration::from_secs(1);

    pub(super) fn new(api: Arc<Api>, name: StreamName) -> Self {
        Self { api, name, entries: Vec::with_capacity(1), refused: Vec::new() }
    }

    pub(super) fn add(&mut self, index: usize, admit: impl FnOnce() -> Result<Entry, Problem>) {
        let admit = || admit().map_err(|problem| Box::new(problem.into_result(&self.api.keeper)));
        match self.refused.last().map_or_else(admit, |(_, result)| Err(result.clone().into())) {
            Ok(entry) => self.entries.push(entry),
            Err(result) => self.refused.push((index, *result)),
        }
    }

    /// The full name of the stream.
    pub fn name(&self) -> &StreamName {
        &self.name
    }

    /// The entries, each with the head of its single request.
    pub fn requests(&self) -> impl Iterator<Item = (&BatchEntry, &Parts)> {
        self.entries.iter().map(|entry| (&entry.given, &entry.target.request))
    }

    /// Takes one result for each of the [`requests`](Self::requests).
    pub fn finish(self, results: impl Iterator<Item = EntryResult>) -> EntryResults {
        self.entries.iter().map(|entry| entry.index).zip(results).chain(self.refused).collect()
    }

    /// Fails all entries.
    pub fn fail(self, problem: Problem) -> EntryResults {
        let result = problem.into_result(&self.api.keeper);
        self.finish(std::iter::repeat(result))
    }

    /// Converts the response to a single request, or the refusal of a whole batch.
    pub async fn result_of(response: Response) -> EntryResult {
        let (head, body) = response.into_parts();
        let body = to_bytes(body, SMALL_BYTES as usize).await.unwrap_or_default();
        EntryResult::of(head.status.as_u16(), header::texts(&head.headers), &body)
    }

    /// Converts another server's response to the single request of an entry.
    pub async fn single_result(&self, entry: &BatchEntry, response: Response) -> EntryResult {
        let result = Self::result_of(response).await;
        // HEAD ignores the incarnation, and its errors have no body.
        let both = entry.incarnation.as_ref().zip(result.incarnation.as_ref());
        let problem = match (result.status, both) {
            (_, Some((given, own))) if !given.to_lowercase().contains(own) => binding::replaced(),
            (404, _) if entry.head => ReadError::NotFound.into(),
            (410, _) if entry.head => ReadError::Gone.into(),
            _ => return result,
        };
        problem.into_result(&self.api.keeper)
    }

    /// Runs the entries of many streams on this server, concurrently.
    pub async fn run_all(all: Vec<Self>) -> EntryResults {
        // Otherwise tokio would poll all remaining streams again after every 128 results.
        unconstrained(FuturesUnordered::from_iter(all.into_iter().map(Self::run)).concat()).await
    }

    async fn run(self) -> EntryResults {
        let Self { api, name, entries, refused } = self;
        let (mut results, mut begun) = (EntryResults::with_capacity(entries.len()), Vec::new());
        let mut entries = entries.into_iter().peekable();
        while let Some(mut entry) = entries.next() {
            // The clone is dropped when the append is in the mailbox of the stream.
            let (index, unsent) = (entry.index, entries.peek().map(|_| Arc::new(())));
            match unsent.clone() {
                Some(unsent) => entry.permit.hold(unsent),
                None => entry.permit.hold(()),
            }
            let mut answer = answer(&api, &name, entry).boxed();
            let (answer, is_sent) = match poll!(&mut answer) {
                Poll::Ready(answer) => (ready(answer).boxed(), false),
                Poll::Pending => (answer, unsent.is_some_and(|it| Arc::strong_count(&it) == 1)),
            };
            begun.push((index, answer));
            // The next append shares the commit of this one.
            if is_sent && entries.peek().is_some_and(|next| !next.given.head) {
                continue;
            }
            // One after the other, so that they also reach a restarted task in their order.
            for (index, answer) in begun.drain(..) {
                let result = answer.await.unwrap_or_else(|error| error.into_result(&api.keeper));
                if result.is_retryable() {
                    results.extend(entries.by_ref().map(|later| (later.index, result.clone())));
                }
                results.push((index, result));
            }
        }
        results.extend(refused);
        results
    }
}

/// Answers the single request of an entry.
async fn answer(api: &Api, name: &StreamName, entry: Entry) -> Result<EntryResult, Problem> {
    let Entry { given, target, permit, .. } = entry;
    let stream = Destination::Stream(name.clone());
    if !authorize::allows(&target, &stream) {
        Box::pin(authorize::check(api, &target, &stream)).await?;
    }
    if given.head || !api.keeper.has_task(name) {
        // This starts the task of the stream, for which an append would wait longer.
        let state = Box::pin(timeout(StreamEntries::PATIENCE, api.keeper.metadata(name))).await;
        let state = state.map_err(|_| Unavailable::Restarting)?;
        if given.head {
            target.authorization.check_valid(api)?;
            return head(&given, state);
        }
    }
    target.authorization.check_valid(api)?;
    let body = ReadBody { bytes: given.into_data().into(), permit };
    post::append(api, target, name.clone(), body, post::result).await
}

fn head(given: &BatchEntry, state: Result<Metadata, ReadError>) -> Result<EntryResult, Problem> {
    let (expected, state) = (Binding::id(given.incarnation.as_deref().map(str::as_bytes))?, state?);
    if expected.is_some_and(|expected| expected != state.id) {
        return Err(binding::replaced());
    }
    let mut headers = HeaderMap::new();
    headers.insert(header::STREAM_NEXT_OFFSET, header::offset(state.next_offset));
    headers.extend(state.closed.then_some((header::STREAM_CLOSED, header::TRUE)));
    headers
        .extend(expected.is_none().then(|| (header::STREAM_INCARNATION, header::value(state.id))));
    Ok(EntryResult::of(StatusCode::OK.as_u16(), header::texts(&headers), &[]))
}
