//! Applies the rule of [`proof`](super::proof) to every response of a client.
//!
//! A proxy's response counts as a broken connection: the request may have been executed, and a
//! retry may succeed. So no reader or writer needs a rule of its own.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};

use super::proof::{Expected, Verdict, has_protocol_header};
use super::{Kind, Transport, TransportBody, TransportError};

type Sent = Result<Response<TransportBody>, TransportError>;

/// A transport that returns only the server's responses. The client adds [`Expected`] to each of
/// its requests. A request that a layer sends by itself may have any route, and is not checked.
#[derive(Clone)]
pub(crate) struct CheckedTransport {
    pub(crate) inner: Arc<dyn Transport>,
    /// Maximum size of a body that is searched for proof.
    pub(crate) max_bytes: usize,
}

impl Transport for CheckedTransport {
    fn send(&self, request: Request<Bytes>) -> BoxFuture<'static, Sent> {
        let (head, body) = request.into_parts();
        let sending = self.inner.send(Request::from_parts(head.clone(), body));
        self.clone().check(head, sending).boxed()
    }

    fn send_live(&self, request: Request<TransportBody>) -> BoxFuture<'static, Sent> {
        let (head, body) = request.into_parts();
        let sending = self.inner.send_live(Request::from_parts(head.clone(), body));
        self.clone().check(head, sending).boxed()
    }
}

impl CheckedTransport {
    async fn check(self, request: Parts, sending: BoxFuture<'static, Sent>) -> Sent {
        let response = sending.await?;
        let status = response.status();
        // These are retried whoever has sent them, and may ask for a pause.
        let is_transient = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        let Some(expected) = request.extensions.get::<Expected>().filter(|_| !is_transient) else {
            return Ok(response);
        };
        let (verdict, response) = self.judge(&request.method, expected, response).await?;
        let is_from_server = match verdict {
            Verdict::Server => true,
            Verdict::Proxy => false,
            // Boxed, because this rare case would enlarge the future of each request.
            Verdict::Doubtful => Box::pin(self.confirm(&request, expected)).await?,
        };
        if is_from_server { Ok(response) } else { Err(from_proxy(status)) }
    }

    /// Reads as much of a response as the verdict needs, and returns the response unchanged.
    async fn judge(
        &self,
        method: &Method,
        expected: &Expected,
        response: Response<TransportBody>,
    ) -> Result<(Verdict, Response<TransportBody>), TransportError> {
        if expected.accepts_head(method, response.status(), response.headers()) {
            return Ok((Verdict::Server, response));
        }
        let (head, rest) = response.into_parts();
        let mut rest = rest.fuse();
        let mut body = Vec::new();
        while body.len() <= self.max_bytes
            && let Some(chunk) = rest.try_next().await?
        {
            body.extend_from_slice(&chunk);
        }
        let verdict = expected.verdict(method, head.status, &head.headers, &body);
        let body = stream::iter([Ok(body.into())]).chain(rest).boxed();
        Ok((verdict, Response::from_parts(head, body)))
    }

    /// Asks by a GET whether a response without a body was the server's.
    async fn confirm(&self, request: &Parts, expected: &Expected) -> Result<bool, TransportError> {
        let get = confirming_get(request, expected).map_err(TransportError::interrupted)?;
        let response = self.inner.send(get).await;
        // The first request may have been executed, even if this one was not sent.
        let response = response.map_err(TransportError::interrupted)?;
        let of_get = Expected { member: Some("id"), ..Expected::default() };
        let (verdict, response) = self.judge(&Method::GET, &of_get, response).await?;
        let agrees = match expected.subscription {
            // A server that marks this response would also have marked the doubtful one.
            Some(_) => response.status().is_success() && !has_protocol_header(response.headers()),
            None => [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&response.status()),
        };
        Ok(verdict == Verdict::Server && agrees)
    }
}

/// A GET that returns no data, with the credentials of `request`.
fn confirming_get(request: &Parts, expected: &Expected) -> http::Result<Request<Bytes>> {
    let own = request.uri.to_string();
    let (own, query) = own.split_once('?').unwrap_or((&own, ""));
    let url = expected.subscription.as_deref().unwrap_or(own);
    let separator = if query.is_empty() { "" } else { "&" };
    let mut get = request.clone();
    get.method = Method::GET;
    get.uri = format!("{url}?{query}{separator}offset=now").parse()?;
    get.headers.remove(CONTENT_TYPE);
    get.headers.remove(CONTENT_LENGTH);
    Ok(Request::from_parts(get, Bytes::new()))
}

fn from_proxy(status: StatusCode) -> TransportError {
    let reason = format!("a proxy responds with {status} in the server's place");
    let reason = if status.is_success() {
        format!("{reason}, or removes headers such as Stream-Next-Offset")
    } else {
        reason
    };
    TransportError { kind: Kind::Proxy, ..TransportError::interrupted(reason) }
}
