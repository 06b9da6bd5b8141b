//! Projections: state of the application that a supervised task derives from a group of streams.
//!
//! The application stores each stream's offset together with its state, and this offset is the only
//! record of progress. A stream joins the group at the stored offset. After a failure it leaves the
//! group, and joins again after a backoff. So a commit whose reply was lost is not repeated, and
//! the other streams continue meanwhile.

use std::error::Error;

use serde::de::DeserializeOwned;
use streamkeeper_protocol::stream::Trimmed;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};
use streamkeeper_supervisor::{ChildFailure, ChildSpec, StandardPolicy, TaskContext};

use super::retries::Retries;
use super::values::values_of;
use crate::{GroupFollower, GroupUpdate, LoadError, Page, ReadError, Streamkeeper};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// State that is derived from the events of many JSON streams, such as a table in a database.
/// [`Streamkeeper::projection`] keeps it up to date. You can implement the methods as `async fn`.
///
/// If `offset`, `apply` or `forget` fails, the error is [reported](Self::report), and that stream
/// continues at its stored offset after a [backoff](crate::LISTENER_BACKOFF). A kill drops the
/// running call at its next await point.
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
}

/// A problem of one stream in a [`Projection`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProjectionError {
    /// Retention or a trim has dropped events that were not applied. The projection continues with
    /// the earliest remaining one.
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
    /// every stream at its stored offset.
    ///
    /// The events of one stream are applied in order; there is no order among streams. The child
    /// keeps running while the system restarts. It is transient, and ends when live reads end.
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
    /// let (streams, keeper) = Streamkeeper::builder().child_spec("streams");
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
        let keeper = self.clone();
        let prefix = prefix.to_owned();
        ChildSpec::task(id, StandardPolicy::transient(), move |context| {
            let projector = open().map(|projection| Projector::new(&keeper, &prefix, projection));
            let run = async { projector?.run(context).await };
            async { run.await.map_err(ChildFailure::new) }
        })
    }
}

/// The state of a projection's task.
struct Projector<P> {
    keeper: Streamkeeper,
    projection: P,
    group: GroupFollower,
    /// The streams that have left the group after a failure. The group itself retries reads.
    retries: Retries,
}

impl<P: Projection> Projector<P> {
    fn new(keeper: &Streamkeeper, prefix: &str, projection: P) -> Self {
        let mut group = keeper.group();
        group.watch_all(prefix);
        Self { keeper: keeper.clone(), projection, group, retries: Retries::default() }
    }

    async fn run(mut self, context: TaskContext) -> Outcome {
        loop {
            let (name, update) = tokio::select! {
                biased;
                () = context.drain_requested() => return Ok(()),
                name = self.retries.next() => (name, GroupUpdate::Appeared),
                update = self.group.next() => match update {
                    Some(update) => update,
                    None => return Ok(()),
                },
            };
            if let Err(problem) = self.handle(&name, update).await {
                self.projection.report(&name, problem)?;
            }
            // Neither memory nor a blocking database ever waits, and a kill needs an await point.
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn handle(
        &mut self,
        name: &StreamName,
        update: GroupUpdate,
    ) -> Result<(), ProjectionError> {
        let outcome = match update {
            // The group recovers from these two by itself.
            GroupUpdate::Trimmed(earliest) => {
                return Err(ProjectionError::Trimmed(Trimmed { earliest }));
            }
            GroupUpdate::Unavailable(why) => {
                return Err(LoadError::from(ReadError::from(why)).into());
            }
            _ if self.retries.is_waiting(name) => return Ok(()),
            GroupUpdate::Appeared => self.join(name).await,
            GroupUpdate::Page(page) => self.apply(name, page).await,
            GroupUpdate::Deleted | GroupUpdate::Missing => self.forget(name).await,
            GroupUpdate::Stale => self.begin_again(name).await,
        };
        if outcome.is_err() {
            self.group.remove(name);
            self.retries.schedule(name, &self.keeper);
        }
        outcome
    }

    async fn join(&mut self, name: &StreamName) -> Result<(), ProjectionError> {
        // Unlike `ReadFrom::Start`, this offset makes the group report dropped events.
        let offset = self.projection.offset(name).await?.unwrap_or(Offset::ZERO);
        self.group.add_in_turn(name, ReadFrom::At(offset));
        Ok(())
    }

    async fn apply(&mut self, name: &StreamName, page: Page) -> Result<(), ProjectionError> {
        if !page.chunks.is_empty() {
            self.projection.apply(name, values_of(&page)?, page.next_offset).await?;
        }
        self.retries.forget(name);
        Ok(())
    }

    async fn forget(&mut self, name: &StreamName) -> Result<(), ProjectionError> {
        self.projection.forget(name).await?;
        self.retries.forget(name);
        Ok(())
    }

    /// Projects a stream from its first event, because the stored offset is not valid in it.
    async fn begin_again(&mut self, name: &StreamName) -> Result<(), ProjectionError> {
        self.projection.forget(name).await?;
        if self.projection.offset(name).await?.is_some() {
            return Err(ProjectionError::Stale);
        }
        self.join(name).await
    }
}
