//! The listening sockets.

use std::fs::Permissions;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;

use listenfd::ListenFd;
use tokio::net::{TcpListener, UnixListener};

use super::listen;
use crate::ServerStartError;
use crate::config::exposure::{Exposure, is_public};
use crate::config::listen::Resolved;
use crate::config::{ListenAddress, ServerConfig};
use crate::connection::ListenSocket;

/// The listening sockets of a server.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    /// Sockets that serve streams.
    pub(super) clients: Vec<ListenSocket>,
    /// Sockets that redirect clients to TLS.
    pub(super) redirects: Vec<TcpListener>,
    /// Sockets for operators.
    pub(super) operators: Vec<TcpListener>,
}

impl Sockets {
    /// Takes over the sockets of a service manager (`LISTEN_FDS`), if there are any.
    pub(super) fn inherit() -> Result<Self, ServerStartError> {
        let clients =
            inherited().map_err(failed("LISTEN_FDS", "a socket of the service manager"))?;
        Ok(Self { clients, ..Self::default() })
    }

    /// Refuses an unprotected server before [`bind`](Self::bind) makes it reachable.
    pub(super) async fn check_exposure(
        &self,
        config: &ServerConfig,
    ) -> Result<(), ServerStartError> {
        let connections = &config.connections;
        let is_inherited = !self.clients.is_empty();
        let clients = if is_inherited {
            self.addresses()
        } else {
            resolve("--listen", Some(&connections.listen)).await?
        };
        let operators = resolve("--admin-listen", connections.admin_listen.as_ref()).await?;
        Ok(Exposure { clients, is_inherited, operators }.check(config)?)
    }

    /// Binds the configured addresses. Inherited sockets replace `--listen`.
    pub(super) async fn bind(&mut self, config: &ServerConfig) -> Result<(), ServerStartError> {
        let config = &config.connections;
        warn_of_other_address(&self.clients, &config.listen);
        if self.clients.is_empty() {
            let bound = bind("--listen", Some(&config.listen)).await?;
            self.clients.extend(bound.into_iter().map(ListenSocket::from));
        }
        if let Some(path) = &config.listen_unix {
            let bound = bind_unix(path).map_err(failed("--listen-unix", path.display()))?;
            tracing::info!(path = %path.display(), "listening on a Unix socket, too");
            self.clients.push(ListenSocket::Unix(bound));
        }
        self.redirects = bind("--redirect-listen", config.redirect_listen.as_ref()).await?;
        self.operators = bind("--admin-listen", config.admin_listen.as_ref()).await?;
        Ok(())
    }

    /// The network addresses for clients.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        network_addresses(&self.clients)
    }

    /// The network addresses for operators.
    pub(super) fn operator_addresses(&self) -> Vec<SocketAddr> {
        self.operators.iter().filter_map(|listener| listener.local_addr().ok()).collect()
    }

    /// The network addresses that redirect clients to TLS.
    pub(super) fn redirect_addresses(&self) -> Vec<SocketAddr> {
        self.redirects.iter().filter_map(|listener| listener.local_addr().ok()).collect()
    }

    /// Whether other machines can reach the listener for operators.
    pub(super) fn has_public_operators(&self) -> bool {
        self.operator_addresses().iter().any(is_public)
    }

    /// Whether other machines can reach the streams.
    pub(super) fn is_public(&self) -> bool {
        self.addresses().iter().any(is_public)
    }
}

fn network_addresses(sockets: &[ListenSocket]) -> Vec<SocketAddr> {
    let address = |socket: &ListenSocket| match socket {
        ListenSocket::Tcp(listener) => listener.local_addr().ok(),
        ListenSocket::Unix(_) => None,
    };
    sockets.iter().filter_map(address).collect()
}

/// Warns if a socket unit moves the server, for example from loopback to every interface.
fn warn_of_other_address(inherited: &[ListenSocket], listen: &ListenAddress) {
    let addresses = network_addresses(inherited);
    if !addresses.is_empty() && !addresses.iter().any(|address| listen.matches(*address)) {
        tracing::warn!(
            ?addresses,
            %listen,
            "the socket of the service manager replaces --listen, but has another address; \
             set --listen and ListenStream= of the socket unit to the same address"
        );
    }
}

/// The addresses that a flag names, if the flag is set.
async fn resolve(
    flag: &'static str,
    address: Option<&ListenAddress>,
) -> Result<Vec<SocketAddr>, ServerStartError> {
    let Some(address) = address else { return Ok(Vec::new()) };
    let (Resolved::All(addresses) | Resolved::First(addresses)) =
        address.resolve().await.map_err(failed(flag, address))?;
    Ok(addresses)
}

/// Binds the address of a flag, if the flag is set.
async fn bind(
    flag: &'static str,
    address: Option<&ListenAddress>,
) -> Result<Vec<TcpListener>, ServerStartError> {
    match address {
        Some(address) => listen::bind(address).await.map_err(failed(flag, address)),
        None => Ok(Vec::new()),
    }
}

fn failed(
    flag: &'static str,
    address: impl ToString,
) -> impl FnOnce(io::Error) -> ServerStartError {
    let address = address.to_string();
    move |source| ServerStartError::Listen { flag, address, source }
}

/// The sockets that a service manager has opened for this process, as systemd does for a socket
/// unit.
fn inherited() -> io::Result<Vec<ListenSocket>> {
    let mut given = ListenFd::from_env();
    let mut sources = Vec::new();
    for index in 0..given.len() {
        if let Ok(Some(listener)) = given.take_tcp_listener(index) {
            listener.set_nonblocking(true)?;
            sources.push(ListenSocket::Tcp(TcpListener::from_std(listener)?));
        } else if let Some(listener) = given.take_unix_listener(index)? {
            listener.set_nonblocking(true)?;
            sources.push(ListenSocket::Unix(UnixListener::from_std(listener)?));
        }
    }
    Ok(sources)
}

/// The mode of a Unix socket: every user may connect, as to a loopback address, because proxies run
/// as their own user. The permissions of its directory can restrict access.
const SOCKET_MODE: u32 = 0o666;

/// Binds a Unix socket. Replaces the stale socket file of a process that has ended.
fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    let is_socket = path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        std::fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    // The umask may be stricter, for files with secrets.
    std::fs::set_permissions(path, Permissions::from_mode(SOCKET_MODE))?;
    Ok(listener)
}
