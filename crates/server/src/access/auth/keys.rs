//! The API key file, which is reloaded when it changes, and the revocations of a cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};
use streamkeeper::{Clock, SystemClock};
use streamkeeper_auth::keys::KeyState;
use streamkeeper_auth::{KeyFile, KeyFileError, KeyTable};

use super::token_cache::TokenCache;
use crate::config::file_changes::WatchedFiles;

/// The API keys of a file, without those that the cluster has revoked.
pub(crate) struct Keys {
    path: PathBuf,
    table: RwLock<Arc<KeyTable>>,
    /// The ids that remain revoked whatever the file says. `None` unless the storage is shared.
    revoked: Mutex<Option<BTreeSet<String>>>,
    /// Whether the revocations of the cluster have yet to be read for the first time.
    lacks_revocations: AtomicBool,
    watched: WatchedFiles,
    /// Only one reload at a time, so that an older table never undoes a revocation.
    reloading: tokio::sync::Mutex<()>,
    token_cache: Arc<TokenCache>,
}

impl Keys {
    /// Reads the file. `is_shared` says whether the server's storage is that of a cluster.
    pub(super) fn open(
        path: &Path,
        is_shared: bool,
        token_cache: Arc<TokenCache>,
    ) -> Result<Self, KeyFileError> {
        let watched = WatchedFiles::new([path]);
        let table = table_of(&KeyFile::read(path)?)?;
        if table.is_empty() {
            tracing::warn!(path = %path.display(), "the file of --keys contains no keys: only --anonymous grants access");
        }
        Ok(Self {
            path: path.to_owned(),
            revoked: Mutex::new(is_shared.then(|| table.revoked())),
            lacks_revocations: AtomicBool::new(is_shared),
            table: RwLock::new(Arc::new(table)),
            watched,
            reloading: Default::default(),
            token_cache,
        })
    }

    /// The current keys.
    pub(crate) fn table(&self) -> Arc<KeyTable> {
        self.table.read().clone()
    }

    /// Whether no key may be accepted yet, because the cluster may have revoked it.
    pub(crate) fn lacks_revocations(&self) -> bool {
        self.lacks_revocations.load(Ordering::Acquire)
    }

    /// Applies the revocations that the cluster has stored. Returns those that it lacks.
    pub(crate) fn learn(&self, stored: &BTreeSet<String>) -> BTreeSet<String> {
        self.revoke(stored);
        self.lacks_revocations.store(false, Ordering::Release);
        self.revoked.lock().iter().flat_map(|known| known.difference(stored)).cloned().collect()
    }

    /// Revokes keys of a cluster, in the current file and in all later ones.
    pub(crate) fn revoke(&self, ids: &BTreeSet<String>) {
        let mut revoked = self.revoked.lock();
        if let Some(known) = revoked.as_mut().filter(|known| !ids.is_subset(known)) {
            known.extend(ids.iter().cloned());
            self.install(KeyTable::clone(&self.table()), &mut revoked);
        }
    }

    /// Puts a table into effect. The caller holds the lock of `revoked`, so that a reload and a
    /// revocation cannot undo each other.
    fn install(&self, mut table: KeyTable, revoked: &mut Option<BTreeSet<String>>) {
        if let Some(revoked) = revoked {
            revoked.extend(table.revoked());
            table.revoke(revoked);
        }
        *self.table.write() = Arc::new(table);
        self.token_cache.clear();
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
                self.install(table, &mut self.revoked.lock());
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
