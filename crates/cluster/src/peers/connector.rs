//! Opens connections to other nodes, as long as the process has file descriptors to spare.

use std::os::fd::AsRawFd;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpSocket, TcpStream};
use tower::{BoxError, Service, ServiceExt};

/// A node of the same network accepts a connection immediately or not at all.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The limits of a node's connections to other nodes.
#[derive(Debug, Clone, Copy)]
pub struct PeerLimits {
    /// No request is forwarded on a new connection while this many file descriptors are open.
    pub max_descriptors: usize,
    /// Time after which an idle connection is dropped. It must be shorter than the time for which
    /// the other node keeps it, so that no request is sent on a connection that is being closed.
    pub idle_timeout: Duration,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self { max_descriptors: usize::MAX, idle_timeout: Duration::from_secs(30) }
    }
}

/// [`PeerLimits::max_descriptors`] is reached.
#[derive(Debug, thiserror::Error)]
#[error("this node has too few file descriptors")]
pub(crate) struct NoDescriptor;

/// A TCP connector that fails with [`NoDescriptor`] at its limit.
#[derive(Clone)]
pub(crate) struct PeerConnector {
    tcp: HttpConnector,
    max_descriptors: usize,
}

impl PeerConnector {
    pub(crate) fn new(max_descriptors: usize) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.enforce_http(false);
        Self { tcp, max_descriptors }
    }

    async fn connect(self, uri: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
        // Without this check, a burst would use up all descriptors while it connects.
        if let Ok(sample) = TcpSocket::new_v4() {
            self.check(&sample)?;
        }
        let connection = self.tcp.clone().oneshot(uri).await?;
        // Others may have connected while the host name was resolved.
        self.check(connection.inner())?;
        Ok(connection)
    }

    /// A new socket receives the lowest free descriptor, so all lower ones are open.
    fn check(&self, socket: &impl AsRawFd) -> Result<(), NoDescriptor> {
        let open = usize::try_from(socket.as_raw_fd()).unwrap_or_default();
        if open < self.max_descriptors { Ok(()) } else { Err(NoDescriptor) }
    }
}

impl Service<Uri> for PeerConnector {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}
