//! The address to listen on: `127.0.0.1:4437`, `[::1]:4437`, `localhost:4437`, or `:4437` for every
//! interface.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use tokio::net::TcpSocket;

use super::path::bare;

/// A host and a port to listen on. It is resolved when the server binds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenAddress {
    host: Host,
    port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Host {
    /// Every interface, IPv4 and IPv6.
    Every,
    Address(IpAddr),
    Name(String),
}

/// The error for an invalid listen address, with the accepted forms.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected HOST:PORT, such as 127.0.0.1:4437, [::1]:4437, localhost:4437, or :4437 for every interface"
)]
pub struct InvalidListenAddress;

impl ListenAddress {
    /// Whether binding this address could give a socket with the address `bound`. A host name is
    /// not resolved, and matches each address of a single interface.
    pub(crate) fn matches(&self, bound: SocketAddr) -> bool {
        let is_every = bound.ip().is_unspecified();
        let has_host = match &self.host {
            Host::Every => is_every,
            Host::Address(address) if address.is_unspecified() => is_every,
            Host::Address(address) => *address == bound.ip(),
            Host::Name(_) => !is_every,
        };
        has_host && [0, bound.port()].contains(&self.port)
    }

    /// The addresses to bind. Of several that are alternatives the first that works is enough.
    pub(crate) async fn resolve(&self) -> io::Result<Resolved> {
        let port = self.port;
        match &self.host {
            Host::Address(address) => Ok(Resolved::All(vec![SocketAddr::new(*address, port)])),
            // An IPv6 socket takes IPv4 too; a machine without IPv6 has only the other.
            Host::Every => Ok(Resolved::First(vec![
                SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port),
                SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port),
            ])),
            Host::Name(name) => {
                let found = tokio::net::lookup_host((name.as_str(), port)).await?;
                let mut addresses: Vec<SocketAddr> = found.collect();
                addresses.sort_by_key(SocketAddr::is_ipv6);
                addresses.dedup();
                Ok(Resolved::All(addresses))
            }
        }
    }
}

/// Binds an address without listening on it.
fn bind(address: SocketAddr) -> io::Result<()> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    match socket.bind(address) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(()),
        bound => bound,
    }
}

/// The addresses of a name.
#[derive(Debug)]
pub(crate) enum Resolved {
    /// The first is bound, and the others where the machine has them.
    All(Vec<SocketAddr>),
    /// The first that can be bound is.
    First(Vec<SocketAddr>),
}

impl ListenAddress {
    /// Tries whether this machine has the address and lets this process use it. Nothing listens on
    /// it, and one that is in use is fine: a server may be running there.
    ///
    /// # Errors
    ///
    /// The name is not known, the machine does not have the address, or the port is not allowed.
    pub async fn try_out(&self) -> io::Result<()> {
        match self.resolve().await? {
            Resolved::All(addresses) => addresses.first().copied().map_or(Ok(()), bind),
            Resolved::First(addresses) => {
                let tried = addresses.into_iter().map(bind);
                tried.reduce(io::Result::or).unwrap_or(Ok(()))
            }
        }
    }
}

impl From<SocketAddr> for ListenAddress {
    fn from(address: SocketAddr) -> Self {
        Self { host: Host::Address(address.ip()), port: address.port() }
    }
}

impl FromStr for ListenAddress {
    type Err = InvalidListenAddress;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = bare(text);
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Ok(address.into());
        }
        let (host, port) = text.rsplit_once(':').ok_or(InvalidListenAddress)?;
        // `u16::from_str` takes a sign.
        let port = Some(port).filter(|port| port.bytes().all(|byte| byte.is_ascii_digit()));
        let port = port.and_then(|port| port.parse().ok()).ok_or(InvalidListenAddress)?;
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        match host {
            "" => Ok(Self { host: Host::Every, port }),
            // An invalid text that looks like an address is a typing error, not a host name.
            host if host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') => {
                Err(InvalidListenAddress)
            }
            host if host.bytes().all(is_name) => {
                Ok(Self { host: Host::Name(host.to_owned()), port })
            }
            _ => Err(InvalidListenAddress),
        }
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let port = self.port;
        match &self.host {
            Host::Every => write!(formatter, ":{port}"),
            Host::Address(address) => SocketAddr::new(*address, port).fmt(formatter),
            Host::Name(name) => write!(formatter, "{name}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_names_and_every_interface_are_understood() {
        for text in ["127.0.0.1:4437", "[::1]:80", "localhost:4437", ":4437", "db-1.example:0"] {
            let address = text.parse::<ListenAddress>();
            assert_eq!(address.map(|address| address.to_string()).as_deref(), Ok(text));
        }
        for bad in [
            "",
            ":",
            "4437",
            "127.0.0.1",
            "127.0.0.1:99999",
            "localhost:+1",
            "localhost:x",
            "::1:80",
            "1.2.3:80",
            "[::1]",
            "a b:80",
            "http://localhost:80",
            "localhost:80/",
            "é:80",
            ":-1",
        ] {
            assert_eq!(bad.parse::<ListenAddress>(), Err(InvalidListenAddress), "{bad:?}");
        }
    }

    #[tokio::test]
    async fn localhost_is_this_machine() {
        let address: ListenAddress = "localhost:80".parse().expect("an address");
        let Ok(Resolved::All(found)) = address.resolve().await else { panic!("not resolved") };
        assert!(!found.is_empty() && found.iter().all(|address| address.ip().is_loopback()));
    }
}
