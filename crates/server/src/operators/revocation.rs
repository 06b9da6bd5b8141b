//! Revokes API keys on this server, and on the other nodes of its cluster.
//!
//! A single server marks the key in its file. In a cluster, each node has its own file, which may be
//! read-only, or be replaced by an older copy. So the ids of the revoked keys are stored in
//! JetStream, and each node applies them to whatever file it loads:
//!
//! * The node that is asked stores the id, and then sends the command to every listed node, so that
//!   the key is refused everywhere before the response is sent.
//! * A node that was stopped is not listed. When it starts, it first joins the list, and refuses all
//!   keys until it has read the stored ids. So one of the two steps always covers it.
//! * Each node reads the ids again every second, and adds those that its own file has marked.
//! * Heartbeats contain a digest of the keys, which shows any remaining difference.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streamkeeper::Streamkeeper;
use streamkeeper::server::ServerExt;
use streamkeeper_auth::{KeyEntry, KeyFile, KeyFileError, keys};
use tokio::time::sleep;

use crate::access::auth::Gatekeeper;
use crate::cluster::{ClusterNode, SharedStorage, revoked};
use crate::config::reload_report::ReloadReport;

/// Maximum time that a revocation waits for another node.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which a node compares its keys with the cluster's revocations.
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

/// The outcome of a revocation.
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
        let Some(keys) = self.gatekeeper.keys() else { return Ok(false) };
        let is_found = if self.shared.is_some() {
            keys.revoke(&BTreeSet::from([id.to_owned()]));
            // Backups lack the stored ids, so only the file keeps the key out of a restored cluster.
            if let Err(error) = self.revoke_in_file(id).await {
                tracing::info!(key = id, %error, "the revocation holds without a mark in the key file");
            }
            keys.table().contains(id)
        } else {
            self.revoke_in_file(id).await?
        };
        if is_found {
            tracing::warn!(target: "streamkeeper::audit", act = "revoke_key", key = id, operator, "API key revoked");
        }
        Ok(is_found)
    }

    /// Marks a key in the file, and reloads it. Returns `false` if it has no such key.
    async fn revoke_in_file(&self, id: &str) -> Result<bool, RevokeError> {
        let Some(path) = self.file.clone() else { return Ok(false) };
        let Some(key) = self.read().await?.into_iter().find(|key| key.id == id) else {
            return Ok(false);
        };
        // An operator may have revoked it in a file that this process cannot write.
        if key.revoked_at.is_none() {
            let now = self.keeper.machine_time();
            blocking(move || keys::revoke(&path, &key.id, now)).await?;
        }
        let mut report = ReloadReport::default();
        self.gatekeeper.refresh(true, &mut report).await;
        let is_reloaded = report.reloaded.iter().any(|what| what == "keys");
        if is_reloaded { Ok(true) } else { Err(RevokeError::NotReloaded) }
    }

    /// Revokes a key in the shared storage, on this server, and on every other node that can be
    /// reached.
    pub(super) async fn revoke_everywhere(
        &self,
        node: Option<&dyn ClusterNode>,
        id: &str,
        operator: Option<&str>,
    ) -> Result<Revocation, RevokeError> {
        let is_found = self.revoke_here(id, operator).await?;
        let mut revocation = Revocation { is_found, missed: Vec::new() };
        if let Some(shared) = &self.shared
            && let Err(reason) = revoked::add(&**shared, &BTreeSet::from([id.to_owned()])).await
        {
            revocation.missed.push(format!("any node that starts later ({reason})"));
        }
        let Some(node) = node else { return Ok(revocation) };
        let command = KeyCommand::Revoke { id: id.to_owned(), operator: operator.map(Into::into) };
        let decode = |answer| -> Result<bool, String> {
            serde_json::from_value(answer).unwrap_or_else(|error| Err(error.to_string()))
        };
        for (name, answer) in node.send_to_others(json!(command), REVOKE_TIMEOUT).await {
            match answer.and_then(decode) {
                Ok(is_found) => revocation.is_found |= is_found,
                Err(reason) => revocation.missed.push(format!("{name} ({reason})")),
            }
        }
        Ok(revocation)
    }

    /// Runs the command of another node.
    pub(super) async fn answer(&self, command: KeyCommand) -> Value {
        let KeyCommand::Revoke { id, operator } = command;
        let outcome = self.revoke_here(&id, operator.as_deref()).await;
        json!(outcome.map_err(|error| error.to_string()))
    }

    /// Applies the revocations that the cluster has stored, and stores those that it lacks.
    pub(super) async fn synchronize(&self) -> Result<(), String> {
        let Some((shared, keys)) = self.shared.as_deref().zip(self.gatekeeper.keys()) else {
            return Ok(());
        };
        let unstored = keys.learn(&revoked::ids(shared).await?);
        if unstored.is_empty() { Ok(()) } else { revoked::add(shared, &unstored).await }
    }

    /// Repeats [`synchronize`](Self::synchronize), and logs the first of consecutive failures. Never
    /// returns.
    pub(super) async fn keep_synchronized(&self) {
        let mut was_failing = false;
        loop {
            let outcome = self.synchronize().await;
            if let Err(error) = &outcome
                && !was_failing
            {
                tracing::warn!(error, "cannot read or store the revoked API keys of the cluster");
            }
            was_failing = outcome.is_err();
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Lets the other nodes compare their keys with those of this one. Never returns.
    pub(super) async fn keep_announced(&self, node: &dyn ClusterNode) {
        let Some(keys) = self.gatekeeper.keys() else {
            node.announce_keys(Vec::new());
            return std::future::pending().await;
        };
        let mut announced = Weak::new();
        loop {
            let table = keys.table();
            // While the file is invalid, its previous keys remain in effect.
            if !announced.ptr_eq(&Arc::downgrade(&table))
                && let Ok(entries) = self.read().await
            {
                let revoked = table.revoked();
                let valid = entries.into_iter().filter(|key| !revoked.contains(&key.id));
                node.announce_keys(valid.map(access_of).collect());
                announced = Arc::downgrade(&table);
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn read(&self) -> Result<Vec<KeyEntry>, KeyFileError> {
        let Some(path) = self.file.as_deref().map(Path::to_owned) else { return Ok(Vec::new()) };
        Ok(blocking(move || KeyFile::read(&path)).await?.keys)
    }
}

/// The access that a key gives, as a text to compare.
fn access_of(key: KeyEntry) -> String {
    json!(KeyEntry { name: None, created_at: String::new(), ..key }).to_string()
}

/// Accesses the key file on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}
