//! Builds the state that all handlers share, and applies its kind of access.

use std::sync::Arc;

use axum::response::Response;
use http::HeaderValue;
use http::request::Parts;
use streamkeeper::Streamkeeper;

use crate::config::cache_bytes;
use crate::fairness::budget::Budget;
use crate::program::Program;
use crate::read::DerivedCache;
use crate::request::body::ArrivingPool;
use crate::request::cors::CorsPolicy;
use crate::request::name_prefix::NamePrefixes;
use crate::write::live::LiveAppends;
use crate::{
    AllowedHosts, Api, Authorizer, CacheVisibility, HttpConfig, LiveReaderLimits, Problem,
};

/// The kind of access for which a service was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessKind {
    Open,
    Confined,
    PerUser,
    Authorized,
}

impl Api {
    pub(crate) fn new(kind: AccessKind, keeper: Streamkeeper, config: HttpConfig) -> Self {
        let config = config.with_bounded_waits();
        let trusted = Self {
            options: config.clone().listing(true).batch(true).base_paths(Vec::new()),
            kind: AccessKind::Open,
            program: Program::Application,
            budget: Budget::new(config.outgoing_bytes, config.outgoing_patience),
            cache: DerivedCache::new(cache_bytes(config.outgoing_bytes), &keeper),
            arriving: Arc::new(ArrivingPool::new(config.max_arriving_bytes)),
            live_readers: LiveReaderLimits::new(&config),
            live_appends: Arc::new(LiveAppends::new(&config)),
            authorizer: None,
            late_authorizer: Arc::default(),
            names: NamePrefixes::default(),
            trusted: None,
            started_at: keeper.now(),
            keeper,
        };
        Self {
            options: kind.restrict(config),
            kind,
            late_authorizer: Arc::default(),
            trusted: Some(Arc::new(trusted.clone())),
            ..trusted
        }
    }

    pub(crate) fn authorizer(&self) -> Option<&Arc<dyn Authorizer>> {
        self.authorizer.as_ref().or_else(|| self.late_authorizer.get())
    }

    /// The access that the page of `origin` has to the response to a request.
    ///
    /// # Errors
    ///
    /// The page may not send this request.
    pub(crate) fn cors(
        &self,
        request: &Parts,
        origin: Option<&HeaderValue>,
    ) -> Result<CorsPolicy, Problem> {
        // An authorizer that an application adds to another kind must not admit more cookies.
        let takes_cookies = match self.program {
            Program::Application => self.kind == AccessKind::Authorized,
            Program::Binary => self.authorizer().is_some(),
        };
        CorsPolicy::of(request, origin, &self.options.allowed_origins, takes_cookies)
            .ok_or_else(|| Problem::origin_not_allowed(self.program))
    }

    /// The response to a request that was answered or refused.
    pub(crate) fn respond(&self, answer: Result<Response, Problem>) -> Response {
        answer.unwrap_or_else(|problem| problem.respond(&self.keeper))
    }
}

impl AccessKind {
    fn restrict(self, mut config: HttpConfig) -> HttpConfig {
        match self {
            // A page whose name resolves to this machine lacks the user's cookies, so it gains
            // something only where there is no login.
            Self::Open => {
                config.allowed_hosts.get_or_insert_with(AllowedHosts::default);
                config
            }
            Self::Confined => config.listing(false).batch(false),
            // One URL names a different stream for each user.
            Self::PerUser => config.cache(CacheVisibility::Private),
            Self::Authorized => config,
        }
    }
}
