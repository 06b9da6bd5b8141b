//! Random histories of a projection, compared with an exact [ledger](ledger).
//!
//! Streams are appended to, trimmed, erased, deleted and created again, and some events are invalid.
//! Meanwhile the database fails and loses replies, and actors, the projection and the system crash.
//! Bursts of other streams keep notices waiting, so that retries overtake them. Every second
//! history has one instance.
//!
//! `STREAMKEEPER_PROJECTIONS` sets the number of histories.

mod database;
mod ledger;

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper::supervisor::{
    Backoff, Intensity, NoObserver, StandardPolicy, Supervisor, SupervisorFlags,
};
use streamkeeper::{
    AppendRequest, CreateRequest, EraseRequest, ProgressError, ProjectionProgress, ReadFrom,
    Streamkeeper, SystemConfig,
};
use streamkeeper_testkit::{rig, spawn};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::database::Database;
use self::ledger::EventId;

const STEPS: usize = 80;
const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn a_projection_is_exact_in_every_history() {
    let mut failures = Vec::new();
    for seed in rig::seeds("STREAMKEEPER_PROJECTIONS", 16) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        if let Some(fault) = runtime.block_on(run(seed)) {
            failures.push(format!("seed {seed}: {fault}"));
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn a_caller_learns_of_a_stream_that_is_replaced_before_it_is_projected() {
    // In the first history, the new stream has events. In the second, none of them is applied.
    for seed in [976_351_064, 976_351_596] {
        assert_eq!(run(seed).await, None, "seed {seed}");
    }
}

/// Runs a history, and returns its first fault.
async fn run(seed: u64) -> Option<String> {
    let mut history = History::start(seed).await;
    for _ in 0..STEPS {
        history.step().await;
    }
    history.end().await
}

struct History {
    random: StdRng,
    keeper: Streamkeeper,
    supervisor: Supervisor,
    progress: ProjectionProgress,
    database: Database,
    /// Whether the projection and the system crash. A projection then misses deletions.
    has_crashes: bool,
    bursts: usize,
    callers: Vec<JoinHandle<()>>,
}

impl History {
    async fn start(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let instances = if seed.is_multiple_of(2) { 1 } else { random.random_range(2..5) };
        let has_crashes = random.random_ratio(1, 3);
        let database = Database::new(random.random(), instances, has_crashes);

        let policy = StandardPolicy::permanent().intensity(u32::MAX, MINUTE).backoff(Backoff::NONE);
        let awake_streams = *[3, 10_000].choose(&mut random).unwrap();
        let config = SystemConfig::default().awake_streams(awake_streams);
        let builder =
            Streamkeeper::builder().memory().seed(seed).config(config).policy(policy.clone());
        let (mut streams, keeper) = builder.child_spec("streams");
        let opened = database.clone();
        let (mut projection, progress) =
            keeper.projection_with_progress("projection", "s/", move || Ok(opened.clone()));
        streams.policy = Arc::new(policy.clone());
        projection.policy = Arc::new(policy);
        let intensity = Intensity::new(u32::MAX, MINUTE);
        let flags = SupervisorFlags { intensity, ..SupervisorFlags::default() };
        let children = vec![streams, projection];
        let supervisor =
            Supervisor::start(flags, children, Arc::new(NoObserver), None).await.unwrap();
        let callers = Vec::new();
        Self { random, keeper, supervisor, progress, database, has_crashes, bursts: 0, callers }
    }

    async fn step(&mut self) {
        self.pause().await;
        let name = &format!("s/{}", self.random.random_range(0..3));
        if !self.database.ledger().exists(name) {
            self.create(name).await;
            // A stream whose first event is invalid has no row.
            if self.random.random() {
                return self.replace_failing(name).await;
            }
        }
        match self.random.random_range(0..100) {
            0..22 => self.delete(name).await,
            22..25 => self.replace_failing(name).await,
            25..28 => self.burst().await,
            28..38 => self.append(name, false).await,
            38..42 => self.erase_invalid(name).await,
            42..48 => self.trim(name).await,
            48..52 => _ = self.keeper.kill(name),
            52..54 if self.has_crashes => _ = self.supervisor.kill_child("projection").await,
            54..56 if self.has_crashes => self.restart_system().await,
            _ => self.append(name, true).await,
        }
    }

    async fn pause(&mut self) {
        let millis = *[0, 0, 0, 2, 10, 40, 300].choose(&mut self.random).unwrap();
        if millis > 0 {
            sleep(Duration::from_millis(millis)).await;
        }
    }

    /// Replaces a stream while the projection retries it, and has other notices to process.
    async fn replace_failing(&mut self, name: &str) {
        self.append(name, false).await;
        sleep(Duration::from_millis(self.random.random_range(20..100))).await;
        self.burst().await;
        self.delete(name).await;
        self.pause().await;
        self.create(name).await;
        self.append(name, true).await;
    }

    async fn create(&mut self, name: &str) {
        self.database.ledger().create(name);
        self.keeper.create(name, CreateRequest::json()).await.unwrap();
    }

    async fn delete(&mut self, name: &str) {
        self.database.ledger().delete(name);
        self.keeper.delete(name).await.unwrap();
    }

    /// Creates streams that are never used again.
    async fn burst(&mut self) {
        for _ in 0..self.random.random_range(5..20) {
            self.bursts += 1;
            self.create(&format!("s/burst-{}", self.bursts)).await;
        }
    }

    async fn append(&mut self, name: &str, is_valid: bool) {
        let id = self.database.ledger().append(name, is_valid);
        // A few events fill a page.
        let padding = "x".repeat(if self.random.random_ratio(1, 30) { 40_000 } else { 0 });
        let body = if is_valid {
            format!(r#"{{"stream":{},"index":{},"padding":"{padding}"}}"#, id.stream, id.index)
        } else {
            r#""invalid""#.to_owned()
        };
        let end = self.keeper.append(name, AppendRequest::json(body)).await.unwrap().next_offset;
        self.database.ledger().appended(id, end);
        if self.random.random_ratio(1, 3) && !self.database.ledger().is_blocked(id) {
            self.wait_for(name, id);
        }
    }

    /// Starts a caller that waits until an event is applied.
    fn wait_for(&mut self, name: &str, id: EventId) {
        let progress = self.progress.clone();
        let database = self.database.clone();
        let name = name.to_owned();
        let end = database.ledger().end_of(id);
        self.callers.push(spawn(async move {
            let reached = progress.reached(&name, end, 10 * MINUTE).await;
            let mut ledger = database.ledger();
            let is_right = match reached {
                Ok(()) => ledger.was_handled(id),
                Err(ProgressError::Read(_)) => ledger.is_deleted(id),
                Err(_) => false,
            };
            ledger.require(is_right, || format!("{name}: the wait for {id:?} gave {reached:?}"));
        }));
    }

    async fn erase_invalid(&mut self, name: &str) {
        let Some(index) = self.database.ledger().erase_invalid(name) else { return };
        let message = self.keeper.find_message(name, index as u64).await.unwrap();
        self.keeper.erase(name, EraseRequest::new().message(message)).await.unwrap();
    }

    async fn trim(&mut self, name: &str) {
        let kept = self.random.random_range(0..3);
        self.database.ledger().trim(name, kept as usize);
        let first_kept = if kept == 0 { ReadFrom::Now } else { ReadFrom::Last(kept) };
        self.keeper.trim(name, first_kept).await.unwrap();
    }

    async fn restart_system(&mut self) {
        self.supervisor.kill_child("streams").await;
        sleep(Duration::from_millis(20)).await;
        while self.keeper.health().is_err() {
            sleep(Duration::from_millis(5)).await;
        }
    }

    async fn end(self) -> Option<String> {
        self.database.recover();
        for caller in self.callers {
            caller.await.unwrap();
        }
        sleep(MINUTE).await;
        self.supervisor.shutdown(MINUTE).await;
        self.database.ledger().close(!self.has_crashes)
    }
}
