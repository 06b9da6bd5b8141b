//! The path of every request: mount point, origin and host, sender, operation, permission, query,
//! and then the handler of the operation.
//!
//! Code that is generic over the body is compiled again in each program, with all handlers that it
//! awaits. So the steps that need no body are functions of their own.

use std::sync::Arc;

use axum::extract::OriginalUri;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use http::Method;
use http::request::Parts;
use http_body::Body;
use http_body_util::BodyExt;
use streamkeeper::{StreamName, Unavailable};
use streamkeeper_protocol::{SystemEnded, Trusted};

use super::mount::{self, Mount};
use super::route::route;
use super::{ResponseFuture, StreamService, authorize, batch, not_found};
use crate::read::live::group;
use crate::read::{self, head, listing, page};
use crate::request::authorization::Authorization;
use crate::request::body::{self, Ticket};
use crate::request::cors::{self, CorsPolicy};
use crate::request::host::{self, Addressing};
use crate::request::query::Query;
use crate::request::target::{Destination, ErasureScope, Target};
use crate::write::{erase, live, post, put, remove};
use crate::{AllowedHosts, Api, HttpConfig, Operation, Problem, subscriptions};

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
        if let Some(trusted) = self.api.trusted.as_ref().filter(|_| is_trusted(&request)) {
            return match trusted.keeper.cause_of_end() {
                None => serve(trusted.clone(), 0, request),
                Some(cause) => ResponseFuture::later(system_ended(cause)),
            };
        }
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

/// Whether `Client::embedded` has called this service itself. Through a router, its request is an
/// ordinary one, whose path contains the mount point.
fn is_trusted<B>(request: &http::Request<B>) -> bool {
    let extensions = request.extensions();
    extensions.get::<Trusted>().is_some() && extensions.get::<OriginalUri>().is_none()
}

/// A remote client retries, because its server may start again. An embedded one must not.
async fn system_ended(cause: String) -> Response {
    let mut response = Problem::from(Unavailable::Stopped).into_response();
    response.extensions_mut().insert(SystemEnded(cause));
    response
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
    let call = match api.cors(&parts, given.origin) {
        Ok(cors) => Call { api, cors },
        Err(problem) => {
            return Call { api, cors: CorsPolicy::NoOrigin }.refuse(parts, body, problem);
        }
    };
    if let Err(problem) = admit(&call.api, &parts, given) {
        return call.refuse(parts, body, problem);
    }
    if parts.method == Method::OPTIONS {
        let preflight = cors::preflight(&parts.headers, &call.api.options);
        return call.now(Ok(preflight));
    }
    let authorizer = call.api.authorizer();
    match known.map_or_else(|| Authorization::try_authenticate(authorizer, &parts), Ok) {
        Ok(authorization) => call.enter(mount, parts, body, authorization),
        Err(authorizer) => ResponseFuture::later(async move {
            let answer = match Authorization::authenticate(authorizer, &parts).await {
                Ok(authorization) => call.enter(mount, parts, body, authorization),
                Err(problem) => call.refuse(parts, body, problem),
            };
            let Ok(response) = answer.await;
            response
        }),
    }
}

/// Whether the request addresses this server, and has reached it on a permitted way.
pub(super) fn admit(api: &Api, request: &Parts, given: Addressing<'_>) -> Result<(), Problem> {
    let HttpConfig { allowed_hosts, public_url, refuses_proxies, .. } = &api.options;
    if *refuses_proxies {
        host::proxy::refuse_proxied(request, "*:*")?;
    }
    let allowed = allowed_hosts.as_ref().unwrap_or(&AllowedHosts::Any);
    host::addressed(
        &request.uri,
        request.version,
        given,
        allowed,
        public_url.as_deref(),
        api.program,
    )
}

/// A request on its way to a response, which gets the headers for web pages.
pub(super) struct Call {
    pub(super) api: Arc<Api>,
    pub(super) cors: CorsPolicy,
}

