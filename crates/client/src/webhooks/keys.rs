//! A cache of a server's public keys. It is refreshed after an hour. An unknown key id also causes
//! a refresh, at most once a minute.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Method;
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::{Client, RequestError};

/// Minimum age of the cache before an unknown key id causes a refresh.
const MIN_AGE: Duration = Duration::from_secs(60);
/// Maximum age of the cache. Limits how long a withdrawn key is still accepted.
const MAX_AGE: Duration = Duration::from_secs(60 * 60);

/// The public keys of a server.
#[derive(Debug)]
pub(super) struct WebhookKeys {
    client: Client,
    cached: Mutex<Option<Cached>>,
}

#[derive(Debug)]
struct Cached {
    keys: HashMap<String, Vec<u8>>,
    at: Instant,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Key>,
}

#[derive(Deserialize)]
struct Key {
    kty: String,
    crv: Option<String>,
    kid: String,
    x: Option<String>,
}

impl WebhookKeys {
    pub(super) fn new(client: Client) -> Self {
        Self { client, cached: Mutex::new(None) }
    }

    /// Returns the key with this id. Concurrent callers share one fetch.
    pub(super) async fn get(&self, id: &str) -> Result<Option<Vec<u8>>, RequestError> {
        let mut cached = self.cached.lock().await;
        if let Some(known) = &*cached {
            let age = known.at.elapsed();
            let key = known.keys.get(id);
            if age < MAX_AGE && (key.is_some() || age < MIN_AGE) {
                return Ok(key.cloned());
            }
        }
        let keys = self.fetch().await?;
        let key = keys.get(id).cloned();
        *cached = Some(Cached { keys, at: Instant::now() });
        Ok(key)
    }

    async fn fetch(&self) -> Result<HashMap<String, Vec<u8>>, RequestError> {
        let url = format!("{}/__ds/jwks.json", self.client.url());
        let mut call = self.client.call(Method::GET, url);
        call.expected.member = Some("keys");
        let response = self.client.execute(&call).await?;
        if !response.status.is_success() {
            return Err(RequestError::from_response(call.context(), &response));
        }
        let set: KeySet = serde_json::from_slice(&response.body).map_err(|error| {
            RequestError::Protocol { context: call.context(), reason: error.to_string() }
        })?;
        let ed25519 = |key: Key| {
            let fits = key.kty == "OKP" && key.crv.as_deref() == Some("Ed25519");
            let bytes = URL_SAFE_NO_PAD.decode(key.x.filter(|_| fits)?).ok()?;
            Some((key.kid, bytes))
        };
        Ok(set.keys.into_iter().filter_map(ed25519).collect())
    }
}
