//! Configuration and start of a system.

mod storage;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ractor::ActorCell;
use streamkeeper_protocol::stream::{RetentionRule, RetentionRules};
use streamkeeper_protocol::{InvalidPrefix, Prefix};
use streamkeeper_storage::Storage;
use streamkeeper_supervisor::{ChildSpec, Intensity, LONGEST_WAIT, RestartPolicy};

pub use self::storage::NoStorage;
use self::storage::{ChosenStorage, HasStorage};
use super::Streamkeeper;
use crate::fork_sources::ForkSources;
use crate::registry::Policies;
use crate::runtime::{ClockOptions, PrefixStorages, Runtime, SystemConfig};
use crate::subscription::SubscribedStreams;
use crate::tree::{Owner, Starter, System};
use crate::{Clock, StartError, SteadyClock, Webhooks};

/// The configuration of a system. Created by [`Streamkeeper::builder`].
///
/// A system needs a storage, so this does not compile without [`log`](Self::log),
/// [`storage`](Self::storage) or [`memory`](Self::memory):
///
/// ```compile_fail,E0277
/// let starting = streamkeeper::Streamkeeper::builder().start();
/// ```
///
/// ```compile_fail,E0277
/// let (child, keeper) = streamkeeper::Streamkeeper::builder().child_spec("streams");
/// ```
#[must_use = "a builder does nothing until it is started"]
pub struct Builder<S = ChosenStorage> {
    storage: S,
    settings: Settings,
}

struct Settings {
    /// The first invalid prefix, which fails the start.
    invalid_prefix: Option<InvalidPrefix>,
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

impl Builder<NoStorage> {
    pub(super) fn new() -> Self {
        let settings = Settings {
            invalid_prefix: None,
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
        };
        Self { storage: NoStorage, settings }
    }
}

impl<S> Builder<S> {
    /// Sets the storage of the streams with a [`Prefix`], which must end with `/` or `*`. The
    /// longest prefix wins; a second call with the same prefix replaces the storage. All other
    /// streams, and the state of subscriptions, are in the default [`storage`](Self::storage).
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
    /// [`OtherStorage`](crate::protocol::stream::CreateRejection::OtherStorage). If a storage contains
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
        if let Some(prefix) = self.checked(prefix) {
            self.settings.prefix_storages.insert(prefix.into_string(), storage);
        }
        self
    }

    /// Sets the service that resolves the sources of forks, for a system that serves only some of
    /// the streams in its storage. Default: the system serves all streams itself.
    pub fn fork_sources(mut self, sources: Arc<dyn ForkSources>) -> Self {
        self.settings.fork_sources = Some(sources);
        self
    }

    /// Links the system to a parent actor. Default: no parent.
    ///
    /// If the system ends, the parent gets ractor's supervision event. If the parent ends, however
    /// it does, the system answers the accepted requests within 5 s and ends too. Await
    /// [`Streamkeeper::stopped`] before the program exits.
    ///
    /// A link restarts nothing, and a [`Supervisor`](streamkeeper_supervisor::Supervisor) does not
    /// list it as a child. For that, use [`child_spec`](Self::child_spec).
    pub fn parent(mut self, parent: ActorCell) -> Self {
        self.settings.parent = Some(parent);
        self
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
    /// let keeper = Streamkeeper::builder().memory().clock(Stopped).seed(7).start().await?;
    /// assert_eq!(keeper.now(), Timestamp::from_millis(1_700_000_000_000));
    /// # Ok(())
    /// # }
    /// ```
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.settings.clock = Arc::new(clock);
        self
    }

    /// Sets what a server knows about the clocks of other processes.
    #[doc(hidden)]
    pub fn clock_options(mut self, clock_options: ClockOptions) -> Self {
        self.settings.clock_options = clock_options;
        self
    }

    /// Sets the restart policy of stream actors. Default: [`StandardPolicy::transient`].
    ///
    /// The policy gets the stream's name as the incident's child. It is asked about crashes only: a
    /// stream that was deleted or has expired is not restarted.
    ///
    /// The default delays of a stream are shortened under any policy, as by `FittedDelays`. A
    /// backoff that you set applies as it is.
    ///
    /// [`StandardPolicy::transient`]: streamkeeper_supervisor::StandardPolicy::transient
    pub fn policy(mut self, policy: impl RestartPolicy) -> Self {
        self.settings.policies.set_default(policy);
        self
    }

