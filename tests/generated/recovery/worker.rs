//! The subject `Worker`, with a job that always fails. In half of the cases it has a rival, whose
//! requests never fail.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use rand::RngExt;
use streamkeeper_client::subscriptions::{WorkItem, WorkerEvent, WorkerExit};
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{Client, DataBatch, SubscriptionSpec};
use streamkeeper_http::{HttpConfig, StreamService};
use tokio::time::{Instant, sleep};

use super::environment::{DOWNTIME, Environment, Feed};
use super::faults::{Fault, Faults, Step};
use super::ledger::FIRST;
use super::network::{self, Link};
use super::{Case, Subject, Sweep};

const BAD: &str = "jobs/bad";
const GOOD: &str = "jobs/good";
const LEASE: Duration = Duration::from_secs(2);
/// The time in which the good jobs must be done, unless there is an outage.
const PROMPT: Duration = Duration::from_secs(45);
const OUTAGES: &[Fault] = &[Fault::Outage, Fault::LongOutage];

#[test]
fn a_worker_recovers_from_a_fault_at_each_step() {
    let subject: Subject = |case, faults| worked(case, faults).boxed_local();
    // The failing job causes many steps, so each gets few of the faults.
    Sweep { cases_per_step: 1, ..Sweep::new(subject, Link::BOTH, Fault::ALL.to_vec()) }.check();
}

async fn worked(case: Case, faults: Arc<Faults>) {
    let env = Environment::start(&case, faults, &[BAD, GOOD], Feed::Late).await;
    let service = StreamService::open(env.keeper.clone(), HttpConfig::default());
    let direct = Client::embedded(service).unwrap();
    let spec = SubscriptionSpec::workers().pattern("jobs/*").lease(LEASE);
    direct.subscription("jobs").create(&spec).await.unwrap();
    env.ledger(GOOD).due_from(FIRST);
    env.add_unused_stream(&case, "jobs/unused").await;

    let has_rival: bool = case.random().random();
    let has_outage = case.plan.count(OUTAGES) > 0;
    // An acknowledgement is lost only if its worker ends, or if an outage outlasts the lease.
    let is_stopped = case.plan.count(&[Fault::KillSubject]) > 0;
    let may_repeat = has_outage || (is_stopped && case.plan.at_steps.len() > 1);
    let program = Program { case: &case, env: &env, may_repeat };
    let client = network::client(&case, &env, HttpConfig::default());
    let restarting = async {
        loop {
            program.work(&client, env.until_kill()).await;
            sleep(DOWNTIME).await;
        }
    };
    let started = Instant::now();
    tokio::select! {
        () = env.until_handled(GOOD) => {}
        () = restarting => {}
        () = program.work(&direct, std::future::pending()), if has_rival => {}
    }
    if !has_outage && started.elapsed() > PROMPT {
        env.faults.report("a failing stream delays no other", format!("{:?}", started.elapsed()));
    }
}

struct Program<'a> {
    case: &'a Case,
    env: &'a Arc<Environment>,
    may_repeat: bool,
}

impl Program<'_> {
    async fn work(&self, client: &Client, stop: impl Future<Output = ()>) {
        let env = self.env.clone();
        let worker = client.subscription("jobs").worker("worker").on_event(move |event| {
            if let WorkerEvent::Skipped { path, .. } = event {
                env.ledger(path).entries().is_gap_reported = true;
            }
        });
        let mut failures = Vec::new();
        let handle = async |item: &WorkItem, batch: &DataBatch| match item.path.as_str() {
            BAD => self.fail(&mut failures),
            _ => self.handle(batch).await,
        };
        let stop = stop.shared();
        let mut run = Box::pin(worker.run_until(handle, stop.clone()));
        let exit = tokio::select! {
            exit = &mut run => exit,
            () = stop => self.env.stopped(run).await,
        };
        if !matches!(exit, WorkerExit::Stopped) {
            self.env.faults.report("a temporary failure ends no loop", exit.to_string());
        }
    }

    async fn handle(&self, batch: &DataBatch) -> Result<(), BoxError> {
        let ledger = self.env.ledger(GOOD);
        let messages = batch.items::<u64>()?;
        let _running = ledger.begin(&messages);
        // The first job needs an extension of its lease.
        let duration = if messages.contains(&FIRST) { LEASE * 3 / 2 } else { Duration::ZERO };
        let result = self.env.faults.step(Step::Handler, sleep(duration)).await;
        result.map_err(|injected| format!("{injected:?}"))?;
        if self.may_repeat {
            ledger.forget(&messages);
        }
        ledger.finish(&messages);
        Ok(())
    }

    /// Fails, and checks that the pauses between the failures grow.
    fn fail(&self, failures: &mut Vec<Instant>) -> Result<(), BoxError> {
        failures.push(Instant::now());
        // A trim moves the cursor, and a new job begins with a short pause.
        if let [_, _, .., previous, last] = failures[..]
            && last - previous < Duration::from_secs(3)
            && self.case.plan.count(&[Fault::Trim]) == 0
        {
            let detail = format!("failure {} came after {:?}", failures.len(), last - previous);
            self.env.faults.report("retries back off", detail);
        }
        Err("this job always fails".into())
    }
}
