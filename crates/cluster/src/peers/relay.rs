//! Forwards requests to other nodes, and returns their responses.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::header::{
    CONNECTION, EXPECT, HOST, HeaderName, HeaderValue, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{HeaderMap, Request, Uri};
use http_body::{Body as _, Frame, SizeHint};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use parking_lot::RwLock;
use streamkeeper_http::server::RequestContext;
use streamkeeper_tls::{client_config, roots_in, system_roots};
use tokio_rustls::rustls::ClientConfig;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::peers::arrival::{Arrival, ClusterKey};
use crate::peers::body::ReclaimableBody;
use crate::peers::connector::{NoDescriptor, PeerConnector, PeerLimits};
use crate::peers::terms::{TermEnded, Terms, add_terms};
use crate::peers::wire::{PATH, SIGNATURE};

/// Maximum number of times that a request is forwarded.
pub(crate) const MAX_HOPS: u8 = 4;

/// Pause before a request that no node has begun is forwarded again.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Headers that belong to one connection and not to the request, whether or not `Connection` lists
/// them.
const HOP_BY_HOP: [HeaderName; 8] = [
    CONNECTION,
    EXPECT,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

/// Forwards requests.
pub(crate) struct Relay {
    pub(crate) key: ClusterKey,
    trust: Option<PathBuf>,
    limits: PeerLimits,
    /// Replaced when the trusted certificates have changed.
    clients: RwLock<Clients>,
}

struct Clients {
    pooled: PeerClient,
    /// Opens a connection for each request, even beyond the limit of descriptors.
    unpooled: PeerClient,
}

type PeerClient = Client<HttpsConnector<PeerConnector>, Body>;

/// The reason why there is no response.
pub(crate) enum ForwardError {
    /// The node was not reached and has done nothing. Contains the body of the request, and the
    /// reason.
    NotSent(Body, String),
    /// This node may not open another connection. Contains the body of the request.
    NoDescriptor(Body),
    /// The term of the write has ended, and the node has done nothing. Contains the body of the
    /// request, if it can be sent again.
    TermEnded(Option<Body>),
    /// The node may have processed the request.
    Unknown(String),
}

impl Relay {
    /// Trusts nodes whose certificates are signed by those in the file `trust`. Without a file,
    /// trusts those that the system trusts.
    pub(crate) async fn new(
        key: ClusterKey,
        trust: Option<PathBuf>,
        limits: PeerLimits,
    ) -> Result<Self, TrustError> {
        let clients = RwLock::new(clients(trust.clone(), limits).await?);
        Ok(Self { key, trust, limits, clients })
    }

    /// Reloads the trusted certificates. Running requests continue.
    pub(crate) async fn read_trust(&self) -> Result<(), TrustError> {
        let clients = clients(self.trust.clone(), self.limits).await?;
        *self.clients.write() = clients;
        Ok(())
    }

    /// Sends an internal request to the node at `url`, or returns the reason why there is no
    /// response. It uses a new connection, because a pooled one would hide a new firewall rule or
    /// an expired certificate.
    pub(crate) async fn ask_on_new_connection(
        &self,
        url: &str,
        body: Vec<u8>,
    ) -> Result<Response, String> {
        let request = Request::post(format!("{url}{PATH}")).header(SIGNATURE, self.key.seal(&body));
        let request = request.body(Body::from(body)).map_err(|error| error.to_string())?;
        let client = self.clients.read().unpooled.clone();
        let response = client.request(request).await.map_err(|error| cause(&error))?;
        Ok(response.map(Body::new))
    }

    /// Sends a request to the node at `url`. `silent` is cancelled when that node is considered
    /// dead.
    pub(crate) async fn send(
        &self,
        url: &str,
        request: &Parts,
        body: Body,
        arrival: &Arrival,
        silent: CancellationToken,
    ) -> Result<Response, ForwardError> {
        self.send_bound(url, request, body, arrival, None, silent).await
    }

    /// Like [`send`](Self::send). With `terms`, the node runs the request only in these terms.
    pub(crate) async fn send_bound(
        &self,
        url: &str,
        request: &Parts,
        body: Body,
        arrival: &Arrival,
        terms: Option<&Terms>,
        silent: CancellationToken,
    ) -> Result<Response, ForwardError> {
        let arrival = Arrival { hops: arrival.hops + 1, ..arrival.clone() };
        let uri =
            format!("{url}{}", request.uri.path_and_query().map_or("/", |path| path.as_str()));
        let Ok(target) = uri.parse::<Uri>() else {
            return Err(ForwardError::Unknown(format!("bad URL {uri}")));
        };
        // The extensions are only useful on this node.
        let (mut relayed, ()) = Request::new(()).into_parts();
        relayed.method.clone_from(&request.method);
        relayed.uri.clone_from(&request.uri);
        relayed.headers.clone_from(&request.headers);
        // This comes first, so that a client cannot list the headers that are added below.
        remove_hop_by_hop(&mut relayed.headers);
        self.key.sign(&arrival, &mut relayed);
        if let Some(terms) = terms {
            add_terms(&mut relayed.headers, terms);
        }
        // The host that the client has used: URLs in the response depend on it.
        if !relayed.headers.contains_key(HOST)
            && let Some(authority) = relayed.uri.authority()
            && let Ok(host) = HeaderValue::from_str(authority.as_str())
        {
            relayed.headers.insert(HOST, host);
        }
        if let Some(context) = RequestContext::current() {
            context.pass_on(&mut relayed.headers);
        }
        relayed.uri = target;
        let (relayed, body) = ReclaimableBody::lend(relayed, body, terms.is_some());
        let client = self.clients.read().pooled.clone();
        let response = tokio::select! {
            response = client.request(relayed) => response,
            () = silent.cancelled() => return Err(ForwardError::Unknown("the node sends no heartbeats".to_owned())),
        };
        match response {
            Ok(response) => match TermEnded::of(response.headers()) {
                None => Ok(passed_on(response.map(Body::new), silent)),
                Some(TermEnded::BeforeWrite) => Err(ForwardError::TermEnded(body.reclaim())),
                Some(TermEnded::DuringWrite) => {
                    Err(ForwardError::Unknown("the node has lost the shard".to_owned()))
                }
            },
            Err(error) if error.is_connect() => Err(match body.reclaim() {
                Some(body) if innermost(&error).is::<NoDescriptor>() => {
                    ForwardError::NoDescriptor(body)
                }
                Some(body) => ForwardError::NotSent(body, cause(&error)),
                None => ForwardError::Unknown(cause(&error)),
            }),
            Err(error) => Err(ForwardError::Unknown(error.to_string())),
        }
    }
}

/// Prepares the response of another node for the client.
fn passed_on(response: Response, silent: CancellationToken) -> Response {
    let (mut head, body) = response.into_parts();
    remove_hop_by_hop(&mut head.headers);
    let body = if body.is_end_stream() {
        Body::empty()
    } else {
        Body::new(PeerBody { body, silent: Box::pin(silent.cancelled_owned()) })
    };
    Response::from_parts(head, body)
}

/// Connections to trusted nodes. They use HTTP/1.1, because the number of streams of an HTTP/2
/// connection is limited, and live reads occupy them for a long time.
async fn clients(trust: Option<PathBuf>, limits: PeerLimits) -> Result<Clients, TrustError> {
    let tls = trusted(trust).await?;
    let connector = |max_descriptors| {
        HttpsConnectorBuilder::new()
            .with_tls_config(tls.clone())
            .https_or_http()
            .enable_http1()
            .wrap_connector(PeerConnector::new(max_descriptors))
    };
    let pooled = Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(limits.idle_timeout)
        .build(connector(limits.max_descriptors));
    let unpooled = Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(0)
        .build(connector(usize::MAX));
    Ok(Clients { pooled, unpooled })
}

/// The most specific cause of an error.
fn innermost<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, innermost)
}

