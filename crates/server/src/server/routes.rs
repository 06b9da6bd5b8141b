//! The routes for clients: the streams, and everything beside them.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use axum::{Router, middleware};
use serde::Deserialize;
use streamkeeper::Streamkeeper;
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_observer::Pages;

use crate::access::auth::Gatekeeper;
use crate::backend::Backend;
use crate::cluster::{ClusterNode, page_of_owner};
use crate::config::ServerConfig;
use crate::config::memory::MemoryGuard;
use crate::config::routes::DEFAULT_BASE_PATHS;
use crate::connection::app::{App, BasePath, SharedRoutes};
use crate::operators::{StreamGate, method_not_allowed, not_found_for_clients, without_proxies};
use crate::retention::queries::RuleQuestion;
use crate::telemetry::health::{self, Health};

/// The base path that the scripts of the pages use.
const PAGE_STREAMS: &str = DEFAULT_BASE_PATHS[0];

/// The base path of the pages of streams.
const PAGES: &str = DEFAULT_BASE_PATHS[1];

/// The routes that streams at `/` do not hide.
const HEALTH: &[&str] = &["/healthz", "/readyz"];

/// The configuration of the routes.
pub(super) struct ClientRoutes {
    pub(super) http: HttpConfig,
    pub(super) gatekeeper: Gatekeeper,
    /// Routes of the program around the server.
    pub(super) added: Router,
    /// The paths below which streams live, longest first.
    base_paths: Vec<String>,
    is_confined: bool,
    has_pages: bool,
    has_credentials: bool,
    memory: MemoryGuard,
}

impl ClientRoutes {
    pub(super) fn new(
        config: &ServerConfig,
        http: HttpConfig,
        gatekeeper: Gatekeeper,
        backend: &Backend,
    ) -> Self {
        let mut base_paths = config.routes.base_path.clone();
        base_paths.sort_by_key(|path| Reverse(path.len()));
        base_paths.dedup();
        let has = |wanted: &str| base_paths.iter().any(|path| path == wanted);
        if let Some(node) = &backend.node {
            cooperate(node, &gatekeeper, &backend.keeper);
        }
        let has_pages = !config.web.no_pages && has(PAGE_STREAMS) && !has("");
        let added = Router::new();
        let memory = MemoryGuard::of(config);
        let has_credentials = config.auth.has_credentials();
        let is_confined = config.routes.confined;
        Self {
            http,
            gatekeeper,
            added,
            base_paths,
            is_confined,
            has_pages,
            has_credentials,
            memory,
        }
    }

    /// Creates the service for the streams, without a base path.
    pub(super) fn streams(&self, keeper: &Streamkeeper) -> StreamService {
        let http = self.http.clone().base_paths(self.base_paths.clone());
        let streams = streamkeeper_http::server::service(keeper.clone(), http, self.is_confined);
        if self.gatekeeper.is_needed() {
            streams.authorizer(self.gatekeeper.clone())
        } else {
            streams
        }
    }

    /// Whether requests need the address of their client. It can change while the server runs.
    pub(super) fn needs_peers(&self, backend: &Backend) -> Arc<AtomicBool> {
        // Other nodes apply limits to it.
        if backend.node.is_some() && self.gatekeeper.is_needed() {
            return Arc::new(AtomicBool::new(true));
        }
        self.gatekeeper.counts_peers()
    }

    /// Creates the service for all routes.
    pub(super) fn app(self, streams: &StreamService, health: Health) -> App {
        let Backend { keeper, node, .. } = health.backend.clone();
        let readiness = health.readiness.clone();
        let health = Health { hides_names: self.has_credentials, ..health };
        // Streams and pages check the host themselves.
        let health = health.routes().method_not_allowed_fallback(method_not_allowed);
        let base_paths = self.base_paths.iter().map(|path| BasePath {
            streams: streams.clone().at(path),
            memory: self.memory,
            shared_with: match path.as_str() {
                "" => Some(SharedRoutes::Paths(HEALTH)),
                PAGES if self.has_pages => Some(SharedRoutes::Pages),
                _ => None,
            },
        });
        let base_paths = base_paths.collect();
        let routes = health.layer(middleware::from_fn(health::one_host)).merge(self.added);
        // Routes of the program take precedence over the pages.
        let routes = if self.has_pages {
            // A node could list only its own streams.
            let mut http = self.http;
            http.listing &= node.is_none();
            let gate = StreamGate::new(streams.clone(), self.gatekeeper, &http);
            let mut pages = Pages::new(keeper, gate).router();
            if http.refuses_proxies {
                pages = without_proxies(pages, "*:*");
            }
            if let Some(node) = node.clone() {
                let state = (node, streams.clone());
                pages = pages.layer(middleware::from_fn_with_state(state, page_of_owner));
            }
            routes.fallback_service(pages.fallback(not_found_for_clients))
        } else {
            routes.fallback(not_found_for_clients)
        };
        App::new(base_paths, node, routes, readiness)
    }
}

/// Makes the quotas hold for all nodes together, and answers the other nodes' questions about
/// quotas and retention rules.
fn cooperate(node: &Arc<dyn ClusterNode>, gatekeeper: &Gatekeeper, keeper: &Streamkeeper) {
    gatekeeper.quotas().get().share(node);
    // Weak, because the quotas refer to the node.
    let quotas = Arc::downgrade(gatekeeper.quotas());
    let keeper = keeper.clone();
    node.answer_usage(Box::new(move |question| {
        let quotas = quotas.upgrade().map(|quotas| quotas.get());
        let keeper = keeper.clone();
        Box::pin(async move {
            let answer = match (RuleQuestion::deserialize(&question), quotas) {
                (Ok(question), _) => question.answer(&keeper).await,
                (Err(_), Some(quotas)) => quotas.answer(question).await,
                (Err(_), None) => None,
            };
            answer.unwrap_or_default()
        })
    }));
}
