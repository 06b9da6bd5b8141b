//! The path of every request: mount point, origin and host, sender, target, permission, and then
//! the handler of its method.

use std::sync::Arc;

use axum::extract::OriginalUri;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use http::Method;
use http::request::Parts;
use http_body::Body;
use http_body_util::BodyExt;
use streamkeeper::StreamName;

use super::mount::{self, Mount};
use super::{ResponseFuture, StreamService, authorize, not_found};
use crate::read::{get, head, listing};
use crate::request::authorization::Authorization;
use crate::request::body::{self, Ticket};
use crate::request::control_route::ControlRoute;
use crate::request::cors::{self, CorsPolicy};
use crate::request::host::{self, Addressing};
use crate::request::list_query::ListQuery;
use crate::request::read_query;
use crate::request::target::{Destination, Target};
use crate::write::{delete, live, post, put, trim};
use crate::{Api, HttpConfig, Problem, header, subscriptions};

/// The body of a request.
pub(super) trait RequestBody:
    Body<Data = Bytes, Error: ToString + Send> + Send + Unpin + 'static
{
}

impl<B: Body<Data = Bytes, Error: ToString + Send> + Send + Unpin + 'static> RequestBody for B {}

impl StreamService {
    /// Answers a request.
    pub fn serve<B>(&self, mut request: http::Request<B>) -> ResponseFuture
    where
        B: Body<Data = Bytes, Error: ToString + Send> + Send + Unpin + 'static,
    {
        let length = match &self.mount {
            Mount::Nested => Some(unnest(&mut request)),
            mount => mount.length(request.uri().path()),
        };
        match length {
            Some(length) => serve(self.api.clone(), length, request),
            None => ResponseFuture::later(not_found()),
        }
    }
}

/// Restores the full URL of a nested request. Returns the length of the mount path.
fn unnest<B>(request: &mut http::Request<B>) -> usize {
    let Some(OriginalUri(original)) = request.extensions_mut().remove::<OriginalUri>() else {
        return 0;
    };
    let length = mount::nested(original.path(), request.uri().path());
    *request.uri_mut() = original;
    length
}

/// Answers a request for the stream whose name begins `mount` bytes into the path.
fn serve<B: RequestBody>(api: Arc<Api>, mount: usize, request: http::Request<B>) -> ResponseFuture {
    let (mut parts, body) = request.into_parts();
    let known = parts.extensions.remove::<Authorization>();
    let given = Addressing::of(&parts.headers);
    let origins = &api.options.allowed_origins;
    let cors_policy = match CorsPolicy::of(&parts, given.origin, origins, api.authorizer.is_some())
    {
        Ok(cors_policy) => cors_policy,
        Err(problem) => return refuse(api, CorsPolicy::NoOrigin, parts, body, problem),
    };
    if let Err(problem) = admit(&api, &parts, given) {
        return refuse(api, cors_policy, parts, body, problem);
    }
    if parts.method == Method::OPTIONS {
        let preflight = cors::preflight(&parts.headers, &api.options);
        return finish_now(cors_policy, preflight);
    }
    let authorization = match known {
        Some(authorization) => Ok(authorization),
        None => Authorization::try_authenticate(api.authorizer.as_ref(), &parts),
    };
    match authorization {
        Ok(authorization) => enter(api, cors_policy, mount, parts, body, authorization),
        Err(authorizer) => ResponseFuture::later(async move {
            let answer = match Authorization::authenticate(authorizer, &parts).await {
                Ok(authorization) => enter(api, cors_policy, mount, parts, body, authorization),
                Err(problem) => refuse(api, cors_policy, parts, body, problem),
            };
            let Ok(response) = answer.await;
            response
        }),
    }
}

/// Answers a request of an authenticated sender, if the sender may do it.
fn enter<B: RequestBody>(
    api: Arc<Api>,
    cors_policy: CorsPolicy,
    mount: usize,
    request: Parts,
    body: B,
    authorization: Authorization,
) -> ResponseFuture {
    let (target, destination) = match route(&api, request, mount, authorization) {
        Ok(target) => target,
        Err((request, problem)) => return refuse(api, cors_policy, request, body, problem),
    };
    if authorize::allows(&target, &destination) {
        return dispatch(api, cors_policy, target, destination, body);
    }
    ResponseFuture::later(async move {
        let answer = match authorize::check(&api, &target, &destination).await {
            Ok(()) => dispatch(api, cors_policy, target, destination, body),
            Err(problem) => refuse(api, cors_policy, target.request, body, problem),
        };
        let Ok(response) = answer.await;
        response
    })
}

