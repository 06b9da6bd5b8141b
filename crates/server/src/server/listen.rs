//! Binds listening sockets.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpSocket};

use crate::config::ListenAddress;
use crate::config::listen::Resolved;

/// Maximum number of connections that the kernel queues before they are accepted. The kernel limits
/// it to `somaxconn`. With a short queue, some clients of a burst would only connect after a retry,
/// a second later.
const BACKLOG: u32 = 4096;

/// Binds an address. If the host is a name with several addresses, binds all of them with the same
/// port.
///
/// # Errors
///
/// The name cannot be resolved, or none of its addresses can be bound.
pub async fn bind(address: &ListenAddress) -> io::Result<Vec<TcpListener>> {
    match address.resolve().await? {
        Resolved::All(addresses) => bind_all(&addresses),
        Resolved::First(addresses) => {
            let mut failed = no_address();
            for address in addresses {
                match bind_one(address) {
                    Ok(listener) => return Ok(vec![listener]),
                    // If the port is in use, do not fall back to another address family.
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
                    Err(error) => failed = error,
                }
            }
            Err(failed)
        }
    }
}

fn bind_all(addresses: &[SocketAddr]) -> io::Result<Vec<TcpListener>> {
    let mut listeners: Vec<TcpListener> = Vec::new();
    let mut failed = no_address();
    for address in addresses {
        let mut address = *address;
        if let Some(first) = listeners.first() {
            address.set_port(first.local_addr()?.port());
        }
        match bind_one(address) {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && listeners.is_empty() => {
                return Err(error);
            }
            // The host name may have addresses of a family that the machine does not support.
            Err(error) => {
                tracing::info!(%address, %error, "cannot listen on one address of the host name");
                failed = error;
            }
        }
    }
    if listeners.is_empty() { Err(failed) } else { Ok(listeners) }
}

fn bind_one(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Allows a restart while connections of the previous process still exist.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn no_address() -> io::Error {
    io::Error::new(io::ErrorKind::AddrNotAvailable, "the name has no address")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use streamkeeper_testkit::rig;

    use super::*;

    async fn ports(address: &str) -> Vec<u16> {
        let address = address.parse().expect("an address");
        let listeners = bind(&address).await.expect("listeners");
        listeners.iter().map(|listener| listener.local_addr().expect("bound").port()).collect()
    }

    #[tokio::test]
    async fn the_sockets_of_a_name_share_a_port() {
        let ports = ports("localhost:0").await;
        assert!(!ports.is_empty() && ports.iter().all(|port| *port == ports[0]), "{ports:?}");
    }

    #[tokio::test]
    async fn every_interface_is_one_socket_that_takes_both_families() {
        let listeners = bind(&":0".parse().expect("an address")).await.expect("listeners");
        assert_eq!(listeners.len(), 1);
        assert!(listeners[0].local_addr().expect("bound").ip().is_unspecified());
        let port = listeners[0].local_addr().expect("bound").port();
        let reached = tokio::net::TcpStream::connect(("127.0.0.1", port)).await;
        assert!(reached.is_ok(), "{reached:?}");
    }

    /// If the queue is too short, a connection attempt is repeated each second, but fails while no
    /// connections are accepted.
    #[tokio::test]
    async fn a_burst_of_connections_is_accepted_without_a_wait() {
        let listeners = bind(&"127.0.0.1:0".parse().expect("an address")).await.expect("listeners");
        let address = listeners[0].local_addr().expect("bound");
        let mut burst = Vec::new();
        for nth in 0..rig::max_backlog().min(300) {
            let connecting = tokio::net::TcpStream::connect(address);
            let connected = tokio::time::timeout(Duration::from_secs(20), connecting).await;
            burst.push(connected.unwrap_or_else(|_| panic!("connection {nth} waits")));
        }
    }

    #[tokio::test]
    async fn a_port_in_use_is_an_error() {
        let first = bind(&"127.0.0.1:0".parse().expect("an address")).await.expect("listeners");
        let address = first[0].local_addr().expect("bound");
        let error = bind(&address.into()).await.expect_err("in use");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
