//! Opens the webhook signing keys, and configures the allowed targets.

mod shared_keys;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use streamkeeper::{Clock, SystemClock};
use streamkeeper_webhook::{KeyOptions, Keyring, KeyringError, SignedWebhooks, UrlPolicy};

pub(crate) use self::shared_keys::{SharedKeys, keep_shared};
use crate::ServerStartError;
use crate::cluster::SharedStorage;
use crate::config::ServerConfig;

/// The folder of the keys in the data directory. The lock of the log protects it from other
/// processes.
const KEYS_DIR: &str = "keys";
/// The folder for damaged files, which repairs of the log also use.
const QUARANTINE: &str = "quarantine";

/// Checks the webhook signing keys in a data directory, if there are any. Changes nothing.
///
/// # Errors
///
/// The keys cannot be used, so a server would not start.
pub fn check_keys(data_dir: &Path) -> Result<(), KeyringError> {
    Keyring::check(&data_dir.join(KEYS_DIR))
}

/// Moves damaged webhook signing keys into the quarantine folder of a data directory, so that the
/// next start generates new ones. Returns the new path. No server may have the directory open.
///
/// # Errors
///
/// The file cannot be moved.
pub fn set_keys_aside(data_dir: &Path) -> Result<PathBuf, KeyringError> {
    Keyring::set_aside(&data_dir.join(KEYS_DIR), &data_dir.join(QUARANTINE))
}

/// Opens the signing keys. They are stored like the streams: in memory, on disk or in JetStream.
pub(crate) async fn open(
    config: &ServerConfig,
    shared: Option<Arc<dyn SharedStorage>>,
) -> Result<(Arc<SignedWebhooks>, Option<SharedKeys>), ServerStartError> {
    let ServerConfig { webhooks: config, storage, .. } = config;
    let failed =
        |error: &dyn std::fmt::Display| ServerStartError::Webhooks { reason: error.to_string() };
    let options = KeyOptions { lifetime: config.webhook_key_lifetime };
    let now = SystemClock.now();
    let keyring = match (storage.directory(), &shared) {
        (None, None) => Keyring::ephemeral(options, now).map_err(|error| failed(&error))?,
        (None, Some(shared)) => {
            let stored = shared_keys::load(&**shared).await.map_err(|error| failed(&error))?;
            Keyring::shared(&stored.value, options).map_err(|error| failed(&error))?
        }
        (Some(data_dir), _) => {
            let dir = data_dir.join(KEYS_DIR);
            Keyring::open(&dir, options, now).map_err(|error| match error {
                KeyringError::Damaged(_) => {
                    let data_dir = data_dir.to_string_lossy();
                    let data_dir = shlex::try_quote(&data_dir).unwrap_or_default();
                    let remedy =
                        format!("`streamkeeper log check --repair {data_dir}` moves it away");
                    failed(&format!("{error}. {remedy}"))
                }
                error => failed(&error),
            })?
        }
    };
    let policy = UrlPolicy { allow_localhost: config.webhook_allow_localhost };
    if policy.allow_localhost {
        tracing::warn!(
            "webhooks to this machine are allowed: --webhook-allow-localhost is only for development"
        );
    }
    let webhooks = SignedWebhooks::new(keyring, policy, Arc::new(SystemClock));
    let webhooks = Arc::new(webhooks.map_err(|error| failed(&error))?);
    let shared = shared.map(|shared| SharedKeys::new(shared, webhooks.clone()));
    Ok((webhooks, shared))
}
