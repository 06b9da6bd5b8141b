//! Asks Linux how much of a socket's output the client has not taken yet.
//!
//! Writes say little about that: Linux buffers megabytes, and wakes a writer only after a third of
//! them is gone. Its socket diagnostics also show the receive queue of a client on this machine.

use std::net::SocketAddr;

use netlink_packet_sock_diag::unix::ShowFlags;
use tokio::net::TcpStream;

use super::diagnostics::Diagnostics;
use crate::platform::Queues;

/// The identity of a socket for the system.
#[derive(Debug)]
pub(crate) enum SocketId {
    Tcp { local: SocketAddr, peer: SocketAddr },
    Unix { inode: u32 },
}

impl SocketId {
    /// Identifies a socket; `None` if its client has left already.
    pub(crate) fn of(stream: &TcpStream) -> Option<Self> {
        match stream.local_addr() {
            Ok(local) => Some(Self::Tcp { local, peer: stream.peer_addr().ok()? }),
            // A Unix socket has no address of that kind.
            Err(_) => {
                let inode = rustix::fs::fstat(stream).ok()?.st_ino;
                Some(Self::Unix { inode: inode.try_into().ok()? })
            }
        }
    }

    /// The current queues; `None` if the socket is gone or the system refuses. Does not block.
    pub(crate) fn queues(&self) -> Option<Queues> {
        let diagnostics = Diagnostics::open()?;
        match *self {
            Self::Tcp { local, peer } => {
                let unsent = diagnostics.connection(local, peer)?.send_queue;
                let is_here = peer.ip().to_canonical().is_loopback() || peer.ip() == local.ip();
                let client = is_here.then(|| diagnostics.connection(peer, local)).flatten();
                let unread = client.map_or(0, |client| client.recv_queue);
                Some(Queues { unsent: unsent.into(), unread: unread.into() })
            }
            Self::Unix { inode } => {
                let client = diagnostics.unix(inode, ShowFlags::PEER)?.peer()?;
                let unread = diagnostics.unix(client, ShowFlags::RQLEN)?.receive_queue_size()?;
                Some(Queues { unsent: 0, unread: unread.into() })
            }
        }
    }
}

/// Whether the system reports the queues of a listener's connections. A sandbox may forbid netlink,
/// and a kernel may lack the diagnostics of TCP.
pub(crate) fn has_queues(listener: SocketAddr) -> bool {
    let mut no_peer = listener;
    no_peer.set_port(0);
    Diagnostics::open().and_then(|diagnostics| diagnostics.tcp(listener, no_peer)).is_some()
}

/// Logs the consequences if [`has_queues`] is `false`.
pub(crate) fn report_missing_queues() {
    tracing::warn!(
        "the system does not report the progress of clients, so very slow readers may be disconnected: \
         allow AF_NETLINK sockets (RestrictAddressFamilies of systemd), or raise --write-timeout"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_of_all_kinds_have_queues_alike() {
        // A machine may have no IPv6, and a sandbox no netlink.
        let addresses = ["127.0.0.1:0", "0.0.0.0:0", "[::1]:0", "[::]:0"].into_iter();
        let listeners = addresses.filter_map(|address| std::net::TcpListener::bind(address).ok());
        let answers: Vec<bool> =
            listeners.map(|listener| has_queues(listener.local_addr().unwrap())).collect();
        assert!(answers.iter().all(|answer| *answer == answers[0]), "{answers:?}");
    }
}
