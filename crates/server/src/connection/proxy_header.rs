//! The PROXY protocol, in which a proxy sends the client address at the start of each connection.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use ppp::{HeaderResult, v1, v2};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::admission::{Accepted, NodesOnly};

/// The beginning of a header of version 1.
const TEXT_PREFIX: &[u8] = b"PROXY ";

/// Minimum header length in both versions: `PROXY UNKNOWN` and a line break.
const LEAST: usize = 15;

/// Length of the fixed part of version 2, which contains the length of the rest.
const HEAD: usize = 16;

/// Maximum header length in bytes. Version 2 headers may contain additional fields, which are
/// ignored.
const MOST: usize = 4096;

/// Connections whose PROXY header has not arrived yet.
#[derive(Debug)]
pub(super) struct ProxyHeaders {
    expected: bool,
    /// Whether a connection without a header may come from another node of a cluster.
    is_node: bool,
    time: Duration,
    most: usize,
    waiting: JoinSet<Option<Accepted>>,
}

impl ProxyHeaders {
    /// At most `most` connections wait for their header, each for at most `time`.
    pub(super) fn new(expected: bool, is_node: bool, time: Duration, most: usize) -> Self {
        Self { expected, is_node, time, most, waiting: JoinSet::new() }
    }

    /// Whether connections start with a PROXY header.
    pub(super) fn are_expected(&self) -> bool {
        self.expected
    }

    /// Waits for the header of a connection. Closes the connection if too many are waiting.
    pub(super) fn expect(&mut self, stream: TcpStream, proxy: IpAddr) {
        if self.waiting.len() >= self.most {
            metrics::counter!("streamkeeper_connections_refused_total").increment(1);
            return;
        }
        let time = self.time;
        let greeting = greet(stream, proxy, self.is_node);
        self.waiting.spawn(async move {
            match timeout(time, greeting).await {
                Ok(Ok(accepted)) => Some(accepted),
                Ok(Err(error)) => {
                    report_invalid(proxy, &error.to_string());
                    None
                }
                // The connection sent no header in time.
                Err(_) => None,
            }
        });
    }

    /// Returns the next connection whose header has arrived. Waits forever if none is expected.
    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Accepted {
        match self.remaining().await {
            Some(greeted) => greeted,
            None => std::future::pending().await,
        }
    }

    /// Like [`next`](Self::next), but returns `None` if no connection waits. Cancel safe.
    pub(super) async fn remaining(&mut self) -> Option<Accepted> {
        loop {
            if let Ok(Some(greeted)) = self.waiting.join_next().await? {
                return Some(greeted);
            }
        }
    }
}

/// Logs a connection that is closed because of its header.
pub(super) fn report_invalid(proxy: IpAddr, error: &str) {
    tracing::warn!(%proxy, %error, "connection without a valid PROXY protocol header (--proxy-protocol)");
}

async fn greet(mut stream: TcpStream, proxy: IpAddr, is_node: bool) -> io::Result<Accepted> {
    if is_node && !may_have_header(&stream).await? {
        return Ok(Accepted::new(stream, proxy, Some(NodesOnly::NoProxyHeader)));
    }
    let peer = read(&mut stream).await?.unwrap_or(proxy);
    Ok(Accepted::new(stream, peer, None))
}

/// Whether the first bytes that arrive can begin a header. They remain unread.
async fn may_have_header(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0; TEXT_PREFIX.len()];
    let length = stream.peek(&mut first).await?;
    let prefixes = [TEXT_PREFIX, v2::PROTOCOL_PREFIX];
    // A node may close a pooled connection without having used it.
    Ok(length > 0 && prefixes.iter().any(|prefix| prefix.starts_with(&first[..length])))
}

/// Reads exactly the header. Returns the client address, or `None` if the proxy connects on its own
/// behalf.
async fn read(stream: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let mut header = vec![0; LEAST];
    stream.read_exact(&mut header).await?;
    let is_text = header.starts_with(TEXT_PREFIX);
    if !is_text && !header.starts_with(v2::PROTOCOL_PREFIX) {
        return Err(invalid("it has neither of the two known prefixes"));
    }
    loop {
        let has = header.len();
        let wanted = match is_text {
            // Version 1 is a line, so its length is only known at its end.
            true if header.ends_with(b"\n") => has,
            true => has + 1,
            false if has < HEAD => HEAD,
            false => HEAD + usize::from(u16::from_be_bytes([header[HEAD - 2], header[HEAD - 1]])),
        };
        if wanted > MOST {
            return Err(invalid("it is too long"));
        }
        if wanted == has {
            return client(HeaderResult::parse(&header));
        }
        header.resize(wanted, 0);
        stream.read_exact(&mut header[has..]).await?;
    }
}

fn client(parsed: HeaderResult<'_>) -> io::Result<Option<IpAddr>> {
    match parsed {
        HeaderResult::V1(Ok(header)) => Ok(match header.addresses {
            v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
            v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
            v1::Addresses::Unknown => None,
        }),
        HeaderResult::V2(Ok(header)) if header.command == v2::Command::Local => Ok(None),
        HeaderResult::V2(Ok(header)) => Ok(match header.addresses {
            v2::Addresses::IPv4(addresses) => Some(addresses.source_address.into()),
            v2::Addresses::IPv6(addresses) => Some(addresses.source_address.into()),
            _ => None,
        }),
        HeaderResult::V1(Err(error)) => Err(invalid(&error.to_string())),
        HeaderResult::V2(Err(error)) => Err(invalid(&error.to_string())),
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned())
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    /// Parses a connection's bytes. Returns the client address and the bytes after the header.
    async fn greeted(bytes: &[u8]) -> io::Result<(Option<IpAddr>, Vec<u8>)> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut proxy = TcpStream::connect(listener.local_addr()?).await?;
        proxy.write_all(bytes).await?;
        proxy.shutdown().await?;
        let (mut stream, _) = listener.accept().await?;
        let client = read(&mut stream).await?;
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await?;
        Ok((client, rest))
    }

    #[tokio::test]
    async fn both_versions_contain_the_client_and_leave_the_request() {
        let signature = b"\r\n\r\n\0\r\nQUIT\n";
        let four = [&signature[..], &[0x21, 0x11, 0, 12, 203, 0, 113, 7, 10, 0, 0, 1, 0, 9, 0, 80]];
        let local = [&signature[..], &[0x20, 0, 0, 0]];
        for (header, client) in [
            (b"PROXY TCP4 203.0.113.7 10.0.0.1 9 80\r\n".to_vec(), Some("203.0.113.7")),
            (b"PROXY TCP6 2001:db8::1 2001:db8::2 9 80\r\n".to_vec(), Some("2001:db8::1")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (four.concat(), Some("203.0.113.7")),
            (local.concat(), None),
        ] {
            let (found, rest) = greeted(&[&header[..], b"GET /"].concat()).await.expect("a header");
            assert_eq!(found, client.map(|client| client.parse().expect("an address")));
            assert_eq!(rest, b"GET /");
        }
    }

    #[tokio::test]
    async fn invalid_headers_are_rejected() {
        let endless = [b"PROXY TCP4 ".to_vec(), vec![b'1'; MOST]].concat();
        for bytes in
            [&b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"[..], b"PROXY TCP9 1 2 3 4\r\n", &endless]
        {
            assert!(greeted(bytes).await.is_err(), "{}", bytes.escape_ascii());
        }
    }
}
