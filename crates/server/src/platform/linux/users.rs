//! Asks Linux which user owns the other end of a connection.

use rustix::process::geteuid;
use streamkeeper_http::server::Stranger;
use tokio::net::{TcpStream, UnixStream};

use super::diagnostics::Diagnostics;

/// Finds the clients that may be neither this process's user nor root.
#[derive(Debug)]
pub(crate) struct Users {
    own: u32,
    /// Remains open, so that a lack of descriptors does not make every client unknown.
    diagnostics: Option<Diagnostics>,
}

impl Users {
    pub(crate) fn new() -> Self {
        Self { own: geteuid().as_raw(), diagnostics: Diagnostics::open() }
    }

    /// `None` also if the kernel does not know the client's socket, as for a Windows program that
    /// reaches a server in WSL.
    pub(crate) fn stranger_of_tcp(&self, stream: &TcpStream) -> Option<Stranger> {
        let diagnostics = self.diagnostics.as_ref()?;
        let addresses = stream.peer_addr().ok().zip(stream.local_addr().ok());
        match addresses.and_then(|(client, server)| diagnostics.connection(client, server)) {
            // A closed socket has no file, and the kernel reports root as its user.
            Some(client) if client.inode == 0 => Some(Stranger::Closed),
            Some(client) => self.stranger(client.uid),
            // A reset removes the client's socket, but its request can still be read.
            None => stream.peer_addr().is_err().then_some(Stranger::Closed),
        }
    }

    /// The kernel has recorded the user when the client connected.
    pub(crate) fn stranger_of_unix(&self, stream: &UnixStream) -> Option<Stranger> {
        self.stranger(stream.peer_cred().ok()?.uid())
    }

    fn stranger(&self, user: u32) -> Option<Stranger> {
        (user != self.own && user != 0).then_some(Stranger::User(user))
    }
}
