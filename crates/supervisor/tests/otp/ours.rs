//! Plays a scenario on our supervisors, through their public API.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use ractor::ActorCell;
use streamkeeper_supervisor::{
    Backoff, ChildRef, ChildSpec, ChildStartError, ChildState, DynamicSupervisor, Intensity,
    NoObserver, OnExhausted, RestartError, Shutdown, StandardPolicy, Supervisor, SupervisorFlags,
};
use tokio::time::sleep;

use crate::scenario::{Action, Kind, Node, Scenario, Stop, parent};
use crate::world::{TIMEOUT, Worker, Workers, World};

/// Longer than all stops of a step together.
const SETTLE: Duration = Duration::from_secs(600);
/// Longer than all steps of a scenario together.
const DELAY: Duration = Duration::from_secs(100_000);
/// Longer than all delays of a scenario together.
const PERIOD: Duration = Duration::from_secs(10_000_000);

struct Player {
    scenario: Scenario,
    workers: Workers,
    world: Arc<World>,
    /// The newest incarnations that have completed their starts.
    supervisors: Mutex<HashMap<String, Supervisor>>,
    pools: Mutex<HashMap<String, DynamicSupervisor<String>>>,
}

/// Returns the trace.
pub(crate) fn play(scenario: &Scenario, workers: Workers) -> String {
    let player = Arc::new(Player {
        scenario: scenario.clone(),
        workers,
        world: Arc::default(),
        supervisors: Mutex::default(),
        pools: Mutex::default(),
    });
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(async {
        for step in &scenario.steps {
            player.world.set_starts(step.starts.clone());
            player.act(&step.action).await;
            sleep(SETTLE).await;
            player.world.log(format!("={}", player.running_below("r").await.join(",")));
        }
    });
    player.world.trace()
}

impl Player {
    fn supervisor(&self, path: &str) -> Option<Supervisor> {
        let supervisor = self.supervisors.lock().get(path).cloned();
        supervisor.filter(|supervisor| !ChildRef::from(supervisor.cell()).has_ended())
    }

    fn pool(&self, path: &str) -> Option<DynamicSupervisor<String>> {
        self.pools.lock().get(path).cloned()
    }

    async fn act(self: &Arc<Self>, action: &Action) {
        match action {
            // The trace shows whether starts succeed.
            Action::Start => drop(self.clone().start_supervisor("r".to_owned(), None).await),
            Action::Shutdown => self.shutdown().await,
            Action::Add(path) => {
                let Some(pool) = self.pool(parent(path)) else { return };
                let _ = pool.start_child(path.clone(), self.spec(self.scenario.node(path))).await;
            }
            Action::Remove(path) => {
                let Some(pool) = self.pool(parent(path)) else { return };
                let _ = pool.terminate_child(path).await;
            }
            Action::Terminate(path) => self.terminate(path).await,
            Action::Restart(path) => self.restart(path).await,
            Action::Exits(exits) => exits.iter().for_each(|exit| self.world.end(exit)),
            Action::ExitsDuringStart(first, others) => {
                self.world.end(first);
                sleep(SETTLE).await;
                if self.world.is_holding() && self.supervisor(parent(&first.path)).is_some() {
                    others.iter().for_each(|exit| self.world.end(exit));
                    sleep(SETTLE).await;
                }
                self.world.release();
            }
            Action::ShutdownDuringStart(exit) => {
                self.world.end(exit);
                sleep(SETTLE).await;
                self.shutdown().await;
            }
            Action::PassPeriod => sleep(PERIOD).await,
            Action::PassDelay => sleep(DELAY).await,
        }
    }

    async fn shutdown(&self) {
        if let Some(root) = self.supervisor("r") {
            root.shutdown(SETTLE).await;
        }
    }

    async fn terminate(&self, path: &str) {
        let Some(supervisor) = self.supervisor(parent(path)) else { return };
        let answer = supervisor.terminate_child(path).await.map_or("not_found", |()| "ok");
        // The siblings that waited for the child's delay start meanwhile.
        sleep(SETTLE).await;
        self.world.log(format!(":{answer}"));
    }

