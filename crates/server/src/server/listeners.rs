//! The listeners for clients, and the settings of their connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use streamkeeper_http::StreamService;

use super::redirect;
use super::sockets::Sockets;
use crate::access::tls::ServerTls;
use crate::cluster::ClusterNode;
use crate::config::ServerConfig;
use crate::connection::{
    self, Answer, ConnectionCaps, ConnectionLimits, Connections, Listeners, NodeGate,
};
use crate::operators::serve_beside;
use crate::operators::shutdown::Shutdown;
use crate::telemetry::otlp::Traces;
use crate::telemetry::requests::RequestMetrics;
use crate::telemetry::traffic::Traffic;

/// The sockets for clients, with everything that their connections need.
pub(super) struct ClientListeners {
    pub(super) sockets: Sockets,
    pub(super) tls: Option<ServerTls>,
    pub(super) limits: ConnectionLimits,
    /// The limits that can change while the server runs.
    pub(super) caps: ConnectionCaps,
    /// The exporter of traces, if there is one.
    pub(super) traces: Option<Traces>,
    /// Whether connections start with a header of the PROXY protocol.
    has_proxy: bool,
    /// Whether no flag says who may use the streams.
    refuses_proxies: bool,
    logs_access: bool,
    grace: Duration,
    traffic: Arc<Traffic>,
}

impl ClientListeners {
    pub(super) fn new(
        config: &ServerConfig,
        sockets: Sockets,
        tls: Option<ServerTls>,
        limits: ConnectionLimits,
        traffic: Arc<Traffic>,
    ) -> Self {
        Self {
            sockets,
            tls,
            caps: ConnectionCaps::new(&limits),
            limits,
            traces: None,
            has_proxy: config.connections.proxy_protocol,
            refuses_proxies: !config.auth.is_on(),
            logs_access: config.logging.access_log,
            grace: Shutdown::new(config).grace,
            traffic,
        }
    }

    /// Redirects clients without TLS until `ended` resolves.
    pub(super) fn redirect<F: Future<Output = ()>>(
        &mut self,
        public_url: Option<String>,
        ended: F,
    ) -> impl Future<Output = ()> + use<F> {
        let port = self.sockets.addresses().first().map_or(443, SocketAddr::port);
        let sockets = std::mem::take(&mut self.sockets.redirects);
        let routes = redirect::router(port, public_url);
        let listeners = Listeners::from(sockets).behind_proxy(self.has_proxy);
        serve_beside(listeners, routes, self.limits.clone(), ended)
    }

    /// Accepts connections until `stop` resolves. Returns those that are still open. Requests have
    /// the client's address while `needs_peers` is set.
    pub(super) async fn serve(
        self,
        service: impl Answer,
        streams: StreamService,
        node: Option<Arc<dyn ClusterNode>>,
        needs_peers: Arc<AtomicBool>,
        each_second: impl FnMut(),
        stop: impl Future<Output = ()>,
    ) -> Connections {
        let mut listeners = Listeners::new(self.sockets.clients, self.tls)
            .telling_peers_while(needs_peers)
            .logging_access(self.logs_access)
            .traced_by(self.traces)
            .counted_by(RequestMetrics::new(self.traffic))
            .behind_proxy(self.has_proxy)
            .marking_strangers(self.refuses_proxies)
            .capped_by(self.caps);
        listeners.streams = Some(Arc::new(streams));
        listeners.gate = node.map(NodeGate::new);
        listeners.grace = self.grace;
        connection::serve(listeners, service, self.limits, each_second, stop).await
    }
}