/// Describes the cause of an error.
fn cause(error: &(dyn Error + 'static)) -> String {
    let cause = innermost(error);
    match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
        // Its own text is "deadline has elapsed".
        Some(io::ErrorKind::TimedOut) => "the connection timed out".to_owned(),
        _ => cause.to_string(),
    }
}

/// Removes headers that belong to one connection, including those that `Connection` lists (RFC
/// 9110, section 7.6.1).
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let connection = headers.get_all(CONNECTION).into_iter();
    let options = connection.filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(','));
    let named: Vec<HeaderName> = options.filter_map(|name| name.trim().parse().ok()).collect();
    // Every request needs a host, so that header cannot belong to one connection.
    let named = named.iter().filter(|name| **name != HOST);
    named.chain(&HOP_BY_HOP).for_each(|name| drop(headers.remove(name)));
}

/// The body of a response. It fails when its node is considered dead. The client then reconnects
/// and reaches the next owner.
struct PeerBody {
    body: Body,
    silent: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl http_body::Body for PeerBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            return Poll::Ready(frame);
        }
        self.silent.as_mut().poll(context).map(|()| {
            Some(Err(axum::Error::new(std::io::Error::other(
                "the responding node sends no heartbeats",
            ))))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The certificates for other nodes cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("the certificates of other nodes (--cluster-ca): {0}")]
pub struct TrustError(String);

/// Trusts the certificates in a PEM file, or those of the system if there is no file.
async fn trusted(path: Option<PathBuf>) -> Result<ClientConfig, TrustError> {
    let read = tokio::task::spawn_blocking(move || {
        let roots = match path {
            Some(path) => roots_in(&path).map_err(|error| error.to_string())?,
            // There may be none, which matters only if nodes use TLS.
            None => system_roots(),
        };
        client_config(roots).map_err(|error| error.to_string())
    });
    read.await.unwrap_or_else(|error| Err(error.to_string())).map_err(TrustError)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use rcgen::{CertificateParams, KeyPair};
    use streamkeeper_tls::crypto_provider;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;
    use tokio_rustls::rustls::ServerConfig;

    use super::*;

    #[test]
    fn headers_of_one_connection_are_not_passed_on() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("connection", "close, X-Hop"),
            ("connection", " x-other ,, not a name, host"),
            ("x-hop", "1"),
            ("x-hop", "2"),
            ("x-other", "3"),
            ("x-kept", "4"),
            ("host", "a"),
            ("te", "trailers"),
            ("keep-alive", "timeout=5"),
            ("upgrade", "websocket"),
        ] {
            headers.append(name, HeaderValue::from_static(value));
        }
        remove_hop_by_hop(&mut headers);
        let mut left: Vec<&str> = headers.keys().map(HeaderName::as_str).collect();
        left.sort_unstable();
        assert_eq!(left, ["host", "x-kept"]);
    }

    /// Starts a node with a self-signed certificate. Returns its URL and the certificate.
    async fn node() -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let certificate = certificate.self_signed(&key).unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(crypto_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let key = key.serialize_der().try_into().unwrap();
        let config = config.with_single_cert(vec![certificate.der().clone()], key).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let acceptor = TlsAcceptor::from(Arc::new(config));
            loop {
                let (socket, _) = listener.accept().await.unwrap();
                let Ok(mut socket) = acceptor.accept(socket).await else { continue };
                let _ = socket.read(&mut [0; 4096]).await;
                let response = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
                let _ = socket.write_all(response).await;
                let _ = socket.shutdown().await;
            }
        });
        (url, certificate.pem())
    }

    #[tokio::test]
    async fn a_node_is_called_once_its_certificate_is_trusted() {
        let (url, certificate) = node().await;
        let (_, other) = node().await;
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("ca.pem");
        fs::write(&file, other).unwrap();
        let relay =
            Relay::new(ClusterKey::new(b"secret"), Some(file.clone()), PeerLimits::default())
                .await
                .unwrap();
        let call = async || {
            let (parts, ()) = Request::get("/a").body(()).unwrap().into_parts();
            let silent = CancellationToken::new();
            relay.send(&url, &parts, Body::from("kept"), &Arrival::default(), silent).await
        };
        let Err(ForwardError::NotSent(body, reason)) = call().await else {
            panic!("it was called")
        };
        assert!(reason.contains("certificate"), "{reason}");
        assert_eq!(axum::body::to_bytes(body, 9).await.unwrap(), "kept");

        fs::write(&file, "nonsense").unwrap();
        assert!(relay.read_trust().await.is_err());
        fs::write(&file, certificate).unwrap();
        relay.read_trust().await.unwrap();
        assert!(call().await.is_ok_and(|response| response.status() == 204));
    }
}
