//! A batch request with `Stream-Append: live`: each line of the request is a batch with an id, and
//! each line of the response has the results of one.
//!
//! ```text
//! request body ─► lines ─► up to 128 run at once ─► channel ─► response body
//! ```
//!
//! Each line is authenticated and run like a request of its own. It takes its place in the channel
//! before it is read, and a [share](shares) of the memory for responses before it runs. So a client
//! that reads no answers can send no lines.
//!
//! The lines run in a task, because a stalled connection stops polling its body. A line would then
//! keep its permits, and delay the handover of a shard.

mod lines;
mod shares;

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt};
use http::header::{CACHE_CONTROL, CONNECTION, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, StatusCode, Version};
use serde_json::json;
use streamkeeper::server::ServerExt;
use streamkeeper_protocol::batch_request::{BatchEntry, BatchLine};
use tokio::sync::mpsc::{self, OwnedPermit, Receiver, Sender};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::lines::Lines;
use self::shares::{Share, Shares};
use super::{EntryResults, Framing, convert};
use crate::request::authorization::Authorization;
use crate::request::body::{ArrivingBatch, EarlierBatches, Ticket};
use crate::request::target::Target;
use crate::service::route::classify;
use crate::write::live::{self, BoxedBody};
use crate::write::post;
use crate::{Api, Problem, RequestContext, header};

/// The content type of the request and of the response.
const NDJSON: &str = "application/x-ndjson";

/// Maximum number of lines that are running, or whose answers wait for the connection.
const MAX_LINES: usize = 128;

/// Marks the response to a live batch, in its extensions, for the server that sends it. The body of
/// the request still arrives, and its client waits for each line.
#[derive(Debug, Clone, Copy)]
pub struct LiveBatchOpened;

/// Counts the lines of a live batch as requests. A request has it as an extension, in an `Arc`.
pub trait LineObserver: Send + Sync {
    /// Counts a line, and the time until its answer was ready.
    fn answered(&self, time: Duration);
}

/// Accepts or refuses a live batch, without reading its body.
pub(in crate::service) fn handle(api: &Arc<Api>, batch: Target, body: BoxedBody) -> Response {
    let version = batch.request.version;
    let mut response = match open(api, batch, body) {
        Ok(answers) => Response::new(answers),
        Err(problem) => return live::respond(api, version, Err(problem)),
    };
    let headers = response.headers_mut();
    headers.insert(header::STREAM_APPEND, live::LIVE);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(NDJSON));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-transform"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    if version != Version::HTTP_2 {
        // The response may end before the body of the request.
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response.extensions_mut().insert(LiveBatchOpened);
    response
}

/// Starts the task, and returns the body of the response.
fn open(api: &Arc<Api>, mut batch: Target, body: BoxedBody) -> Result<Body, Problem> {
    check_head(&mut batch.request)?;
    let slot = api.live_appends.admit_batch()?;
    // It has no place in the order of its connection, because it may never end.
    drop(Ticket::take_from(&mut batch.request));
    drop(ArrivingBatch::take_from(&mut batch.request));
    drop(EarlierBatches::take_from(&mut batch.request));
    let observer = batch.request.extensions.remove();
    let batch = LiveBatch { api: api.clone(), head: batch.with_own_head(), observer };
    // One more place is for the line that announces the end.
    let (answers, receiver) = mpsc::channel(MAX_LINES + 1);
    let context = RequestContext::current();
    let mut task = JoinSet::new();
    task.spawn(async move {
        let _slot = slot;
        let mut serving = pin!(batch.serve(body, answers));
        poll_fn(|waker| match &context {
            Some(context) => context.enter(|| serving.as_mut().poll(waker)),
            None => serving.as_mut().poll(waker),
        })
        .await;
    });
    Ok(Body::from_stream(answers_of(task, receiver)))
}

/// Checks the head, and removes the header that the head of a line must not have.
fn check_head(request: &mut Parts) -> Result<(), Problem> {
    super::check_method(request)?;
    live::check_framing(&request.headers)?;
    request.headers.remove(header::STREAM_APPEND);
    let content_type = post::content_type(&request.headers)?;
    if !content_type.is_some_and(|given| given.essence() == NDJSON) {
        let detail = format!("a live batch needs Content-Type: {NDJSON}; nothing was done");
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "batch_not_json", detail));
    }
    super::check_options(request)
}

/// The answers of a task. Dropping them aborts the task, and they pass on its panic.
fn answers_of(
    task: JoinSet<()>,
    receiver: Receiver<Bytes>,
) -> impl Stream<Item = Result<Bytes, Infallible>> {
    stream::unfold((task, receiver), async |(task, mut receiver)| {
        if let Some(answer) = receiver.recv().await {
            return Some((Ok(answer), (task, receiver)));
        }
        task.join_all().await;
        None
    })
}

