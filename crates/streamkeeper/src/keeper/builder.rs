//! Configuration and start of a system.

use std::fmt;
#[cfg(feature = "log")]
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ractor::ActorCell;
use streamkeeper_protocol::stream::{RetentionRule, RetentionRules};
use streamkeeper_storage::Storage;
use streamkeeper_storage_memory::MemoryStorage;
use streamkeeper_supervisor::{ChildSpec, Intensity, LONGEST_WAIT, RestartPolicy};

use super::Streamkeeper;
use crate::name::plain_prefix;
use crate::registry::Policies;
use crate::runtime::{ClockOptions, PrefixStorages, Runtime, SystemConfig};
use crate::tree::{Owner, Starter, StorageSource, System};
use crate::{Clock, ForkSources, StartError, SteadyClock, SubscribedStreams, Webhooks};

/// The configuration of a system. Created by [`Streamkeeper::builder`].
pub struct Builder {
    /// `None`: memory.
    storage: Option<StorageSource>,
    prefix_storages: PrefixStorages,
    fork_sources: Option<Arc<dyn ForkSources>>,
    parent: Option<ActorCell>,
    clock: Arc<dyn Clock>,
    clock_options: ClockOptions,
    policies: Policies,
    rules: RetentionRules,
    config: SystemConfig,
    webhooks: Option<Arc<dyn Webhooks>>,
    subscribed: Option<Arc<dyn SubscribedStreams>>,
    seed: Option<u64>,
}

/// Number of times that a directory in use is tried again, and the pause before each. A system that
/// was dropped or killed releases its directory in the background.
#[cfg(feature = "log")]
const LOCK_RETRIES: (u32, Duration) = (100, Duration::from_millis(20));

/// Opens a log in a thread for blocking work: reading a large one takes seconds.
#[cfg(feature = "log")]
async fn open_log(dir: PathBuf) -> Result<Arc<dyn Storage>, StartError> {
    use streamkeeper_storage_log::{LogOptions, LogStorage, OpenError};
    let place = dir.clone();
    let (mut retries, pause) = LOCK_RETRIES;
    let opening = move || loop {
        match LogStorage::open(&place, LogOptions::default()) {
            Err(OpenError::InUse) if retries > 0 => std::thread::sleep(pause),
            opened => return opened,
        }
        retries -= 1;
    };
    let opened = match tokio::task::spawn_blocking(opening).await {
        Ok(opened) => opened,
        Err(_) => Err(OpenError::Io(std::io::Error::other("the thread that opened it has ended"))),
    };
    match opened {
        Ok((log, report)) => {
            tracing::info!(dir = %dir.display(), ?report, "opened the log");
            Ok(Arc::new(log))
        }
        Err(error) => Err(StartError::Log { dir, error }),
    }
}

impl Builder {
    pub(super) fn new() -> Self {
        Self {
            storage: None,
            prefix_storages: PrefixStorages::new(),
            fork_sources: None,
            parent: None,
            clock: Arc::new(SteadyClock::default()),
            clock_options: ClockOptions::default(),
            policies: Policies::default(),
            rules: RetentionRules::default(),
            config: SystemConfig::default(),
            webhooks: None,
            subscribed: None,
            seed: None,
        }
    }

