//! Revokes API keys on this server, and on the other nodes of its cluster.
//!
//! Each node has its own key file, and checks the keys for the streams that it owns. So a key must
//! be revoked in every file:
//!
//! * The node that is asked stores the key's id in JetStream, and then sends the command to every
//!   listed node.
//! * A node that was stopped is not listed. When it starts, it first joins the list, and then reads
//!   the stored ids. So one of the two steps always covers it.
//! * Heartbeats contain a digest of the keys, which shows any remaining difference.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streamkeeper::Streamkeeper;
use streamkeeper::server::ServerExt;
use streamkeeper_auth::{KeyEntry, KeyFile, KeyFileError, keys};
use tokio::time::sleep;

use crate::access::auth::Gatekeeper;
use crate::cluster::{ClusterNode, SharedStorage, revoked};
use crate::config::file_changes::WatchedFiles;
use crate::config::reload_report::ReloadReport;

/// Maximum time that a revocation waits for another node.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between checks whether the key file has changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A request about keys, as it is sent between nodes.
#[derive(Serialize, Deserialize)]
pub(super) enum KeyCommand {
    /// Answered with the result of [`Revoker::revoke_here`], whose error is a text.
    Revoke { id: String, operator: Option<String> },
}

/// The reason why a key may still be valid on this server.
#[derive(Debug, thiserror::Error)]
pub(super) enum RevokeError {
    #[error(transparent)]
    File(#[from] KeyFileError),
    #[error(
        "the key file cannot be reloaded, so its previous keys remain valid; the log shows why"
    )]
    NotReloaded,
}

/// The outcome of a revocation in a cluster.
#[derive(Default)]
pub(super) struct Revocation {
    /// Whether any node has the key.
    pub(super) is_found: bool,
    /// The nodes on which the key may still be valid, each with the reason.
    pub(super) missed: Vec<String>,
}

/// Revokes the keys of this server. Cheap to clone.
#[derive(Clone)]
pub(super) struct Revoker {
    /// The API key file, if there is one.
    pub(super) file: Option<PathBuf>,
    pub(super) gatekeeper: Gatekeeper,
    pub(super) keeper: Streamkeeper,
    /// The storage of the cluster, if this server has one.
    pub(super) shared: Option<Arc<dyn SharedStorage>>,
}

impl Revoker {
    /// Revokes a key on this server. Returns `false` if it has no such key.
    pub(super) async fn revoke_here(
        &self,
        id: &str,
        operator: Option<&str>,
    ) -> Result<bool, RevokeError> {
        let Some(path) = self.file.clone() else { return Ok(false) };
        let Some(key) = self.read().await?.into_iter().find(|key| key.id == id) else {
            return Ok(false);
        };
        // An operator may have revoked it in a file that this process cannot write.
        if key.revoked_at.is_none() {
            let now = self.keeper.machine_time();
            blocking(move || keys::revoke(&path, &key.id, now)).await?;
            tracing::warn!(target: "streamkeeper::audit", act = "revoke_key", key = id, operator, "API key revoked");
        }
        let mut report = ReloadReport::default();
        self.gatekeeper.refresh(true, &mut report).await;
        let is_reloaded = report.reloaded.iter().any(|what| what == "keys");
        if is_reloaded { Ok(true) } else { Err(RevokeError::NotReloaded) }
    }

    /// Revokes a key on every node that can be reached.
    pub(super) async fn revoke_everywhere(
        &self,
        node: &dyn ClusterNode,
        id: &str,
        operator: Option<&str>,
    ) -> Revocation {
        let here = self.revoke_here(id, operator).await.map_err(|error| error.to_string());
        let mut revocation = Revocation::default();
        if let Some(shared) = &self.shared
            && let Err(reason) = revoked::add(&**shared, id).await
        {
            revocation.missed.push(format!("any stopped node ({reason})"));
        }
        let command = KeyCommand::Revoke { id: id.to_owned(), operator: operator.map(Into::into) };
        let answers = node.send_to_others(json!(command), REVOKE_TIMEOUT).await;
        let unknown = |_| Err("it does not know the command".to_owned());
        let decode = |answer| serde_json::from_value(answer).unwrap_or_else(unknown);
        let others = answers.into_iter().map(|(name, answer)| (name, answer.and_then(decode)));
        for (name, outcome) in std::iter::once((node.status().node, here)).chain(others) {
            match outcome {
                Ok(is_found) => revocation.is_found |= is_found,
                Err(reason) => revocation.missed.push(format!("{name} ({reason})")),
            }
        }
        revocation
    }

    /// Runs the command of another node.
    pub(super) async fn answer(&self, command: KeyCommand) -> Value {
        let KeyCommand::Revoke { id, operator } = command;
        let outcome = self.revoke_here(&id, operator.as_deref()).await;
        json!(outcome.map_err(|error| error.to_string()))
    }

    /// Revokes the keys that the other nodes have revoked while this one was stopped.
    pub(super) async fn catch_up(&self) {
        let Some(shared) = &self.shared else { return };
        let mut valid = self.read().await.unwrap_or_default();
        valid.retain(|key| key.revoked_at.is_none());
        if valid.is_empty() {
            return;
        }
        let revoked = match revoked::ids(&**shared).await {
            Ok(revoked) => revoked,
            Err(error) => {
                return tracing::error!(error, "cannot read which keys other nodes have revoked");
            }
        };
        for KeyEntry { id, .. } in valid.iter().filter(|key| revoked.contains(&key.id)) {
            if let Err(error) = self.revoke_here(id, None).await {
                tracing::error!(key = id, %error, "cannot revoke a key that another node has revoked");
            }
        }
    }

    /// Lets the other nodes compare their keys with those of this one. Never returns.
    pub(super) async fn keep_announced(&self, node: &dyn ClusterNode) {
        let watched = WatchedFiles::new(self.file.as_deref());
        loop {
            // While the file is invalid, its previous keys remain in effect.
            if let Ok(keys) = self.read().await {
                node.announce_keys(keys.into_iter().filter_map(access_of).collect());
            }
            while !watched.changed().await {
                sleep(CHECK_INTERVAL).await;
            }
        }
    }

    async fn read(&self) -> Result<Vec<KeyEntry>, KeyFileError> {
        let Some(path) = self.file.as_deref().map(Path::to_owned) else { return Ok(Vec::new()) };
        Ok(blocking(move || KeyFile::read(&path)).await?.keys)
    }
}

/// The access that a key gives, as a text to compare. `None` for a revoked key.
fn access_of(key: KeyEntry) -> Option<String> {
    let key = KeyEntry { name: None, created_at: String::new(), ..key };
    key.revoked_at.is_none().then(|| json!(key).to_string())
}

/// Accesses the key file on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}
