//! Verifies the tokens of an issuer, with keys from a file or a URL.

mod fetches;
mod mistakes;

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;
use streamkeeper::Timestamp;
use streamkeeper_auth::jwt::{self, TokenFault, TokenKeys, TokenPolicy, TokenRules};
use streamkeeper_auth::{Principal, Rejected};
use streamkeeper_webhook::{Fetcher, OperatorUrl, UrlPolicy};

use self::fetches::Fetches;
use self::mistakes::MistakeLog;
use super::token_cache::TokenCache;
use crate::config::auth::JwtConfig;
use crate::config::file_changes::WatchedFiles;
use crate::error::AuthError;

/// Maximum size of a key set in bytes.
const MAX_SET_BYTES: usize = 256 << 10;

/// Verifies the tokens of one issuer.
pub(super) struct Tokens {
    rules: TokenRules,
    /// The value of `--jwks`.
    jwks: String,
    source: KeySource,
    keys: RwLock<Arc<TokenKeys>>,
    token_cache: Arc<TokenCache>,
    mistakes: MistakeLog,
}

enum KeySource {
    File { path: PathBuf, watched: WatchedFiles },
    Url { url: Box<OperatorUrl>, fetcher: Fetcher, fetches: Box<Fetches> },
}

/// Reason why a token has no principal.
pub(super) enum NoPrincipal {
    Rejected(TokenFault),
    /// The token's key is unknown, and the issuer could not be asked whether it has that key.
    Unavailable,
}

impl From<Rejected> for NoPrincipal {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected.into())
    }
}

impl KeySource {
    /// Returns the source of `--jwks`, and its keys if it is a file.
    fn open(jwks: &str) -> Result<(Self, TokenKeys), String> {
        if !jwks.contains("://") {
            let path = PathBuf::from(jwks);
            let watched = WatchedFiles::new([path.as_path()]);
            let set = std::fs::read(&path).map_err(|error| format!("{jwks}: {error}"))?;
            let keys = parse_set(jwks, &set).map_err(|error| format!("{jwks}: {error}"))?;
            return Ok((Self::File { path, watched }, keys));
        }
        let url = Box::new(OperatorUrl::parse(jwks)?);
        if url.is_unprotected() {
            tracing::warn!(
                url = jwks,
                "--jwks uses plain HTTP, so anyone who can alter that traffic can forge tokens; \
                 the server fetches it only from a private address"
            );
        }
        let fetcher = Fetcher::new(UrlPolicy::default()).map_err(|error| error.to_string())?;
        Ok((Self::Url { url, fetcher, fetches: Box::new(Fetches::new()) }, TokenKeys::default()))
    }
}

impl Tokens {
    pub(super) fn open(
        config: &JwtConfig,
        token_cache: Arc<TokenCache>,
    ) -> Result<Option<Self>, AuthError> {
        let (Some(issuer), Some(audience), Some(jwks)) =
            (&config.jwt_issuer, &config.jwt_audience, &config.jwks)
        else {
            return Ok(None);
        };
        let rules = TokenRules {
            policy: TokenPolicy { issuer: issuer.clone(), audience: audience.clone() },
            has_audience_fallback: config.jwt_audience_fallback,
            grants: config.jwt_grant.clone(),
            accepts_own_grants: config.jwt_token_grants,
        };
        let (source, keys) = KeySource::open(jwks).map_err(AuthError::Jwks)?;
        Ok(Some(Self {
            rules,
            jwks: jwks.clone(),
            source,
            keys: RwLock::new(Arc::new(keys)),
            token_cache,
            mistakes: MistakeLog::default(),
        }))
    }

    /// Verifies a token and returns its principal. Only a token with an unknown key may wait.
    pub(super) async fn verify(
        &self,
        token: &str,
        now: Timestamp,
    ) -> Result<Arc<Principal>, NoPrincipal> {
        let fetches = match (self.verify_now(token, now), &self.source) {
            (Err(TokenFault::UnknownKey), KeySource::Url { fetches, .. }) => fetches,
            (verified, _) => return verified.map_err(NoPrincipal::Rejected),
        };
        // A page that has slept through a rotation should renew its token at once.
        if jwt::has_expired(token, now) {
            return Err(Rejected::Unknown.into());
        }
        let has_current_keys = fetches.request(token).await;
        match self.verify_now(token, now) {
            // Clients stop for good at a 401, and the key may be newer than our last fetch.
            Err(TokenFault::UnknownKey) if !has_current_keys => Err(NoPrincipal::Unavailable),
            verified => verified.map_err(NoPrincipal::Rejected),
        }
    }

    /// Verifies a token with the current keys.
    pub(super) fn verify_now(
        &self,
        token: &str,
        now: Timestamp,
    ) -> Result<Arc<Principal>, TokenFault> {
        let keys = self.keys.read().clone();
        self.rules.verify(token, &keys, now).map(Arc::new)
    }

    /// Whether any key can verify tokens.
    pub(super) fn has_keys(&self) -> bool {
        !self.keys.read().is_empty()
    }

    /// Logs the reason for a refusal if it suggests a mistake in the configuration.
    pub(super) fn report(&self, fault: &TokenFault) {
        self.mistakes.report(fault, &self.rules.policy);
    }

    /// Fetches the keys regularly and on request. Never returns.
    pub(super) async fn run(&self) {
        let KeySource::Url { url, fetcher, fetches } = &self.source else {
            return std::future::pending().await;
        };
        fetches.run(|| self.fetch(fetcher, url)).await;
    }

    /// Fetches the keys once. Returns whether that succeeded.
    async fn fetch(&self, fetcher: &Fetcher, url: &OperatorUrl) -> bool {
        let set = fetcher.get_own(url, MAX_SET_BYTES).await;
        let url = &self.jwks;
        match set.and_then(|set| parse_set(url, &set)) {
            Ok(keys) => {
                tracing::debug!(%url, keys = keys.len(), "fetched the keys of the token issuer");
                self.replace(keys);
                true
            }
            Err(error) => {
                tracing::warn!(%url, %error, "cannot fetch the keys of the token issuer (--jwks); any previous keys stay valid");
                metrics::counter!("streamkeeper_jwks_fetch_failures_total").increment(1);
                false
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
        match read.and_then(|set| parse_set(&self.jwks, &set)) {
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

/// Parses the key set of `--jwks`, and warns if none of its keys is usable.
fn parse_set(jwks: &str, set: &[u8]) -> Result<TokenKeys, String> {
    let keys = TokenKeys::parse(set).map_err(|error| format!("not a JSON Web Key Set: {error}"))?;
    if keys.is_empty() {
        tracing::warn!(
            jwks,
            "the key set of --jwks has no usable key, so all tokens are refused; the server needs \
             a key for EdDSA, ES256, or RS256 with at least 2048 bits"
        );
    }
    Ok(keys)
}