impl Call {
    /// Answers a request of an authenticated sender, if the sender may do it.
    fn enter<B: RequestBody>(
        self,
        mount: usize,
        request: Parts,
        body: B,
        authorization: Authorization,
    ) -> ResponseFuture {
        let (target, destination) = match route(&self.api, request, mount, authorization) {
            (target, Ok(destination)) => (target, destination),
            (target, Err(problem)) => return self.refuse(target.request, body, problem),
        };
        if authorize::allows(&target, &destination) {
            return self.dispatch(target, destination, body);
        }
        ResponseFuture::later(async move {
            let answer = match authorize::check(&self.api, &target, &destination).await {
                Ok(()) => self.dispatch(target, destination, body),
                Err(problem) => self.refuse(target.request, body, problem),
            };
            let Ok(response) = answer.await;
            response
        })
    }

    /// Passes an allowed request to its handler.
    ///
    /// Each operation has its own boxed future. A single future for all of them would be as large
    /// as the largest, and would store the request once for every function that it passes through.
    fn dispatch<B: RequestBody>(
        self,
        mut target: Box<Target>,
        destination: Destination,
        body: B,
    ) -> ResponseFuture {
        let Self { api, cors } = self;
        match destination {
            Destination::Stream(name) => {
                match Query::parse(target.operation, &target.request.uri) {
                    Ok(query) => Self { api, cors }.of_stream(target, name, query, body),
                    Err(problem) => Self { api, cors }.refuse(target.request, body, problem),
                }
            }
            Destination::Listing(query) => Self { api, cors }.list(target, query),
            Destination::Deleted(scope) => Self { api, cors }.erase_deleted(target, scope),
            Destination::Batch if is_live_append(&target.request) => {
                let body = body.map_err(|error| error.to_string()).boxed_unsync();
                later(cors, async move { batch::live::handle(&api, *target, body) })
            }
            Destination::Batch => later(cors, async move {
                // Batches share a path, but must not wait for each other.
                drop(Ticket::take_from(&mut target.request));
                api.respond(match body::read(&api, &target, body, None).await {
                    Ok(body) => batch::handle(&api, target, body).await,
                    Err(problem) => Err(problem),
                })
            }),
            Destination::Control(route) => later(cors, async move {
                let body = body::read(&api, &target, body, None).await;
                subscriptions::answer(&api, &route, &target.request, &target.authorization, body)
                    .await
            }),
        }
    }

    /// Passes on a request for one stream. The body of a write is read before a refusal is sent,
    /// so that the client receives the response.
    fn of_stream<B: RequestBody>(
        self,
        mut target: Box<Target>,
        name: StreamName,
        query: Query,
        body: B,
    ) -> ResponseFuture {
        let Self { api, cors } = self;
        // Kept until the request is answered.
        let ticket = Ticket::take_from(&mut target.request);
        match (target.operation, ticket) {
            (operation, ticket) if operation.is_live_append() => later(cors, async move {
                let body = body.map_err(|error| error.to_string()).boxed_unsync();
                live::handle(&api, target, name, body, ticket).await
            }),
            (Operation::Create { .. }, ticket) => later(cors, async move {
                let offer = batch::offer(&api, &target);
                api.respond(match body::read_in_turn(&api, &target, body, ticket.as_ref()).await {
                    Ok(body) => put::handle(&api, target, name, body).await.map(offer),
                    Err(problem) => Err(problem),
                })
            }),
            (Operation::Append { .. }, ticket) => later(cors, async move {
                // The early return keeps the result of reading out of this future. It then stays
                // below 1 KiB, up to which the allocator of the binary has a fast path.
                let body = match body::read_in_turn(&api, &target, body, ticket.as_ref()).await {
                    Ok(body) => body,
                    Err(problem) => return api.respond(Err(problem)),
                };
                let offer = batch::offer(&api, &target);
                api.respond(post::handle(&api, target, name, body).await.map(offer))
            }),
            (_, ticket) => Self { api, cors }.without_body(target, name, query, ticket),
        }
    }

