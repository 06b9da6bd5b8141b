//! Switches a cluster to a later stored format, once no node is left that cannot read it.

use std::fmt::Display;
use std::time::Duration;

use streamkeeper_storage::Feature;
use streamkeeper_storage_jetstream::{JetStreamStorage, StoredFormat};
use tokio::time::{Instant, sleep};

use crate::JoinError;
use crate::membership::bucket::ClusterBucket;

/// Maximum time to retry. JetStream may elect a leader, and a heartbeat may interrupt an attempt.
const TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(50);

/// The reason why the format of a cluster was not upgraded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeError {
    /// A node that has not left the cluster is too old. It may be silent.
    #[error(
        "node {0} is too old for the latest format, so the format remains: upgrade the node, or \
         `forget` it if it is dead"
    )]
    OlderNode(String),
    /// The latest owner of a shard is too old. It may be a server without a name.
    #[error(
        "shard {0} was last served by {1:?}, which is too old for the latest format, so the \
         format remains: start this release in its place first"
    )]
    OlderOwner(u32, String),
    /// This release must not change the data, for this reason.
    #[error("{0}")]
    Unreadable(String),
    /// JetStream does not answer, or refuses. The upgrade may be incomplete.
    #[error("JetStream: {0}. Run the command again")]
    JetStream(String),
}

fn failed(error: impl Display) -> UpgradeError {
    UpgradeError::JetStream(error.to_string())
}

/// Repeats an attempt while JetStream fails it, for up to [`TIMEOUT`].
async fn repeat<Attempt>(attempt: impl Fn() -> Attempt) -> Result<(), UpgradeError>
where
    Attempt: Future<Output = Result<(), UpgradeError>>,
{
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt().await {
            Err(UpgradeError::JetStream(_)) if Instant::now() < deadline => sleep(PAUSE).await,
            outcome => return outcome,
        }
    }
}

impl ClusterBucket {
    /// Whether the cluster has the latest format; `None` if JetStream does not answer.
    pub async fn has_latest_format(&self) -> Option<bool> {
        self.format().ok()?.is_reached().await.ok()
    }

    /// Switches the cluster to the latest format while it runs. Older releases cannot open it
    /// afterwards. The call can be repeated.
    ///
    /// # Errors
    ///
    /// See [`UpgradeError`].
    pub async fn upgrade_format(&self) -> Result<(), UpgradeError> {
        let format = self.format()?;
        repeat(|| self.try_upgrade(&format)).await
    }

    /// Switches the cluster to the first format that has a feature.
    pub(crate) async fn upgrade_format_for(&self, feature: Feature) -> Result<(), UpgradeError> {
        let format = self.format()?.up_to(feature);
        repeat(|| self.try_upgrade(&format)).await
    }

    /// Raises a format that this release only reads to the oldest one that it writes. A server calls
    /// this before it takes over its first shard.
    ///
    /// # Errors
    ///
    /// A listed node cannot read that format, an import has begun, or JetStream does not answer.
    pub async fn make_writable(&self, storage: &JetStreamStorage) -> Result<(), JoinError> {
        let Some(format) = storage.required_upgrade() else { return Ok(()) };
        repeat(|| self.try_make_writable(&format)).await.map_err(|error| match error {
            UpgradeError::OlderNode(node) => JoinError::OutdatedNode(node),
            UpgradeError::JetStream(reason) => JoinError::Format(format!("JetStream: {reason}")),
            error => JoinError::Format(error.to_string()),
        })
    }

    /// Omits two steps of [`try_upgrade`](Self::try_upgrade). The last owners of the shards may be
    /// of any release, because only a takeover can replace them, and it fences them before it
    /// writes. And the settings of the shards remain, because a node may lack the permission to
    /// change them.
    async fn try_make_writable(&self, format: &StoredFormat) -> Result<(), UpgradeError> {
        if format.is_reached().await.map_err(failed)? {
            return Ok(());
        }
        self.check_nodes(format, 0).await?;
        self.raise(format).await
    }

    async fn try_upgrade(&self, format: &StoredFormat) -> Result<(), UpgradeError> {
        if !format.is_reached().await.map_err(failed)? {
            self.check_nodes(format, 0).await?;
            if let Some((shard, node)) = format.older_owner().await.map_err(failed)? {
                return Err(UpgradeError::OlderOwner(shard, node));
            }
            self.raise(format).await?;
        }
        format.republish_only_owners().await.map_err(failed)
    }

    /// Sets the version. The caller has checked the nodes, so that a refusal changes nothing.
    async fn raise(&self, format: &StoredFormat) -> Result<(), UpgradeError> {
        let revision = format.prepare_upgrade().await.map_err(failed)?;
        // An older node may have joined since the caller's check.
        self.check_nodes(format, revision).await?;
        // Another node may have set a later version meanwhile.
        if !format.is_reached().await.map_err(failed)?
            && !format.upgrade_after(revision).await.map_err(failed)?
        {
            return Err(failed("the bucket has changed during each attempt"));
        }
        Ok(())
    }

    /// Fails if the bucket, as of a revision or later, lists an older node.
    async fn check_nodes(&self, format: &StoredFormat, revision: u64) -> Result<(), UpgradeError> {
        let contents = self.read(revision).await.map_err(failed)?;
        if let Some(reason) = contents.unreadable {
            return Err(UpgradeError::Unreadable(reason));
        }
        let older = contents.node_below(format.target().into());
        older.map_or(Ok(()), |node| Err(UpgradeError::OlderNode(node)))
    }

    fn format(&self) -> Result<StoredFormat, UpgradeError> {
        let format = StoredFormat::new(self.link.client(), self.name());
        format.ok_or_else(|| failed("the bucket belongs to no cluster"))
    }
}
