//! `POST __ds/batch`, an extension: one request appends to many streams.
//!
//! ```text
//! entries   the entries of one stream. A cluster routes them to the stream's owner
//! convert   turns an entry into an append, and the answer of its stream into a result
//! run       submits all appends, and then collects their results
//! heads     builds the request head of an entry, for callbacks of the application
//! live      another framing: a request whose lines are batches
//! ```
//!
//! From `write/append.rs` on, an entry takes the same path as a single request.
//!
//! The response waits for all entries, so most waits of an entry are limited:
//!
//! * It waits 1 s for its stream to start or restart, or 5 s if it was already queued when the
//!   actor crashed. It then fails with 503 `restarting`.
//! * It waits 1 s for a node to take over its stream, and then fails with 503 `no_owner`.
//! * It waits `--cluster-lease` for a silent node, and then fails with 503 `outcome_unknown`.
//! * It waits 2 s for the recount of a full quota, and then fails with 507 `quota_exceeded`.
//! * It waits 10 s for JetStream, and then fails with 503 `storage_unavailable`. A write to a disk
//!   has no limit.

mod convert;
mod entries;
mod heads;
pub(super) mod live;
mod run;

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use axum::response::Response;
use futures::future::BoxFuture;
use http::header::{ALLOW, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use serde::Serialize;
use streamkeeper_protocol::batch_request::{
    BatchEntry, BatchRequest, EntryResult, InvalidBatch, escape_path,
};

use self::entries::BatchContext;
pub use self::entries::{EntryResults, StreamEntries};
pub use self::live::{LineObserver, LiveBatchOpened};
use crate::fairness::budget::TINY_BYTES;
use crate::request::body::{ArrivingBatch, EarlierBatches, ReadBody};
use crate::request::strict_headers;
use crate::request::target::Target;
use crate::write::post;
use crate::{Api, Problem, header, response};

/// Usual memory of an entry's result with its encoding, in bytes.
const RESULT_BYTES: u64 = 512;

/// Brings the entries of a batch to the servers that have their streams. A request has it as an
/// extension, in an `Arc`. Without one, all entries are run here.
#[async_trait]
pub trait BatchRouter: Send + Sync {
    /// Returns a result for each entry. `request` has no headers that describe a body.
    async fn run(&self, request: &Parts, streams: Vec<StreamEntries>) -> EntryResults;
}

/// Answers `Stream-Batch: true` with the name that entries use for the stream of a request.
pub(super) fn offer(api: &Api, target: &Target) -> impl FnOnce(Response) -> Response + use<> {
    let asked = header::get(target.headers(), &header::STREAM_BATCH);
    let name = asked
        .filter(|asked| api.options.batch && asked.eq_ignore_ascii_case(b"true"))
        .and_then(|_| target.request.uri.path().get(target.mount + 1..))
        // Boxed, because the future of every append contains it.
        .map(|path| Box::new(header::value(escape_path(path))));
    |mut response| {
        if let Some(name) = name {
            response.headers_mut().insert(header::STREAM_BATCH_NAME, *name);
        }
        response
    }
}

/// Answers a batch. The future is boxed, so that only this crate compiles it.
pub(super) fn handle(
    api: &Arc<Api>,
    batch: Box<Target>,
    body: ReadBody,
) -> BoxFuture<'_, Result<Response, Problem>> {
    Box::pin(answer(api, batch, body))
}

async fn answer(api: &Arc<Api>, batch: Box<Target>, body: ReadBody) -> Result<Response, Problem> {
    check_head(&batch.request)?;
    let parse =
        || BatchRequest::parse(&body.bytes).map_err(|error| refusal(error, "nothing was done"));
    let mut request = parse()?;
    // Once the entries are stored, their results can neither be refused nor wait for memory.
    let bytes = results_bytes(&request.entries);
    let room = match api.budget.try_count(batch.request.version, bytes) {
        Ok(room) => room,
        Err(_) => {
            // Only the body is counted while the batch waits.
            drop(request);
            let room = api.budget.count_in_turn(bytes).await?;
            batch.authorization.check_valid(api)?;
            request = parse()?;
            Some(room)
        }
    };
    // From here on, each entry has its own permit.
    drop(body);
    let results = run_entries(api, batch, request.entries).await;
    drop(room);
    let body = encode_results(api, results, Framing::Body);
    Ok(response::json(StatusCode::OK, api.budget.keep(body)))
}

/// The memory that is reserved for the results of some entries, in bytes.
fn results_bytes(entries: &[BatchEntry]) -> u64 {
    entries.len() as u64 * RESULT_BYTES
}

