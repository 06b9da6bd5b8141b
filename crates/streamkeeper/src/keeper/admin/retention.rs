//! Handle to the retention scheduler, and deletion of the oldest messages.

use std::fmt;
use std::sync::Arc;

use streamkeeper_protocol::stream::StreamState;
use streamkeeper_protocol::{ReadFrom, StreamName};
use tokio::sync::oneshot;

use crate::registry::CallError;
use crate::retention::{RetentionSystem, SchedulerMessage as Message, compact, truncate};
use crate::stream::{Dropped, Live};
use crate::tree::Activation;
use crate::{
    IntoStreamName, Listing, Metadata, ReadError, RetentionStatus, Streamkeeper, TrimReport,
    Unavailable,
};

/// Handle to the process that applies the streams' retention policies and the retention rules
/// ([`Streamkeeper::retention`]). Cheap to clone.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper::prelude::*;
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let request = CreateRequest::text().retention(Retention::max_messages(2));
/// keeper.create("sensor/1", request).await?;
/// for value in ["20.1", "20.4", "20.2"] {
///     keeper.append("sensor/1", AppendRequest::text(value)).await?;
/// }
///
/// // It would look by itself within the retention interval.
/// keeper.retention().check_now().await?;
/// let page = keeper.read("sensor/1", ReadFrom::Start, 1 << 20).await?;
/// assert_eq!(page.payloads(), ["20.4", "20.2"]);
/// assert_eq!(keeper.retention().status().await?.dropped_messages, 1);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct RetentionScheduler {
    pub(super) retention: Arc<RetentionSystem>,
    _activation: Option<Arc<Activation>>,
}

impl Streamkeeper {
    /// Returns the handle to the retention scheduler.
    pub fn retention(&self) -> RetentionScheduler {
        RetentionScheduler {
            retention: self.system.retention.clone(),
            _activation: self._activation.clone(),
        }
    }

    /// Deletes all messages before the one at which a read from `from` begins. If `from` counts
    /// messages or is a time, no newer message is deleted.
    ///
    /// Readers with older offsets get [`ReadError::Trimmed`], as after retention. What forks
    /// inherit stays readable to them. Returns once the deletion is durable; a repetition removes
    /// nothing. The stream's TTL is not renewed.
    ///
    /// Cancel safe: a dropped call has deleted all of these messages, or none.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("orders", CreateRequest::json().body("[1, 2, 3]")).await?;
    /// let trimmed = keeper.trim("orders", ReadFrom::Last(1)).await?;
    /// assert_eq!(trimmed.messages, 2);
    /// assert_eq!(keeper.read_all("orders").await?[0].data, "3");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn trim(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
    ) -> Result<TrimReport, ReadError> {
        let name = &name.into_stream_name()?;
        let (_, live) = self.find_live(name).await?;
        let dropped = match self.first_to_keep(name, from.into(), &live).await {
            Ok((position, messages)) => self.drop_before(name, &live, position, messages).await?,
            // They were deleted earlier.
            Err(ReadError::Trimmed(_)) => None,
            Err(error) => return Err(error),
        };
        if dropped.is_none() {
            // Another trim may have dropped them, and readers must not find them after this answer.
            let earliest = self.state_of(name, &live).await?.earliest;
            self.view_after_trim(name, &live, earliest).await?;
        }
        let (messages, bytes) = dropped.map_or((0, 0), |dropped| (dropped.messages, dropped.bytes));
        let Metadata { earliest_offset, next_offset, .. } = self.metadata(name).await?;
        Ok(TrimReport { messages, bytes, earliest_offset, next_offset })
    }

    /// Returns the position of the first message to keep, and the number of messages before it,
    /// where one of both is a lower bound.
    async fn first_to_keep(
        &self,
        name: &StreamName,
        from: ReadFrom,
        live: &Live,
    ) -> Result<(u64, u64), ReadError> {
        live.check(from)?;
        match from {
            ReadFrom::Since(time) => {
                let time = self.system.runtime.clock.earliest_reading(time);
                let state = self.state_of(name, live).await?;
                Ok((state.position_at(time).min(live.tail), 0))
            }
            // Without reading the messages, unless inherited ones may have to be counted.
            ReadFrom::Last(count) if live.messages.is_some() => {
                let state = self.state_of(name, live).await?;
                Ok((0, state.messages.saturating_sub(count.into())))
            }
            from => Ok((self.beginning(live, from).await?, 0)),
        }
    }

    /// Drops the messages before a position, or before a number of messages. `None` if there are
    /// none.
    async fn drop_before(
        &self,
        name: &StreamName,
        live: &Live,
        position: u64,
        messages: u64,
    ) -> Result<Option<Dropped>, ReadError> {
        let mut live = live.clone();
        loop {
            let plan = self.state_of(name, &live).await?.plan_trim(position, messages);
            let Some(plan) = plan else { return Ok(None) };
            let inherited = self.count_inherited(name, &live, position).await.unwrap_or(0);
            let dropped = truncate(&self.system.registry, name, &live, plan).await;
            if let Some(dropped) = dropped? {
                return Ok(Some(Dropped { messages: dropped.messages + inherited, ..dropped }));
            }
            // Retention or another trim has dropped some of them, or the view lacks the newest.
            tokio::task::yield_now().await;
            let id = live.id;
            (_, live) = self.find_live(name).await?;
            if live.id != id {
                return Err(ReadError::NotFound);
            }
        }
    }

    /// Number of inherited messages before a position; the state of a fork counts only its own.
    /// `None` if there are none, or they were dropped meanwhile.
    async fn count_inherited(&self, name: &StreamName, live: &Live, before: u64) -> Option<u64> {
        let end = Some(live.lineage.as_ref()?.last()?.until.min(before));
        let number = async |position| self.message_number(name, live.offset(position)).await.ok();
        number(end.filter(|end| live.earliest < *end)?)
            .await?
            .checked_sub(number(live.earliest).await?)
    }

    /// Loads the state of a stream, without its producers.
    pub(crate) async fn state_of(
        &self,
        name: &StreamName,
        live: &Live,
    ) -> Result<StreamState, ReadError> {
        let state = self.system.runtime.storage.load_without_producers(name).await?;
        state.filter(|state| state.id == live.id).ok_or(ReadError::NotFound)
    }
}

