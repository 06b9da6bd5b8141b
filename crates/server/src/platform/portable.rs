//! The forms for any Unix system. Those for Linux document what each function is for.

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};

use socket2::SockRef;
use streamkeeper_http::server::Stranger;
use streamkeeper_storage::FilePart;
use tokio::net::{TcpStream, UnixStream};

use super::{Queues, SMALL_BUFFER_BYTES};

/// Available memory, which is unknown.
pub fn available_memory() -> Option<u64> {
    None
}

pub(crate) fn boot_id() -> Option<String> {
    None
}

pub(crate) fn since_boot() -> Option<std::time::Duration> {
    None
}

pub(crate) fn resident_memory() -> Option<u64> {
    None
}

pub(crate) fn used_memory(_limit: u64) -> u64 {
    0
}

/// A socket about which the system reports nothing.
#[derive(Debug)]
pub(crate) struct SocketId;

impl SocketId {
    pub(crate) fn of(_: &TcpStream) -> Option<Self> {
        Some(Self)
    }

    pub(crate) fn queues(&self) -> Option<Queues> {
        None
    }
}

/// The users of clients, which are unknown.
#[derive(Debug)]
pub(crate) struct Users;

impl Users {
    pub(crate) fn new() -> Self {
        Self
    }

    pub(crate) fn stranger_of_tcp(&self, _: &TcpStream) -> Option<Stranger> {
        None
    }

    pub(crate) fn stranger_of_unix(&self, _: &UnixStream) -> Option<Stranger> {
        None
    }
}

pub(crate) fn has_queues(_listener: SocketAddr) -> bool {
    false
}

/// No warning, because the operator can do nothing about it.
pub(crate) fn report_missing_queues() {
    tracing::info!(
        "the system does not report the progress of clients, so very slow readers may be disconnected; \
         nor does it report the memory in use, so --memory only sizes limits and caches"
    );
}

/// Fixes the size of the send buffer, which would grow to megabytes. This also limits the data in
/// flight, and with it the speed of distant readers.
pub(crate) fn limit_unsent(stream: &TcpStream, _max_bytes: Option<u32>, _has_queues: bool) {
    // macOS refuses options once the client has reset the connection.
    _ = SockRef::from(stream).set_send_buffer_size(SMALL_BUFFER_BYTES as usize);
}

pub(crate) fn unpace_loopback(_: &TcpStream, _peer: IpAddr) {}

pub(crate) fn set_cork(_: &TcpStream, _is_corked: bool) {}

pub(crate) fn send_more(stream: &TcpStream, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
    stream.try_write_vectored(pieces)
}

pub(crate) fn send_file(_: &TcpStream, _: &FilePart) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn is_cached(_: &[FilePart]) -> bool {
    false
}
