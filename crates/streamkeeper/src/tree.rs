//! The supervision tree: every child spec of a system, and the connections between its parts.
//!
//! ```text
//! stream_system                rest_for_one, 3 restarts in 60 s by default
//! ├── stream_supervisor        permanent; drains its children when it shuts down
//! │   └── NAME                 transient, or the policy of its name; one per active stream
//! ├── subscription_supervisor  permanent; drains its children when it shuts down
//! │   └── ID                   transient, restarted without a limit; one per subscription
//! ├── retention_supervisor     permanent; rest_for_one, 3 restarts in 60 s
//! │   ├── compaction_workers   permanent
//! │   │   └── NAME             temporary; one per due stream; five search at once
//! │   └── scheduler            permanent
//! ├── startup_scan             permanent; finds streams that expire, or have a policy or a rule
//! ├── passivation              permanent; stops the actors of idle streams
//! └── expiry_queue             permanent; starts dormant streams that have expired
//! ```
//!
//! A task outside of the tree starts it, stops it, and releases the storage: see [`life_cycle`].

mod life_cycle;
mod node_events;
mod owner;
mod storages;

use std::sync::Arc;

use futures::FutureExt;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_supervisor::{
    ChildSpec, ChildStartError, FittedDelays, Intensity, Shutdown, StandardPolicy, Strategy,
    Supervisor, SupervisorFlags,
};
use tokio::sync::watch;

use self::life_cycle::LifeCycle;
use self::node_events::NodeEvents;
pub(crate) use self::owner::{Activation, Owner, Starter};
pub(crate) use self::storages::StorageSource;
use crate::registry::{Policies, Registry};
use crate::retention::{CompactionSchedule, RetentionSystem, ScheduleHook};
use crate::runtime::{CurrentRules, Runtime};
use crate::stream::{HookFactory, Hooks};
use crate::subscription::{
    self, MatchedSubscriptions, PatternIndex, SubscribedStreams, SubscriptionSystem, Webhooks,
};
use crate::tail_marks::TailMarks;

pub(crate) const STREAM_SUPERVISOR: &str = "stream_supervisor";
pub(crate) const SUBSCRIPTION_SUPERVISOR: &str = "subscription_supervisor";
pub(crate) const RETENTION_SUPERVISOR: &str = "retention_supervisor";

/// The strategy of the top supervisor: each child may depend on those before it.
pub(crate) const STRATEGY: Strategy = Strategy::RestForOne;

/// The parts of one system.
pub(crate) struct System {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) retention: Arc<RetentionSystem>,
    pub(crate) subscriptions: Arc<SubscriptionSystem>,
    /// The restart limit of the top supervisor.
    pub(crate) intensity: Intensity,
    pub(crate) marks: Arc<TailMarks>,
    pub(crate) life_cycle: LifeCycle,
    /// Announces each start of the stream supervisor. The actors of its predecessor may have
    /// committed records without reporting them to watches.
    pub(crate) stream_supervisor_starts: watch::Sender<()>,
}

impl System {
    pub(crate) fn new(
        runtime: Arc<Runtime>,
        policies: Policies,
        webhooks: Option<Arc<dyn Webhooks>>,
        subscribed: Option<Arc<dyn SubscribedStreams>>,
    ) -> Self {
        let (schedule, patterns) = <(Arc<CompactionSchedule>, Arc<PatternIndex>)>::default();
        let marks = Arc::<TailMarks>::default();
        let hooks = SystemHooks {
            schedule: schedule.clone(),
            rules: runtime.rules.clone(),
            patterns: patterns.clone(),
            marks: marks.clone(),
        };
        let intensity = policies.system_intensity;
        let registry = Registry::new(runtime.clone(), policies, Arc::new(hooks));
        let retention = RetentionSystem::new(registry.clone(), schedule);
        let subscriptions =
            SubscriptionSystem::new(registry.clone(), patterns, webhooks, subscribed);
        Self {
            runtime,
            registry,
            retention,
            subscriptions,
            intensity,
            marks,
            life_cycle: LifeCycle::default(),
            stream_supervisor_starts: watch::Sender::default(),
        }
    }

