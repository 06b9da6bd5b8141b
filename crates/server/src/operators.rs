//! The operation of a running server: reloads, shutdown, and the listener of `--admin-listen`,
//! which serves the observer, the API, metrics and health.

mod admin;
mod api;
mod observed;
mod pages;
pub(crate) mod reload;
mod revocation;
pub mod shutdown;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use http::{StatusCode, Uri};
use streamkeeper_http::server::refuse_proxied;
use streamkeeper_http::{HttpConfig, Problem};
use streamkeeper_observer::ObserverPages;
use tokio::net::TcpListener;

use self::admin::Names;
use self::api::{AdminApi, Backups};
use self::reload::Reloader;
use self::revocation::Revoker;
use crate::access::auth::Gatekeeper;
use crate::config::ServerConfig;
use crate::connection::{ConnectionLimits, Listeners};
use crate::telemetry::health::Health;
use crate::telemetry::traffic::Traffic;

pub(crate) use self::admin::{OperatorGate, serve_beside};
pub(crate) use self::api::method_not_allowed;
pub(crate) use self::pages::StreamGate;

/// The base path of the observer.
const OBSERVER: &str = "/observer";

/// The response for unknown paths on the listener for clients. It directs visitors who look for the
/// observer to the other listener.
pub(crate) async fn not_found_for_clients(uri: Uri) -> Response {
    let below = uri.path().strip_prefix(OBSERVER);
    if !below.is_some_and(|below| below.is_empty() || below.starts_with('/')) {
        return streamkeeper_http::server::not_found().await;
    }
    let detail = "the observer is not on this port, but on that of --admin-listen: start the server \
                  with --admin-listen 127.0.0.1:4438, and open /observer/ there";
    Problem::custom(StatusCode::NOT_FOUND, "not_found", detail).into_response()
}

/// Closes routes to other users, and to the clients of a proxy. The refusal names `grant` as the way
/// to allow them. The gate of a page cannot do this, because the page would replace that explanation.
pub(crate) fn without_proxies(routes: Router, grant: &'static str) -> Router {
    routes.layer(middleware::from_fn(move |request: Request, next: Next| async move {
        let (parts, body) = request.into_parts();
        match refuse_proxied(&parts, grant) {
            Ok(()) => next.run(Request::from_parts(parts, body)).await,
            Err(problem) => problem.into_response(),
        }
    }))
}

/// The routes for operators, and their listener.
pub(crate) struct Operators {
    pub(crate) gate: OperatorGate,
    pub(crate) observer: ObserverPages,
    /// Routes of the program around the server.
    pub(crate) added_routes: Router,
    health: Health,
    names: Names,
    revoker: Revoker,
    /// The data directory, if the streams are stored on disk.
    data_dir: Option<PathBuf>,
    /// Whether operators may make changes.
    acts: bool,
    refuses_proxies: bool,
}

impl Operators {
    pub(crate) fn new(
        config: &ServerConfig,
        gatekeeper: &Gatekeeper,
        http: &HttpConfig,
        health: &Health,
        traffic: &Arc<Traffic>,
        addresses: &[SocketAddr],
    ) -> Self {
        let revoker = Revoker {
            file: config.auth.keys.clone(),
            gatekeeper: gatekeeper.clone(),
            keeper: health.backend.keeper.clone(),
            shared: health.backend.shared.clone(),
        };
        if let Some(node) = &health.backend.node {
            api::accept_commands(node, revoker.clone());
        }
        // A gatekeeper that only limits rates knows no credentials.
        let gatekeeper = config.auth.has_credentials().then(|| gatekeeper.clone());
        let gate = OperatorGate::new(gatekeeper, config.reads.sse_lifetime);
        Self {
            observer: observed::observer(config, gate.clone(), health.clone(), traffic, addresses),
            gate,
            added_routes: Router::new(),
            health: health.clone(),
            names: Names {
                allowed: http.allowed_hosts.clone().unwrap_or_default(),
                public_url: http.public_url.clone(),
            },
            revoker,
            data_dir: config.storage.directory().map(Into::into),
            acts: config.connections.admin_actions,
            refuses_proxies: !config.auth.decides_operators(),
        }
    }

    /// Reads the revocations of the cluster, so that the first request can use a key.
    pub(crate) async fn catch_up(&self) {
        // If this fails, `serve` repeats it, and logs the reason.
        _ = self.revoker.synchronize().await;
    }

    /// Serves until `ended` resolves. Health and metrics stay available during the whole shutdown.
    pub(crate) async fn serve(
        self,
        listeners: Vec<TcpListener>,
        reloader: Reloader,
        limits: ConnectionLimits,
        ended: impl Future<Output = ()>,
    ) {
        let Self { gate, observer, added_routes, health, names, revoker, data_dir, acts, .. } =
            self;
        let keeper = health.backend.keeper.clone();
        let node = health.backend.node.clone();
        let backups = data_dir.map(Backups::new);
        let protections = health.backend.protections.clone();
        let api = AdminApi {
            keeper,
            node: node.clone(),
            reloader,
            protections,
            revoker: revoker.clone(),
            backups,
            acts,
        };
        let guarded = gate.guard(added_routes.merge(gate.bound_feeds(api.router())));
        let record_backlogs = observer.clone().record_backlogs();
        let has_listener = !listeners.is_empty();
        // Operators do not connect through the proxy of the clients, so they send no PROXY header.
        let listeners =
            Listeners::from(listeners).marking_strangers(has_listener && self.refuses_proxies);
        // The observer asks the gate itself, because it has a page for signing in.
        let mut private = guarded.merge(observer.router(OBSERVER));
        if self.refuses_proxies {
            private = without_proxies(private, "admin:*");
        }
        let routes = health.routes().merge(private);
        let routes =
            routes.method_not_allowed_fallback(method_not_allowed).fallback(api::nothing_here);
        let ended = ended.shared();
        let announce = async {
            match &node {
                Some(node) => revoker.keep_announced(&**node).await,
                None => std::future::pending().await,
            }
        };
        let upkeep = async {
            tokio::select! {
                () = announce => {}
                () = record_backlogs, if has_listener => {}
                () = revoker.keep_synchronized(), if revoker.shared.is_some() => {}
                () = ended.clone() => {}
            }
        };
        tokio::join!(admin::serve(listeners, routes, names, limits, ended.clone()), upkeep);
    }
}
