//! `POST __ds/batch`, an extension: one request appends to many streams.
//!
//! Each entry becomes the head of the single request that it stands for. So authorizers, quotas
//! and the handler of appends need not know batches.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::Arc;

use async_trait::async_trait;
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use http::header::{
    ALLOW, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, TRANSFER_ENCODING,
};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, uri};
use streamkeeper::server::ServerExt;
use streamkeeper::{Permit, REQUEST_OVERHEAD, StreamName};
use streamkeeper_protocol::InvalidName;
use streamkeeper_protocol::batch_request::{
    BatchEntry, BatchRequest, BatchResponse, InvalidBatch, escape_path,
};

use super::entries::{Entry, EntryResults, StreamEntries};
use super::route::route;
use crate::fairness::budget::{SMALL_BYTES, attach_permit};
use crate::request::body::ReadBody;
use crate::request::strict_headers;
use crate::request::target::{Destination, Target};
use crate::write::post;
use crate::{Api, Problem, header, response};

/// Memory of a header in a map without its value, in bytes.
const HEADER_BYTES: usize = 128;

/// Usual number of an entry's own headers, and the bytes of their values and its URL.
const OWN_HEADERS: usize = 6;
const OWN_BYTES: usize = 192;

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
        .map(|path| (header::STREAM_BATCH_NAME, header::value(escape_path(path))));
    |mut response| {
        response.headers_mut().extend(name);
        response
    }
}

pub(super) async fn handle(
    api: &Arc<Api>,
    mut batch: Box<Target>,
    body: ReadBody,
) -> Result<Response, Problem> {
    check_head(&batch.request)?;
    let BatchRequest { entries } = BatchRequest::parse(&body.bytes).map_err(refusal)?;
    // From here on, each entry has its own permit.
    drop(body);
    let router = batch.request.extensions.remove::<Arc<dyn BatchRouter>>();
    for name in [CONTENT_TYPE, CONTENT_LENGTH, CONTENT_ENCODING, TRANSFER_ENCODING] {
        batch.request.headers.remove(name);
    }
    let (mut results, mut streams) = (Vec::new(), BTreeMap::new());
    let headers = std::mem::take(&mut batch.request.headers);
    let mut texts = BytesMut::with_capacity(entries.len() * OWN_BYTES);
    for (index, entry) in entries.into_iter().enumerate() {
        match single(api, &batch, &headers, &entry, &mut texts) {
            Ok((name, target)) => {
                let new = |name: &StreamName| StreamEntries::new(api.clone(), name.clone());
                let stream = streams.entry(name).or_insert_with_key(new);
                stream.add(index, || {
                    // The batch itself was counted as one request.
                    if index > 0 {
                        batch.authorization.admit_entry(&target.request)?;
                    }
                    let permit = permit(api, &target.request, entry.data_len())?;
                    Ok(Entry { index, given: entry, target, permit })
                });
            }
            Err(problem) => results.push((index, problem.into_result(&api.keeper))),
        }
    }
    batch.request.headers = headers;
    let streams = streams.into_values().collect();
    results.extend(match router {
        Some(router) => router.run(&batch.request, streams).await,
        None => StreamEntries::run_all(streams).await,
    });
    Ok(respond(api, results))
}

fn check_head(request: &Parts) -> Result<(), Problem> {
    if request.method != Method::POST {
        let problem =
            Problem { detail: "a batch needs POST".into(), ..Problem::method_not_allowed() };
        return Err(problem.replacing(ALLOW, HeaderValue::from_static("POST, OPTIONS")));
    }
    // A page of another origin cannot send this type without a preflight.
    if !post::content_type(&request.headers)?.is_some_and(|given| given.is_json()) {
        let detail = "a batch needs Content-Type: application/json; nothing was done";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "batch_not_json", detail));
    }
    let mut names = request.headers.keys().filter(|name| **name != header::STREAM_BATCH);
    if let Some(name) = names.find(|name| strict_headers::is_of_protocol(name)) {
        let reason = format!("it has the header {name}, but only entries have options");
        return Err(refusal(InvalidBatch::Malformed(reason)));
    }
    strict_headers::unconditional(&request.headers)
}

