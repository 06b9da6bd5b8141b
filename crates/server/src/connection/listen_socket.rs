//! Listening sockets: TCP and Unix.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Once;
use std::task::{Context, Poll};

use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use super::admission::Accepted;
use crate::platform::{self, Users};

/// A listening socket.
#[derive(Debug)]
pub enum ListenSocket {
    /// A TCP socket.
    Tcp(TcpListener),
    /// A Unix socket. Its clients count as the loopback address, with port 0.
    Unix(UnixListener),
}

impl ListenSocket {
    /// Accepts a connection. With `users`, also asks whether its client is a stranger.
    pub(super) fn poll_accept(
        &self,
        users: Option<&Users>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Accepted>> {
        match self {
            Self::Tcp(tcp) => tcp.poll_accept(context).map_ok(|(stream, peer)| {
                let stranger = users.and_then(|users| users.stranger_of_tcp(&stream));
                Accepted::without_proxy_header(stream, peer, stranger)
            }),
            Self::Unix(listener) => listener.poll_accept(context).map(|accepted| {
                let (stream, _) = accepted?;
                let stranger = users.and_then(|users| users.stranger_of_unix(&stream));
                let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
                Ok(Accepted::without_proxy_header(as_tcp(stream)?, peer, stranger))
            }),
        }
    }
}

impl From<TcpListener> for ListenSocket {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

/// Whether the system reports the queues of these listeners' connections. If not, logs that once in
/// the process. Unix sockets do not count, because their buffers are small anyway.
pub(super) fn check_queues(listeners: &[ListenSocket]) -> bool {
    static REPORT: Once = Once::new();
    let has_queues = listeners.iter().all(|listener| match listener {
        ListenSocket::Tcp(tcp) => tcp.local_addr().is_ok_and(platform::has_queues),
        ListenSocket::Unix(_) => true,
    });
    if !has_queues {
        REPORT.call_once(platform::report_missing_queues);
    }
    has_queues
}

/// Wraps a Unix stream in `TcpStream`, so that all connections have one type without overhead for
/// TCP. Both are byte streams. Setting an option of TCP may fail.
fn as_tcp(stream: UnixStream) -> io::Result<TcpStream> {
    TcpStream::from_std(std::net::TcpStream::from(OwnedFd::from(stream.into_std()?)))
}