impl RetentionScheduler {
    /// Checks all streams for data to drop now. Returns once each due stream has dropped its data
    /// or failed to; [`status`](Self::status) reports the failures. If the retention rules have
    /// changed, it first waits until the system has found the streams that they affect.
    ///
    /// Fails with [`Unavailable::Restarting`] if the scheduler crashes meanwhile, and with
    /// [`Unavailable::ShuttingDown`].
    pub async fn check_now(&self) -> Result<(), Unavailable> {
        self.retention.registry.wait_for_rule_scan().await?;
        self.ask(Message::Check).await
    }

    /// Applies the policy and the rule of one stream now, without waiting for the scheduler. Does
    /// nothing if no data is due or the stream does not exist.
    ///
    /// Cancel safe: a dropped call has dropped all data that is due, or none.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let request = CreateRequest::json().retention(Retention::max_messages(1)).body("[1, 2]");
    /// keeper.create("latest", request).await?;
    /// keeper.retention().compact("latest").await?;
    /// assert_eq!(keeper.read_all("latest").await?[0].data, "2");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn compact(&self, name: impl IntoStreamName) -> Result<(), ReadError> {
        let name = name.into_stream_name()?;
        match compact(&self.retention, &name).await {
            Ok(()) | Err(CallError::NotFound) => Ok(()),
            Err(CallError::Unavailable(why)) => Err(why.into()),
        }
    }

    /// Whether a stream has data that its policy or its rule no longer keeps. That data is removed
    /// when the scheduler looks, or by [`compact`](Self::compact).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let request = CreateRequest::json().retention(Retention::max_messages(1)).body("[1, 2]");
    /// keeper.create("latest", request).await?;
    /// assert!(keeper.retention().is_due("latest").await?);
    /// keeper.retention().compact("latest").await?;
    /// assert!(!keeper.retention().is_due("latest").await?);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn is_due(&self, name: impl IntoStreamName) -> Result<bool, ReadError> {
        let name = &name.into_stream_name()?;
        let runtime = &self.retention.registry.runtime;
        runtime.check_running()?;
        let state = runtime.storage.load_without_producers(name).await?;
        let state = state.ok_or(ReadError::NotFound)?;
        let due = runtime.rules.limits(name, &state.config).due(&state);
        Ok(due.is_some_and(|due| due <= runtime.clock.now()))
    }

    /// Returns the names of the streams that have a policy or a rule, sorted, after `after`, at
    /// most `limit` of them (at least one). Start with `None` and continue with [`Listing::next`].
    /// After a start, the names are collected in the background. A dormant stream whose rule was
    /// removed remains listed until its next use.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let request = CreateRequest::json().retention(Retention::max_messages(1));
    /// keeper.create("latest", request).await?;
    /// assert_eq!(keeper.retention().streams(None, 10).names[0].as_str(), "latest");
    /// # Ok(())
    /// # }
    /// ```
    pub fn streams(&self, after: Option<&StreamName>, limit: usize) -> Listing {
        let limit = limit.max(1);
        let names = self.retention.schedule.names(after, limit);
        let next = names.last().filter(|_| names.len() == limit).cloned();
        Listing { names, next }
    }

    /// Returns the state and the counters of retention. Fails like [`check_now`](Self::check_now).
    pub async fn status(&self) -> Result<RetentionStatus, Unavailable> {
        self.ask(Message::Status).await
    }

    async fn ask<T>(
        &self,
        message: impl FnOnce(oneshot::Sender<T>) -> Message,
    ) -> Result<T, Unavailable> {
        self.retention.ask(message).await.ok_or_else(|| self.retention.registry.runtime.refusal())
    }
}

impl fmt::Debug for RetentionScheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RetentionScheduler").finish_non_exhaustive()
    }
}