    async fn restart(&self, path: &str) {
        let Some(supervisor) = self.supervisor(parent(path)) else { return };
        let answer = match supervisor.restart_child(path).await {
            Ok(_) => "ok",
            Err(RestartError::NotFound) => "not_found",
            Err(RestartError::Running) => "running",
            Err(RestartError::Restarting) => "restarting",
            Err(RestartError::Start(ChildStartError::Ignored)) => "ignored",
            Err(_) => "failed",
        };
        self.world.log(format!(":{answer}"));
    }

    /// The paths of the running descendants, as their supervisors report them.
    async fn running_below(&self, path: &str) -> Vec<String> {
        let mut paths = Vec::new();
        if let Some(pool) = self.pool(path) {
            let children = pool.which_children().await.into_iter();
            paths.extend(children.filter(|c| c.state == ChildState::Running).map(|c| c.key));
        }
        if let Some(supervisor) = self.supervisor(path) {
            for node in self.scenario.children(path) {
                let Some(child) = supervisor.child(&node.path).await else { continue };
                let is_worker = matches!(node.kind, Kind::Worker { .. });
                assert!(!is_worker || self.world.is_up(&node.path, &child), "{}", self.scenario);
                paths.push(node.path.clone());
                paths.extend(Box::pin(self.running_below(&node.path)).await);
            }
        }
        paths.sort();
        paths
    }

    fn spec(self: &Arc<Self>, node: &Node) -> ChildSpec {
        let path = node.path.clone();
        let Kind::Worker { stop, .. } = node.kind else {
            let player = self.clone();
            let start = move |above| player.clone().start_supervisor(path.clone(), Some(above));
            let spec = ChildSpec::new(&node.path, self.policy(node), start);
            return spec.shutdown(Shutdown::Drain { timeout: SETTLE });
        };
        let worker = Worker { world: self.world.clone(), path, stop };
        let workers = self.workers;
        let start = move |parent| worker.clone().start(workers, parent);
        ChildSpec::with_parent(&node.path, self.policy(node), start).shutdown(match stop {
            Stop::Brutal => Shutdown::BrutalKill,
            _ => Shutdown::Drain { timeout: TIMEOUT },
        })
    }

    fn policy(&self, node: &Node) -> StandardPolicy {
        // A `Supervisor` has its limit in its flags.
        let limit = match self.scenario.node(parent(&node.path)).kind {
            Kind::Pool { limit } => limit,
            _ => u32::MAX,
        };
        let backoff = match node.kind {
            Kind::Worker { is_delayed: true, .. } => {
                Backoff { initial: DELAY, max: DELAY, factor: 1.0, jitter: 0.0 }
            }
            _ => Backoff::NONE,
        };
        let intensity = Intensity::new(limit, PERIOD);
        let on_exhausted = OnExhausted::Escalate;
        StandardPolicy { restart: node.restart, intensity, backoff: Some(backoff), on_exhausted }
    }

    fn start_supervisor(
        self: Arc<Self>,
        path: String,
        above: Option<ActorCell>,
    ) -> BoxFuture<'static, Result<ActorCell, ChildStartError>> {
        Box::pin(async move {
            let Kind::Supervisor { strategy, limit } = self.scenario.node(&path).kind else {
                let pool = DynamicSupervisor::start(Arc::new(NoObserver), 0, above).await?;
                self.pools.lock().insert(path, pool.clone());
                return Ok(pool.cell());
            };
            let intensity = Intensity::new(limit, PERIOD);
            let flags = SupervisorFlags { strategy, intensity, seed: 0 };
            let children = self.scenario.children(&path).map(|node| self.spec(node)).collect();
            let supervisor =
                Supervisor::start(flags, children, Arc::new(NoObserver), above).await?;
            self.supervisors.lock().insert(path, supervisor.clone());
            Ok(supervisor.cell())
        })
    }
}
