//! The API key file: listing and issuing. A new key is in effect before the response is sent.

use std::path::PathBuf;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, State};
use http::StatusCode;
use ring::rand::SystemRandom;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json as value};
use streamkeeper::server::ServerExt;
use streamkeeper_auth::keys::{IssuedKey, KeyState, NewKey};
use streamkeeper_auth::{Grants, KeyEntry, KeyFile, KeyFileError};

use super::refusal::Refusal;
use super::{AdminApi, ApiResult, Shared, json, request};
use crate::operators::admin::Operator;
use crate::operators::revocation;

/// The body of a request to issue a key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyRequest {
    grants: Vec<String>,
    expires: Option<String>,
    name: Option<String>,
    #[serde(default, deserialize_with = "never_null")]
    tenant: Option<String>,
    #[serde(default)]
    sign: bool,
    certificate: Option<String>,
}

/// Refuses `null`, which a caller sends if it lacks the customer's id.
fn never_null<'de, D: Deserializer<'de>>(value: D) -> Result<Option<String>, D::Error> {
    String::deserialize(value).map(Some)
}

pub(super) async fn list(State(api): Shared) -> ApiResult {
    let path = api.key_file()?;
    let file = blocking(move || KeyFile::read(&path)).await?;
    let now = api.keeper.machine_time();
    let revoked = api.revoker.gatekeeper.keys().map_or_default(|keys| keys.table().revoked());
    let shown = |key: KeyEntry| {
        let state = if revoked.contains(&key.id) { KeyState::Revoked } else { key.state(now) };
        let mut shown = serde_json::to_value(key.without_secrets()).unwrap_or_default();
        shown["state"] = Value::from(state.as_str());
        shown
    };
    let keys: Vec<Value> = file.keys.into_iter().map(shown).collect();
    Ok(json(StatusCode::OK, &value!({ "keys": keys })))
}

pub(super) async fn create(
    State(api): Shared,
    Extension(operator): Extension<Operator>,
    body: Body,
) -> ApiResult {
    let path = api.key_file()?;
    let wanted = request::read::<KeyRequest>(body).await?;
    let key = wanted.parse()?;
    let now = api.keeper.machine_time();
    let grants = key.grants.clone();
    let issued = blocking(move || key.issue(&path, &SystemRandom::new(), now)).await;
    let IssuedKey { id, secret } = issued.map_err(|refusal| match refusal {
        Refusal::Keys(KeyFileError::Entry { reason, .. }) => Refusal::Invalid(reason),
        Refusal::Keys(error @ KeyFileError::Tenant(_)) => Refusal::Invalid(error.to_string()),
        refusal => refusal,
    })?;
    let grants: Vec<String> = grants.iter().map(ToString::to_string).collect();
    let grants = grants.join(" ");
    tracing::warn!(target: "streamkeeper::audit", act = "create_key", key = id, grants, operator = operator.name(), "API key created");
    api.reloader.read_keys().await;
    let secret = secret.as_ref().map(|secret| secret.reveal());
    Ok(json(StatusCode::CREATED, &value!({ "id": id, "secret": secret })))
}

impl AdminApi {
    fn key_file(&self) -> Result<PathBuf, Refusal> {
        self.revoker.file.clone().ok_or(Refusal::NoKeyFile)
    }
}

impl KeyRequest {
    fn parse(self) -> Result<NewKey, Refusal> {
        let grants: Result<Grants, _> = self.grants.iter().map(|grant| grant.parse()).collect();
        let grants = grants.map_err(|error| Refusal::Invalid(format!("`grants`: {error}")))?;
        if self.grants.is_empty() {
            return Err(Refusal::Invalid("`grants` is empty: the key could do nothing".to_owned()));
        }
        if self.sign && self.certificate.is_some() {
            let why = "`sign` needs a secret, and a key with `certificate` has none";
            return Err(Refusal::Invalid(why.to_owned()));
        }
        let lifetime = self.expires.as_deref().map(humantime::parse_duration).transpose();
        let lifetime: Option<Duration> = lifetime.map_err(|error| {
            Refusal::Invalid(format!("`expires` is a time such as 90d: {error}"))
        })?;
        if lifetime.is_some_and(|time| time.is_zero()) {
            return Err(Refusal::Invalid(
                "`expires` is no time: the key could do nothing".to_owned(),
            ));
        }
        let Self { name, tenant, sign, certificate, .. } = self;
        Ok(NewKey { grants, lifetime, name, tenant, signs: sign, certificate })
    }
}

/// Accesses the file on a blocking thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, KeyFileError> + Send + 'static,
) -> Result<T, Refusal> {
    revocation::blocking(work).await.map_err(Refusal::Keys)
}
