//! Finds the latest view of a stream for a reader: from its actor, or from the storage while the
//! stream is suspended.

use std::sync::Arc;

use futures::future::BoxFuture;
use streamkeeper_protocol::StreamName;
use streamkeeper_storage::StorageError;

use super::Registry;
use super::slots::{Intent, Source, Suspension, Visitor};
use crate::error::Unavailable;
use crate::stream::{CallError, Handle, Incarnation, TailCache, View};

impl Registry {
    /// Returns the latest view of a stream and its source. Starts an actor if the stream is
    /// dormant. The call is no use of the stream.
    pub(crate) async fn find(&self, name: &StreamName) -> Result<(Source, Arc<View>), CallError> {
        self.find_for(name, Intent::Inspect).await
    }

    /// Like [`find`](Self::find), for a caller that may use the stream.
    pub(crate) async fn find_for(
        &self,
        name: &StreamName,
        intent: Intent,
    ) -> Result<(Source, Arc<View>), CallError> {
        match self.running(name) {
            Some(handle) => Ok(of_actor(handle)),
            None => self.find_without_actor(name, intent).await,
        }
    }

    /// Returns the actor of a stream, and starts one if the stream is dormant. Fails if the stream
    /// is suspended.
    pub(crate) async fn open(&self, name: &StreamName) -> Result<Arc<Handle>, CallError> {
        Ok(self.source(name, Intent::Inspect).await?.into_actor()?)
    }

    /// Like [`open`](Self::open), for an append.
    pub(crate) async fn open_to_append(&self, name: &StreamName) -> Result<Arc<Handle>, CallError> {
        Ok(self.source(name, Intent::Use).await?.into_actor()?)
    }

    /// Waits until a stream has an actor or is suspended.
    pub(super) async fn source(
        &self,
        name: &StreamName,
        intent: Intent,
    ) -> Result<Source, CallError> {
        match self.running(name) {
            Some(handle) => Ok(Source::Actor(handle)),
            None => self.visit(|reply| self.enqueue(name, Visitor::Reader(reply, intent))).await,
        }
    }

    /// Boxed, so that this rare case does not enlarge the future of every read.
    fn find_without_actor<'a>(
        &'a self,
        name: &'a StreamName,
        intent: Intent,
    ) -> BoxFuture<'a, Result<(Source, Arc<View>), CallError>> {
        Box::pin(async move {
            let suspension = match self.source(name, intent).await? {
                Source::Actor(handle) => return Ok(of_actor(handle)),
                Source::Storage(suspension) => suspension,
            };
            let stored = self.stored_view(name, &suspension).await.map_err(Unavailable::from)?;
            // The storage can be ahead of an actor that has started meanwhile. The reader's next
            // offset would then be past the actor's tail, and it would receive messages twice.
            Ok(self.running(name).map_or((Source::Storage(suspension), stored), of_actor))
        })
    }

    async fn stored_view(
        &self,
        name: &StreamName,
        suspension: &Suspension,
    ) -> Result<Arc<View>, StorageError> {
        let storage = &self.runtime.storage;
        let Some(mut state) = storage.load_without_producers(name).await? else {
            return Ok(View::of(None, None));
        };
        storage.run(name).inspect(|run| state.enter(*run));
        let guard = suspension.guard.upgrade();
        let access = guard.map_or_else(Arc::default, |it| it.last_access.of_incarnation(state.id));
        access.recover(&state, &self.runtime);
        Ok(View::of(Some(&state), Some(&Incarnation::of(&state, TailCache::none(), access))))
    }
}

fn of_actor(handle: Arc<Handle>) -> (Source, Arc<View>) {
    let view = handle.view();
    (Source::Actor(handle), view)
}
