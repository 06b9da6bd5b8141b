//! Handle to a system of streams, with its start and shutdown.

mod admin;
mod answers;
mod builder;
mod read;
mod running_server;
mod serving;
mod shutdown_guard;
mod subscriptions;
mod write;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_supervisor::{ExitReason, ShutdownReport};

pub use self::admin::details::{ForkInfo, MAX_DETAILS, ProducerInfo, StreamDetails};
pub use self::admin::disk_usage::{DiskUsage, UsageEntry, UsagePage, UsageTotals};
pub use self::admin::node::{MAX_TREE_CHILDREN, NodeKind, SupervisorInfo, TreeNode};
pub use self::admin::observation::{
    Process, ProcessPage, QuarantinedStream, StreamActivity, StreamProcess, Tree,
};
pub use self::admin::retention::RetentionScheduler;
pub use self::answers::{AnswerError, AnswerEvents, Answers};
pub use self::builder::{Builder, NoStorage};
pub use self::read::follower::Follower;
pub use self::read::group::{GROUP_PAGE_BYTES, GroupFollower, GroupPlace, GroupUpdate, Resumed};
pub use self::read::list::Listing;
pub use self::read::listener::{
    ActorSubscription, LISTENER_PAGE_BYTES, Listener, ListenerStatus, PendingUpdate, Update,
};
pub use self::read::memory::{ReadAccount, ReadMemory, SMALL_PAGE_BYTES};
pub use self::read::numbers::NumberedOffset;
pub use self::read::page_reader::PageReader;
pub use self::read::projection::{ProgressError, Projection, ProjectionError, ProjectionProgress};
pub use self::read::raw_reader::RawReader;
pub use self::read::retries::LISTENER_BACKOFF;
pub use self::read::stamp::Stamp;
pub use self::read::values::{LoadError, Values};
pub use self::running_server::RunningServer;
pub use self::serving::ServerExt;
pub use self::shutdown_guard::ShutdownGuard;
pub use self::subscriptions::{
    AckError, AddStreamsError, ClaimError, CreateSubscriptionError, CreatedSubscription,
    DeleteSubscriptionError, SeekError, SubscriptionError, Subscriptions, WorkError,
};
pub use self::write::claim::ProducerClaim;
pub use self::write::decide::DecideError;
pub use self::write::erase::{
    EraseError, ErasePrefix, ErasePrefixReport, EraseReport, EraseRequest,
};
pub use self::write::live_append::{LiveAppend, LiveAppendError, LiveWriter};
pub use self::write::submit::PendingAppend;

use crate::runtime::{Events, Permit};
use crate::tree::{Activation, System};
use crate::{IntoStreamName, SystemConfig, Unavailable};

/// A system of streams. Cheap to clone; every clone is the same system.
///
/// When the last handle is dropped, the system [shuts down](Self::shutdown) in the background,
/// unless it has a [parent](Builder::parent) or a [supervisor](Builder::child_spec). Followers,
/// listeners, live appends and routers contain a handle.
///
/// A handle works on any thread and in any executor. The system runs on the tokio runtime that
/// started it. After the end of that runtime, the storage is released and calls fail with
/// [`Unavailable::Stopped`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
/// use streamkeeper::prelude::*;
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// keeper.create("chat/1", CreateRequest::text()).await?;
/// keeper.append("chat/1", AppendRequest::text("hello")).await?;
///
/// let page = keeper.read("chat/1", ReadFrom::Start, 1 << 20).await?;
/// assert_eq!(page.payloads(), ["hello"]);
/// assert!(page.up_to_date);
///
/// keeper.shutdown(Duration::from_secs(5)).await;
/// # Ok(())
/// # }
/// ```
///
/// The compiler warns of a handle that is dropped at once:
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// async fn start() {
///     streamkeeper::Streamkeeper::builder().memory().start().await.unwrap();
/// }
/// ```
#[derive(Clone)]
#[must_use = "the system shuts down when its last handle is dropped"]
pub struct Streamkeeper {
    system: Arc<System>,
    /// The activation of a system that belongs to its handles. It stops with the last of them.
    _activation: Option<Arc<Activation>>,
    /// The only incarnation that this handle sees; see [`Self::bound_to`].
    bound: Option<StreamId>,
    /// The memory for the large pages that this handle returns; see [`Self::charged_to`].
    account: Option<Arc<ReadAccount>>,
    /// Whether the pages of live reads end with their epoch; see [`Self::within_epochs`].
    is_within_epochs: bool,
}

