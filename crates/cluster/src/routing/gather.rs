//! Answers a client's request with the responses of several nodes: each owner answers for its
//! shards, and the responses are merged.

use std::collections::BTreeSet;

use axum::body::{Body, to_bytes};
use axum::response::Response;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request};
use serde_json::Value;
use streamkeeper_http::{Problem, StreamService};

use crate::Cluster;
use crate::internal::{OWNER_TIMEOUT, repeat};
use crate::peers::arrival::Arrival;
use crate::peers::relay::ForwardError;
use crate::peers::wire::{MAX_BYTES, ShardReport, Unanswered};

/// Response header with the shards that the response of one node covers.
const SHARDS: HeaderName = HeaderName::from_static("streamkeeper-shards");

/// The error codes of a node that has lost its shards, or is about to lose them.
const OWNERSHIP_CODES: [&str; 5] =
    ["no_owner", "storage_fenced", "storage_conflict", "shutting_down", "stopped"];

/// The reason why an attempt has no responses to merge.
enum Failure {
    /// An owner is missing, so the attempt is repeated.
    Unanswered(Unanswered),
    /// The client receives this response at once. Repeating it would multiply the load on a node
    /// that has reached a limit.
    Refused(Box<Response>),
}

impl From<Unanswered> for Failure {
    fn from(unanswered: Unanswered) -> Self {
        Self::Unanswered(unanswered)
    }
}

impl Cluster {
    /// Answers for the shards of this node, and names them in the response.
    pub(crate) async fn answer_here(&self, streams: &StreamService, parts: &Parts) -> Response {
        let answer =
            async { streams.serve(Request::from_parts(parts.clone(), Body::empty())).await };
        let ShardReport { terms, streams: Ok(mut response) } = self.node.with_terms(answer).await;
        let shards: Vec<String> = terms.keys().map(u32::to_string).collect();
        if let Ok(shards) = HeaderValue::try_from(shards.join(",")) {
            response.headers_mut().insert(SHARDS, shards);
        }
        response
    }

    /// Answers for the owners of `shards`, or only with `here` if the request comes from another
    /// node. Tries again while one of the shards has no owner, or `merge` fails with a server error.
    pub(crate) async fn gather<H, M>(
        &self,
        streams: &StreamService,
        parts: &Parts,
        arrival: &Arrival,
        shards: &BTreeSet<u32>,
        here: impl Fn() -> H,
        merge: impl Fn(Vec<Response>) -> M,
    ) -> Response
    where
        H: Future<Output = Response>,
        M: Future<Output = Result<Response, Problem>>,
    {
        if arrival.hops > 0 {
            return here().await;
        }
        let node = &self.node;
        let here = &here;
        let refuse = |problem| async move {
            let refused = Request::from_parts(parts.clone(), Body::empty());
            let Ok(response) = streams.internals().refuse(refused, problem).await;
            response
        };
        let ask = |name: String| async move {
            if name == node.name {
                return report(here().await).await;
            }
            let url = node.url_of(&name)?;
            match node.relay.send(&url, parts, Body::empty(), arrival, node.silence(&name)).await {
                Ok(response) => report(response).await,
                Err(ForwardError::NoDescriptor(_)) => {
                    Err(Failure::Refused(refuse(Problem::no_descriptor()).await.into()))
                }
                Err(_) => Err(node_failed().into()),
            }
        };
        let attempt = || async {
            let reports = match node.ask_owners(shards, ask).await {
                Ok(reports) => reports,
                Err(Failure::Refused(response)) => return Ok(*response),
                Err(Failure::Unanswered(unanswered)) => return Err(unanswered),
            };
            match merge(reports.into_iter().map(|report| report.streams).collect()).await {
                Ok(merged) => Ok(merged),
                Err(problem) if problem.status().is_server_error() => Err(node_failed()),
                Err(problem) => Ok(refuse(problem).await),
            }
        };
        match repeat(OWNER_TIMEOUT, attempt).await {
            Ok(response) => response,
            Err(_) => refuse(Problem::no_owner()).await,
        }
    }
}

/// Finds the shards that the response of a node covers.
async fn report(mut response: Response) -> Result<ShardReport<Response>, Failure> {
    let named = response.headers_mut().remove(SHARDS);
    if !response.status().is_success() {
        return Err(failure(response).await);
    }
    let named = named.as_ref().and_then(|named| named.to_str().ok()).unwrap_or_default();
    // The header has no terms.
    let terms = named.split(',').filter_map(|shard| Some((shard.parse().ok()?, 0))).collect();
    Ok(ShardReport { terms, streams: response })
}

/// Classifies an error response. A server error without a code comes from a node whose shards are
/// moving, or from a proxy between the nodes.
async fn failure(response: Response) -> Failure {
    let (head, body) = response.into_parts();
    let Ok(body) = to_bytes(body, MAX_BYTES).await else { return node_failed().into() };
    let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
    let lacks_owner = problem["code"].as_str().is_none_or(|code| OWNERSHIP_CODES.contains(&code));
    if head.status.is_server_error() && lacks_owner {
        return node_failed().into();
    }
    Failure::Refused(Box::new(Response::from_parts(head, body.into())))
}

fn node_failed() -> Unanswered {
    Unanswered("a node has failed".to_owned())
}
