//! Shutdown: its signals, and its stages.

use std::io;
use std::time::Duration;

use rustix::process::Signal as ProcessSignal;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout_at};

use crate::backend::Backend;
use crate::config::ServerConfig;
use crate::connection::Connections;
use crate::error::RunError;
use crate::telemetry::health::Health;

/// The exit code after a second signal.
pub(crate) const INTERRUPTED: i32 = 130;

/// Time limit for notifying the other nodes of the shutdown.
const NODE_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The signals that a server handles.
///
/// SIGTERM and Ctrl-C stop it. SIGHUP makes it reload its files. A closed terminal also sends
/// SIGHUP, which is harmless.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    ///
    /// The runtime cannot register them.
    pub fn install() -> io::Result<Self> {
        // Without a handler, SIGXFSZ ends the process when a file reaches the size limit
        // (`ulimit -f`). With one, the write fails as on a full disk.
        drop(signal(SignalKind::from_raw(ProcessSignal::XFSZ.as_raw()))?);
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Returns at the next signal to stop. Calls `reload` at each SIGHUP. Cancel safe.
    pub async fn stopped(&mut self, mut reload: impl FnMut()) {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return,
                _ = self.interrupt.recv() => return,
                _ = self.hangup.recv() => {
                    tracing::info!("SIGHUP: reloading keys, certificates and configuration");
                    reload();
                }
            }
        }
    }
}

/// The shutdown of a server, with its time limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shutdown {
    /// Time between the stop signal and the first stage.
    drain_delay: Duration,
    /// Time for which idle connections remain open.
    pub(crate) grace: Duration,
    /// Time limit for all stages together.
    timeout: Duration,
}

impl Shutdown {
    pub(crate) fn new(config: &ServerConfig) -> Self {
        let timeout = config.operation.shutdown_timeout;
        Self {
            drain_delay: config.operation.drain_delay,
            // Connections have half of the timeout, and their last requests need time, too.
            grace: config.operation.shutdown_grace.min(timeout / 4),
            timeout,
        }
    }

    /// Sends clients to other servers: `/readyz` answers 503, and a node hands its shards over.
    /// Requests are still served, and their responses ask clients to connect again.
    pub(crate) async fn drain(self, health: &Health) {
        let Self { drain_delay, timeout, .. } = self;
        health.readiness.begin_drain();
        if !drain_delay.is_zero() {
            tracing::info!(delay = ?drain_delay, "draining: /readyz is 503 now");
            tokio::time::sleep(drain_delay).await;
        }
        if let Some(node) = &health.backend.node {
            node.leave(timeout / 2).await;
        }
    }

    /// Ends live reads, lets requests finish, and stops the streams. Aborts everything that is left
    /// at the deadline. Fails if the archive lacks data then.
    pub(crate) async fn finish(
        self,
        connections: Connections,
        health: &Health,
    ) -> Result<(), RunError> {
        let Self { grace, timeout, .. } = self;
        let Backend { keeper, storage, protections, node, archive, .. } = &health.backend;
        tracing::info!(?timeout, "shutting down");
        let deadline = Instant::now() + timeout;
        health.readiness.begin_shutdown();
        keeper.begin_drain();
        // Connections get half of the time, so that streams can always drain.
        let cut = connections.shutdown_with_grace(grace, deadline - timeout / 2).await;
        if cut > 0 {
            tracing::warn!(connections = cut, "closed connections that did not finish in time");
        }
        let left = deadline.saturating_duration_since(Instant::now());
        match timeout_at(deadline, keeper.shutdown(left)).await {
            Ok(report) if report.is_clean() => tracing::info!("stopped"),
            Ok(report) => tracing::warn!(?report, "stopped, but not cleanly"),
            Err(_) => tracing::warn!(?timeout, "streams did not stop in time"),
        }
        _ = timeout_at(deadline, protections.finish()).await;
        if let Some(node) = node {
            node.stop(NODE_STOP_TIMEOUT).await;
        }
        let archived = match archive {
            Some(archive) => archive.finish(deadline).await,
            None => Ok(()),
        };
        // The streams leave it open, because the server shares it.
        storage.close().await;
        archived
    }
}
