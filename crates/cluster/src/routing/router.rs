//! The routes of a node: the streams for an axum application, and the requests of other nodes.

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use http::{HeaderMap, Request, StatusCode};
use streamkeeper_http::StreamService;

use crate::Cluster;
use crate::peers::arrival::is_digest_of;
use crate::peers::wire::{Envelope, MAX_BYTES, PATH, SIGNATURE};

impl Cluster {
    /// Routes to merge: the streams of all nodes at the path of `streams`, and the requests between
    /// nodes.
    ///
    /// Requests are forwarded with their original path. So set the path with [`StreamService::at`],
    /// the same on all nodes, and merge this router instead of nesting it.
    pub fn router<S: Clone + Send + Sync + 'static>(&self, streams: StreamService) -> Router<S> {
        let asked = self.clone();
        let cluster = self.clone();
        let paths = streams.clone().routes();
        // The routes define the paths; the owner of the stream answers.
        let served = paths.layer(from_fn(move |request: Request<Body>, _: Next| {
            let cluster = cluster.clone();
            let streams = streams.clone();
            async move {
                let (mut parts, body) = request.into_parts();
                let arrival = cluster.arrival(&mut parts).unwrap_or_default();
                cluster.serve(&streams, Request::from_parts(parts, body), arrival).await
            }
        }));
        let answer = move |request: Request<Body>| {
            let asked = asked.clone();
            async move { asked.answer(request).await }
        };
        served.route(PATH, post(answer))
    }

    /// Whether a request comes from another node. If not, answer it like any request for an unknown
    /// path.
    pub fn is_asked(&self, path: &str, headers: &HeaderMap) -> bool {
        path == PATH && self.digest(headers).is_some()
    }

    fn digest(&self, headers: &HeaderMap) -> Option<Vec<u8>> {
        self.node.relay.key.sealed(headers.get(SIGNATURE)?.to_str().ok()?)
    }

    /// Answers a request of another node.
    pub async fn answer(&self, request: Request<Body>) -> Response {
        let (parts, body) = request.into_parts();
        let Ok(body) = to_bytes(body, MAX_BYTES).await else {
            return StatusCode::BAD_REQUEST.into_response();
        };
        if !self.digest(&parts.headers).is_some_and(|digest| is_digest_of(&digest, &body)) {
            return StatusCode::NOT_FOUND.into_response();
        }
        // A node of another version may send requests that this one does not know.
        let Ok(Envelope { shard, terms, question }) = serde_json::from_slice(&body) else {
            return StatusCode::NOT_IMPLEMENTED.into_response();
        };
        match shard {
            Some(shard) => self.node.answer_as_owner(shard, question, terms.as_ref()).await,
            None => self.node.answer(question, terms.as_ref()).await,
        }
    }
}
