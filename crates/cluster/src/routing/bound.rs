//! Runs a write that another node has [bound to a term](crate::binding), or refuses it.

use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use http::Request;
use http::header::EXPECT;
use http::request::Parts;
use streamkeeper::StreamName;
use streamkeeper_http::StreamService;
use streamkeeper_http::server::Operation;
use tokio::time::{Instant, timeout};

use crate::internal::OWNER_TIMEOUT;
use crate::membership::state::Route;
use crate::node::Node;
use crate::peers::arrival::Arrival;
use crate::peers::body::MAX_COPIED_BYTES;
use crate::peers::terms::{TermEnded, Terms, take_terms};

/// The conditions under which another node has forwarded a write.
pub(crate) struct Binding {
    pub(crate) terms: Terms,
    /// Whether that node sends the body only when this one begins to read it.
    holds_body: bool,
}

impl Binding {
    /// Removes the binding from a request. The headers of a client bind nothing.
    pub(crate) fn take(parts: &mut Parts, arrival: &Arrival) -> Option<Self> {
        let terms = take_terms(&mut parts.headers).filter(|_| arrival.hops > 0)?;
        // With this header, the service would refuse a request without reading its body. But the
        // client is sending it, and might not receive the refusal.
        let holds_body = parts.headers.remove(EXPECT).is_some();
        Some(Self { terms, holds_body })
    }

    /// Answers a write to one stream.
    pub(crate) async fn serve_stream(
        self,
        node: &Node,
        streams: &StreamService,
        name: &StreamName,
        parts: Parts,
        body: Body,
    ) -> Response {
        let shard = node.storage.shard_of(name);
        let route = node.route_bound(shard, &self.terms, Instant::now() + OWNER_TIMEOUT).await;
        let Some(Route::Here { guard, .. }) = route else {
            if !self.holds_body {
                // With unread data, the sender might receive a reset instead of the refusal.
                _ = timeout(OWNER_TIMEOUT, to_bytes(body, MAX_COPIED_BYTES)).await;
            }
            return TermEnded::BeforeWrite.into_response();
        };
        let _guard = delays_handover(&parts).then_some(guard);
        self.run(node, streams, Request::from_parts(parts, body)).await
    }

    /// Answers a request, unless one of the terms ends first.
    pub(crate) async fn run(
        &self,
        node: &Node,
        streams: &StreamService,
        request: Request<Body>,
    ) -> Response {
        let answer = async { streams.serve(request).await };
        match node.fences.run(&self.terms, answer).await {
            Some(Ok(response)) => response,
            None => TermEnded::DuringWrite.into_response(),
        }
    }
}

/// Whether a handover waits for a write. A live append lasts as long as its writer. It fails when
/// the shard is handed over, and continues on the next node. So does the request of a worker, which
/// may wait for data.
pub(crate) fn delays_handover(parts: &Parts) -> bool {
    let operation = Operation::of(&parts.method, &parts.uri, &parts.headers);
    !operation.is_live_append() && !operation.asks_for_work(&parts.uri)
}