    /// Answers a request for one stream that has no body.
    fn without_body(
        self,
        target: Box<Target>,
        name: StreamName,
        query: Query,
        ticket: Option<Ticket>,
    ) -> ResponseFuture {
        let Self { api, cors } = self;
        match (target.operation, ticket) {
            (Operation::Unknown, _) => {
                Self { api, cors }.now(Err(remove::unknown(&target.request)))
            }
            (_, Some(ticket)) => ResponseFuture::later(async move {
                let ready = match ticket.wait(api.options.max_body_time).await {
                    Ok(()) => target.authorization.check_valid(&api),
                    Err(overloaded) => Err(overloaded.into()),
                };
                let Ok(response) = match ready {
                    Ok(()) => Self { api, cors }.without_body(target, name, query, None).await,
                    Err(problem) => Self { api, cors }.now(Err(problem)).await,
                };
                response
            }),
            (Operation::Delete, None) => {
                later(cors, async move { api.respond(remove::delete(&api, target, &name).await) })
            }
            (Operation::Trim | Operation::Erase, None) => {
                let shows_progress = query.shows_progress;
                let work =
                    async move { api.respond(remove::patch(&api, target, &name, query).await) };
                if shows_progress {
                    later(cors, erase::progress::with_heartbeat(Box::pin(work)))
                } else {
                    later(cors, work)
                }
            }
            (Operation::Head, None) => {
                let offer = batch::offer(&api, &target);
                later(cors, async move {
                    api.respond(head::handle(&api, &name, &query).await.map(offer))
                })
            }
            _ => match page::try_now(&api, target, &name, &query) {
                Ok(answer) => Self { api, cors }.now(answer),
                Err(target) => later(cors, async move {
                    api.respond(read::handle(&api, target, &name, query).await)
                }),
            },
        }
    }

    fn list(self, target: Box<Target>, query: Box<Query>) -> ResponseFuture {
        let Self { api, cors } = self;
        later(cors, async move {
            api.respond(match target.operation {
                Operation::Follow => Box::pin(group::handle(&api, target, *query)).await,
                _ => listing::handle(&api, &target, *query).await,
            })
        })
    }

    fn erase_deleted(self, mut target: Box<Target>, scope: ErasureScope) -> ResponseFuture {
        let Self { api, cors } = self;
        later(cors, async move {
            // Listings have the same path, but must not wait for the erasure.
            drop(Ticket::take_from(&mut target.request));
            api.respond(erase::prefix::handle(api.clone(), target, scope).await)
        })
    }

    /// Refuses a request. Later requests of its connection do not wait for its body.
    pub(super) fn refuse<B: RequestBody>(
        self,
        mut request: Parts,
        body: B,
        problem: Problem,
    ) -> ResponseFuture {
        drop(Ticket::take_from(&mut request));
        if is_live_append(&request) {
            // Its body may never end.
            let refused = live::respond(&self.api, request.version, Err(problem));
            return self.now(Ok(refused));
        }
        let Self { api, cors } = self;
        later(cors, async move { api.respond(body::refuse(&api, &request, body, problem).await) })
    }

    fn now(self, answer: Result<Response, Problem>) -> ResponseFuture {
        let mut response = self.api.respond(answer);
        self.cors.add_headers(response.headers_mut());
        ResponseFuture::ready(response)
    }
}

/// Whether the body of a request may never end, whatever its path is.
fn is_live_append(request: &Parts) -> bool {
    Operation::of(&request.method, &request.uri, &request.headers).is_live_append()
}

fn later(
    cors: CorsPolicy,
    answer: impl Future<Output = Response> + Send + 'static,
) -> ResponseFuture {
    // An async block would store the future of the answer twice.
    ResponseFuture::later(answer.map(|mut response| {
        cors.add_headers(response.headers_mut());
        response
    }))
}
