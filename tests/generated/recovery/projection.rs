//! The subject `projection()`.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;
use parking_lot::Mutex;
use rand::RngExt;
use streamkeeper::{LoadError, Offset, Projection, ProjectionError, StreamName};
use streamkeeper_client::transport::BoxError;

use super::environment::{Environment, Feed};
use super::faults::{Faults, Step};
use super::ledger::FIRST;
use super::listener::temporary_faults;
use super::network::Link;
use super::{Case, DEADLINE, Subject, Sweep};

const STREAMS: [&str; 2] = ["orders/1", "orders/2"];

#[test]
fn a_projection_recovers_from_a_fault_at_each_step() {
    let subject: Subject = |case, faults| projected(case, faults).boxed_local();
    Sweep::new(subject, &[Link::Embedded], temporary_faults()).check();
}

async fn projected(case: Case, faults: Arc<Faults>) {
    let mut random = case.random();
    let feed = if random.random_ratio(1, 4) { Feed::Late } else { Feed::Existing };
    let env = Environment::start(&case, faults, &STREAMS, feed).await;
    env.count_reads_as_requests();
    // A projection also reports events that were trimmed before its start.
    STREAMS.iter().for_each(|name| env.ledger(name).due_from(FIRST));
    env.add_unused_stream(&case, "orders/unused").await;
    let table =
        Table { env: env.clone(), offsets: Arc::default(), instances: random.random_range(1..=3) };
    let child = env.keeper.projection("table", "orders/", move || Ok(table.clone()));
    let supervisor = env.supervise(child).await;
    join_all(STREAMS.map(|name| env.until_handled(name))).await;
    let report = env.stopped(supervisor.shutdown(DEADLINE)).await;
    if !report.is_clean() {
        env.faults.report("`stop` returns", format!("{report:?}"));
    }
}

/// A connection to a database. Its clones share the stored data.
#[derive(Clone)]
struct Table {
    env: Arc<Environment>,
    offsets: Arc<Mutex<BTreeMap<StreamName, Offset>>>,
    instances: usize,
}

impl Table {
    async fn step<T>(&self, effect: impl FnOnce() -> T) -> Result<T, BoxError> {
        let result = self.env.faults.step(Step::Handler, async { effect() }).await;
        result.map_err(|injected| format!("{injected:?}").into())
    }
}

impl Projection for Table {
    type Event = u64;

    async fn offset(&mut self, name: &StreamName) -> Result<Option<Offset>, BoxError> {
        self.step(|| self.offsets.lock().get(name).copied()).await
    }

    async fn apply(
        &mut self,
        name: &StreamName,
        events: Vec<u64>,
        next_offset: Offset,
    ) -> Result<(), BoxError> {
        let ledger = self.env.ledger(name.as_str());
        let _running = ledger.begin(&events);
        let commit = || {
            ledger.finish(&events);
            self.offsets.lock().insert(name.clone(), next_offset);
        };
        self.step(commit).await
    }

    async fn forget(&mut self, name: &StreamName) -> Result<(), BoxError> {
        if STREAMS.contains(&name.as_str()) {
            self.env.faults.report("a stream remains in its group", name.as_str());
        }
        Ok(())
    }

    fn instances(&self) -> usize {
        self.instances
    }

    fn report(&mut self, name: &StreamName, problem: ProjectionError) -> Result<(), BoxError> {
        match problem {
            ProjectionError::Trimmed(_) => {
                self.env.ledger(name.as_str()).entries().is_gap_reported = true;
            }
            ProjectionError::Failed(_) | ProjectionError::Load(LoadError::Read(_)) => {}
            problem => self.env.faults.report("only faults are reported", problem.to_string()),
        }
        Ok(())
    }
}
