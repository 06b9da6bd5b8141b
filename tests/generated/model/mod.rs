//! Random steps against the real server and a simple model that follows the documents. After each
//! step, every way of reading must agree with the model.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `STREAMKEEPER_MODEL_SEEDS` | 1 | number of runs on each backend |
//! | `STREAMKEEPER_SEED` | 1 | the first seed. A failure prints its seed and its steps |
//! | `STREAMKEEPER_MODEL_STEPS` | 50 | steps of a run |
//!
//! A seed decides the flags, the steps and the reads. Compaction and dormancy depend on timing, so
//! the model accepts each of their outcomes.

mod live;
mod many;
mod message;
mod pages;
mod server;
mod steps;
mod streams;
mod tables;
mod view;

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::NatsServers;
use streamkeeper_testkit::rig::{self, Tool};

use self::many::Progress;
use self::server::{Backend, ModelledServer, Nats};
use self::streams::{Id, Model};

/// A server, its model, and the source of all decisions.
struct Run {
    server: ModelledServer,
    model: Model,
    random: SmallRng,
    /// The reader of many streams that continues after each step.
    progress: Option<Progress>,
    focus: Focus,
}

/// The streams and steps that a run prefers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Focus {
    Everything,
    /// Erasures in folded tables with forks and resets.
    Tables,
}

impl Run {
    fn chance(&mut self, percent: u32) -> bool {
        self.random.random_ratio(percent, 100)
    }

    fn pick<T>(&mut self, choices: impl IntoIterator<Item = T>) -> T {
        choices.into_iter().choose(&mut self.random).expect("there is a choice")
    }

    /// Reads one stream in every way.
    async fn compare(&mut self, id: Id) {
        self.read_pages(id).await;
        self.read_live(id).await;
    }
}

async fn runs(backend: Backend, focus: Focus) {
    for seed in rig::seeds("STREAMKEEPER_MODEL_SEEDS", 1) {
        // Each backend gets other steps, so that a short run tries more.
        let mut random = SmallRng::seed_from_u64(3 * seed + backend.number());
        let server = ModelledServer::start(backend.clone(), seed, &mut random).await;
        let mut run = Run {
            server,
            model: Model::new(backend == Backend::Log),
            random,
            progress: None,
            focus,
        };
        for _ in 0..rig::setting("STREAMKEEPER_MODEL_STEPS").unwrap_or(50) {
            let changed = run.step().await;
            run.settle().await;
            let other = run.model.readable().choose(&mut run.random);
            for id in run.model.readable().collect::<Vec<_>>() {
                if [changed, other].contains(&Some(id)) {
                    run.compare(id).await;
                }
            }
            run.read_many().await;
        }
    }
}

#[tokio::test]
async fn memory_agrees_with_the_model() {
    runs(Backend::Memory, Focus::Everything).await;
}

#[tokio::test]
async fn the_log_agrees_with_the_model() {
    runs(Backend::Log, Focus::Everything).await;
}

#[tokio::test]
async fn tables_in_memory_agree_with_the_model() {
    runs(Backend::Memory, Focus::Tables).await;
}

#[tokio::test]
async fn tables_in_the_log_agree_with_the_model() {
    runs(Backend::Log, Focus::Tables).await;
}

#[tokio::test]
async fn jetstream_agrees_with_the_model() {
    runs_on_nats(Backend::JetStream).await;
}

#[tokio::test]
async fn a_cluster_agrees_with_the_model() {
    runs_on_nats(Backend::Cluster).await;
}

async fn runs_on_nats(backend: fn(Nats) -> Backend) {
    if !rig::require(Tool::Nats) {
        return;
    }
    let nats = NatsServers::start(1).expect("NATS starts");
    let report = nats.monitor(0, "/jsz").expect("NATS answers");
    let dir = report["config"]["store_dir"].as_str().expect("a directory").into();
    let monitor = nats.monitors().join(",");
    runs(backend(Nats { url: nats.urls().join(","), monitor, dir }), Focus::Everything).await;
}