impl Streamkeeper {
    /// Returns a builder for a new system, which needs a [storage](Builder::log).
    pub fn builder() -> Builder<NoStorage> {
        Builder::new()
    }

    /// Returns a handle for one incarnation of a stream. For its appends, closes, trims, erasures,
    /// deletions and reads, any other stream does not exist. So a late write cannot reach a stream
    /// that was created under the same name after a deletion.
    ///
    /// Once the stream is deleted, these calls fail with `NotFound`. The binding has no effect on
    /// `create`. A live append is always bound.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let first = keeper.bound_to(keeper.create("answer", CreateRequest::text()).await?.id);
    /// first.delete("answer").await?;
    /// keeper.create("answer", CreateRequest::text()).await?;
    ///
    /// assert!(first.append("answer", AppendRequest::text("late")).await.is_err());
    /// assert!(first.delete("answer").await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    pub fn bound_to(&self, incarnation: StreamId) -> Self {
        Self { bound: Some(incarnation), ..self.clone() }
    }

    /// Whether an incarnation exists for this handle.
    fn sees(&self, incarnation: StreamId) -> bool {
        self.bound.is_none_or(|bound| bound == incarnation)
    }

    /// Acquires a permit for a request of `bytes` bytes.
    pub(crate) fn take_permit(&self, bytes: usize) -> Result<Permit, Unavailable> {
        self.system.runtime.permit(bytes)
    }

    /// Returns the configuration of the system.
    pub fn config(&self) -> &SystemConfig {
        &self.system.runtime.config
    }

    /// Returns the current time of the system's clock.
    pub fn now(&self) -> streamkeeper_protocol::Timestamp {
        self.system.runtime.clock.now()
    }

    /// Returns a number from the system's random number generator.
    pub(crate) fn next_random(&self) -> u64 {
        self.system.runtime.next_u64()
    }

    /// Restarts a stream that is quarantined, or whose restart is delayed by more than
    /// [`SystemConfig::restart_patience`]. Its policy then counts restarts from zero. Returns
    /// `false` for other streams.
    ///
    /// Fails if it cannot be started. It then stays in quarantine.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::Streamkeeper;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// for stream in keeper.quarantined() {
    ///     println!("{} is quarantined: {}", stream.name, stream.reason);
    ///     keeper.lift_quarantine(&stream.name).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn lift_quarantine(&self, name: impl IntoStreamName) -> Result<bool, Unavailable> {
        let Ok(name) = &name.into_stream_name() else { return Ok(false) };
        self.system.registry.lift_quarantine(name).await
    }

    /// Subscribes to the lifecycle events of streams as processes: starts, crashes with their
    /// cause, restarts, quarantine and dormancy. Without subscribers there is no cost.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use futures::StreamExt;
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper, SupervisionEvent};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let mut events = keeper.events();
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text()).await?;
    /// assert_eq!(events.next().await, Some(SupervisionEvent::Started { name }));
    /// # Ok(())
    /// # }
    /// ```
    pub fn events(&self) -> Events {
        self.system.runtime.events.listen()
    }

    /// Kills the actor of a stream, as OTP's observer kills a process: without a request to stop.
    /// Its restart policy then applies. Use this to try out a policy. Callers do not notice the
    /// kill, unless the policy quarantines the stream.
    ///
    /// If the stream has been waiting for the storage to load it for more than a second, that load
    /// is ended and begins again. Returns `false` if there is nothing to kill.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::default()).await?;
    /// assert!(keeper.kill(&name));
    /// // It is started again, and the next request waits for that.
    /// keeper.metadata(&name).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn kill(&self, name: impl IntoStreamName) -> bool {
        name.into_stream_name().is_ok_and(|name| self.system.registry.kill(&name))
    }

    /// Checks whether writes can be expected to succeed, and returns the reason if not.
    pub fn health(&self) -> Result<(), Unavailable> {
        if self.is_closing() {
            return Err(self.closing_error());
        }
        self.system.runtime.storage.health().writable().map_err(Unavailable::Storage)
    }

    /// Waits until the system has ended, and returns the reason: a shutdown, or a failure that the
    /// top of its tree escalated. The system cannot be used any more, so a server should exit or
    /// start another one. The storage is released as by [`shutdown`](Self::shutdown). A
    /// [supervised](Builder::child_spec) system has not ended while it may be restarted.
    /// Cancellation safe.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::Streamkeeper;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let watched = keeper.clone();
    /// let watch = tokio::spawn(async move { watched.stopped().await });
    /// keeper.shutdown(Duration::from_secs(5)).await;
    /// assert!(!watch.await?.is_abnormal());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn stopped(&self) -> ExitReason {
        self.system.life_cycle.ended().await.reason
    }

    /// Describes why the system ends or has ended for good; `None` while it runs or may restart.
    #[doc(hidden)]
    pub fn cause_of_end(&self) -> Option<String> {
        let why = self.system.runtime.check_running().err().filter(Unavailable::is_end)?;
        Some(match (why, self.system.life_cycle.reason_of_end()) {
            (Unavailable::ShuttingDown, _) => "it was shut down".to_owned(),
            (_, Some(reason)) if reason.is_abnormal() => reason.to_string(),
            (_, Some(_)) => "its supervisor or parent has stopped it".to_owned(),
            (why, None) => why.to_string(),
        })
    }

    /// Whether live reads have been asked to end.
    pub(crate) fn is_closing(&self) -> bool {
        self.system.runtime.closing.has_begun()
    }

    /// The error of a wait that the end of live reads has interrupted.
    fn closing_error(&self) -> Unavailable {
        self.system.runtime.closing_error()
    }

    /// Waits until live reads are asked to end.
    pub(crate) async fn closing(&self) {
        self.system.runtime.closing.begun().await;
    }

    /// Completes when writes must stop waiting for room. Returns the error that they then receive.
    async fn writes_stop_waiting(&self) -> Unavailable {
        let runtime = &self.system.runtime;
        tokio::select! {
            biased;
            () = runtime.ending.begun() => {}
            () = runtime.drained.begun() => {}
        }
        self.closing_error()
    }

    /// Yields now and then during a shutdown or a restart. At those times, calls that usually wait
    /// return at once. Without this yield, a caller's loop would block its thread, and so block the
    /// shutdown.
    async fn yield_if_closing(&self) {
        if self.is_closing() {
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Ends the live reads that would keep your HTTP server from stopping: long-polls, followers
    /// and listeners. Writes, [projections](Self::projection) and [`Answers`] continue, so that
    /// running requests can finish. Live appends over HTTP end. This cannot be undone.
    ///
    /// Call it when your server stops accepting connections, and [`shutdown`](Self::shutdown) when
    /// the requests are answered. `streamkeeper_http::serve_until` calls it for you.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::{CreateRequest, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.begin_drain();
    /// keeper.create("last-order", CreateRequest::text().body("paid")).await?;
    /// keeper.shutdown(Duration::from_secs(5)).await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn begin_drain(&self) {
        self.system.runtime.closing_for_good.begin();
        self.system.registry.end_live_reads();
    }

    /// Ends live reads: each returns the data it has, and new ones do not wait for more. Projections
    /// and the readers of [`Answers`] end too. Writes continue, but none waits for
    /// [room](Self::append_when_room) any more.
    fn end_live_reads(&self) {
        self.begin_drain();
        self.system.runtime.drained.begin();
    }

    /// Shuts the system down: ends live reads, lets every stream answer its queued requests, then
    /// stops the streams. Whatever is left after the deadline is killed. The report lists all that
    /// did not stop in time.
    ///
    /// Before it returns, the system releases its storage, so that another system can open the same
    /// directory. This may take 30 s beyond the deadline. Handles that are left then fail with
    /// [`Unavailable::ShuttingDown`]. A [shared](Builder::shared_storage) storage stays open.
    ///
    /// If the system has failed, or if its supervisor, parent or runtime has ended, calls fail with
    /// [`Unavailable::Stopped`] instead.
    ///
    /// If the call is dropped, the shutdown continues in the background;
    /// [`stopped`](Self::stopped) waits for it. Of several calls, the first sets the deadline, and
    /// all return the same report. A [supervised](Builder::child_spec) system is not restarted.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::Streamkeeper;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let report = keeper.shutdown(Duration::from_secs(5)).await;
    /// for name in report.stopped.iter().chain(&report.killed) {
    ///     eprintln!("{name} did not stop in time");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        self.system.request_shutdown(deadline);
        self.system.life_cycle.ended().await.report
    }
}

impl fmt::Debug for Streamkeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Streamkeeper").finish_non_exhaustive()
    }
}