/// Finds the resource of a request. The stream name starts `mount` bytes into the path.
///
/// # Errors
///
/// The path does not exist. The error contains the request.
#[expect(clippy::result_large_err, reason = "a request that is refused is the exception")]
pub(super) fn route(
    api: &Api,
    request: Parts,
    mount: usize,
    authorization: Authorization,
) -> Result<(Box<Target>, Destination), (Parts, Problem)> {
    let prefix = match &api.names {
        None => Some(String::new()),
        Some(names) => names(&request),
    };
    let Some(prefix) = prefix else { return Err((request, Problem::nothing_here())) };
    let prefix = prefix + authorization.name_prefix();
    // Boxed, because it is passed through many functions.
    let target = Box::new(Target { request, mount, prefix, authorization });
    match destination(&target, &api.options) {
        Ok(destination) => Ok((target, destination)),
        Err(problem) => Err((target.request, problem)),
    }
}

fn destination(target: &Target, options: &HttpConfig) -> Result<Destination, Problem> {
    let Parts { uri, method, .. } = &target.request;
    if let Some(route) = ControlRoute::of(uri, target.mount) {
        // Subscriptions use full stream names and could match streams with other prefixes.
        return if target.prefix.is_empty() {
            Ok(Destination::Control(route))
        } else {
            Err(Problem::nothing_here())
        };
    }
    let below = &uri.path()[target.mount..];
    if matches!(below, "" | "/") && *method == Method::GET && options.listing {
        return ListQuery::parse(uri.query().unwrap_or_default()).map(Destination::Listing);
    }
    check_selection(&target.request)?;
    target.name(below.strip_prefix('/').unwrap_or(below)).map(Destination::Stream)
}

/// Refuses a selection of messages where a request would affect all of them. `GET`, `PATCH` and
/// `DELETE` check their own query. Appends and creations select nothing, and may use a read's URL.
fn check_selection(request: &Parts) -> Result<(), Problem> {
    let Some(query) = request.uri.query() else { return Ok(()) };
    match request.method {
        Method::HEAD => read_query::check_filter(query),
        Method::PUT if request.headers.contains_key(header::STREAM_FORKED_FROM) => {
            read_query::refuse(query, &["where", "fold"], "a fork")
        }
        _ => Ok(()),
    }
}

/// Whether the request addresses this server.
pub(super) fn admit(api: &Api, request: &Parts, given: Addressing<'_>) -> Result<(), Problem> {
    let HttpConfig { allowed_hosts, public_url, .. } = &api.options;
    host::addressed(&request.uri, request.version, given, allowed_hosts, public_url.as_deref())
}

/// Passes an allowed request to its handler.
///
/// Each kind of request has its own boxed future. A single future for all kinds would be as large
/// as the largest, and would store the request once for every function that it passes through.
fn dispatch<B: RequestBody>(
    api: Arc<Api>,
    cors_policy: CorsPolicy,
    target: Box<Target>,
    destination: Destination,
    body: B,
) -> ResponseFuture {
    match destination {
        Destination::Stream(name) => match target.request.method {
            Method::PUT | Method::POST => dispatch_with_body(api, cors_policy, target, name, body),
            _ => dispatch_without_body(api, cors_policy, target, name),
        },
        Destination::Listing(query) => list(api, cors_policy, target, query),
        Destination::Control(route) => finish(cors_policy, async move {
            let body = body::read(&api, &target, body, None).await;
            subscriptions::answer(&api, &route, &target.request, &target.authorization, body).await
        }),
    }
}

