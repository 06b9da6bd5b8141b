//! A server, connections to it, and its responses in a form that can be compared.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderName};
use rand::RngExt;
use rand::rngs::SmallRng;
use streamkeeper_testkit::tls::certify;
use streamkeeper_testkit::{Request, Server};
use tempfile::TempDir;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;

use super::sequence::{Call, pieces};

/// Time limit of each step. Only a bug reaches it.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The headers that are compared.
const HEADERS: [&str; 7] = [
    "content-type",
    "content-encoding",
    "stream-next-offset",
    "stream-start-offset",
    "stream-closed",
    "stream-up-to-date",
    "producer-seq",
];

pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Socket for S {}

/// A connection. Dropping it resets it.
pub(super) type Link = BufReader<Box<dyn Socket>>;

pub(super) struct ComparedServer {
    server: Server,
    tls: Option<ClientConfig>,
    _dir: TempDir,
}

/// A response without the parts that name its stream.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) status: u16,
    headers: Vec<String>,
    pub(super) body: Vec<u8>,
}

impl ComparedServer {
    pub(super) fn start(has_tls: bool, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [data, cert, key] =
            ["data", "cert", "key"].map(|name| dir.path().join(name).display().to_string());
        let mut flags = [flags, &["--data-dir", &data]].concat();
        let tls = has_tls.then(|| {
            flags.extend(["--tls-cert", &cert, "--tls-key", &key]);
            certify(&cert, &key)
        });
        Self { server: Server::start(&flags).unwrap(), tls, _dir: dir }
    }

    pub(super) async fn connect(&self, protocol: &str) -> Link {
        let socket =
            TcpStream::connect(self.server.url().split_once("//").unwrap().1).await.unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_zero_linger().unwrap();
        let Some(mut config) = self.tls.clone() else { return BufReader::new(Box::new(socket)) };
        config.alpn_protocols = vec![protocol.into()];
        let tls =
            TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), socket);
        BufReader::new(Box::new(within_timeout(tls).await.unwrap()))
    }

    /// Sends a request on a connection of its own.
    pub(super) async fn call(&self, call: &Call) -> Reply {
        exchange(&mut self.connect("http/1.1").await, call, "/").await.0
    }
}

impl Reply {
    pub(super) fn new(status: u16, headers: &HeaderMap, mut body: Vec<u8>) -> Self {
        if headers.contains_key("content-encoding") {
            body = std::io::read_to_string(flate2::read::GzDecoder::new(&body[..])).unwrap().into();
        }
        if status >= 400 && !body.is_empty() {
            body = serde_json::from_slice::<serde_json::Value>(&body).unwrap()["code"]
                .to_string()
                .into();
        }
        // The first half of an offset names the stream.
        let value = |name| headers.get(name)?.to_str().unwrap().rsplit('_').next();
        let headers =
            HEADERS.into_iter().filter_map(|name| Some(format!("{name}: {}", value(name)?)));
        Self { status, headers: headers.collect(), body }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { status, headers, body } = self;
        let sum = crc_fast::crc32_iscsi(body);
        let end = body[body.len().saturating_sub(40)..].escape_ascii();
        write!(f, "{status} {headers:?}, {} bytes ({sum:x}) up to `{end}`", body.len())
    }
}

pub(super) async fn within_timeout<T>(step: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, step).await.expect("the server makes progress")
}

pub(super) fn request(call: &Call, folder: &str) -> Request {
    Request::new(call.method, call.path(folder)).headers(&call.headers).body(call.messages.concat())
}

/// Sends a whole request, and returns the result of [`receive`].
pub(super) async fn exchange(link: &mut Link, call: &Call, folder: &str) -> (Reply, bool) {
    send(link, &request(call, folder).encode()).await.unwrap();
    within_timeout(receive(link, call.method)).await.expect("a response to a single request")
}

pub(super) async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> std::io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

/// Sends bytes in random pieces, with a few pauses.
pub(super) async fn send_in_pieces(
    to: &mut (impl AsyncWrite + Unpin),
    bytes: &[u8],
    random: &mut SmallRng,
) -> std::io::Result<()> {
    for piece in pieces(random, bytes) {
        send(to, piece).await?;
        if random.random_bool(0.3) {
            sleep(Duration::from_millis(1)).await;
        }
    }
    Ok(())
}

/// Reads an HTTP/1.1 response, and whether it is the last. `None` if the connection ends first.
pub(super) async fn receive(
    from: &mut (impl AsyncBufRead + Unpin),
    method: &str,
) -> Option<(Reply, bool)> {
    let status = line(from).await?.strip_prefix("HTTP/1.1 ").unwrap()[..3].parse().unwrap();
    let mut headers = HeaderMap::new();
    let mut body = Vec::new();
    while let Some((name, value)) = line(from).await?.split_once(": ") {
        headers.append(HeaderName::try_from(name).unwrap(), value.parse().unwrap());
    }
    match headers.get("content-length") {
        _ if method == "HEAD" || status == 204 => {}
        Some(length) => body = bytes(from, length.to_str().unwrap().parse().unwrap()).await?,
        None => loop {
            let length = usize::from_str_radix(&line(from).await?, 16).unwrap();
            body.extend_from_slice(&bytes(from, length).await?);
            assert_eq!(line(from).await?, "");
            if length == 0 {
                break;
            }
        },
    }
    let is_last = headers.get("connection").is_some_and(|value| value == "close");
    Some((Reply::new(status, &headers, body), is_last))
}

async fn line(from: &mut (impl AsyncBufRead + Unpin)) -> Option<String> {
    let mut line = String::new();
    from.read_line(&mut line).await.ok()?;
    line.strip_suffix("\r\n").map(str::to_owned)
}

async fn bytes(from: &mut (impl AsyncBufRead + Unpin), length: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes).await.ok().map(|_| bytes)
}
