//! Finds a child of a dynamic supervisor by its key.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::child::Found;
use super::message::Message;
use super::{DynamicSupervisor, Key};
use crate::{ChildRef, ChildSpec, ChildStartError};

impl<K: Key> DynamicSupervisor<K> {
    /// Returns the current incarnation of a child, or `None` if no child with this key is running.
    /// A restart replaces the incarnation, so ask again instead of keeping it.
    pub async fn child(&self, key: &K) -> Option<ChildRef> {
        match self.look_up(key).await? {
            Found::Settled { running, .. } => running,
            Found::Unsettled { .. } => None,
        }
    }

    /// Starts a child unless its key is in use, and returns the handle of whichever child has the
    /// key. That child may be restarting or quarantined.
    ///
    /// The second argument is the result of a `child_spec`, such as a consumer's spec and its
    /// monitor, or any spec with a value of your own. The supervisor keeps that handle until it
    /// removes the child. Concurrent calls start one child. If the key's child is in its first
    /// start, or is being terminated, this waits for the outcome.
    ///
    /// ```
    /// use streamkeeper_supervisor::{ChildSpec, DynamicSupervisor, StandardPolicy, Supervisor};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), streamkeeper_supervisor::ChildStartError> {
    /// let (pool, documents) = DynamicSupervisor::child_spec("documents");
    /// let tree = Supervisor::start_children([pool]).await?;
    /// let editor = ChildSpec::task("editor", StandardPolicy::transient(), async |context| {
    ///     context.drain_requested().await;
    ///     Ok(())
    /// });
    /// assert_eq!(documents.find_or_start(7, (editor.clone(), "first")).await?, "first");
    /// assert_eq!(documents.find_or_start(7, (editor, "second")).await?, "first");
    /// assert_eq!(documents.find(&7).await, Some("first"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`start_child`](Self::start_child). [`ChildStartError::AlreadyStarted`] means that the
    /// key's child has no handle of this type.
    pub async fn find_or_start<H: Clone + Send + Sync + 'static>(
        &self,
        key: K,
        (spec, handle): (ChildSpec, H),
    ) -> Result<H, ChildStartError> {
        loop {
            let (reply, started) = oneshot::channel();
            let found = self.handle.ask(|found| Message::FindOrStart {
                key: key.clone(),
                spec: spec.clone(),
                handle: Arc::new(handle.clone()),
                found,
                reply,
            });
            match found.await.ok_or(ChildStartError::ShuttingDown)? {
                Some(Found::Unsettled { until }) => until.wait().await,
                Some(found) => return found.handle().ok_or(ChildStartError::AlreadyStarted),
                None => {
                    let started = started.await.unwrap_or(Err(ChildStartError::ShuttingDown));
                    return started.map(|_| handle);
                }
            }
        }
    }

    /// Returns the handle that [`find_or_start`](Self::find_or_start) has stored with a child.
    /// `None` if the key has no child with a handle of this type, or if that child is in its first
    /// start or is being terminated.
    pub async fn find<H: Clone + 'static>(&self, key: &K) -> Option<H> {
        self.look_up(key).await?.handle()
    }

    async fn look_up(&self, key: &K) -> Option<Found> {
        let key = key.clone();
        self.handle.ask(|reply| Message::Find { key, reply }).await.flatten()
    }
}
