//! The supervision tree: every child spec of a system, and the connections between its parts.
//!
//! ```text
//! StreamSystem                  rest_for_one, 3 restarts in 60 s
//! ├── Storage                   ends last, and releases the storage
//! ├── StreamSupervisor          permanent; drains its children when it shuts down
//! │   └── Stream                transient, or the policy of its name; one per active stream
//! ├── SubscriptionSupervisor    permanent; drains its children when it shuts down
//! │   └── Subscription          transient, restarted without a limit; one per subscription
//! ├── RetentionSupervisor       permanent; rest_for_one, 3 restarts in 60 s
//! │   ├── CompactionWorkers     permanent
//! │   │   └── CompactionWorker  temporary; one per due stream, five at once
//! │   └── RetentionScheduler    permanent
//! ├── StartupScan               permanent; finds streams that expire or have a policy
//! ├── Passivation               permanent; stops the actors of idle streams
//! └── ExpiryQueue               permanent; starts dormant streams that have expired
//! ```

mod end;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use ractor::ActorCell;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_supervisor::{
    ChildSpec, ChildStartError, Intensity, NoObserver, Shutdown, StandardPolicy, Strategy,
    Supervisor, SupervisorFlags,
};

use self::end::Released;
pub(crate) use self::end::{Root, STORAGE_CHILD};
use crate::directory::{Directory, Policies};
use crate::retention::{CompactionSchedule, RetentionSystem, ScheduleHook};
use crate::runtime::Runtime;
use crate::stream::{HookFactory, Hooks};
use crate::subscription::{
    self, MatchedSubscriptions, PatternIndex, SubscribedStreams, SubscriptionSystem, Webhooks,
};

/// The parts of one system.
pub(crate) struct System {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) retention: Arc<RetentionSystem>,
    pub(crate) subscriptions: Arc<SubscriptionSystem>,
    released: Released,
}

impl System {
    pub(crate) fn new(
        runtime: Arc<Runtime>,
        policies: Policies,
        webhooks: Option<Arc<dyn Webhooks>>,
        subscribed: Option<Arc<dyn SubscribedStreams>>,
    ) -> Self {
        let (schedule, patterns) = <(Arc<CompactionSchedule>, Arc<PatternIndex>)>::default();
        let hooks = SystemHooks { schedule: schedule.clone(), patterns: patterns.clone() };
        let directory = Directory::new(runtime.clone(), policies, Arc::new(hooks));
        let retention = RetentionSystem::new(directory.clone(), schedule);
        let subscriptions =
            SubscriptionSystem::new(directory.clone(), patterns, webhooks, subscribed);
        let released = end::release(directory.clone());
        Self { runtime, directory, retention, subscriptions, released }
    }

    /// Starts the tree, as a child of `parent` if there is one.
    pub(crate) async fn start(
        self: &Arc<Self>,
        parent: Option<ActorCell>,
    ) -> Result<Root, ChildStartError> {
        let flags = SupervisorFlags {
            strategy: Strategy::RestForOne,
            intensity: Intensity::new(3, Duration::from_secs(60)),
            seed: self.runtime.next_u64(),
        };
        let children = vec![
            self.storage_spec(),
            self.stream_supervisor_spec(),
            self.subscription_supervisor_spec(),
            self.retention_supervisor_spec(),
            self.worker_spec("startup_scan", Directory::run_startup_scan),
            self.worker_spec("passivation", Directory::run_passivation),
            self.worker_spec("expiry_queue", Directory::run_expiry),
        ];
        let has_parent = parent.is_some();
        let started = Supervisor::start(flags, children, Arc::new(NoObserver), parent).await;
        if started.is_err() {
            self.released().await;
        }
        Ok(self.watch(started?, has_parent))
    }

    /// Spec of a task without persistent state: its work can wait until it has restarted.
    fn worker_spec<F>(&self, id: &str, run: fn(Arc<Directory>) -> F) -> ChildSpec
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let directory = self.directory.clone();
        ChildSpec::task(id, StandardPolicy::permanent(), move |_| run(directory.clone()).map(Ok))
            .shutdown(Shutdown::BrutalKill)
    }

    fn stream_supervisor_spec(&self) -> ChildSpec {
        let directory = self.directory.clone();
        ChildSpec::new("stream_supervisor", StandardPolicy::permanent(), move |parent| {
            let directory = directory.clone();
            async move { directory.start(parent).await }
        })
    }

    fn retention_supervisor_spec(&self) -> ChildSpec {
        let retention = self.retention.clone();
        ChildSpec::new("retention_supervisor", StandardPolicy::permanent(), move |parent| {
            let retention = retention.clone();
            async move { retention.start(parent).await }
        })
    }

    fn subscription_supervisor_spec(&self) -> ChildSpec {
        let subscriptions = self.subscriptions.clone();
        ChildSpec::new("subscription_supervisor", StandardPolicy::permanent(), move |parent| {
            subscription::start(subscriptions.clone(), parent)
        })
    }
}

/// Notifies retention and subscriptions of changes to streams.
struct SystemHooks {
    schedule: Arc<CompactionSchedule>,
    patterns: Arc<PatternIndex>,
}

impl HookFactory for SystemHooks {
    fn attach(&self, name: &StreamName) -> Box<dyn Hooks> {
        let tails = MatchedSubscriptions::new(&self.patterns, name);
        Box::new((tails, ScheduleHook::new(&self.schedule, name)))
    }

    fn found(&self, name: &StreamName, state: &StreamState) {
        if !state.soft_deleted && !state.config.retention.is_unlimited() {
            self.schedule.restore(name, state);
        }
    }
}
