//! A client whose requests are steps. It needs no socket, so the clock can be paused.

use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use http::header::HOST;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyDataStream, Full};
use hyper::{client, server};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use streamkeeper_client::Client;
use streamkeeper_client::transport::{ServiceTransport, Transport, TransportBody, TransportError};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::spawn;

use super::Case;
use super::environment::Environment;
use super::faults::{Faults, Injected, Step};

type Reply = Result<Response<TransportBody>, TransportError>;

/// The connection between a subject and the system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    /// Calls within the process. A refusal is the 502 of a proxy.
    Embedded,
    /// HTTP/1.1 through a pipe. A refusal is a failed connection.
    Http,
}

impl Link {
    pub(super) const BOTH: &[Self] = &[Self::Embedded, Self::Http];
}

/// Returns a client with the default retry policy.
pub(super) fn client(case: &Case, env: &Environment, config: HttpConfig) -> Client {
    let routes = StreamService::open(env.keeper.clone(), config).routes();
    let network = Network { link: case.link, routes, faults: env.faults.clone() };
    Client::builder("http://localhost").transport(network).seed(case.seed).build().unwrap()
}

#[derive(Clone)]
struct Network {
    link: Link,
    routes: Router,
    faults: Arc<Faults>,
}

impl Transport for Network {
    fn send(&self, request: Request<Bytes>) -> BoxFuture<'static, Reply> {
        let network = self.clone();
        async move {
            match network.faults.step(Step::Request, network.deliver(request)).await {
                Ok(reply) => reply,
                Err(Injected::ReplyLost) => Err(TransportError::interrupted("connection reset")),
                Err(_) if network.link == Link::Http => Err(TransportError::not_sent("refused")),
                Err(_) => {
                    let response = Response::builder().status(StatusCode::BAD_GATEWAY);
                    Ok(response.body(futures::stream::empty().boxed()).unwrap())
                }
            }
        }
        .boxed()
    }
}

impl Network {
    async fn deliver(&self, request: Request<Bytes>) -> Reply {
        let line = format!("{} {}", request.method(), request.uri());
        let response = match self.link {
            Link::Embedded => ServiceTransport::new(self.routes.clone()).send(request).await?,
            Link::Http => self.over_http(request).await.map_err(TransportError::interrupted)?,
        };
        if [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE].contains(&response.status()) {
            self.faults.report("no request is invalid", format!("{line}: {}", response.status()));
        }
        Ok(response)
    }

    async fn over_http(&self, request: Request<Bytes>) -> hyper::Result<Response<TransportBody>> {
        let (near, far) = tokio::io::duplex(1 << 16);
        let service = TowerToHyperService::new(self.routes.clone());
        spawn(server::conn::http1::Builder::new().serve_connection(TokioIo::new(far), service));
        let (mut sender, connection) = client::conn::http1::handshake(TokioIo::new(near)).await?;
        spawn(connection);
        let mut request = request.map(Full::new);
        *request.uri_mut() = request.uri().path_and_query().unwrap().clone().into();
        request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
        let response = sender.send_request(request).await?;
        Ok(response
            .map(|body| BodyDataStream::new(body).map_err(TransportError::interrupted).boxed()))
    }
}
