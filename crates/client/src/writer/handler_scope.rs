//! Notes what a handler appends to writers, so that its batch counts as done only once that is
//! stored.
//!
//! The scope is the handler's future. So handlers that share a task or a writer do not wait for
//! each other's later items, and a task that the handler spawns is outside of it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, try_join_all};

use super::WriterError;
use super::driver::Shared;

tokio::task_local! {
    static APPENDS: RefCell<Appends>;
}

/// The appends of one call of a handler.
#[derive(Default)]
#[must_use = "the items may not be stored yet"]
pub(crate) struct Appends {
    /// Each writer by its address, with the number of its items up to the handler's last one.
    writers: BTreeMap<usize, (Arc<Shared>, u64)>,
    /// Appends that this crate continues in a task of its own.
    delegated: Vec<BoxFuture<'static, Result<(), WriterError>>>,
}

impl Appends {
    /// Runs a handler, and returns its result with its appends.
    pub(crate) async fn during<T>(handler: impl Future<Output = T>) -> (T, Self) {
        let call = handler.map(|result| (result, APPENDS.with(RefCell::take)));
        APPENDS.scope(RefCell::default(), call).await
    }

    /// Sends the items at once, and waits until they are stored.
    pub(crate) async fn stored(self) -> Result<(), WriterError> {
        let mut waits = self.delegated;
        for (writer, items) in self.writers.into_values() {
            waits.push(async move { writer.flush_first(items).await }.boxed());
        }
        try_join_all(waits).await.map(drop)
    }
}

/// Notes that the running handler, if there is one, has appended the last of the writer's `items`.
pub(super) fn note_append(writer: &Arc<Shared>, items: u64) {
    in_handler(|appends| {
        let entry = appends.writers.entry(Arc::as_ptr(writer).addr());
        entry.or_insert_with(|| (writer.clone(), 0)).1 = items;
    });
}

/// Lets the batch of the running handler, if there is one, also wait for `stored`.
pub(crate) fn note_delegated(
    stored: impl Future<Output = Result<(), WriterError>> + Send + 'static,
) {
    in_handler(|appends| appends.delegated.push(stored.boxed()));
}

fn in_handler(change: impl FnOnce(&mut Appends)) {
    // An error means that no handler is running.
    let _ = APPENDS.try_with(|appends| change(&mut appends.borrow_mut()));
}
