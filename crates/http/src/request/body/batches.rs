//! Orders a producer behind the batches that are still arriving on its connection.
//!
//! The head of a single append names its producer, so later appends can wait for it. The producers
//! of a batch are known only when its body is complete. Until then, any later append of the
//! connection may have its predecessor in that batch.

use std::pin::pin;
use std::sync::Arc;

use http::request::Parts;
use parking_lot::Mutex;
use streamkeeper::server::ServerExt;
use streamkeeper_protocol::ProducerId;
use tokio::sync::watch;

use super::ConnectionBodies;
use crate::Api;

/// The batches of a connection that have not been parsed yet. A channel closes when its batch is.
#[derive(Debug, Default)]
pub(super) struct ArrivingBatches(Mutex<Vec<watch::Receiver<()>>>);

/// The registration of a batch that is arriving. It ends when this is dropped.
#[derive(Debug, Clone)]
pub(crate) struct ArrivingBatch {
    _open: Arc<watch::Sender<()>>,
}

/// The batches that were arriving when a request arrived.
#[derive(Debug, Clone)]
pub(crate) struct EarlierBatches(Vec<watch::Receiver<()>>);

impl ArrivingBatches {
    pub(super) fn current(&self) -> Option<EarlierBatches> {
        let mut batches = self.0.lock();
        batches.retain(|batch| batch.has_changed().is_ok());
        (!batches.is_empty()).then(|| EarlierBatches(batches.clone()))
    }

    pub(super) fn add(&self) -> ArrivingBatch {
        let (sender, receiver) = watch::channel(());
        self.0.lock().push(receiver);
        ArrivingBatch { _open: Arc::new(sender) }
    }
}

impl ArrivingBatch {
    pub(crate) fn take_from(request: &mut Parts) -> Option<Self> {
        request.extensions.get_mut::<ConnectionBodies>()?.arriving_batch.take()
    }
}

impl EarlierBatches {
    pub(crate) fn take_from(request: &mut Parts) -> Option<Self> {
        request.extensions.get_mut::<ConnectionBodies>()?.earlier_batches.take()
    }

    /// Runs the appends of `producers`. As long as one of these batches is arriving, an append
    /// after a sequence gap waits for its predecessor.
    pub(crate) async fn expect<T>(
        self,
        api: &Api,
        producers: impl IntoIterator<Item = ProducerId>,
        appends: impl Future<Output = T>,
    ) -> T {
        let announced: Vec<_> = producers.into_iter().map(|id| api.keeper.announce(&id)).collect();
        let mut appends = pin!(appends);
        tokio::select! {
            biased;
            outcome = &mut appends => return outcome,
            () = self.parsed() => drop(announced),
        }
        appends.await
    }

    async fn parsed(self) {
        for mut batch in self.0 {
            // Nothing is ever sent, so this completes when the channel closes.
            _ = batch.changed().await;
        }
    }
}