    /// Sets the restart policy of the streams with a [`Prefix`].
    /// The longest prefix wins; a second call with the same prefix replaces the policy.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), streamkeeper::StartError> {
    /// use std::time::Duration;
    /// use streamkeeper::Streamkeeper;
    /// use streamkeeper::supervisor::{Incident, StandardPolicy, Verdict};
    ///
    /// const MINUTE: Duration = Duration::from_secs(60);
    /// let keeper = Streamkeeper::builder()
    ///     .memory()
    ///     .policy_for("orders/", |incident: &Incident| match incident.restarts_within(MINUTE) {
    ///         0..3 => Verdict::Restart { after: Duration::from_millis(20) },
    ///         _ => Verdict::Quarantine,
    ///     })
    ///     .policy_for("scratch/", StandardPolicy::temporary())
    ///     .start()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn policy_for(mut self, prefix: &str, policy: impl RestartPolicy) -> Self {
        if let Some(prefix) = self.checked(prefix) {
            self.settings.policies.set(prefix.as_str(), policy);
        }
        self
    }

    /// Sets the [quarantine time](SystemConfig::quarantine_time) of the streams with a
    /// [`Prefix`]. The longest prefix wins.
    pub fn quarantine_time_for(mut self, prefix: &str, time: Duration) -> Self {
        if let Some(prefix) = self.checked(prefix) {
            self.settings.policies.set_quarantine_time(prefix.as_str(), time.min(LONGEST_WAIT));
        }
        self
    }

    /// Sets the restart limit of the top supervisor. Default: 3 restarts in 60 s.
    ///
    /// Each crash of one of its children counts, and so does each escalation of a stream's policy.
    /// Above the limit the system [ends](Streamkeeper::stopped). A
    /// [requested kill](crate::server::ServerExt::kill_node) of such a child does not count.
    pub fn system_intensity(mut self, max_restarts: u32, period: Duration) -> Self {
        self.settings.policies.system_intensity = Intensity::new(max_restarts, period);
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
    ///     .memory()
    ///     .retention_rule(RetentionRule::for_prefix("builds/")?.delete_after(month))
    ///     .start()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn retention_rule(mut self, rule: RetentionRule) -> Self {
        self.settings.rules.insert(rule);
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
    /// let keeper = Streamkeeper::builder().memory().config(config).start().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn config(mut self, config: SystemConfig) -> Self {
        self.settings.config = config;
        self
    }

    /// Sets the service that calls webhooks and signs tokens. Default: none; webhook subscriptions
    /// are then refused.
    pub fn webhooks(mut self, webhooks: Arc<dyn Webhooks>) -> Self {
        self.settings.webhooks = Some(webhooks);
        self
    }

    /// Sets the access to streams of other systems, for subscriptions that follow them. Default:
    /// none, all streams are in this system.
    pub fn subscribed_streams(mut self, streams: Arc<dyn SubscribedStreams>) -> Self {
        self.settings.subscribed = Some(streams);
        self
    }

    /// Sets the seed of stream ids and restart jitter. Default: random.
    pub fn seed(mut self, seed: u64) -> Self {
        self.settings.seed = Some(seed);
        self
    }

    /// Starts the system on the current tokio runtime. If the call is dropped, the system ends in
    /// the background.
    pub async fn start(mut self) -> Result<Streamkeeper, StartError>
    where
        S: HasStorage,
    {
        let parent = self.settings.parent.take();
        let owner = if parent.is_some() { Owner::Parent } else { Owner::Handles };
        let (keeper, starter) = self.build(owner);
        let activation = starter.start().await?;
        let Some(parent) = parent else {
            return Ok(Streamkeeper { _activation: Some(Arc::new(activation)), ..keeper });
        };
        if let Err(error) = activation.link(parent).await {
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
    /// and the supervisor ends when either is exceeded. To allow more, raise both: call
    /// `policy` on the spec, and set `SupervisorFlags::intensity`.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::supervisor::Supervisor;
    ///
    /// let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
    /// let supervisor = Supervisor::start_children([streams]).await?;
    /// keeper.create("chat/1", CreateRequest::text()).await?;
    /// supervisor.shutdown(Duration::from_secs(10)).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn child_spec(self, id: impl Into<String>) -> (ChildSpec, Streamkeeper)
    where
        S: HasStorage,
    {
        let (keeper, starter) = self.build(Owner::Supervisor);
        (starter.into_child_spec(id.into()), keeper)
    }

    /// Returns the prefix if it is valid. Otherwise the start will fail.
    fn checked(&mut self, prefix: &str) -> Option<Prefix> {
        Prefix::new(prefix).map_err(|error| self.settings.invalid_prefix.get_or_insert(error)).ok()
    }

    /// Creates a system that has not started yet.
    fn build(self, owner: Owner) -> (Streamkeeper, Starter)
    where
        S: HasStorage,
    {
        let settings = self.settings;
        let Settings { fork_sources, clock, policies, config, webhooks, subscribed, .. } = settings;
        let seed = settings.seed.unwrap_or_else(rand::random);
        let runtime = Runtime::new(fork_sources, clock, settings.clock_options, config, seed);
        runtime.rules.set(settings.rules);
        let system = Arc::new(System::new(runtime, policies, webhooks, subscribed));
        let ChosenStorage(storage) = self.storage.into();
        let starter = system.begin_life_cycle(
            owner,
            storage,
            settings.prefix_storages,
            settings.invalid_prefix,
        );
        (
            Streamkeeper {
                system,
                _activation: None,
                bound: None,
                account: None,
                is_within_epochs: false,
            },
            starter,
        )
    }
}

impl<S> fmt::Debug for Builder<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("config", &self.settings.config).finish_non_exhaustive()
    }
}