fn refusal(error: InvalidBatch) -> Problem {
    let (status, code) = match error {
        InvalidBatch::TooManyEntries => (StatusCode::PAYLOAD_TOO_LARGE, "too_many_entries"),
        InvalidBatch::Malformed(_) => (StatusCode::BAD_REQUEST, "invalid_batch"),
    };
    metrics::counter!("streamkeeper_batches_refused_total", "code" => code).increment(1);
    Problem::new(status, code, format!("{error}; nothing was done"))
}

/// Creates the single request of an entry, with the sender, query and headers of the batch.
/// All entries share the buffer `texts`, because allocations are a large part of their cost.
fn single(
    api: &Api,
    batch: &Target,
    headers: &HeaderMap,
    entry: &BatchEntry,
    texts: &mut BytesMut,
) -> Result<(StreamName, Box<Target>), Problem> {
    let (mut request, uri) = (batch.request.clone(), &batch.request.uri);
    let (mark, query) = uri.query().map_or(("", ""), |query| ("?", query));
    let mut text = |value: &dyn Display| {
        // The buffer grows, so writing cannot fail.
        _ = write!(texts, "{value}");
        texts.split().freeze()
    };
    let (mount, stream) = (&uri.path()[..batch.mount], escape_path(&entry.stream));
    let path = text(&format_args!("{mount}/{stream}{mark}{query}"));
    let path = uri::PathAndQuery::from_maybe_shared(path).map_err(http::Error::from);
    let uri = path.and_then(|path| uri::Builder::from(request.uri).path_and_query(path).build());
    request.uri = uri.map_err(|error| Problem::invalid("invalid_stream_name", error))?;
    request.method = if entry.head { Method::HEAD } else { Method::POST };
    request.headers.reserve(headers.len() + OWN_HEADERS);
    for (name, value) in headers {
        request.headers.append(name, value.clone());
    }
    let length = entry.data_len();
    for (name, value) in entry.headers().chain([("content-length", &length as _)]) {
        let invalid = |_| Problem::invalid("invalid_entry", format!("control character in {name}"));
        let mut value = HeaderValue::from_maybe_shared(text(value)).map_err(invalid)?;
        // HTTP would drop surrounding spaces on the way to another node.
        if value.as_bytes().trim_ascii().len() < value.len() {
            value = HeaderValue::from_bytes(value.as_bytes().trim_ascii()).map_err(invalid)?;
        }
        request.headers.insert(HeaderName::from_static(name), value);
    }
    let (target, destination) = route(api, request, batch.mount, batch.authorization.clone());
    let Destination::Stream(name) = destination? else { return Err(InvalidName::Reserved.into()) };
    Ok((name, target))
}

/// Takes a permit for the memory of an entry.
fn permit(api: &Api, request: &Parts, bytes: usize) -> Result<Permit, Problem> {
    let headers: usize = request.headers.values().map(|value| HEADER_BYTES + value.len()).sum();
    let url = request.uri.path_and_query().map_or(0, |url| url.as_str().len());
    // The largest body must fit, as it does in a single request.
    let most = api.keeper.config().pending_bytes.saturating_sub(REQUEST_OVERHEAD);
    Ok(api.keeper.permit(most.min(bytes + headers + url))?)
}

fn respond(api: &Api, mut results: EntryResults) -> Response {
    for (class, label) in [(2, "2xx"), (4, "4xx"), (5, "5xx")] {
        let count = results.iter().filter(|(_, result)| result.status / 100 == class).count();
        metrics::counter!("streamkeeper_batch_entries_total", "status" => label)
            .increment(count as u64);
    }
    results.sort_by_cached_key(|(index, _)| *index);
    let mut all = BatchResponse { results: results.into_iter().map(|(_, one)| one).collect() };
    let encode = |all: &BatchResponse| Bytes::from(serde_json::to_vec(all).unwrap_or_default());
    let mut body = encode(&all);
    if body.len() as u64 > SMALL_BYTES {
        // The entries are stored, so the response can neither fail nor wait for memory.
        if let Some(permit) = api.budget.try_reserve(body.len() as u64) {
            body = attach_permit(body, permit.share());
        } else {
            all.results.iter_mut().for_each(|result| result.detail = None);
            body = encode(&all);
        }
    }
    response::json(StatusCode::OK, Vec::new()).map(|_| body.into())
}