/// Passes on PUT and POST. The body is read before a refusal is sent, so that the client receives
/// the response.
fn dispatch_with_body<B: RequestBody>(
    api: Arc<Api>,
    cors_policy: CorsPolicy,
    mut target: Box<Target>,
    name: StreamName,
    body: B,
) -> ResponseFuture {
    // Kept until the request is answered.
    let ticket = Ticket::take_from(&mut target.request);
    match target.request.method {
        _ if live::is_asked(&target.request) => finish(cors_policy, async move {
            let body = body.map_err(|error| error.to_string()).boxed_unsync();
            live::handle(&api, target, name, body, ticket).await
        }),
        Method::PUT => finish(cors_policy, async move {
            let body = body::read_in_turn(&api, &target, body, ticket.as_ref()).await;
            api.respond(match body {
                Ok(body) => put::handle(&api, target, name, body).await,
                Err(problem) => Err(problem),
            })
        }),
        _ => finish(cors_policy, async move {
            // The early return keeps the result of reading out of this future. It then stays below
            // 1 KiB, up to which the allocator of the binary has a fast path.
            let body = match body::read_in_turn(&api, &target, body, ticket.as_ref()).await {
                Ok(body) => body,
                Err(problem) => return api.respond(Err(problem)),
            };
            api.respond(post::handle(&api, target, name, body).await)
        }),
    }
}

fn dispatch_without_body(
    api: Arc<Api>,
    cors_policy: CorsPolicy,
    mut target: Box<Target>,
    name: StreamName,
) -> ResponseFuture {
    // Kept until the request is answered.
    let ticket = Ticket::take_from(&mut target.request);
    match target.request.method {
        Method::GET | Method::HEAD if ticket.is_some() => ResponseFuture::later(async move {
            if let Some(ticket) = &ticket {
                // If the wait times out, the read returns the data that is stored by then.
                _ = ticket.wait(api.options.max_body_time).await;
            }
            let answer = match target.authorization.check_valid(&api) {
                Ok(()) => dispatch_without_body(api, cors_policy, target, name),
                Err(problem) => finish_now(cors_policy, api.respond(Err(problem))),
            };
            let Ok(response) = answer.await;
            response
        }),
        Method::GET => match get::try_now(&api, target, &name) {
            Ok(answer) => finish_now(cors_policy, api.respond(answer)),
            Err(read) => {
                finish(cors_policy, async move { api.respond(get::handle(&api, name, read).await) })
            }
        },
        Method::HEAD => finish(cors_policy, async move {
            let query = target.request.uri.query().unwrap_or_default();
            api.respond(head::handle(&api, &name, query).await)
        }),
        Method::DELETE | Method::PATCH => finish(cors_policy, async move {
            let ticket = ticket.as_ref();
            let answer = async {
                if let Some(ticket) = ticket.filter(|_| target.authorization.is_checked()) {
                    ticket.wait(api.options.max_body_time).await?;
                    target.authorization.check_valid(&api)?;
                }
                match target.request.method {
                    Method::DELETE => delete::handle(&api, target, &name, ticket).await,
                    _ => trim::handle(&api, target, &name, ticket).await,
                }
            };
            api.respond(answer.await)
        }),
        _ => finish_now(cors_policy, Problem::method_not_allowed().into_response()),
    }
}

fn list(
    api: Arc<Api>,
    cors_policy: CorsPolicy,
    target: Box<Target>,
    query: ListQuery,
) -> ResponseFuture {
    finish(cors_policy, async move { api.respond(listing::handle(&api, &target, query).await) })
}

/// Refuses a request. Later requests of its connection do not wait for its body.
pub(super) fn refuse<B: RequestBody>(
    api: Arc<Api>,
    cors_policy: CorsPolicy,
    mut request: Parts,
    body: B,
    problem: Problem,
) -> ResponseFuture {
    drop(Ticket::take_from(&mut request));
    if live::is_asked(&request) {
        // Its body may never end.
        return finish_now(cors_policy, live::refused(&api, &request, problem));
    }
    finish(
        cors_policy,
        async move { api.respond(body::refuse(&api, &request, body, problem).await) },
    )
}

fn finish(
    cors_policy: CorsPolicy,
    answer: impl Future<Output = Response> + Send + 'static,
) -> ResponseFuture {
    // An async block would store the future of the answer twice.
    ResponseFuture::later(answer.map(|mut response| {
        cors_policy.add_headers(response.headers_mut());
        response
    }))
}

fn finish_now(cors_policy: CorsPolicy, mut response: Response) -> ResponseFuture {
    cors_policy.add_headers(response.headers_mut());
    ResponseFuture::ready(response)
}
