//! The webhook signing keys of several servers, stored next to the streams.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper::{Clock, SystemClock};
use streamkeeper_webhook::{Keyring, SignedWebhooks};

use crate::cluster::{SharedStorage, SharedValue, WEBHOOK_KEYS};

/// Interval at which the stored keys are checked. A new key is published for five minutes before
/// its first use.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Signing keys that other servers may replace.
pub(crate) struct SharedKeys {
    storage: Arc<dyn SharedStorage>,
    webhooks: Arc<SignedWebhooks>,
}

/// Loads the shared keys. The first server generates them.
pub(super) async fn load(storage: &dyn SharedStorage) -> Result<SharedValue, String> {
    let initial = Keyring::draw_shared(SystemClock.now()).map_err(|error| error.to_string())?;
    storage.shared_value(WEBHOOK_KEYS, initial).await
}

impl SharedKeys {
    pub(super) fn new(storage: Arc<dyn SharedStorage>, webhooks: Arc<SignedWebhooks>) -> Self {
        Self { storage, webhooks }
    }

    /// Loads keys that other servers have replaced, and replaces keys that are due.
    async fn refresh(&self) -> Result<(), String> {
        let keyring = self.webhooks.keyring();
        let stored = load(&*self.storage).await?;
        keyring.take_up(&stored.value).map_err(|error| error.to_string())?;
        let successor = keyring.successor(SystemClock.now()).map_err(|error| error.to_string())?;
        if let Some(successor) = successor {
            // If another server has replaced them first, its keys are loaded at the next check.
            self.storage.replace_value(WEBHOOK_KEYS, successor.clone(), &stored).await?;
            keyring.take_up(&successor).map_err(|error| error.to_string())?;
            tracing::info!("a new webhook signing key becomes active soon");
        }
        Ok(())
    }
}

/// Refreshes the shared keys regularly. Never returns.
pub(crate) async fn keep_shared(keys: Option<SharedKeys>) {
    let Some(keys) = keys else { return std::future::pending().await };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Err(error) = keys.refresh().await {
            tracing::warn!(error, "cannot check the webhook signing keys of the cluster");
        }
    }
}
