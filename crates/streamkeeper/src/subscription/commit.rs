//! The commits of a subscription's actor, and the way in which their outcomes return to it.

use ractor::{ActorRef, MessagingErr};
use streamkeeper_storage::{Entry, StorageError};
use tokio::sync::mpsc;

use super::context::ActorContext;
use super::message::Message;

/// The result of a commit.
pub(super) type CommitOutcome = Result<(), StorageError>;

/// Starts commits. Their outcomes reach the actor even after its mailbox was closed.
pub(super) struct Committer {
    late_sender: mpsc::UnboundedSender<CommitOutcome>,
    late_outcomes: mpsc::UnboundedReceiver<CommitOutcome>,
}

impl Committer {
    pub(super) fn new() -> Self {
        let (late_sender, late_outcomes) = mpsc::unbounded_channel();
        Self { late_sender, late_outcomes }
    }

    /// Starts a commit, and returns its outcome if that is already known. Otherwise the outcome
    /// arrives as [`Message::Committed`], or from [`late_outcome`](Self::late_outcome).
    pub(super) fn start(&self, context: &ActorContext, entry: Entry) -> Option<CommitOutcome> {
        match context.system().runtime.storage.commit(entry).try_outcome() {
            Ok(outcome) => Some(outcome),
            Err(commit) => {
                let myself = context.myself().clone();
                let late = self.late_sender.clone();
                commit.on_outcome(move |outcome| report_outcome(&myself, &late, outcome));
                None
            }
        }
    }

    /// Waits for an outcome that the closed mailbox has refused.
    pub(super) async fn late_outcome(&mut self) -> Option<CommitOutcome> {
        self.late_outcomes.recv().await
    }
}

/// Sends an outcome to the actor: through its mailbox, or through `late` if the mailbox is already
/// closed.
fn report_outcome(
    myself: &ActorRef<Message>,
    late: &mpsc::UnboundedSender<CommitOutcome>,
    outcome: CommitOutcome,
) {
    if let Err(error) = myself.cast(Message::Committed(outcome))
        && let MessagingErr::SendErr(Message::Committed(outcome)) = error
    {
        // If the actor has ended, the outcome is not needed: the state is in storage.
        let _ = late.send(outcome);
    }
}
