//! A listener that can stop accepting while axum keeps serving its connections.

use std::io;
use std::net::SocketAddr;

use axum::serve::Listener;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

/// A TCP listener that closes its socket at a signal.
pub(super) struct StoppableListener {
    /// `None` after the signal.
    socket: Option<TcpListener>,
    stopped: oneshot::Receiver<()>,
}

impl StoppableListener {
    pub(super) fn new(socket: TcpListener, stopped: oneshot::Receiver<()>) -> Self {
        Self { socket: Some(socket), stopped }
    }
}

impl Listener for StoppableListener {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        if let Some(socket) = &mut self.socket {
            tokio::select! {
                biased;
                _ = &mut self.stopped => {}
                (stream, peer) = Listener::accept(socket) => {
                    // Send small live data immediately instead of waiting for more.
                    if let Err(error) = stream.set_nodelay(true) {
                        tracing::debug!(%error, "cannot set TCP_NODELAY");
                    }
                    return (stream, peer);
                }
            }
        }
        self.socket = None;
        std::future::pending().await
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.as_ref().ok_or(io::ErrorKind::NotConnected)?.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connections_send_small_writes_at_once() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (_stop, stopped) = oneshot::channel();
        let mut listener = StoppableListener::new(socket, stopped);
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        assert!(listener.accept().await.0.nodelay().unwrap());
    }
}
