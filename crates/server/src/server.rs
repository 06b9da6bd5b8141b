//! The server: opens all parts, runs them, and stops them in order.

mod announce;
mod background;
pub mod listen;
mod listeners;
mod redirect;
mod routes;
mod run;
mod sockets;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use futures::FutureExt;
use streamkeeper::Streamkeeper;
use tokio::sync::oneshot;

use self::background::Background;
use self::listeners::ClientListeners;
use self::routes::ClientRoutes;
use self::sockets::Sockets;
use crate::access::auth::Gatekeeper;
use crate::access::tls::ServerTls;
use crate::backend::archive::Archive;
use crate::backend::{Backend, storage, webhooks};
use crate::config::derived::{http_options, longest_live, system_builder};
use crate::config::{ServerConfig, Settings, memory, retention_rule};
use crate::connection::ConnectionLimits;
use crate::error::{RunError, ServerStartError};
use crate::operators::Operators;
use crate::operators::reload::{Certificates, Reload, Reloader, RunningParts};
use crate::operators::shutdown::Shutdown;
use crate::retention::clock::ClockStart;
use crate::retention::protection::{Protections, RuleGuard, RuleOrigin};
use crate::telemetry::health::Health;
use crate::telemetry::traffic::Traffic;

pub use self::run::run;

/// A server that listens and is ready to run.
pub struct Server {
    /// The streams, and whether the server is ready for requests.
    health: Health,
    listeners: ClientListeners,
    routes: ClientRoutes,
    operators: Operators,
    background: Background,
    shutdown: Shutdown,
    addresses: Vec<SocketAddr>,
}

impl fmt::Debug for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Server").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

impl Server {
    /// Opens the storage, starts the streams, and listens. Connections are accepted from now on and
    /// served by [`Server::run`]. Must be called in a tokio runtime.
    ///
    /// # Errors
    ///
    /// The configuration is contradictory, or something that it names cannot be opened.
    pub async fn start(config: &ServerConfig) -> Result<Self, ServerStartError> {
        Self::open(config, &RuleOrigin::default()).await
    }

    /// Checks that a setting says who may use the server, if other machines could reach it.
    /// [`start`](Self::start) does the same.
    ///
    /// # Errors
    ///
    /// No setting says so, or a host name cannot be resolved.
    pub async fn check_exposure(config: &ServerConfig) -> Result<(), ServerStartError> {
        Sockets::default().check_exposure(config).await
    }

    async fn open(config: &ServerConfig, origin: &RuleOrigin) -> Result<Self, ServerStartError> {
        config.check()?;
        let mut sockets = Sockets::inherit()?;
        sockets.check_exposure(config).await?;
        let config = &memory::fitted(config).with_capped_durations();
        // Before the storage opens files, because it raises the limit of open files.
        let limits = ConnectionLimits::of(config, longest_live(config));
        let gatekeeper = Gatekeeper::open(config)?;
        let tls = ServerTls::open(config)?;

        // A start that cannot listen must not fence the server that has the archive. Without
        // one, clients are refused until the storage is open, so that they try another server.
        let listens_early = config.archive.archive.is_some();
        if listens_early {
            sockets.bind(config).await?;
        }

        let mut opened = storage::open(config).await?;
        let (webhooks, shared_keys) = webhooks::open(config, opened.shared.clone()).await?;
        let rules = retention_rule::all(&config.operation.retention_rule).collect();
        let memos = opened.memos(&config.storage);
        // Before any stream writes: another server may have the archive.
        let archive = match opened.archived.take() {
            Some(log) => Some(Arc::new(Archive::start(config, log).await?)),
            None => None,
        };
        let guard = RuleGuard::open(memos, &rules, origin).await;
        let streams = system_builder(config, &guard.in_effect());
        let clock = config.storage.directory().and_then(ClockStart::of).unwrap_or_default();
        let streams = opened.configure(streams, clock);
        let keeper = streams.webhooks(webhooks).start().await;
        let keeper =
            keeper.map_err(|error| ServerStartError::System { reason: error.to_string() })?;
        gatekeeper.count_in(&opened.storage, &keeper);

        let joined = async {
            if !listens_early {
                sockets.bind(config).await?;
            }
            let node = match &opened.shared {
                Some(shared) => shared.join(config, &keeper, &sockets.addresses()).await?,
                None => None,
            };
            Ok::<_, ServerStartError>((sockets, node))
        };
        let joined = joined.await;
        if joined.is_err() {
            // The caller may try again at once, with the same directory.
            keeper.shutdown(config.operation.shutdown_timeout).await;
            opened.storage.close().await;
        }
        let (sockets, node) = joined?;
        let addresses = sockets.addresses();
        node.iter().for_each(|node| node.announce_quotas(&config.limits.quota));
        let protections = Arc::new(Protections::new(guard, keeper.clone()));
        let backend = Backend {
            keeper,
            storage: opened.storage,
            shared: opened.shared,
            protections,
            archive,
            node,
        };
        let mut background = Background::new(config, clock, shared_keys);
        background.remember_start(&backend).await;
        let data_dir = config.storage.directory().map(Into::into);
        let health = Health {
            backend,
            gatekeeper: gatekeeper.clone(),
            readiness: Arc::default(),
            data_dir,
            hides_names: false,
        };

        let http = http_options(config, sockets.is_public());
        let traffic = Arc::<Traffic>::default();
        let server = Self {
            operators: Operators::new(config, &gatekeeper, &http, &health, &traffic, &addresses),
            routes: ClientRoutes::new(config, http, gatekeeper, &health.backend),
            listeners: ClientListeners::new(config, sockets, tls, limits, traffic),
            background,
            shutdown: Shutdown::new(config),
            health,
            addresses,
        };
        server.operators.catch_up().await;
        server.log_start(config);
        Ok(server)
    }

