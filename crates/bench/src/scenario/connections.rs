//! The memory of a connection that waits.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;

use super::setup;
use crate::credentials::Credentials;
use crate::http::{Connection, SMALL_BUFFER, request};
use crate::load::Sample;
use crate::process;
use crate::target::Running;

/// Connections that are opened before the measurement, so that one-time costs are not counted.
const FIRST: usize = 50;

/// The number of measured connections.
const MEASURED: usize = 1000;

/// Time in which an allocator returns unused memory.
const SETTLE: Duration = Duration::from_secs(3);

/// What each connection waits for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Waiting {
    /// Its next request, after one append.
    KeepAlive,
    /// Events, over HTTP/1.1 with TLS.
    Tls,
    /// Events, over its own HTTP/2 connection with TLS, as a browser does.
    Http2,
}

pub(super) async fn run(server: &Running, waiting: Waiting) -> io::Result<Sample> {
    match waiting {
        Waiting::KeepAlive => keep_alive(server).await,
        Waiting::Tls => over_tls(server, "http/1.1", http1_reader).await,
        Waiting::Http2 => over_tls(server, "h2", http2_reader).await,
    }
}

async fn keep_alive(server: &Running) -> io::Result<Sample> {
    setup::one_stream(server.address(), 0, &[setup::TEXT]).await?;
    let append = setup::append(0, setup::TEXT, &setup::MESSAGE);
    let open = async || {
        let mut connection = Connection::open(server.address()).await?;
        connection.exchange(&append).await?;
        Ok(connection)
    };
    measure(server, open).await
}

/// Measures readers on a second server, which has a certificate.
async fn over_tls<T>(
    plain: &Running,
    protocol: &str,
    reader: impl AsyncFn(TlsStream<TcpStream>) -> io::Result<T>,
) -> io::Result<Sample> {
    let credentials = Credentials::new(streamkeeper_testkit::binary::path()?)?;
    let server = plain.another_with(&credentials.tls_flags())?;
    let mut client = credentials.client();
    let creator = connect(server.address(), &Arc::new(client.clone()).into()).await?;
    Connection::over(creator, SMALL_BUFFER).exchange(&setup::create(0, &[setup::TEXT])).await?;
    client.alpn_protocols = vec![protocol.into()];
    let connector = Arc::new(client).into();
    measure(&server, async || reader(connect(server.address(), &connector).await?).await).await
}

async fn connect(address: SocketAddr, tls: &TlsConnector) -> io::Result<TlsStream<TcpStream>> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    tls.connect(ServerName::try_from("localhost").map_err(io::Error::other)?, socket).await
}

fn events() -> String {
    format!("{}?offset=now&live=sse", setup::path(0))
}

async fn http1_reader(socket: TlsStream<TcpStream>) -> io::Result<impl Any> {
    let mut reader = Connection::over(socket, SMALL_BUFFER);
    reader.send(&request("GET", &events(), &[], b"")).await?;
    reader.head().await?;
    Ok(reader)
}

async fn http2_reader(socket: TlsStream<TcpStream>) -> io::Result<impl Any> {
    let (mut client, connection) = h2::client::handshake(socket).await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    let read = axum::http::Request::get(format!("https://localhost{}", events()));
    let read = read.body(()).map_err(io::Error::other)?;
    let (response, _) = client.send_request(read, true).map_err(io::Error::other)?;
    let response = response.await.map_err(io::Error::other)?;
    if !response.status().is_success() {
        return Err(io::Error::other(format!("answered {}", response.status())));
    }
    Ok(response)
}

/// The figure is the growth of the server's anonymous memory for each result of `open`.
async fn measure<T>(server: &Running, open: impl AsyncFn() -> io::Result<T>) -> io::Result<Sample> {
    let mut connections = Vec::new();
    let mut memory_after = async |count| {
        for _ in 0..count {
            connections.push(open().await?);
        }
        sleep(SETTLE).await;
        io::Result::Ok(process::anonymous_mib(server.pid()))
    };
    let before = memory_after(FIRST).await?;
    let after = memory_after(MEASURED).await?;
    Ok(Sample {
        value: (after - before) * f64::from(1 << 20) / MEASURED as f64,
        server_rss_mib: process::resident_mib(server.pid()),
        server_peak_mib: process::peak_mib(server.pid()),
        ..Sample::default()
    })
}
