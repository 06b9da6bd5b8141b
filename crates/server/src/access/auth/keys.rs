//! The API key file, which is reloaded when it changes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use streamkeeper::{Clock, SystemClock};
use streamkeeper_auth::keys::KeyState;
use streamkeeper_auth::{KeyFile, KeyFileError, KeyTable};

use super::token_cache::TokenCache;
use crate::config::file_changes::WatchedFiles;

/// The API keys of a file.
pub(super) struct Keys {
    path: PathBuf,
    table: RwLock<Arc<KeyTable>>,
    watched: WatchedFiles,
    /// Only one reload at a time, so that an older table never undoes a revocation.
    reloading: tokio::sync::Mutex<()>,
    token_cache: Arc<TokenCache>,
}

impl Keys {
    pub(super) fn open(path: &Path, token_cache: Arc<TokenCache>) -> Result<Self, KeyFileError> {
        let watched = WatchedFiles::new([path]);
        let table = table_of(&KeyFile::read(path)?)?;
        if table.is_empty() {
            tracing::warn!(path = %path.display(), "the file of --keys contains no keys: only --anonymous grants access");
        }
        let table = RwLock::new(Arc::new(table));
        Ok(Self {
            path: path.to_owned(),
            table,
            watched,
            reloading: Default::default(),
            token_cache,
        })
    }

    /// The current keys.
    pub(super) fn table(&self) -> Arc<KeyTable> {
        self.table.read().clone()
    }

    /// Reloads the file if it has changed, or if `always` is set. Returns whether it was reloaded.
    pub(super) async fn refresh(&self, always: bool) -> Result<bool, String> {
        let _reloading = self.reloading.lock().await;
        let changed = self.watched.changed().await;
        if !changed && !always {
            return Ok(false);
        }
        let path = self.path.display();
        match self.read().await {
            Ok(table) => {
                tracing::info!(%path, keys = table.len(), "API keys reloaded");
                *self.table.write() = Arc::new(table);
                self.token_cache.clear();
                Ok(true)
            }
            // Keep the previous keys, so that a half-edited file does not lock out all clients.
            Err(error) => {
                tracing::error!(%error, "cannot reload the API keys; the previous keys stay valid");
                Err(error.to_string())
            }
        }
    }

    async fn read(&self) -> Result<KeyTable, KeyFileError> {
        let bytes = tokio::fs::read(&self.path).await;
        let bytes = bytes.map_err(|source| KeyFileError::Io { path: self.path.clone(), source })?;
        table_of(&KeyFile::parse(&self.path, &bytes)?)
    }
}

/// Indexes the keys of a file, and names those whose holders are refused.
fn table_of(file: &KeyFile) -> Result<KeyTable, KeyFileError> {
    let now = SystemClock.now();
    for key in file.keys.iter().filter(|key| key.state(now) == KeyState::Refused) {
        tracing::warn!(
            key = key.id,
            tenant = key.tenant,
            "a key is refused, because its tenant does not end with `/`: replace it, and revoke it"
        );
    }
    KeyTable::new(file)
}
