//! Verifies the tokens of an issuer. Its keys are fetched by a single task at a limited rate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use streamkeeper::Timestamp;
use streamkeeper_auth::jwt::{self, JwtError, TokenKeys, TokenPolicy};
use streamkeeper_auth::{AccessGrant, Principal, Rejected};
use streamkeeper_webhook::{Fetcher, UrlPolicy};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::token_cache::TokenCache;
use crate::config::auth::JwtConfig;
use crate::config::file_changes::WatchedFiles;
use crate::error::AuthError;

/// Minimum time between two fetches, even if tokens have unknown keys.
const FETCH_INTERVAL: Duration = Duration::from_secs(30);

/// Time after which the keys are fetched again, so that withdrawn keys become invalid.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// Maximum time that a request waits for a fetch.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a key set in bytes.
const MAX_SET_BYTES: usize = 256 << 10;

/// Verifies the tokens of one issuer.
pub(super) struct Tokens {
    policy: TokenPolicy,
    /// The grants of every valid token, with placeholders.
    grants: Vec<AccessGrant>,
    source: KeySource,
    keys: RwLock<Arc<TokenKeys>>,
    token_cache: Arc<TokenCache>,
    fetches: Fetches,
}

enum KeySource {
    File { path: PathBuf, watched: WatchedFiles },
    Url { url: String, fetcher: Fetcher },
}

/// Coordinates the fetches.
struct Fetches {
    requested: Notify,
    /// The time of the last request for a fetch, or of its start.
    last: Mutex<Option<Instant>>,
    state: watch::Sender<FetchState>,
}

/// The progress of the fetches.
#[derive(Debug, Clone, Copy)]
struct FetchState {
    is_running: bool,
    /// Number of completed fetches.
    ended: u64,
    /// Whether any keys are available.
    is_known: bool,
}

/// Reason why a token has no principal.
pub(super) enum NoPrincipal {
    Rejected(Rejected),
    /// The keys of the issuer are not available yet.
    Unavailable,
}

impl From<Rejected> for NoPrincipal {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

impl Tokens {
    pub(super) fn open(
        config: &JwtConfig,
        grants: &[AccessGrant],
        token_cache: Arc<TokenCache>,
    ) -> Result<Option<Self>, AuthError> {
        let JwtConfig { jwt_issuer: Some(issuer), jwt_audience: Some(audience), jwks: Some(jwks) } =
            config
        else {
            return Ok(None);
        };
        let policy = TokenPolicy { issuer: issuer.clone(), audience: audience.clone() };
        let (source, keys) = if jwks.contains("://") {
            // The operator has configured the URL, so loopback addresses are allowed.
            let fetcher = Fetcher::new(UrlPolicy { allow_localhost: true });
            let fetcher = fetcher.map_err(|error| AuthError::Jwks(error.to_string()))?;
            fetcher.check(jwks).map_err(|error| AuthError::Jwks(format!("{jwks}: {error}")))?;
            (KeySource::Url { url: jwks.clone(), fetcher }, TokenKeys::default())
        } else {
            let path = PathBuf::from(jwks);
            let watched = WatchedFiles::new([path.as_path()]);
            let failed = |error: String| AuthError::Jwks(format!("{jwks}: {error}"));
            let bytes = std::fs::read(&path).map_err(|error| failed(error.to_string()))?;
            let keys = TokenKeys::parse(&bytes).map_err(|error| failed(error.to_string()))?;
            (KeySource::File { path, watched }, keys)
        };
        let is_known = matches!(source, KeySource::File { .. });
        let (state, _) = watch::channel(FetchState { is_running: false, ended: 0, is_known });
        let fetches = Fetches { requested: Notify::new(), last: Mutex::new(None), state };
        Ok(Some(Self {
            policy,
            grants: grants.to_vec(),
            source,
            keys: RwLock::new(Arc::new(keys)),
            token_cache,
            fetches,
        }))
    }

