//! Projections: state of the application that a supervised task derives from a group of streams.
//!
//! The application stores each stream's offset together with its state, and this offset is the only
//! record of progress. A stream joins the group at the stored offset. After a failure it leaves the
//! group, and is retried from its stored offset after a backoff. So a commit whose reply was lost
//! is not repeated, and the other streams continue meanwhile.
//!
//! A retry reads outside the group, so it can overtake a notice that waits there, such as the
//! deletion of an earlier incarnation. Such notices are dropped while the stream is outside and when
//! it returns. Only a lookup of the stored offset decides whether the stream must be forgotten.
//!
//! `task` schedules this work, `calls` calls the application, and `progress` lets it wait.

mod calls;
mod progress;
mod task;

use std::error::Error;
use std::sync::Arc;

use futures::TryFutureExt;
use serde::de::DeserializeOwned;
use streamkeeper_protocol::stream::Trimmed;
use streamkeeper_protocol::{Offset, Prefix, StreamName};
use streamkeeper_supervisor::{
    ChildFailure, ChildSpec, ChildStartError, FittedDelays, StandardPolicy,
};

use self::progress::ProgressSender;
pub use self::progress::{ProgressError, ProjectionProgress};
use crate::{LoadError, Streamkeeper};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// State that is derived from the events of many JSON streams, such as a table in a database.
/// [`Streamkeeper::projection`] keeps it up to date. You can implement the methods as `async fn`.
///
/// If `offset`, `apply` or `forget` fails, the error is [reported](Self::report), and that stream
/// continues at its stored offset after a [backoff](crate::LISTENER_BACKOFF). A kill drops the
/// running call at its next await point.
///
/// The other streams continue meanwhile. If a message is not an `Event`, the events before it are
/// applied, and the stream is retried there.
///
/// A transaction in `spawn_blocking` can outlive a kill. Let `offset` wait for it, for example
/// through a connection behind a mutex.
pub trait Projection: Send + 'static {
    /// The type of the streams' messages.
    type Event: DeserializeOwned + Send;

    /// Returns the offset that [`apply`](Self::apply) has stored last for a stream; `None` to begin
    /// with its first event.
    fn offset(&mut self, name: &StreamName)
    -> impl Future<Output = Outcome<Option<Offset>>> + Send;

    /// Applies the next events of a stream, and stores `next_offset` in the same transaction. Each
    /// event then takes effect once. Erased events are left out, so `events` may be empty.
    fn apply(
        &mut self,
        name: &StreamName,
        events: Vec<Self::Event>,
        next_offset: Offset,
    ) -> impl Future<Output = Outcome> + Send;

    /// Removes the state and the offset of a stream, because its events no longer exist: it was
    /// deleted, or a restore has lost some of them. If a stream has that name now, it is then
    /// projected from its first event.
    ///
    /// The default removes nothing, so such a stream is reported as [`ProjectionError::Stale`].
    ///
    /// A projection cannot list your rows. So it misses a stream that is deleted while the child is
    /// not running, or shortly before it stops, and a stream that a restore has lost completely. It
    /// calls this method only when that name is used again.
    fn forget(&mut self, name: &StreamName) -> impl Future<Output = Outcome> + Send {
        let _ = name;
        async { Ok(()) }
    }

    /// Receives each problem of a stream. An error ends the task, and its supervisor decides about
    /// a restart. The default logs the problem with `tracing`, and continues.
    fn report(&mut self, name: &StreamName, problem: ProjectionError) -> Outcome {
        tracing::error!(stream = %name, %problem, "a projection cannot apply a stream's events");
        Ok(())
    }

    /// The number of instances that each start opens. Default: 1.
    ///
    /// An instance receives one call at a time, so a call that fails slowly delays other streams.
    /// If `open` returns connections to the same state, you can ask for several. They work on
    /// different streams at once, and retries never occupy the last one. All run in one task, so
    /// their calls must not block the thread.
    ///
    /// With one instance, each slow stream can delay the others once. After that, a new event waits
    /// for at most one retry. To avoid these waits, choose more instances than there are slow
    /// streams.
    fn instances(&self) -> usize {
        1
    }
}

