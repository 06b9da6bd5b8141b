//! The connections of operators, and their authorization.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http_body::Body as _;
use streamkeeper_http::{AllowedHosts, Caller, Problem};
use streamkeeper_observer::{Gate, Wish};
use tokio::time::Instant;

use crate::access::auth::{self, Gatekeeper};
use crate::connection::app::App;
use crate::connection::{self, ConnectionLimits, Listeners};

/// Maximum connections of operators: few, to leave the descriptors to clients and storage.
const MAX_CONNECTIONS: usize = 64;

/// Time for requests to finish when the server has stopped.
const LINGER: Duration = Duration::from_millis(250);

/// The names by which operators may address the server.
#[derive(Debug, Clone)]
pub(super) struct Names {
    pub(super) allowed: AllowedHosts,
    pub(super) public_url: Option<String>,
}

/// Authorizes operators: by the permission `admin` if credentials are configured. Otherwise every
/// client of the listener is an operator.
#[derive(Clone)]
pub(crate) struct OperatorGate {
    gatekeeper: Option<Gatekeeper>,
    /// The longest time for which a response without an end is sent before its reader is asked
    /// again.
    lifetime: Duration,
}

/// The operator who sends a request, as an extension of the request.
#[derive(Debug, Clone)]
pub(crate) struct Operator(Option<String>);

impl Operator {
    /// The name of the principal, for logs; `None` if the listener requires no credential.
    pub(crate) fn name(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

impl OperatorGate {
    pub(crate) fn new(gatekeeper: Option<Gatekeeper>, lifetime: Duration) -> Self {
        Self { gatekeeper, lifetime }
    }

    /// Whether the listener accepts operators without a credential.
    pub(crate) fn is_open(&self) -> bool {
        self.gatekeeper.is_none()
    }

    /// Restricts routes to operators. The routes of the observer check this themselves.
    pub(crate) fn guard(&self, routes: Router) -> Router {
        routes.layer(middleware::from_fn_with_state(self.clone(), require))
    }

    /// Limits the lifetime of event feeds, so that a revoked or expired credential does not stay in
    /// use.
    pub(crate) fn bound_feeds(&self, routes: Router) -> Router {
        if self.is_open() {
            routes
        } else {
            routes.layer(middleware::map_response_with_state(self.lifetime, bound))
        }
    }

    async fn check(&self, request: &Parts) -> Result<(Option<String>, Caller), Response> {
        let Some(gatekeeper) = &self.gatekeeper else { return Ok(Default::default()) };
        let admitted = gatekeeper.admit_operator(request).await;
        admitted.map_err(|denied| Problem::from(denied).into_response())
    }

    /// Aborts a body, at the latest at its end, when the credential has expired or was revoked.
    fn while_valid(&self, caller: Caller, body: Body) -> Body {
        let Some(gatekeeper) = self.gatekeeper.clone() else { return body };
        let pieces = body.into_data_stream().chain(stream::iter([Ok(Bytes::new())]));
        Body::from_stream(pieces.map(move |piece| {
            if gatekeeper.has_ended(&caller) {
                Err(axum::Error::new("the credential has expired or was revoked"))
            } else {
                piece
            }
        }))
    }
}

#[async_trait]
impl Gate for OperatorGate {
    async fn admit(&self, request: &Parts, _wish: Wish<'_>) -> Result<(), Response> {
        self.check(request).await.map(drop)
    }

    fn admits_forms(&self, page: &Parts) -> bool {
        self.gatekeeper.as_ref().is_none_or(|gatekeeper| gatekeeper.admits_operator_forms(page))
    }

    fn sign_in_cookie(&self) -> Option<&'static str> {
        self.gatekeeper.as_ref().map(|_| auth::OPERATOR_COOKIE_NAME)
    }
}

async fn require(State(gate): State<OperatorGate>, request: Request, next: Next) -> Response {
    let (mut parts, body): (Parts, Body) = request.into_parts();
    match gate.check(&parts).await {
        Ok((name, caller)) => {
            parts.extensions.insert(Operator(name));
            let body =
                if body.is_end_stream() { body } else { gate.while_valid(caller.clone(), body) };
            next.run(Request::from_parts(parts, body)).await.map(|body| {
                match body.size_hint().exact() {
                    Some(_) => body,
                    None => gate.while_valid(caller, body),
                }
            })
        }
        Err(refused) => refused,
    }
}

async fn bound(State(lifetime): State<Duration>, response: Response) -> Response {
    let content_type = response.headers().get(CONTENT_TYPE);
    if content_type.is_none_or(|value| value != "text/event-stream") {
        return response;
    }
    let end = tokio::time::sleep(lifetime);
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(end)))
}

/// Serves routes to operators until `ended` resolves.
pub(super) async fn serve(
    listeners: Listeners,
    routes: Router,
    names: Names,
    limits: ConnectionLimits,
    ended: impl Future<Output = ()>,
) {
    let limits = ConnectionLimits { max_connections: MAX_CONNECTIONS, ..limits };
    let routes = routes.layer(middleware::from_fn_with_state(Arc::new(names), admit));
    serve_beside(listeners, routes, limits, ended).await;
}

/// Serves routes other than those of the streams until `ended` resolves.
pub(crate) async fn serve_beside(
    listeners: Listeners,
    routes: Router,
    limits: ConnectionLimits,
    ended: impl Future<Output = ()>,
) {
    if !listeners.is_empty() {
        let app = App::without_streams(routes);
        let connections = connection::serve(listeners, app, limits, || {}, ended).await;
        // The streams have stopped, so waiting for requests would only delay the next start.
        connections.shutdown_with_grace(Duration::ZERO, Instant::now() + LINGER).await;
    }
}

/// Refuses a request whose host name is not one of the server's: a web page can point a name of its
/// own at this machine (DNS rebinding).
async fn admit(State(names): State<Arc<Names>>, request: Request, next: Next) -> Response {
    let (parts, body): (Parts, Body) = request.into_parts();
    match names.allowed.check(&parts, names.public_url.as_deref()) {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(problem) => problem.into_response(),
    }
}