    /// The addresses that it listens on: several if the host of `--listen` has several.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The addresses that operators reach it by; none without `--admin-listen`.
    pub fn admin_addresses(&self) -> Vec<SocketAddr> {
        self.listeners.sockets.operator_addresses()
    }

    /// The addresses where clients without TLS are sent to it; none without `--redirect-listen`.
    pub fn redirect_addresses(&self) -> Vec<SocketAddr> {
        self.listeners.sockets.redirect_addresses()
    }

    /// Sets the configuration as texts, and a source to reload it from, which may block. A reload
    /// applies `--log-level`, rates, quotas, restart policies, retention rules, and limits of
    /// connections and live readers.
    #[must_use]
    pub fn with_settings(
        mut self,
        settings: Settings,
        source: impl Fn() -> Result<Settings, String> + Send + Sync + 'static,
    ) -> Self {
        self.background.settings = Some((settings, Box::new(source)));
        self
    }

    /// A handle that makes it read its files again, as SIGHUP does.
    pub fn reload(&self) -> Reload {
        self.background.reload.clone()
    }

    /// The streams behind it.
    pub fn keeper(&self) -> &Streamkeeper {
        &self.health.backend.keeper
    }

    /// Adds routes, which take precedence over the server's pages (`/`, `/assets`). `/healthz`,
    /// `/readyz` and the paths of `--base-path` are reserved. A fallback is ignored.
    #[must_use]
    pub fn with_routes(mut self, routes: Router) -> Self {
        self.routes.added = self.routes.added.merge(routes);
        self
    }

    /// Adds routes to `--admin-listen`, beside `/healthz` and `/readyz`. If credentials are
    /// configured, they require the permission `admin`.
    #[must_use]
    pub fn with_admin_routes(mut self, routes: Router) -> Self {
        self.operators.added_routes = self.operators.added_routes.merge(routes);
        self
    }

    /// Serves until `stop` resolves, then shuts down within `--shutdown-timeout`: `/readyz` is 503
    /// for `--drain-delay`, no connection is accepted any more, live reads end, requests are
    /// finished, idle connections are closed after `--shutdown-grace`, streams are stopped. The
    /// data directory is free when it returns.
    ///
    /// # Errors
    ///
    /// The supervision tree ended by itself, or the archive lacks data after the shutdown.
    pub async fn run(self, stop: impl Future<Output = ()>) -> Result<(), RunError> {
        let (stopping, stopped) = oneshot::channel();
        let mut serving = Box::pin(self.serve(stopped));
        tokio::select! {
            ended = &mut serving => return ended,
            () = stop => drop(stopping),
        }
        serving.await
    }

    /// Serves until the sender of `stopped` is dropped.
    async fn serve(self, stopped: oneshot::Receiver<()>) -> Result<(), RunError> {
        let Self { health, mut listeners, routes, operators, mut background, shutdown, .. } = self;
        let Backend { keeper, node, .. } = &health.backend;
        let streams = routes.streams(keeper);
        let tls = listeners.tls.clone();
        let limits = listeners.limits.clone();
        let reloader = Reloader::new(
            RunningParts {
                connections: listeners.caps.clone(),
                streams: streams.clone(),
                health: health.clone(),
            },
            routes.gatekeeper.clone(),
            Certificates { server: tls.clone(), node: node.clone() },
            background.settings.take(),
        );
        let observer = operators.observer.clone();
        let each_second = background.each_second(health.clone(), observer, streams.clone());
        let needs_peers = routes.needs_peers(&health.backend);

        // Operators and redirects are served until the shutdown is complete.
        let (end, ended) = oneshot::channel::<()>();
        let ended = ended.map(drop).shared();
        let redirects = listeners.redirect(routes.http.public_url.clone(), ended.clone());
        let sockets = std::mem::take(&mut listeners.sockets.operators);
        let operators = operators.serve(sockets, reloader.clone(), limits, ended);

        let mut tree_ended = None;
        let drained = async {
            tokio::select! {
                _ = stopped => shutdown.drain(&health).await,
                reason = keeper.stopped() => tree_ended = Some(reason),
            }
        };
        // Requests during the drain still need the background tasks, such as the count of quotas.
        let stop = async {
            tokio::select! {
                () = drained => {}
                () = background.run(reloader, tls, &health.backend) => unreachable!("background tasks do not end"),
            }
        };
        let clients = async {
            let app = routes.app(&streams, health.clone());
            let connections =
                listeners.serve(app, streams, node.clone(), needs_peers, each_second, stop).await;
            let finished = shutdown.finish(connections, &health).await;
            drop(end);
            finished
        };
        let (finished, ..) = tokio::join!(clients, operators, redirects);
        match tree_ended {
            None => finished,
            Some(reason) => Err(RunError::TreeEnded { reason: reason.to_string() }),
        }
    }
}