    /// Sets the storage backend. Default: a new [`MemoryStorage`].
    ///
    /// The system [closes](Storage::close) and drops it at its end.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{MemoryStorage, Streamkeeper};
    ///
    /// let keeper =
    ///     Streamkeeper::builder().storage(MemoryStorage::with_limit(1 << 20)).start().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn storage(self, storage: impl Storage) -> Self {
        self.shared_storage(Arc::new(storage))
    }

    /// Sets a storage backend that is shared with others.
    ///
    /// At its end, the system drops its reference. It [closes](Storage::close) the storage only if
    /// that was the last one.
    pub fn shared_storage(self, storage: Arc<dyn Storage>) -> Self {
        Self { storage: Some(StorageSource::Given(storage)), ..self }
    }

    /// Stores the streams durably, in a log in this directory. The directory is created if it does
    /// not exist. Only one process at a time can open it. A relative path refers to the working
    /// directory at the time of this call.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::prelude::*;
    ///
    /// # let dir = tempfile::tempdir()?;
    /// # let data = dir.path();
    /// let keeper = Streamkeeper::builder().log(data).start().await?;
    /// keeper.create("chat/1", CreateRequest::text().body("hello")).await?;
    /// keeper.shutdown(Duration::from_secs(5)).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The directory is locked until the system ends: see [`Streamkeeper::shutdown`]. If it is in
    /// use, the start waits for it for 2 s. The log reserves 96 MiB of disk space, even without
    /// streams. To change that or other options, pass a
    /// [`LogStorage`](crate::storage_log::LogStorage) to [`storage`](Self::storage).
    #[cfg(feature = "log")]
    pub fn log(self, dir: impl AsRef<Path>) -> Self {
        let dir = dir.as_ref();
        // A restart must find the same directory. If this fails, opening the log reports why.
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        let open = StorageSource::Reopened(Box::new(move || Box::pin(open_log(dir.clone()))));
        Self { storage: Some(open), ..self }
    }

    /// Sets the storage of the streams whose names begin with `prefix`. The longest prefix wins; a
    /// second call with the same prefix replaces the storage. All other streams, and the state of
    /// subscriptions, are in the default [`storage`](Self::storage). A last segment of only stars
    /// is dropped, so `secret/*` means `secret/`. Anywhere else, `*` is an ordinary character.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{MemoryStorage, Streamkeeper};
    ///
    /// # let dir = tempfile::tempdir()?;
    /// # let data = dir.path();
    /// let builder = Streamkeeper::builder().log(data);
    /// let keeper = builder.storage_for("presence/", MemoryStorage::new()).start().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A fork must be in the storage of its source; otherwise its creation fails with
    /// [`NotGranted`](crate::protocol::stream::CreateRejection::NotGranted). If a storage contains
    /// streams that the prefixes assign to another one, the start fails with
    /// [`StartError::HiddenStreams`].
    ///
    /// That error names up to 20 streams. To find them, the first start lists all names in the
    /// storages of this method.
    ///
    /// Lists, expiry, retention, subscriptions and the shutdown cover all storages. `health` fails
    /// if any storage cannot write, but the streams in the others keep working. Erasing needs
    /// support from the stream's storage, and `erase_deleted_by_prefix` from all storages.
    pub fn storage_for(self, prefix: &str, storage: impl Storage) -> Self {
        self.shared_storage_for(prefix, Arc::new(storage))
    }

    /// Like [`storage_for`](Self::storage_for), for a storage that is
    /// [shared](Self::shared_storage) with your program or with other prefixes.
    pub fn shared_storage_for(mut self, prefix: &str, storage: Arc<dyn Storage>) -> Self {
        self.prefix_storages.insert(plain_prefix(prefix).to_owned(), storage);
        self
    }

    /// Sets the service that resolves the sources of forks, for a system that serves only some of
    /// the streams in its storage. Default: the system serves all streams itself.
    pub fn fork_sources(self, sources: Arc<dyn ForkSources>) -> Self {
        Self { fork_sources: Some(sources), ..self }
    }

    /// Links the system to a parent actor. Default: no parent.
    ///
    /// If the system ends, the parent gets ractor's supervision event. If the parent ends, however
    /// it does, the system answers the accepted requests within 5 s and ends too. Await
    /// [`Streamkeeper::stopped`] before the program exits.
    ///
    /// A link restarts nothing, and a [`Supervisor`](streamkeeper_supervisor::Supervisor) does not
    /// list it as a child. For that, use [`child_spec`](Self::child_spec).
    pub fn parent(self, parent: ActorCell) -> Self {
        Self { parent: Some(parent), ..self }
    }

    /// Sets the clock. Default: [`SteadyClock`], which ignores jumps of the machine's clock. With
    /// the log, stored data also keeps its age if the program restarts after such a jump.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{Clock, Streamkeeper, Timestamp};
    ///
    /// /// A time that stands still.
    /// struct Stopped;
    ///
    /// impl Clock for Stopped {
    ///     fn now(&self) -> Timestamp {
    ///         Timestamp::from_millis(1_700_000_000_000)
    ///     }
    /// }
    ///
    /// let keeper = Streamkeeper::builder().clock(Stopped).seed(7).start().await?;
    /// assert_eq!(keeper.now(), Timestamp::from_millis(1_700_000_000_000));
    /// # Ok(())
    /// # }
    /// ```
    pub fn clock(self, clock: impl Clock) -> Self {
        Self { clock: Arc::new(clock), ..self }
    }

    /// Sets what a server knows about the clocks of other processes.
    #[doc(hidden)]
    pub fn clock_options(self, clock_options: ClockOptions) -> Self {
        Self { clock_options, ..self }
    }

    /// Sets the restart policy of stream actors. Default: [`StandardPolicy::transient`].
    ///
    /// The policy gets the stream's name as the incident's child. It is asked about crashes only: a
    /// stream that was deleted or has expired is not restarted.
    ///
    /// The default delays of a stream are shortened under any policy, as by `FittedDelays`. To
    /// prevent that, wrap the policy in `ExactDelays`.
    ///
    /// [`StandardPolicy::transient`]: streamkeeper_supervisor::StandardPolicy::transient
    pub fn policy(mut self, policy: impl RestartPolicy) -> Self {
        self.policies.set_default(policy);
        self
    }

    /// Sets the restart policy, with its intensity and period, of the streams whose names begin
    /// with `prefix`. The longest prefix wins; a second call with the same prefix replaces the
    /// policy.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), streamkeeper::StartError> {
    /// use std::time::Duration;
    /// use streamkeeper::Streamkeeper;
    /// use streamkeeper::supervisor::StandardPolicy;
    ///
    /// let tolerant = StandardPolicy::transient().intensity(100, Duration::from_secs(60));
    /// let keeper = Streamkeeper::builder()
    ///     .policy_for("orders/", tolerant)
    ///     .policy_for("scratch/", StandardPolicy::temporary())
    ///     .start()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn policy_for(mut self, prefix: &str, policy: impl RestartPolicy) -> Self {
        self.policies.set(plain_prefix(prefix), policy);
        self
    }

    /// Sets the [quarantine time](SystemConfig::quarantine_time) of the streams whose names begin
    /// with `prefix`. The longest prefix wins.
    pub fn quarantine_time_for(mut self, prefix: &str, time: Duration) -> Self {
        self.policies.set_quarantine_time(plain_prefix(prefix), time.min(LONGEST_WAIT));
        self
    }

    /// Sets the restart limit of the top supervisor. Default: 3 restarts in 60 s.
    ///
    /// Each crash of one of its children counts, and so does each escalation of a stream's policy.
    /// Above the limit the system [ends](Streamkeeper::stopped). A
    /// [requested kill](Streamkeeper::kill_node) of such a child does not count.
    pub fn system_intensity(mut self, max_restarts: u32, period: Duration) -> Self {
        self.policies.system_intensity = Intensity::new(max_restarts, period);
        self
    }

    /// Adds a retention rule, which applies to existing and future streams. Default: no rules.
    ///
    /// The rule with the longest prefix applies; a second rule with the same prefix replaces the
    /// first. [`set_rules`](crate::RetentionScheduler::set_rules) changes the rules later.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::{RetentionRule, Streamkeeper};
    ///
    /// let month = Duration::from_secs(30 * 24 * 60 * 60);
    /// let keeper = Streamkeeper::builder()
    ///     .retention_rule(RetentionRule::for_prefix("builds/")?.delete_after(month))
    ///     .start()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn retention_rule(mut self, rule: RetentionRule) -> Self {
        self.rules.insert(rule);
        self
    }

    /// Sets limits and intervals. Default: [`SystemConfig::default`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{SystemConfig, Streamkeeper};
    ///
    /// let config = SystemConfig::default().pending_bytes(64 << 20);
    /// let keeper = Streamkeeper::builder().config(config).start().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn config(self, config: SystemConfig) -> Self {
        Self { config, ..self }
    }

    /// Sets the service that calls webhooks and signs tokens. Default: none; webhook subscriptions
    /// are then refused.
    pub fn webhooks(self, webhooks: Arc<dyn Webhooks>) -> Self {
        Self { webhooks: Some(webhooks), ..self }
    }

    /// Sets the access to streams of other systems, for subscriptions that follow them. Default:
    /// none, all streams are in this system.
    pub fn subscribed_streams(self, streams: Arc<dyn SubscribedStreams>) -> Self {
        Self { subscribed: Some(streams), ..self }
    }

    /// Sets the seed of stream ids and restart jitter. Default: random.
    pub fn seed(self, seed: u64) -> Self {
        Self { seed: Some(seed), ..self }
    }

    /// Starts the system on the current tokio runtime. If the call is dropped, the system ends in
    /// the background.
    pub async fn start(mut self) -> Result<Streamkeeper, StartError> {
        let parent = self.parent.take();
        let owner = if parent.is_some() { Owner::Parent } else { Owner::Handles };
        let (keeper, starter) = self.build(owner);
        let run = starter.start().await?;
        let Some(parent) = parent else {
            return Ok(Streamkeeper { _run: Some(Arc::new(run)), ..keeper });
        };
        if let Err(error) = run.link(parent).await {
            // The caller may open the storage again at once.
            keeper.stopped().await;
            return Err(error.into());
        }
        Ok(keeper)
    }

    /// Returns a child for a supervisor of your own, and the handle of the system that it runs.
    ///
    /// The handle remains valid across restarts, and so do the routers and listeners made from it.
    /// Before the first start and during a restart, calls fail with a retryable error, usually
    /// [`Restarting`](crate::Unavailable::Restarting). Once the supervisor has ended or has removed
    /// the child, and no clone of the spec is left, they fail with
    /// [`Stopped`](crate::Unavailable::Stopped).
    ///
    /// Each start opens the [`log`](Self::log) again. Any other storage remains open until the
    /// system has [stopped](Streamkeeper::stopped), and is [flushed](Storage::flush) whenever the
    /// supervisor stops the child. The child is permanent, and its streams have 5 s to answer their
    /// requests when it is stopped. A [`parent`](Self::parent) is ignored.
    ///
    /// The supervisor's report omits streams that miss this deadline. To learn their names, call
    /// [`Streamkeeper::shutdown`] afterwards. A spec and its clones run one system at a time, so a
    /// second start waits until the first system has ended. At a restart, waiting live appends
    /// fail, and HTTP readers reconnect. Meanwhile, checks for a stream's existence may still
    /// succeed.
    ///
    /// The child's policy and the supervisor's intensity each allow 5 restarts in 60 s by default,
    /// and the supervisor ends when either is exceeded. To allow more, raise both: set the field
    /// `policy` of the spec, and `SupervisorFlags::intensity`.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::{sync::Arc, time::Duration};
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::supervisor::{NoObserver, Supervisor, SupervisorFlags};
    ///
    /// let (streams, keeper) = Streamkeeper::builder().child_spec("streams");
    /// let flags = SupervisorFlags::default();
    /// let supervisor = Supervisor::start(flags, vec![streams], Arc::new(NoObserver), None).await?;
    /// keeper.create("chat/1", CreateRequest::text()).await?;
    /// supervisor.shutdown(Duration::from_secs(10)).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn child_spec(self, id: impl Into<String>) -> (ChildSpec, Streamkeeper) {
        let (keeper, starter) = self.build(Owner::Supervisor);
        (starter.into_child_spec(id.into()), keeper)
    }

    /// Creates a system that has not started yet.
    fn build(self, owner: Owner) -> (Streamkeeper, Starter) {
        let Self { storage, fork_sources, clock, policies, config, webhooks, subscribed, .. } =
            self;
        let seed = self.seed.unwrap_or_else(rand::random);
        let runtime = Runtime::new(fork_sources, clock, self.clock_options, config, seed);
        runtime.rules.set(self.rules);
        let system = Arc::new(System::new(runtime, policies, webhooks, subscribed));
        let memory = || StorageSource::Given(Arc::new(MemoryStorage::new()));
        let storage = storage.unwrap_or_else(memory);
        let starter = system.begin_life_cycle(owner, storage, self.prefix_storages);
        (Streamkeeper { system, _run: None, bound: None, account: None }, starter)
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("config", &self.config).finish_non_exhaustive()
    }
}