    /// Starts the tree, for the first time or again, and returns its top.
    async fn start_tree(&self) -> Result<Supervisor, ChildStartError> {
        let seed = self.runtime.next_u64();
        let flags = SupervisorFlags { strategy: STRATEGY, intensity: self.intensity, seed };
        let children = vec![
            self.stream_supervisor_spec(),
            self.subscription_supervisor_spec(),
            self.retention_supervisor_spec(),
            self.worker_spec("startup_scan", Registry::run_startup_scan),
            self.worker_spec("passivation", Registry::run_passivation),
            self.expiry_queue_spec(),
        ];
        let events = NodeEvents::new(&self.runtime, None);
        Supervisor::start(flags, children, events, None).await
    }

    /// The policy of the top supervisor's children. Only the supervisor limits their restarts: its
    /// count includes theirs, so it gives up first.
    fn child_policy(&self) -> FittedDelays<StandardPolicy> {
        let Intensity { max_restarts, period } = self.intensity;
        let policy = StandardPolicy::permanent().intensity(max_restarts.saturating_add(1), period);
        FittedDelays::new(policy)
    }

    /// Spec of a task without persistent state: its work can wait until it has restarted.
    fn worker_spec<F>(
        &self,
        id: &str,
        run: impl Fn(Arc<Registry>) -> F + Send + Sync + 'static,
    ) -> ChildSpec
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let registry = self.registry.clone();
        ChildSpec::task(id, self.child_policy(), move |_| run(registry.clone()).map(Ok))
            .shutdown(Shutdown::BrutalKill)
    }

    fn expiry_queue_spec(&self) -> ChildSpec {
        let retention = self.retention.clone();
        self.worker_spec("expiry_queue", move |registry| {
            let retention = retention.clone();
            async move {
                futures::join!(registry.run_expiry(), retention.catch_up());
            }
        })
    }

    fn stream_supervisor_spec(&self) -> ChildSpec {
        let registry = self.registry.clone();
        let starts = self.stream_supervisor_starts.clone();
        ChildSpec::new(STREAM_SUPERVISOR, self.child_policy(), move |parent| {
            let registry = registry.clone();
            let starts = starts.clone();
            async move { registry.start(parent).await.inspect(|_| starts.send_replace(())) }
        })
    }

    fn retention_supervisor_spec(&self) -> ChildSpec {
        let retention = self.retention.clone();
        ChildSpec::new(RETENTION_SUPERVISOR, self.child_policy(), move |parent| {
            let retention = retention.clone();
            let events = NodeEvents::new(&retention.registry.runtime, Some(RETENTION_SUPERVISOR));
            async move { retention.start(parent, events).await }
        })
    }

    fn subscription_supervisor_spec(&self) -> ChildSpec {
        let subscriptions = self.subscriptions.clone();
        ChildSpec::new(SUBSCRIPTION_SUPERVISOR, self.child_policy(), move |parent| {
            let events = NodeEvents::new(&subscriptions.runtime, Some(SUBSCRIPTION_SUPERVISOR));
            subscription::start(subscriptions.clone(), parent, events)
        })
    }
}

/// Notifies retention, subscriptions and marks of changes to streams.
struct SystemHooks {
    schedule: Arc<CompactionSchedule>,
    rules: Arc<CurrentRules>,
    patterns: Arc<PatternIndex>,
    marks: Arc<TailMarks>,
}

impl HookFactory for SystemHooks {
    fn attach(&self, name: &StreamName) -> Box<dyn Hooks> {
        let tails = MatchedSubscriptions::new(&self.patterns, name);
        let schedule = ScheduleHook::new(&self.schedule, &self.rules, name);
        Box::new((tails, (schedule, self.marks.hooks(name))))
    }

    fn found(&self, name: &StreamName, state: &StreamState) {
        let limits = self.rules.limits(name, &state.config);
        if !state.soft_deleted && limits.removes_data() {
            self.schedule.restore(name, limits.due(state));
        }
    }
}
