//! A client that sends the same request over HTTP/1.1 and HTTP/2, and can hold it open.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use streamkeeper_testkit::{spawn, within};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// The status of a request whose connection ended without a response.
pub(super) const NO_RESPONSE: u16 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    Http1,
    Http2,
}

/// A request.
#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) method: &'static str,
    pub(super) host: &'static str,
    pub(super) target: String,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: String,
}

impl Call {
    pub(super) fn new(method: &'static str, target: impl Into<String>) -> Self {
        let target = target.into();
        let headers = Vec::new();
        let body = String::new();
        Self { method, host: "localhost", target, headers, body }
    }

    pub(super) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(super) fn bearer(self, token: &str) -> Self {
        self.header("authorization", format!("Bearer {token}"))
    }

    pub(super) fn body(self, body: impl Into<String>) -> Self {
        Self { body: body.into(), ..self }
    }
}

/// A listener of a server.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) address: SocketAddr,
    pub(super) tls: Option<ClientConfig>,
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

impl Endpoint {
    pub(super) async fn connect(&self, version: Version) -> Connection {
        let socket = within("a connection", TcpStream::connect(self.address)).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let socket: Box<dyn Socket> = match self.tls.clone() {
            None => Box::new(socket),
            Some(mut config) => {
                let protocol = if version == Version::Http2 { "h2" } else { "http/1.1" };
                config.alpn_protocols = vec![protocol.into()];
                let connector = TlsConnector::from(Arc::new(config));
                Box::new(connector.connect("localhost".try_into().unwrap(), socket).await.unwrap())
            }
        };
        let socket = TokioIo::new(socket);
        // Errors of a connection reach its requests.
        match version {
            Version::Http1 => {
                let (sender, connection) = http1::handshake(socket).await.unwrap();
                spawn(connection.map(drop));
                Connection::Http1(sender)
            }
            Version::Http2 => {
                let handshake = http2::handshake(TokioExecutor::new(), socket);
                let (sender, connection) = handshake.await.unwrap();
                spawn(connection.map(drop));
                Connection::Http2(sender)
            }
        }
    }
}

pub(super) enum Connection {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

impl Connection {
    /// Sends a whole request.
    pub(super) fn begin(&mut self, call: &Call) -> Exchange {
        let mut request = self.request(call, Full::from(call.body.clone()).boxed_unsync());
        if call.method == "POST" {
            request.headers_mut().insert("content-length", call.body.len().into());
        }
        self.exchange(call, request, None)
    }

    /// Sends the head of a request. Returns when the server has received it.
    pub(super) async fn begin_upload(&mut self, call: &Call) -> Exchange {
        let (upload, pieces) = mpsc::unbounded();
        let body = StreamBody::new(pieces.map(|piece| Ok(Frame::data(piece))));
        let mut request = self.request(call, body.boxed_unsync());
        if let Self::Http2(_) = self {
            let exchange = self.exchange(call, request, Some(upload));
            // Requests of a connection arrive in order.
            self.begin(&Call::new("GET", "/healthz")).answer().await;
            return exchange;
        }
        let asked = Arc::new(Notify::new());
        let notify = asked.clone();
        request.headers_mut().insert("expect", "100-continue".try_into().unwrap());
        hyper::ext::on_informational(&mut request, move |_| notify.notify_one());
        let mut exchange = self.exchange(call, request, Some(upload));
        let early = within(&exchange.name, async {
            tokio::select! {
                () = asked.notified() => None,
                response = &mut exchange.response => Some(response),
            }
        });
        if let Some(response) = early.await {
            exchange.response = std::future::ready(response).boxed();
        }
        exchange
    }

    fn request(&self, call: &Call, body: Body) -> Request<Body> {
        let request = Request::builder().method(call.method);
        let request = match self {
            Self::Http1(_) => request.uri(&call.target).header("host", call.host),
            Self::Http2(_) => request.uri(format!("http://{}{}", call.host, call.target)),
        };
        let headers = call.headers.iter();
        headers.fold(request, |all, (name, value)| all.header(*name, value)).body(body).unwrap()
    }

    fn exchange(&mut self, call: &Call, request: Request<Body>, upload: Upload) -> Exchange {
        let response = match self {
            Self::Http1(sender) => sender.send_request(request).boxed(),
            Self::Http2(sender) => sender.send_request(request).boxed(),
        };
        Exchange { name: format!("{} {}", call.method, call.target), response, upload }
    }
}

type Upload = Option<mpsc::UnboundedSender<Bytes>>;

/// A request whose response has not arrived yet.
pub(super) struct Exchange {
    name: String,
    response: BoxFuture<'static, hyper::Result<Response<Incoming>>>,
    upload: Upload,
}

impl Exchange {
    /// Sends a piece of the body. The server may have ended the request already.
    pub(super) fn write(&self, piece: &str) {
        _ = self.upload.as_ref().unwrap().unbounded_send(Bytes::from(piece.to_owned()));
    }

    /// Ends the body.
    pub(super) fn finish(&mut self) {
        self.upload = None;
    }

    /// Waits for the response, and for its body unless that is live.
    pub(super) async fn answer(self) -> Answer {
        let Self { name, response, upload: _upload } = self;
        let response = within(&name, response).await;
        let mut answer = Answer { name, ..Answer::default() };
        match response {
            Err(error) => answer.text = format!("{error:?}"),
            Ok(response) => {
                let (head, body) = response.into_parts();
                (answer.status, answer.headers) = (head.status.as_u16(), head.headers);
                answer.body = Some(body);
                let is_live = answer.header("content-type") == "text/event-stream"
                    || answer.header("stream-live") == "raw";
                if !is_live && !answer.ends_properly().await {
                    answer.status = NO_RESPONSE;
                }
            }
        }
        // The rules treat the refusal of the only entry of a batch, and the end line of a live batch,
        // like a refusal of the request.
        let body: serde_json::Value = serde_json::from_str(&answer.text).unwrap_or_default();
        let result = body.get("end").unwrap_or(&body["results"][0]);
        if let Some(status @ 400..) = result["status"].as_u64() {
            answer.status = status.try_into().unwrap();
            let retry_after = result["retryAfter"].as_u64();
            answer.headers.extend(retry_after.map(|time| (http::header::RETRY_AFTER, time.into())));
        }
        answer
    }
}

/// A response.
#[derive(Debug, Default)]
pub(super) struct Answer {
    name: String,
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    /// The part of the body that has been read.
    pub(super) text: String,
    body: Option<Incoming>,
    is_broken: bool,
}

impl Answer {
    /// The values of a header as one list. Empty if it is missing.
    pub(super) fn header(&self, name: &str) -> String {
        let values = self.headers.get_all(name).iter().map(|value| value.to_str().unwrap());
        values.collect::<Vec<_>>().join(", ")
    }

    /// Reads until the body has a text, or has ended without it.
    pub(super) async fn shows(&mut self, text: &str) -> bool {
        while !self.text.contains(text) && self.read().await {}
        self.text.contains(text)
    }

    /// Reads the whole body. False if it is cut off.
    pub(super) async fn ends_properly(&mut self) -> bool {
        while self.read().await {}
        !self.is_broken
    }

    async fn read(&mut self) -> bool {
        let Some(body) = &mut self.body else { return false };
        let what = format!("the body of {} after {:?}", self.name, self.text);
        match within(&what, body.frame()).await {
            Some(Ok(frame)) => {
                self.text += &String::from_utf8_lossy(&frame.into_data().unwrap_or_default());
            }
            end => (self.body, self.is_broken) = (None, end.is_some()),
        }
        self.body.is_some()
    }
}
