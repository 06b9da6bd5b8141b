//! Processes requests: answers them on this node, forwards them to the owner of their stream, or
//! refuses them.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use http::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE,
    HeaderValue, LOCATION, ORIGIN,
};
use http::request::Parts;
use http::{Method, Request, StatusCode, Version};
use http_body::Body as _;
use http_body_util::BodyExt;
use streamkeeper::StreamName;
use streamkeeper_http::server::{LiveAppended, Located, Operation};
use streamkeeper_http::{Problem, StreamService};
use tokio::sync::OwnedRwLockReadGuard;
use tokio::time::{Instant, sleep};

use crate::Cluster;
use crate::internal::OWNER_TIMEOUT;
use crate::membership::roster::Owner;
use crate::membership::state::Route;
use crate::peers::arrival::Arrival;
use crate::peers::relay::{ForwardError, MAX_HOPS, RETRY_PAUSE};
use crate::peers::terms::Terms;
use crate::routing::bound::{Binding, delays_handover};
use crate::routing::listing::Listing;

/// Maximum time until a write is sent again in a term that its owner has reported as ended.
const HANDOVER_PAUSE: Duration = Duration::from_secs(1);

impl Cluster {
    /// Determines whether a request comes from a client or was forwarded by another node. Removes
    /// the header of that node.
    pub fn arrival(&self, request: &mut Parts) -> Option<Arrival> {
        self.node.relay.key.arrival(request)
    }

    /// Answers a request for the streams, either with `streams` on this node or through the owner
    /// of the stream.
    pub async fn serve(
        &self,
        streams: &StreamService,
        request: Request<Body>,
        arrival: Arrival,
    ) -> Response {
        let mut response = self.route_request(streams, request, arrival).await;
        self.node.correct_extensions(&mut response);
        response
    }

    async fn route_request(
        &self,
        streams: &StreamService,
        request: Request<Body>,
        arrival: Arrival,
    ) -> Response {
        let (mut parts, body) = request.into_parts();
        let binding = Binding::take(&mut parts, &arrival);
        let operation = Operation::of(&parts.method, &parts.uri, &parts.headers);
        if operation.is_live_read() || !delays_handover(&parts) {
            self.node.forwarders.register(&mut parts, &arrival, &self.node.name);
        }
        let (parts, located) = streams.internals().locate(parts).await;
        let located = match located {
            Ok(located) => located,
            Err(problem) => return refuse(streams, parts, body, problem).await,
        };
        let name = match located {
            Located::Stream(name) => name,
            Located::Subscription(id) => id.stream_name(),
            Located::Listing { .. } if streamkeeper_http::server::follows_streams(&parts) => {
                return self.follow_streams(streams, parts, arrival).await;
            }
            Located::Listing { limit } => {
                return self.list(streams, parts, Listing::Streams, limit, arrival).await;
            }
            Located::Subscriptions { limit } => {
                return self.list(streams, parts, Listing::Subscriptions, limit, arrival).await;
            }
            Located::Batch => {
                return self.serve_batch(streams, parts, body, arrival, binding).await;
            }
            _ => {
                let Ok(response) = streams.serve(Request::from_parts(parts, body)).await;
                return response;
            }
        };
        match binding {
            Some(binding) => binding.serve_stream(&self.node, streams, &name, parts, body).await,
            None => self.serve_stream(streams, &name, parts, body, arrival).await,
        }
    }

