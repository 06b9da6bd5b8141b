//! Ports for programs that cannot listen at port 0.

use std::env;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;

use tokio::net::TcpSocket;

/// Below the ephemeral ports, so that the system assigns none of them to another socket.
const PORTS: Range<u16> = 10_000..30_000;

/// Reserves a free port until this process ends. No other test gets it, in any process.
///
/// # Panics
///
/// No port is free, or the temporary directory is not writable.
pub fn port() -> u16 {
    let dir = lock_dir();
    let reserve = |port: u16| {
        let lock = File::create(dir.join(port.to_string())).ok()?;
        lock.try_lock().ok()?;
        keep_if_free(port, lock)
    };
    PORTS.into_iter().find_map(reserve).expect("a free port").port()
}

/// Reserves the port of an example until this process ends, after other tests have finished with
/// it. If another program listens there, skips the test and returns `None`.
///
/// # Panics
///
/// The temporary directory is not writable.
pub fn fixed_address(port: u16) -> Option<SocketAddr> {
    let lock = File::create(lock_dir().join(port.to_string())).expect("a lock file");
    lock.lock().expect("the port is locked");
    let address = keep_if_free(port, lock);
    if address.is_none() {
        super::skip(&format!("another program uses port {port}"));
    }
    address
}

fn keep_if_free(port: u16, lock: File) -> Option<SocketAddr> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    // It does not listen. A child that another thread forks now would keep a listener until its exec.
    let probe = TcpSocket::new_v4().ok()?;
    probe.set_reuseaddr(true).ok()?;
    probe.bind(address).ok()?;
    // The lock ends with the process.
    std::mem::forget(lock);
    Some(address)
}

fn lock_dir() -> PathBuf {
    let user = rustix::process::getuid().as_raw();
    let dir = env::temp_dir().join(format!("streamkeeper-test-ports-{user}"));
    fs::create_dir_all(&dir).expect("a directory for the locks of ports");
    dir
}

/// A loopback address with a reserved [`port`].
pub fn address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reserved_although_it_is_not_bound() {
        assert_ne!(port(), port());
    }

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let listener = std::net::TcpListener::bind(address()).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(keep_if_free(port, File::open(lock_dir()).unwrap()), None);
    }
}
