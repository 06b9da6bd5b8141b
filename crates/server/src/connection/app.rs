//! Dispatches requests to the streams, the cluster or the other routes.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::Body;
use futures::FutureExt;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue, UPGRADE_INSECURE_REQUESTS};
use http::{Method, Request, Response};
use hyper::body::Incoming;
use streamkeeper_http::{ResponseFuture, StreamService};
use tower::{Service, ServiceExt};

use crate::cluster::ClusterNode;
use crate::config::memory::MemoryGuard;
use crate::connection::Reconnect;
use crate::telemetry::health::Readiness;

/// The service of every listener. With a single type, hyper is compiled only once.
#[derive(Clone)]
pub(crate) struct App {
    shared: Arc<Shared>,
}

struct Shared {
    /// The streams; nearly all requests are for them. The first matching base path counts.
    base_paths: Vec<BasePath>,
    /// This server as a node, which forwards requests for streams of other nodes.
    node: Option<Arc<dyn ClusterNode>>,
    /// All other routes.
    routes: Router,
    readiness: Arc<Readiness>,
}

/// The streams below one path.
pub(crate) struct BasePath {
    pub(crate) streams: StreamService,
    pub(crate) memory: MemoryGuard,
    /// Other routes below the same path, if there are any.
    pub(crate) shared_with: Option<SharedRoutes>,
}

/// Routes that share a base path with the streams.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SharedRoutes {
    /// Pages for people, which browsers request as HTML.
    Pages,
    /// Fixed paths.
    Paths(&'static [&'static str]),
}

impl App {
    pub(crate) fn new(
        base_paths: Vec<BasePath>,
        node: Option<Arc<dyn ClusterNode>>,
        routes: Router,
        readiness: Arc<Readiness>,
    ) -> Self {
        Self { shared: Arc::new(Shared { base_paths, node, routes, readiness }) }
    }

    /// Creates the service of a listener without streams.
    pub(crate) fn without_streams(routes: Router) -> Self {
        Self::new(Vec::new(), None, routes, Arc::default())
    }
}

impl SharedRoutes {
    fn owns<B>(self, request: &Request<B>) -> bool {
        match self {
            Self::Pages => asks_for_page(request),
            Self::Paths(paths) => paths.contains(&request.uri().path()),
        }
    }
}

/// Whether a browser opens the URL as a page. Scripts and other clients get the stream.
fn asks_for_page<B>(request: &Request<B>) -> bool {
    const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
    let accepts_html = |accept: &HeaderValue| {
        let ranges = accept.as_bytes().split(|byte| matches!(byte, b',' | b';'));
        ranges.into_iter().any(|range| range.trim_ascii().eq_ignore_ascii_case(b"text/html"))
    };
    let headers = request.headers();
    request.method() == Method::GET
        && headers.get_all(ACCEPT).iter().any(accepts_html)
        && headers.get(FETCH_MODE).is_none_or(|mode| mode == "navigate")
}

impl Service<Request<Incoming>> for App {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        if !self.shared.must_reconnect(&request) {
            return self.shared.dispatch(request);
        }
        let answer = self.shared.dispatch(request);
        let answer = async move {
            let Ok(mut response) = answer.await;
            response.extensions_mut().insert(Reconnect);
            response
        };
        answer.boxed().into()
    }
}

impl Shared {
    /// Whether the sender should open a new connection, which a load balancer can send to another
    /// server. Other nodes need this one until it has handed its shards over.
    fn must_reconnect(&self, request: &Request<Incoming>) -> bool {
        self.readiness.is_draining()
            && !self.node.as_ref().is_some_and(|node| node.is_from_node(request.headers()))
    }

    fn dispatch(&self, request: Request<Incoming>) -> ResponseFuture {
        let Shared { base_paths, node, routes, .. } = self;
        let path = request.uri().path();
        if let Some(node) = node.as_ref().filter(|node| node.is_internal(path, request.headers())) {
            let node = node.clone();
            return async move { node.answer(request.map(Body::new)).await }.boxed().into();
        }
        let base = base_paths.iter().find(|base| base.streams.internals().has(path));
        let neighbour = base.and_then(|base| base.shared_with);
        match base.filter(|_| !neighbour.is_some_and(|neighbour| neighbour.owns(&request))) {
            Some(base) => match base.memory.refusal(&base.streams, &request) {
                Some(problem) => base.streams.internals().refuse(request, problem),
                None => serve(base, node.as_ref(), request),
            },
            None => {
                let answer = routes.clone().oneshot(request.map(Body::new));
                async move {
                    let Ok(answer) = answer.await;
                    answer
                }
                .boxed()
                .into()
            }
        }
    }
}

/// Answers a request for a stream.
fn serve(
    base: &BasePath,
    node: Option<&Arc<dyn ClusterNode>>,
    request: Request<Incoming>,
) -> ResponseFuture {
    let streams = &base.streams;
    let may_be_page = matches!(base.shared_with, Some(SharedRoutes::Pages))
        && matches!(*request.method(), Method::GET | Method::HEAD);
    // Some HTTP libraries accept HTML, too. Only browsers send this header.
    let is_shown =
        asks_for_page(&request) && request.headers().contains_key(UPGRADE_INSECURE_REQUESTS);
    let answer = match node {
        Some(node) => {
            let node = node.clone();
            let streams = streams.clone();
            let answer = async move {
                let request = streams.internals().in_turn(request.map(Body::new)).await;
                node.serve(&streams, request).await
            };
            answer.boxed().into()
        }
        None => streams.serve(request),
    };
    if !may_be_page && !is_shown {
        return answer;
    }
    let answer = async move {
        let Ok(mut response) = answer.await;
        // A cache must not answer a browser that opens the page with the data of the stream.
        streamkeeper_http::server::add_vary(response.headers_mut(), "Accept");
        if is_shown && let Some(content_type) = response.headers_mut().get_mut(CONTENT_TYPE) {
            declare_utf8(content_type);
        }
        response
    };
    answer.boxed().into()
}

/// Adds the charset to a text type without parameters, which a browser would show as windows-1252.
fn declare_utf8(content_type: &mut HeaderValue) {
    let text = content_type.to_str().unwrap_or_default();
    // HTML and XML can name their charset themselves.
    let names_it = text.contains(';') || ["text/html", "text/xml"].contains(&text);
    let is_plain = text.starts_with("text/") && !names_it;
    if is_plain && let Ok(declared) = format!("{text}; charset=utf-8").parse() {
        *content_type = declared;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_browsers_that_open_a_url_ask_for_a_page() {
        const BROWSER: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
        for (method, accept, mode, expected) in [
            (Method::GET, BROWSER, None, true),
            (Method::GET, BROWSER, Some("navigate"), true),
            (Method::GET, "application/xml, Text/HTML;q=0.5", None, true),
            (Method::GET, BROWSER, Some("cors"), false),
            (Method::GET, "*/*", None, false),
            (Method::GET, "text/event-stream", Some("cors"), false),
            (Method::HEAD, BROWSER, None, false),
            (Method::PUT, BROWSER, Some("navigate"), false),
        ] {
            let request = Request::builder().method(method.clone()).header(ACCEPT, accept);
            let request = match mode {
                Some(mode) => request.header("sec-fetch-mode", mode),
                None => request,
            };
            let request = request.body(()).expect("a request");
            assert_eq!(asks_for_page(&request), expected, "{method} {accept} {mode:?}");
        }
    }
}