    async fn serve_stream(
        &self,
        streams: &StreamService,
        name: &StreamName,
        parts: Parts,
        mut body: Body,
        arrival: Arrival,
    ) -> Response {
        let deadline = Instant::now() + OWNER_TIMEOUT;
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        let operation = Operation::of(&parts.method, &parts.uri, &parts.headers);
        let is_live = operation.is_live_read();
        let is_live_append = operation.is_live_append();
        // A client cannot send the body of a live append again.
        let redirects = self.redirect && arrival.hops == 0 && !is_live_append;
        let shard = self.node.storage.shard_of(name);
        loop {
            let owner = match self.node.route(shard, deadline).await {
                None => return refuse(streams, parts, body, Problem::no_owner()).await,
                Some(Route::There(owner)) => owner,
                Some(Route::Here { guard, term }) if is_read => {
                    // A live read would keep the shard from being handed over. It ends when that
                    // happens.
                    let guard = (!is_live).then_some(guard);
                    let request = Request::from_parts(parts.clone(), Body::empty());
                    let Ok(response) = streams.serve(request).await;
                    if self.is_outdated(response.status(), shard, term, deadline).await {
                        continue;
                    }
                    return response.map(|body| guarded(body, guard));
                }
                Some(Route::Here { guard, .. }) => {
                    let guard = delays_handover(&parts).then_some(guard);
                    let Ok(response) = streams.serve(Request::from_parts(parts, body)).await;
                    drop(guard);
                    return response;
                }
            };
            if arrival.hops >= MAX_HOPS {
                if Instant::now() >= deadline {
                    return refuse(streams, parts, body, Problem::too_many_hops()).await;
                }
                // The nodes disagree on the owner. This happens briefly after one of them was
                // paused, so it tries again.
                sleep(RETRY_PAUSE).await;
                continue;
            }
            if self.node.would_lose_key(&parts, &owner.node) {
                return refuse(streams, parts, body, Problem::owner_ignores_keys()).await;
            }
            if redirects && may_follow(streams, &parts).await {
                return redirect(streams, &owner, parts, body).await;
            }
            metrics::counter!("streamkeeper_cluster_relayed_total").increment(1);
            let silence = self.node.silence(&owner.node);
            let terms = (!is_read).then(|| Terms::from([(shard, owner.term)]));
            let relay = &self.node.relay;
            match relay
                .send_bound(&owner.url, &parts, body, &arrival, terms.as_ref(), silence)
                .await
            {
                Ok(response) if is_live_append => return live_appended(response, parts.version),
                Ok(response) => return response,
                Err(ForwardError::TermEnded(Some(unsent))) if Instant::now() < deadline => {
                    body = unsent;
                    let retry = deadline.min(Instant::now() + HANDOVER_PAUSE);
                    self.node.until_term_ends(shard, owner.term, retry).await;
                    continue;
                }
                Err(ForwardError::TermEnded(unsent)) => {
                    let unsent = unsent.unwrap_or_default();
                    return refuse(streams, parts, unsent, Problem::no_owner()).await;
                }
                Err(ForwardError::NoDescriptor(unsent)) => {
                    return refuse(streams, parts, unsent, Problem::no_descriptor()).await;
                }
                Err(ForwardError::NotSent(unsent, _)) if Instant::now() < deadline => body = unsent,
                Err(ForwardError::Unknown(_)) if is_read && Instant::now() < deadline => {
                    body = Body::empty()
                }
                Err(ForwardError::NotSent(unsent, reason)) => {
                    let Owner { node, url, .. } = &owner;
                    tracing::warn!(shard, node, url, reason, "cannot connect to a node");
                    return refuse(streams, parts, unsent, Problem::no_owner()).await;
                }
                Err(ForwardError::Unknown(reason)) => {
                    tracing::warn!(
                        shard,
                        node = owner.node,
                        reason,
                        "node failed while processing a forwarded request"
                    );
                    return refuse(streams, parts, Body::empty(), Problem::node_lost()).await;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Whether a read must be repeated, because its error may result from a state that another
    /// owner has changed meanwhile: by a trim, or by renewing a TTL.
    async fn is_outdated(
        &self,
        status: StatusCode,
        shard: u32,
        term: u64,
        deadline: Instant,
    ) -> bool {
        if status == StatusCode::SERVICE_UNAVAILABLE {
            // It claims nothing about the stream, so it need not wait for a proof.
            return !self.node.holds(shard, term);
        }
        (status.is_client_error() || status.is_server_error())
            && !self.node.still_owns(shard, term, deadline).await
    }
}

/// A body that delays the handover of its shard until it is sent.
fn guarded(body: Body, guard: Option<OwnedRwLockReadGuard<()>>) -> Body {
    let Some(guard) = guard.filter(|_| !body.is_end_stream()) else { return body };
    // The closure owns the guard. Unlike other adapters, this one keeps the size of the body.
    Body::new(body.map_err(move |error| (error, &guard).0))
}

/// Restores the `Connection` header and the extension that the response to a live append loses when
/// it is forwarded. After an error, they signal that the rest of the request body is unread.
fn live_appended(mut response: Response, version: Version) -> Response {
    let is_unread = !response.status().is_success();
    if is_unread && version != Version::HTTP_2 {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response.extensions_mut().insert(LiveAppended { is_unread });
    response
}

async fn refuse(streams: &StreamService, parts: Parts, body: Body, problem: Problem) -> Response {
    let Ok(response) = streams.internals().refuse(Request::from_parts(parts, body), problem).await;
    response
}

/// Whether the client would get a response from another node.
///
/// Clients omit credentials when the origin changes, and browsers then send the origin of the page
/// as `null`. Such requests are forwarded instead.
async fn may_follow(streams: &StreamService, parts: &Parts) -> bool {
    let has_credentials =
        [AUTHORIZATION, COOKIE].iter().any(|name| parts.headers.contains_key(name));
    if has_credentials || !parts.headers.contains_key(ORIGIN) {
        return !has_credentials;
    }
    let response = refuse(streams, parts.clone(), Body::empty(), moved()).await;
    response.headers().get(ACCESS_CONTROL_ALLOW_ORIGIN).is_some_and(|allowed| allowed == "*")
}

fn moved() -> Problem {
    let detail = "another node serves this stream";
    Problem::custom(StatusCode::TEMPORARY_REDIRECT, "redirected", detail)
}

/// Redirects the client to the owner, with the same method and body. The headers are those of a
/// refusal: web pages may follow the redirect only if these allow it.
async fn redirect(streams: &StreamService, owner: &Owner, parts: Parts, body: Body) -> Response {
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let location = HeaderValue::try_from(format!("{}{path}", owner.url).into_bytes());
    let (mut head, _) = refuse(streams, parts, body, moved()).await.into_parts();
    head.headers.remove(CONTENT_TYPE);
    head.headers.remove(CONTENT_LENGTH);
    if let Ok(location) = location {
        head.headers.insert(LOCATION, location);
    }
    Response::from_parts(head, Body::empty())
}