    /// Verifies a token and returns its principal.
    pub(super) async fn verify(
        &self,
        token: &str,
        now: Timestamp,
    ) -> Result<Arc<Principal>, NoPrincipal> {
        // Only well-formed tokens may cause a fetch.
        if !jwt::looks_like_token(token) {
            return Err(NoPrincipal::Rejected(Rejected::Malformed));
        }
        let mut fetched = false;
        loop {
            match self.verify_now(token, now) {
                Ok(principal) => return Ok(principal),
                Err(JwtError::Rejected(rejected)) => return Err(NoPrincipal::Rejected(rejected)),
                Err(JwtError::UnknownKey) if !fetched => {
                    fetched = true;
                    self.wait_for_keys().await;
                }
                Err(JwtError::UnknownKey) => break,
            }
        }
        if self.fetches.state.borrow().is_known {
            Err(NoPrincipal::Rejected(Rejected::Unknown))
        } else {
            Err(NoPrincipal::Unavailable)
        }
    }

    /// Verifies a token with the current keys.
    pub(super) fn verify_now(
        &self,
        token: &str,
        now: Timestamp,
    ) -> Result<Arc<Principal>, JwtError> {
        let keys = self.keys.read().clone();
        let principal = jwt::verify(token, &keys, &self.policy, now)?;
        let added = self.grants.iter().filter_map(|grant| grant.for_subject(&principal.id));
        let grants = principal.grants.iter().cloned().chain(added).collect();
        Ok(Arc::new(Principal { grants, ..principal }))
    }

    /// Waits for the running fetch, or starts one if the last one is long enough ago.
    async fn wait_for_keys(&self) {
        let KeySource::Url { .. } = self.source else { return };
        let mut state = self.fetches.state.subscribe();
        let FetchState { is_running, ended, .. } = *state.borrow_and_update();
        if !is_running && !self.request_fetch() {
            return;
        }
        let done = state.wait_for(|state| state.ended != ended);
        // Even after a timeout, the token is verified with the current keys.
        let _ = timeout(FETCH_TIMEOUT, done).await;
    }

    /// Requests a fetch. Returns `false` if the last one was too recent.
    fn request_fetch(&self) -> bool {
        let mut last = self.fetches.last.lock();
        if last.is_some_and(|last| last.elapsed() < FETCH_INTERVAL) {
            return false;
        }
        *last = Some(Instant::now());
        self.fetches.requested.notify_one();
        true
    }

    /// Fetches the keys regularly and on request. Never returns. Runs once, so there is only one
    /// fetch at a time.
    pub(super) async fn run(&self) {
        let KeySource::Url { url, fetcher } = &self.source else {
            return std::future::pending().await;
        };
        loop {
            *self.fetches.last.lock() = Some(Instant::now());
            self.fetches.state.send_modify(|state| state.is_running = true);
            let set = fetcher.get(url, MAX_SET_BYTES).await;
            let set = set.and_then(|set| TokenKeys::parse(&set).map_err(|error| error.to_string()));
            let is_known = match set {
                Ok(keys) => {
                    tracing::debug!(%url, keys = keys.len(), "fetched the keys of the token issuer");
                    self.replace(keys);
                    true
                }
                Err(error) => {
                    tracing::warn!(%url, %error, "cannot fetch the keys of the token issuer (--jwks); the previous keys stay valid");
                    metrics::counter!("streamkeeper_jwks_fetch_failures_total").increment(1);
                    false
                }
            };
            self.fetches.state.send_modify(|state| {
                *state = FetchState {
                    is_running: false,
                    ended: state.ended + 1,
                    is_known: state.is_known || is_known,
                };
            });
            // Retry more often until the first keys are available.
            let rest = if self.fetches.state.borrow().is_known {
                REFRESH_INTERVAL
            } else {
                FETCH_INTERVAL
            };
            tokio::select! {
                () = sleep(rest) => {}
                () = self.fetches.requested.notified() => {}
            }
        }
    }

    /// Reloads the file if it has changed, or if `always` is set.
    pub(super) async fn refresh(&self, always: bool) -> Result<bool, String> {
        let KeySource::File { path, watched } = &self.source else { return Ok(false) };
        if !watched.changed().await && !always {
            return Ok(false);
        }
        let read = tokio::fs::read(path).await.map_err(|error| error.to_string());
        let keys = read.and_then(|set| TokenKeys::parse(&set).map_err(|error| error.to_string()));
        match keys {
            Ok(keys) => {
                self.replace(keys);
                Ok(true)
            }
            Err(error) => {
                let path = path.display();
                tracing::error!(%path, %error, "cannot reload the keys of the token issuer (--jwks); the previous keys stay valid");
                Err(error)
            }
        }
    }

    fn replace(&self, keys: TokenKeys) {
        *self.keys.write() = Arc::new(keys);
        self.token_cache.clear();
    }
}