/// A live batch that was accepted.
struct LiveBatch {
    api: Arc<Api>,
    /// The request, of which each line gets a copy.
    head: Target,
    observer: Option<Arc<dyn LineObserver>>,
}

/// The place of an answer in the channel.
type Place = OwnedPermit<Bytes>;

/// A line that may run.
struct AdmittedLine {
    line: BatchLine,
    place: Place,
    share: Share,
}

impl LiveBatch {
    async fn serve(self, body: BoxedBody, answers: Sender<Bytes>) {
        let Ok(last_place) = answers.clone().reserve_owned().await else { return };
        let lines = Lines::new(&self.api, &self.head, body);
        let shares = Shares::new(&self.api.budget);
        // A stream keeps its progress when another branch is selected.
        let mut batches = Box::pin(stream::unfold(lines, async |mut lines| {
            let batch = next_batch(&mut lines, &answers, &shares).await.transpose()?;
            Some((batch, lines))
        }));
        let mut running = FuturesUnordered::new();
        let mut running_ids = Vec::new();
        loop {
            tokio::select! {
                // A line begins before the next one is read.
                biased;
                Some((id, answer, place)) = running.next() => {
                    if let Some(at) = running_ids.iter().position(|running| *running == id) {
                        running_ids.remove(at);
                    }
                    Place::send(place, answer);
                }
                batch = batches.next() => match batch {
                    Some(Ok(admitted)) => {
                        running_ids.push(admitted.line.id);
                        running.push(self.answer(admitted));
                    }
                    Some(Err(problem)) => {
                        last_place.send(end_line(problem, &running_ids));
                        break;
                    }
                    None => break,
                },
            }
        }
        while let Some((_, answer, place)) = running.next().await {
            place.send(answer);
        }
    }

    async fn answer(&self, admitted: AdmittedLine) -> (u64, Bytes, Place) {
        let AdmittedLine { line: BatchLine { id, entries }, place, share } = admitted;
        let begun = Instant::now();
        let results = match self.head_for(&entries).await {
            Ok(head) => super::run_entries(&self.api, head, entries).await,
            Err(problem) => self.refuse(&entries, problem),
        };
        let answer = super::encode_results(&self.api, results, Framing::Line(id));
        if let Some(observer) = &self.observer {
            observer.answered(begun.elapsed());
        }
        (id, share.attach_to(answer), place)
    }

    /// Authenticates a line as a request. So it counts against the sender's rate, and has the grants
    /// that apply now.
    async fn head_for(&self, entries: &[BatchEntry]) -> Result<Box<Target>, Problem> {
        let mut head = Box::new(self.head.clone());
        let known = Authorization::try_authenticate(self.api.authorizer(), &head.request);
        head.authorization = match known {
            Ok(authorization) => authorization,
            Err(authorizer) => {
                // Meanwhile, the appends of these producers in later lines wait.
                let producers = entries.iter().filter_map(convert::producer_id);
                let _announced: Vec<_> =
                    producers.map(|id| self.api.keeper.announce(&id)).collect();
                Authorization::authenticate(authorizer, &head.request).await?
            }
        };
        classify(&self.api, &mut head)?;
        Ok(head)
    }

    /// A line has no status, so each entry receives its refusal.
    fn refuse(&self, entries: &[BatchEntry], problem: Problem) -> EntryResults {
        let Some(first) = entries.first() else { return Vec::new() };
        let result = problem.into_result(&self.api.keeper, &first.stream);
        std::iter::repeat_n(result, entries.len()).enumerate().collect()
    }
}

/// Returns the next line that is a batch. An empty line is answered at once.
async fn next_batch(
    lines: &mut Lines<'_>,
    answers: &Sender<Bytes>,
    shares: &Shares<'_>,
) -> Result<Option<AdmittedLine>, Problem> {
    while let Ok(place) = answers.clone().reserve_owned().await {
        shares.wait_for_room().await;
        let Some(line) = lines.next().await? else { break };
        if !line.trim_ascii().is_empty() {
            let refusal = |error| super::refusal(error, "this line and later ones were not run");
            let line = BatchLine::parse(&line).map_err(refusal)?;
            let share = shares.take(super::results_bytes(&line.entries));
            return Ok(Some(AdmittedLine { line, place, share }));
        }
        place.send(Bytes::from_static(b"\n"));
    }
    Ok(None)
}

/// Tells the client why no more lines are read, and which lines will still be answered.
fn end_line(problem: Problem, running: &[u64]) -> Bytes {
    // No append has failed, so even a shutdown is no warning.
    tracing::debug!(code = problem.code, "live batch ended");
    let end = problem.into_unlogged_result();
    format!("{}\n", json!({ "end": end, "running": running })).into()
}
