//! Determines the target of a request, for a service in front of this one that knows which server
//! has each stream.

use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::header::ORIGIN;
use http::request::Parts;
use http::{Method, StatusCode};
use http_body::Body as _;
use streamkeeper::StreamName;
use streamkeeper::protocol::subscription::SubscriptionId;

use super::Internals;
use super::dispatch::Call;
use super::route::route;
use crate::read::live::group;
use crate::request::authorization::Authorization;
use crate::request::body::{self, HeldBack, Ticket};
use crate::request::control_route::{ControlAction, ControlRoute};
use crate::request::query::{DEFAULT_LIMIT, Query};
use crate::request::target::Destination;
use crate::{Operation, Problem, ResponseFuture};

/// The target of a request, as far as its head shows.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Located {
    /// A stream. A fork that is to be created is located by its own name.
    Stream(StreamName),
    /// A page of stream names, at most `limit` of them.
    Listing {
        /// Maximum number of names on the page.
        limit: usize,
    },
    /// A subscription.
    Subscription(SubscriptionId),
    /// A page of subscriptions, at most `limit` of them.
    Subscriptions {
        /// Maximum number of subscriptions on the page.
        limit: usize,
    },
    /// Not about a single stream, or invalid: every server gives the same answer.
    Nothing,
    /// A batch request, whose body names its streams.
    Batch,
}

/// Whether a request for a [listing](Located::Listing) follows the streams instead. Its response
/// is endless.
pub fn follows_streams(request: &Parts) -> bool {
    Operation::of(&Method::GET, &request.uri, &request.headers).of_folder() == Operation::Follow
}

/// Merges the responses of several servers to a request that [follows streams](follows_streams).
/// Each server follows the streams that it has.
///
/// # Errors
///
/// The servers have too many streams together.
pub async fn merge_followed(responses: Vec<Response>) -> Result<Response, Problem> {
    group::merge(responses).await
}

impl Internals<'_> {
    /// Determines the target of a request. Serve the request afterwards with the returned
    /// extensions, so that its sender is authenticated only once.
    ///
    /// A refusal of the sender is returned. If the request were served instead, a rate limit might
    /// admit the sender a moment later, and the wrong server would answer.
    pub async fn locate(&self, request: Parts) -> (Parts, Result<Located, Problem>) {
        let mount = self.mount.length(request.uri.path());
        // The owner of a stream relies on this server to have admitted the request.
        let is_routed = request.method != Method::OPTIONS && self.addressed(&request).is_ok();
        let Some(mount) = mount.filter(|_| is_routed) else {
            return (request, Ok(Located::Nothing));
        };
        let authorization = match self.sender(&request).await {
            Ok(authorization) => authorization,
            // The refusal of the origin comes first.
            Err(_) if !self.allows_origin(&request) => return (request, Ok(Located::Nothing)),
            Err(problem) => return (request, Err(problem)),
        };
        let (target, destination) = route(self.api, request, mount, authorization.clone());
        let located = match destination {
            Ok(Destination::Stream(name)) => Located::Stream(name),
            Ok(Destination::Listing(query)) => {
                Located::Listing { limit: query.limit.unwrap_or(DEFAULT_LIMIT) }
            }
            Ok(Destination::Control(route)) => self.locate_control(&target.request, &route),
            Ok(Destination::Batch) => Located::Batch,
            Ok(Destination::Deleted(_)) | Err(_) => Located::Nothing,
        };
        let mut request = target.request;
        request.extensions.insert(authorization);
        (request, Ok(located))
    }

    fn allows_origin(&self, request: &Parts) -> bool {
        self.api.cors(request, request.headers.get(ORIGIN)).is_ok()
    }

    /// The full names of the streams that a [located](Self::locate) request follows. `None` if it
    /// has a prefix, or is invalid.
    pub fn followed_names(&self, request: &Parts) -> Option<Vec<StreamName>> {
        let mount = self.mount.length(request.uri.path())?;
        let authorization = request.extensions.get::<Authorization>()?.clone();
        let (target, destination) = route(self.api, request.clone(), mount, authorization);
        let Ok(Destination::Listing(query)) = destination else { return None };
        if query.prefix.is_some() {
            return None;
        }
        query.streams.iter().map(|name| target.full_name(name).ok()).collect()
    }

    fn locate_control(&self, request: &Parts, route: &ControlRoute) -> Located {
        let is_listing = route.action == Some(ControlAction::Subscriptions)
            && request.method == Method::GET
            && self.api.options.listing;
        if is_listing {
            let query = Query::parse(Operation::List, &request.uri);
            return query.map_or(Located::Nothing, |query| Located::Subscriptions {
                limit: query.limit.unwrap_or(DEFAULT_LIMIT),
            });
        }
        SubscriptionId::from_path(route.id()).map_or(Located::Nothing, Located::Subscription)
    }

    /// Keeps the order of a connection ([`ConnectionBodies`](crate::ConnectionBodies)) for a
    /// request that another server may answer: its body ends only after the writes before it are
    /// answered.
    /// Appends of a producer need not wait, because the server that has the stream orders them.
    pub async fn in_turn(&self, request: http::Request<Body>) -> http::Request<Body> {
        let (parts, body) = request.into_parts();
        let ticket = Ticket::of(&parts).filter(|ticket| !ticket.is_ready()).cloned();
        let Some(ticket) = ticket.filter(|_| body::producer(&parts).is_none()) else {
            return http::Request::from_parts(parts, body);
        };
        let max_wait = self.api.options.max_body_time;
        // After the timeout the request is sent anyway: the other server may refuse it.
        let turn = async move { _ = ticket.wait(max_wait).await };
        let body = if body.is_end_stream() {
            turn.await;
            body
        } else {
            Body::new(HeldBack::new(body, turn))
        };
        http::Request::from_parts(parts, body)
    }

    /// Refuses a request: reads its body as far as the client needs to get the answer.
    pub fn refuse<B>(&self, request: http::Request<B>, problem: Problem) -> ResponseFuture
    where
        B: http_body::Body<Data = Bytes, Error: ToString + Send> + Send + Unpin + 'static,
    {
        let (parts, body) = request.into_parts();
        Call { api: Arc::clone(self.api), cors: self.cors(&parts) }.refuse(parts, body, problem)
    }
}

/// Refusals by a node of a cluster.
#[doc(hidden)]
impl Problem {
    /// 503: the stream is moving to another node, or its owner cannot be reached.
    pub fn no_owner() -> Self {
        let detail = "no node that serves this stream can be reached at the moment; if this continues, see the warnings of /readyz";
        Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "no_owner", detail)
    }

    /// 503: the nodes disagree on which of them serves the stream. This happens while one is cut
    /// off.
    pub fn too_many_hops() -> Self {
        let detail = "the request was forwarded too often: the nodes disagree on which of them serves the stream";
        Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "too_many_hops", detail)
    }

    /// 503: the owner of the stream would ignore the request's idempotency key.
    pub fn owner_ignores_keys() -> Self {
        let detail = "the node that serves this stream is too old for Idempotency-Key, and nothing was written. Upgrade all nodes";
        Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "no_owner", detail)
    }

    /// 503: the node cannot open a connection to the owner of the stream.
    pub fn no_descriptor() -> Self {
        let detail =
            "this node has too few file descriptors to forward the request; try again later";
        Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "too_many_connections", detail)
    }

    /// 503: the node that was processing the request failed.
    pub fn node_lost() -> Self {
        let why = streamkeeper::Unavailable::OutcomeUnknown;
        Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown", why)
    }
}
