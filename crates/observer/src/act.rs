//! Changes by operators, from a page or from the API of a server. Each is written to the audit log.

use streamkeeper::protocol::subscription::{SeekRequest, SubscriptionId};
use streamkeeper::server::ServerExt;
use streamkeeper::{DeleteError, ReadError, SeekError, StreamName, Streamkeeper, Unavailable};
use tracing::field::display;

/// A change that an operator makes to a running system.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Act {
    /// Kill the actor of a stream; its restart policy then applies.
    Kill(StreamName),
    /// Kill a node of the supervision tree, given by its path.
    KillNode(String),
    /// Restart a quarantined stream.
    LiftQuarantine(StreamName),
    /// Apply the retention policy of a stream now.
    Compact(StreamName),
    /// Delete a stream.
    Delete(StreamName),
    /// Check now for streams that have data to drop.
    CheckRetention,
    /// Retry a pending stream of a subscription, or skip some of its data.
    Seek(SubscriptionId, SeekRequest),
}

/// Error of an [`Act`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ActError {
    /// The stream has no actor to kill.
    #[error("the stream has no running actor")]
    NoActor,
    /// The supervision tree has no running node with this path.
    #[error("the supervision tree has no running node with this path")]
    NoNode,
    /// The stream is not in quarantine.
    #[error("the stream is not in quarantine")]
    NotQuarantined,
    /// The stream cannot be compacted.
    #[error(transparent)]
    Compact(#[from] ReadError),
    /// The stream cannot be deleted.
    #[error(transparent)]
    Delete(#[from] DeleteError),
    /// The stream cannot be retried or skipped.
    #[error(transparent)]
    Seek(#[from] SeekError),
    /// The system is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl Act {
    /// Performs the change and logs it with the target `streamkeeper::audit`. `operator` is the
    /// principal, if it is known.
    ///
    /// # Errors
    ///
    /// The change failed, or its outcome is unknown ([`Unavailable::OutcomeUnknown`]).
    pub async fn perform(
        &self,
        keeper: &Streamkeeper,
        operator: Option<&str>,
    ) -> Result<(), ActError> {
        let done = self.carry_out(keeper).await;
        let act = self.name();
        let stream = self.stream().map(StreamName::as_str);
        let node = self.node();
        let seek = self.seek();
        let subscription = seek.map(|(id, _)| id.as_str());
        let from = seek.map(|(_, request)| display(request.from));
        let to = seek.map(|(_, request)| display(request.to));
        match &done {
            Ok(()) => {
                tracing::warn!(target: "streamkeeper::audit", act, stream, node, subscription, from, to, operator, "an operator changed the system");
            }
            Err(error) => {
                tracing::warn!(target: "streamkeeper::audit", act, stream, node, subscription, from, to, operator, %error, "an operator's change failed");
            }
        }
        done
    }

    async fn carry_out(&self, keeper: &Streamkeeper) -> Result<(), ActError> {
        match self {
            Self::Kill(name) => keeper.kill(name).ok_or(ActError::NoActor),
            Self::KillNode(path) => keeper.kill_node(path).await.ok_or(ActError::NoNode),
            Self::LiftQuarantine(name) => {
                if keeper.lift_quarantine(name).await? {
                    Ok(())
                } else {
                    Err(ActError::NotQuarantined)
                }
            }
            Self::Compact(name) => Ok(keeper.retention().compact(name).await?),
            Self::Delete(name) => Ok(keeper.delete(name).await?),
            Self::CheckRetention => Ok(keeper.retention().check_now().await?),
            Self::Seek(id, request) => Ok(keeper.subscriptions().seek(id, request.clone()).await?),
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Kill(_) | Self::KillNode(_) => "kill",
            Self::LiftQuarantine(_) => "lift",
            Self::Compact(_) => "compact",
            Self::Delete(_) => "delete",
            Self::CheckRetention => "check",
            Self::Seek(_, request) if request.from == request.to => "retry",
            Self::Seek(..) => "skip",
        }
    }

    fn stream(&self) -> Option<&StreamName> {
        match self {
            Self::Kill(name)
            | Self::LiftQuarantine(name)
            | Self::Compact(name)
            | Self::Delete(name) => Some(name),
            Self::Seek(_, request) => Some(&request.stream),
            Self::KillNode(_) | Self::CheckRetention => None,
        }
    }

    fn seek(&self) -> Option<(&SubscriptionId, &SeekRequest)> {
        match self {
            Self::Seek(id, request) => Some((id, request)),
            _ => None,
        }
    }

    fn node(&self) -> Option<&str> {
        match self {
            Self::KillNode(path) => Some(path),
            _ => None,
        }
    }
}