/// Runs the entries of a request, or of a line of a live batch.
async fn run_entries(
    api: &Arc<Api>,
    mut batch: Box<Target>,
    entries: Vec<BatchEntry>,
) -> EntryResults {
    let router = batch.request.extensions.remove::<Arc<dyn BatchRouter>>();
    for name in [CONTENT_TYPE, CONTENT_LENGTH, CONTENT_ENCODING, TRANSFER_ENCODING] {
        batch.request.headers.remove(name);
    }
    let earlier = EarlierBatches::take_from(&mut batch.request);
    let earlier = earlier.map(|earlier| {
        (earlier, entries.iter().filter_map(convert::producer_id).collect::<Vec<_>>())
    });
    // From here on, the entries reach their streams at once or are announced.
    drop(ArrivingBatch::take_from(&mut batch.request));
    let context = Arc::new(BatchContext::new(api.clone(), batch));
    let (streams, misnamed) = group(&context, entries);
    let run = async {
        match router {
            Some(router) => router.run(&context.batch.request, streams).await,
            None => StreamEntries::run_all(streams).await,
        }
    };
    let mut results = match earlier {
        Some((earlier, producers)) => Box::pin(earlier.expect(api, producers, run)).await,
        None => run.await,
    };
    results.extend(misnamed);
    results
}

/// Groups the entries by stream. Also returns the results of the entries with an invalid name.
fn group(
    context: &Arc<BatchContext>,
    entries: Vec<BatchEntry>,
) -> (Vec<StreamEntries>, EntryResults) {
    let mut streams = Vec::with_capacity(entries.len());
    let mut positions = HashMap::with_capacity(entries.len());
    let mut misnamed = Vec::new();
    for (index, entry) in entries.into_iter().enumerate() {
        match context.batch.name(&entry.stream) {
            Ok(name) => {
                let position = positions.entry(name).or_insert_with_key(|name| {
                    streams.push(StreamEntries::new(context.clone(), name.clone()));
                    streams.len() - 1
                });
                streams[*position].add(index, entry);
            }
            Err(problem) => {
                misnamed.push((index, problem.into_result(&context.api.keeper, &entry.stream)));
            }
        }
    }
    (streams, misnamed)
}

fn check_method(request: &Parts) -> Result<(), Problem> {
    if request.method != Method::POST {
        let problem =
            Problem { detail: "a batch needs POST".into(), ..Problem::method_not_allowed() };
        return Err(problem.replacing(ALLOW, HeaderValue::from_static("POST, OPTIONS")));
    }
    Ok(())
}

fn check_head(request: &Parts) -> Result<(), Problem> {
    check_method(request)?;
    // A page of another origin cannot send this type without a preflight.
    if !post::content_type(&request.headers)?.is_some_and(|given| given.is_json()) {
        let detail = "a batch needs Content-Type: application/json; nothing was done";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "batch_not_json", detail));
    }
    check_options(request)
}

/// Refuses the headers that only a single request takes.
fn check_options(request: &Parts) -> Result<(), Problem> {
    let mut names = request.headers.keys().filter(|name| **name != header::STREAM_BATCH);
    if let Some(name) = names.find(|name| strict_headers::is_of_protocol(name)) {
        let reason = format!("it has the header {name}, but only entries have options");
        return Err(refusal(InvalidBatch::Malformed(reason), "nothing was done"));
    }
    strict_headers::unconditional(&request.headers)
}

fn refusal(error: InvalidBatch, consequence: &str) -> Problem {
    let (status, code) = match error {
        InvalidBatch::TooManyEntries => (StatusCode::PAYLOAD_TOO_LARGE, "too_many_entries"),
        InvalidBatch::Malformed(_) => (StatusCode::BAD_REQUEST, "invalid_batch"),
    };
    metrics::counter!("streamkeeper_batches_refused_total", "code" => code).increment(1);
    Problem::new(status, code, format!("{error}; {consequence}"))
}

/// The form in which results are sent.
#[derive(Clone, Copy)]
enum Framing {
    /// The body of a response.
    Body,
    /// The answer to the line with this id.
    Line(u64),
}

/// Counts the results, and encodes them in the order of their entries.
fn encode_results(api: &Api, mut results: EntryResults, framing: Framing) -> Vec<u8> {
    for (class, label) in [(2, "2xx"), (4, "4xx"), (5, "5xx")] {
        let count = results.iter().filter(|(_, result)| result.status / 100 == class).count();
        metrics::counter!("streamkeeper_batch_entries_total", "status" => label)
            .increment(count as u64);
    }
    results.sort_by_cached_key(|(index, _)| *index);
    let mut results: Vec<_> = results.into_iter().map(|(_, result)| result).collect();
    let encoded = framing.encode(&results);
    if encoded.len() as u64 <= TINY_BYTES || !api.budget.is_full() {
        return encoded;
    }
    results.iter_mut().for_each(|result| result.detail = None);
    framing.encode(&results)
}

impl Framing {
    fn encode(self, results: &[EntryResult]) -> Vec<u8> {
        #[derive(Serialize)]
        struct Answer<'a> {
            #[serde(skip_serializing_if = "Option::is_none")]
            id: Option<u64>,
            results: &'a [EntryResult],
        }

        let (id, end) = match self {
            Self::Body => (None, None),
            Self::Line(id) => (Some(id), Some(b'\n')),
        };
        // Texts and numbers can always be written.
        let mut encoded = serde_json::to_vec(&Answer { id, results }).unwrap_or_default();
        encoded.extend(end);
        encoded
    }
}