/// A problem of one stream in a [`Projection`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProjectionError {
    /// Retention or a trim has dropped events that were not applied. The projection continues with
    /// the earliest remaining one. Until that is applied, each start reports the gap again.
    #[error(transparent)]
    Trimmed(Trimmed),
    /// The stream is unavailable, or a message is not an [event](Projection::Event). The projection
    /// retries.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The stored offset belongs to events that no longer exist, and [`Projection::forget`] has not
    /// removed it. The projection retries.
    #[error(
        "the stored offset belongs to a deleted stream or to lost data; remove it in `Projection::forget`"
    )]
    Stale,
    /// A method of the projection has failed. The projection retries.
    #[error(transparent)]
    Failed(#[from] Box<dyn Error + Send + Sync>),
}

impl Streamkeeper {
    /// Returns a child for your supervisor, which applies the events of all streams whose names
    /// begin with `prefix` to a [`Projection`]. Each start of the child calls `open`, and resumes
    /// every stream at its stored offset. If `open` fails, the child retries for a minute before it
    /// fails too.
    ///
    /// The events of one stream are applied in order; there is no order among streams. Streams with
    /// new events go first. The child renews no TTL, and keeps running while the system restarts.
    /// It is transient, and ends when the system shuts down or `serve_until` returns. It
    /// continues during a [drain](Self::begin_drain).
    /// Its start fails unless the [`Prefix`] ends with `/` or `*`.
    ///
    /// ```
    /// use std::collections::HashMap;
    /// use std::error::Error;
    /// use streamkeeper::prelude::*;
    ///
    /// type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;
    ///
    /// #[derive(Default)]
    /// struct Balances(HashMap<StreamName, (i64, Offset)>);
    ///
    /// impl streamkeeper::Projection for Balances {
    ///     type Event = i64;
    ///
    ///     async fn offset(&mut self, name: &StreamName) -> Outcome<Option<Offset>> {
    ///         Ok(self.0.get(name).map(|(_, offset)| *offset))
    ///     }
    ///
    ///     async fn apply(&mut self, name: &StreamName, new: Vec<i64>, next: Offset) -> Outcome {
    ///         let row = self.0.entry(name.clone()).or_default();
    ///         *row = (row.0 + new.iter().sum::<i64>(), next);
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
    /// let balances = keeper.projection("balances", "accounts/", || Ok(Balances::default()));
    /// let children = vec![streams, balances];
    /// # }
    /// ```
    pub fn projection<P: Projection>(
        &self,
        id: impl Into<String>,
        prefix: &str,
        open: impl Fn() -> Outcome<P> + Send + Sync + 'static,
    ) -> ChildSpec {
        self.projection_with_progress(id, prefix, open).0
    }

    /// Like [`projection`](Self::projection), but also returns a handle with which you can wait
    /// until your own append is [applied](ProjectionProgress::reached).
    pub fn projection_with_progress<P: Projection>(
        &self,
        id: impl Into<String>,
        prefix: &str,
        open: impl Fn() -> Outcome<P> + Send + Sync + 'static,
    ) -> (ChildSpec, ProjectionProgress) {
        let keeper = self.clone();
        let prefix = Prefix::new(prefix);
        let open = Arc::new(open);
        let (sender, progress) =
            ProgressSender::new(self, prefix.as_ref().map_or("", Prefix::as_str));
        let policy = FittedDelays::new(StandardPolicy::transient());
        let child = ChildSpec::with_parent(id, policy, move |parent| {
            let started = prefix.clone().map_err(ChildStartError::failed).and_then(|prefix| {
                parent.spawn(|context| {
                    let run = task::start(
                        keeper.clone(),
                        prefix.as_str(),
                        open.clone(),
                        sender.clone(),
                        context,
                    );
                    run.map_err(ChildFailure::new)
                })
            });
            async move { Ok(started?.into()) }
        });
        (child, progress)
    }
}
